//! Streaming writes: a block arrives as raw bytes, and its PutBlock supplies the chunks and
//! checksums later.

use std::io;

use hdds_proto::datanode::ChunkInfo;

use crate::block::stored_block;
use crate::block_file::BlockFile;
use crate::{ChunkLayout, Code, Container, ContainerStore, StoreError};

impl ContainerStore {
    /// Gets ready for a new block. This and what follows run on the write lane of the block.
    ///
    /// # Errors
    /// The container takes no writes or has a file for each chunk; the block is committed already.
    pub fn begin_stream(&self, container: &Container, local_id: i64) -> Result<(), StoreError> {
        container.check_writable()?;
        let unsupported = |why: String| Err(StoreError::new(Code::UnsupportedRequest, why));
        if container.layout() == ChunkLayout::FilePerChunk {
            return unsupported(format!(
                "container {} has the FILE_PER_CHUNK layout, which does not support streaming writes",
                container.id()
            ));
        }
        self.ensure_on_disk(container)?;
        match stored_block(&container.rows()?, local_id)? {
            Some(_) => {
                unsupported(format!("block {local_id} is already written: allocate another"))
            }
            None => Ok(()),
        }
    }

    /// Writes the next bytes; with `sync`, all so far become durable.
    ///
    /// # Errors
    /// Those of [`Self::write_chunk`]; `BLOCK_ALREADY_FINALIZED`.
    pub fn write_stream(
        &self,
        container: &Container,
        local_id: i64,
        offset: u64,
        data: &[u8],
        sync: bool,
    ) -> Result<(), StoreError> {
        container.check_writable()?;
        self.check_not_finalized(container, local_id)?;
        let info = ChunkInfo { offset, len: data.len() as u64, ..ChunkInfo::default() };
        let when = self.chunk_sync_point(container);
        container
            .count_write(info.len, || self.put_bytes(container, local_id, &info, data, when))?;
        if sync { self.sync_data(container) } else { Ok(()) }
    }

    /// Ends a stream by truncating the block file to the block's `length` in bytes.
    ///
    /// # Errors
    /// More than `length` bytes are committed; I/O failed.
    pub fn end_stream(
        &self,
        container: &Container,
        local_id: i64,
        length: u64,
    ) -> Result<(), StoreError> {
        let committed =
            stored_block(&container.rows()?, local_id)?.and_then(|block| block.size).unwrap_or(0);
        if committed.unsigned_abs() > length {
            return Err(StoreError::malformed(format!(
                "the stream ends at {length}, but {committed} bytes are committed"
            )));
        }
        container.volume().open_blocks.close(container.id(), local_id);
        self.with_file(container, local_id, |file| {
            let surplus = file.len()?.saturating_sub(length);
            file.truncate(length)?;
            container.add_bytes(-surplus.cast_signed());
            Ok(())
        })
    }

    fn with_file(
        &self,
        container: &Container,
        local_id: i64,
        work: impl FnOnce(&BlockFile) -> io::Result<()>,
    ) -> Result<(), StoreError> {
        let path = container.block_path(local_id);
        let done = container.open_file(path.clone()).and_then(|file| work(&file));
        done.map_err(|error| self.write_failed(container, &path, &error))
    }
}
