//! Where the bytes of a block are: one file for the block, one for each of its chunks, or one for many small blocks.
//!
//! ```text
//!  2  FILE_PER_BLOCK  chunks/<localID>.block      a chunk's offset is its offset in the file
//!  1  FILE_PER_CHUNK  chunks/<chunk name>         <localID>_chunk_<n>; the offset says only which part of the block it is
//!                     chunks/<chunk name>.tmp.<term>.<index>     Java, until the log entry is applied
//!  1001  Ozonide      as 2, but small blocks are in packs (`pack`); Java Ozone does not load such a container
//! ```
//! Ozone 1.0 and older made containers with a file per chunk; new ones are never made (`FilePerChunkStrategy`).

use std::io;
use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};
use hdds_proto::datanode::{BlockData, ChunkInfo};

use crate::block::stored_block;
use crate::chunk::{SyncPoint, check_size};
use crate::destroy::{self, BlockFileRemoval};
use crate::{ChunkLayout, Code, Container, ContainerStore, StoreError};

/// Separates the chunk name from the Raft term and index in Java Ozone's temporary chunk files.
const TEMPORARY: &str = ".tmp.";

impl Container {
    /// The file of a chunk in a container that has one for each.
    pub(crate) fn chunk_path(&self, name: &str) -> Result<PathBuf, StoreError> {
        if name.is_empty() || name.starts_with('.') || name.contains(['/', '\0']) {
            return Err(StoreError::malformed(format!("invalid chunk name {name:?}")));
        }
        Ok(self.chunks_dir().join(name))
    }
}

impl ContainerStore {
    /// Writes a chunk into a file of its own; returns by how much the container grew. A repeated write replaces it.
    pub(crate) fn put_chunk_file(
        &self,
        container: &Container,
        info: &ChunkInfo,
        data: &[u8],
        when: SyncPoint,
    ) -> Result<i64, StoreError> {
        let path = container.chunk_path(&info.chunk_name)?;
        let mut first = None;
        let write = || {
            let file = container.open_file(path.clone())?;
            // A write that failed may have left a part.
            let before = *first.get_or_insert(file.len()?);
            if before > info.len {
                file.truncate(info.len)?;
            }
            container.write_file(&file, data, 0, when)?;
            Ok(info.len.cast_signed() - before.cast_signed())
        };
        let written = container.volume().persist(write);
        written.map_err(|error: io::Error| self.write_failed(container, &path, &error))
    }

    /// Reads a byte range of a block from its chunk files, whose order is known only from the block
    /// table.
    pub(crate) fn read_chunk_files(
        &self,
        container: &Container,
        local_id: i64,
        offset: u64,
        len: u64,
    ) -> Result<Bytes, StoreError> {
        let end = offset.saturating_add(len);
        let block = stored_block(&container.rows_without_waiting()?, local_id)?;
        let chunks = block.map(|block| block.chunks).unwrap_or_default();
        let mut pieces = Vec::new();
        let mut at = offset;
        while at < end {
            let next = chunks
                .iter()
                .find(|chunk| chunk.offset <= at && at - chunk.offset < chunk.len)
                .ok_or_else(|| {
                    StoreError::new(
                        Code::UnableToFindChunk,
                        format!(
                            "Cannot find a chunk at {at} in block conID: {} locID: {local_id}",
                            container.id()
                        ),
                    )
                })?;
            let part = end.min(next.offset.saturating_add(next.len)) - at;
            pieces.push(self.read_chunk_file(container, next, at - next.offset, part)?);
            at += part;
        }
        match pieces.as_mut_slice() {
            [one] => Ok(std::mem::take(one)),
            _ => {
                let mut all = BytesMut::with_capacity(usize::try_from(len).unwrap_or(0));
                pieces.iter().for_each(|piece| all.extend_from_slice(piece));
                Ok(all.freeze())
            }
        }
    }

    /// Reads a part of one chunk: from its file, or from what Java wrote of an entry that is not applied yet.
    pub(crate) fn read_chunk_file(
        &self,
        container: &Container,
        info: &ChunkInfo,
        offset: u64,
        len: u64,
    ) -> Result<Bytes, StoreError> {
        check_size(len)?;
        let path = container.chunk_path(&info.chunk_name)?;
        let io = &container.volume().block_io;
        let length = match container.host().metadata(&path) {
            Ok(metadata) => metadata.len,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let (_, data) = find_temporary(container, &path, info)
                    .ok_or_else(|| self.read_failed(container, &path, offset, len, &error))?;
                let (from, to) = (offset.min(info.len), (offset + len).min(info.len));
                return Ok(data.slice(from as usize..to as usize));
            }
            Err(error) => return Err(self.read_failed(container, &path, offset, len, &error)),
        };
        // Datanodes older than 1.0 put a chunk at its offset in the block, behind a hole.
        let end = info.offset.saturating_add(info.len);
        let begin = match end == length && length > info.len {
            true => info.offset,
            false => 0,
        };
        let read = io.read(&path, begin + offset, len as usize);
        read.map_err(|error| self.read_failed(container, &path, offset, len, &error))
    }

    /// Checks before a commit that every chunk file is complete. A temporary file that Java Ozone
    /// left for an unapplied entry is renamed.
    pub(crate) fn finish_chunk_files(
        &self,
        container: &Container,
        block: &BlockData,
    ) -> Result<(), StoreError> {
        for info in &block.chunks {
            let path = container.chunk_path(&info.chunk_name)?;
            let length = match container.host().metadata(&path) {
                Ok(metadata) => metadata.len,
                Err(_) => match find_temporary(container, &path, info) {
                    Some((temporary, _)) => {
                        let renamed =
                            container.write_unsynced(|| container.host().rename(&temporary, &path));
                        renamed.map_err(|e| self.write_failed(container, &path, &e))?;
                        container.add_bytes(info.len.cast_signed());
                        info.len
                    }
                    None => 0,
                },
            };
            if length < info.len {
                return Err(StoreError::new(
                    Code::UnableToFindChunk,
                    format!(
                        "Chunk file {} has {length} bytes but its block has {}; the replica is incomplete",
                        path.display(),
                        info.len
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Removes the files of a deleted block; `block` is its row, if it has one. What may belong to other blocks as well stays.
    /// Returns the size of its block file.
    pub(crate) fn remove_block_files(
        &self,
        container: &Container,
        local_id: i64,
        block: Option<&BlockData>,
    ) -> Result<u64, StoreError> {
        let size = |path: &Path| container.host().metadata(path).map(|metadata| metadata.len);
        let remove = |path: &Path| destroy::block_file(container, path, BlockFileRemoval::Deleted);
        container.volume().open_blocks.close(container.id(), local_id);
        if container.layout() != ChunkLayout::FilePerChunk {
            let path = container.block_path(local_id);
            return match size(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
                found => remove(&path).map(|()| found.unwrap_or(0)),
            };
        }
        let Some(block) = block else {
            let own = format!("{local_id}_chunk_");
            let mut files = files(container).filter(|(name, _)| name.starts_with(&own));
            return files.try_for_each(|(_, path)| remove(&path)).map(|()| 0);
        };
        for info in &block.chunks {
            let path = container.chunk_path(&info.chunk_name)?;
            match size(&path) {
                Ok(length)
                    if length != info.len && length != info.len.saturating_add(info.offset) =>
                {
                    tracing::warn!(
                        path = %path.display(), length, chunk = info.len,
                        "the file of a deleted chunk has an unexpected length and is kept"
                    );
                }
                _ => remove(&path)?,
            }
        }
        Ok(0)
    }
}

/// Names and paths of what is in the directory of the chunks.
fn files(container: &Container) -> impl Iterator<Item = (String, PathBuf)> {
    let entries = container.host().entries(&container.chunks_dir());
    entries.into_iter().map(|entry| (entry.name().to_owned(), entry.path))
}

/// Finds the temporary file that Java Ozone wrote for a chunk. Discarded Raft entries may have left
/// several, so only a file that matches the checksums is accepted.
fn find_temporary(
    container: &Container,
    path: &Path,
    info: &ChunkInfo,
) -> Option<(PathBuf, Bytes)> {
    let begin = format!("{}{TEMPORARY}", path.file_name()?.to_string_lossy());
    let found = files(container).filter(|(name, _)| name.starts_with(&begin));
    found.into_iter().find_map(|(_, path)| {
        let data = Bytes::from(container.host().read(&path).ok()?);
        let fits = data.len() as u64 == info.len
            && chunk_checksum::verify(&info.checksum_data, 0, &data).is_ok();
        fits.then_some((path, data))
    })
}
