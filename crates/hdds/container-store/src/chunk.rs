//! Chunks in block files: the hot path of reads and writes.
//!
//! `chunks/<localID>.block` is the chunks of a block one after another: a chunk's offset is its offset
//! in the file. There is no header and no checksum in it; checksums live in the block table.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use hdds_proto::datanode::{BlockData, ChunkInfo};

use crate::block_file::BlockFile;
use crate::{ChunkLayout, Code, Container, ContainerStore, StoreError};

/// Largest piece that one call reads or writes (`OZONE_SCM_CHUNK_MAX_SIZE`), in bytes.
pub const CHUNK_BYTES_MAX: u64 = 32 << 20;

/// A chunk to be written.
#[derive(Clone, Debug)]
pub struct ChunkWrite {
    /// The local id of the chunk's block.
    pub local_id: i64,
    /// The chunk's offset, length and checksums.
    pub info: ChunkInfo,
    /// The chunk's data.
    pub data: Bytes,
}

/// When a write becomes durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SyncPoint {
    /// The data is synced before the write returns.
    Now,
    /// The data is synced at the pipeline's next Raft snapshot, or when the container closes.
    Snapshot,
}

impl Container {
    /// Opens a block or chunk file of this container for writing.
    pub(crate) fn open_file(&self, path: PathBuf) -> io::Result<BlockFile> {
        BlockFile::open(self.host(), path, &self.unsynced.directory)
    }

    /// Writes to a block or chunk file. A retry must repeat this whole call, because a failed sync
    /// may have dropped the data.
    pub(crate) fn write_file(
        &self,
        file: &BlockFile,
        data: &[u8],
        offset: u64,
        when: SyncPoint,
    ) -> io::Result<()> {
        let write = || self.volume().block_io.write(file, data, offset);
        match when {
            SyncPoint::Now => {
                write().and_then(|()| file.sync(self.host(), &self.unsynced.directory))
            }
            SyncPoint::Snapshot => self.write_unsynced(write),
        }
    }

    /// Runs a write of `bytes` bytes and updates metrics and used space. `write` returns the
    /// container's growth in bytes.
    pub(crate) fn count_write(
        &self,
        bytes: u64,
        write: impl FnOnce() -> Result<i64, StoreError>,
    ) -> Result<(), StoreError> {
        let begun = Instant::now();
        let grown = write()?;
        let io = &self.volume().io;
        io.writes.took(begun.elapsed());
        io.write_bytes.add(bytes);
        self.add_bytes(grown);
        self.counters.writes.fetch_add(1, Ordering::Relaxed);
        self.counters.write_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }
}

impl ContainerStore {
    /// Writes a chunk into its block file, creating the container's files if need be. Runs on the
    /// write lane of the block. What it overwrites must be the tail of an earlier attempt; what it
    /// adds must begin at the end of the file.
    ///
    /// # Errors
    /// The container takes no writes; `INVALID_WRITE_SIZE`; `CHUNK_FILE_INCONSISTENCY` when bytes
    /// before it are missing; I/O failed. The caller has verified the checksums.
    pub fn write_chunk(&self, container: &Container, write: &ChunkWrite) -> Result<(), StoreError> {
        self.write_with(container, write, |data| {
            self.put_bytes(
                container,
                write.local_id,
                &write.info,
                data,
                self.chunk_sync_point(container),
            )
        })
    }

    /// When data become durable that are not in a Raft log. An erasure-coded replica has no BCSID by which SCM could notice
    /// that it has lost blocks, so it syncs whatever the setting says.
    pub(crate) fn chunk_sync_point(&self, container: &Container) -> SyncPoint {
        if self.settings.sync_chunks || container.replica_index() > 0 {
            SyncPoint::Now
        } else {
            SyncPoint::Snapshot
        }
    }

    /// Validates a chunk and writes it with `put`, which returns the container's growth in bytes.
    pub(crate) fn write_with(
        &self,
        container: &Container,
        write: &ChunkWrite,
        put: impl FnOnce(&[u8]) -> Result<i64, StoreError>,
    ) -> Result<(), StoreError> {
        container.check_writable()?;
        let ChunkWrite { info, data, .. } = write;
        if info.len == 0 {
            return Ok(());
        }
        if info.len != data.len() as u64 {
            return Err(StoreError::new(
                Code::InvalidWriteSize,
                format!(
                    "data array does not match the length specified. DataLen: {} Byte Array: {}",
                    info.len,
                    data.len()
                ),
            ));
        }
        self.ensure_on_disk(container)?;
        container.count_write(info.len, || put(data))
    }

    /// Writes a chunk's data to its file. Returns the file's growth in bytes.
    pub(crate) fn put_bytes(
        &self,
        container: &Container,
        local_id: i64,
        info: &ChunkInfo,
        data: &[u8],
        when: SyncPoint,
    ) -> Result<i64, StoreError> {
        if container.layout() == ChunkLayout::FilePerChunk {
            return self.put_chunk_file(container, info, data, when);
        }
        let fail = |error: io::Error| {
            self.write_failed(container, &container.block_path(local_id), &error)
        };
        let volume = container.volume();
        let open = || container.open_file(container.block_path(local_id));
        let now = container.host().now();
        // The steps count as one write, since a frozen disk still lets a file be opened.
        let _running = volume.begin_write();
        let opened = volume.retry(|| volume.open_blocks.get(container.id(), local_id, now, open));
        let file = opened.map_err(fail)?;
        let before = volume.retry(|| file.len()).map_err(fail)?;
        let end = info.offset.checked_add(info.len).ok_or_else(|| {
            StoreError::new(
                Code::InvalidWriteSize,
                format!("offset plus length of chunk {} overflows", info.chunk_name),
            )
        })?;
        if info.offset > before {
            return Err(StoreError::new(
                Code::ChunkFileInconsistency,
                format!(
                    "Chunk file offset {} does not match blockFile length {before}: {}",
                    info.offset,
                    container.block_path(local_id).display()
                ),
            ));
        }
        volume.retry(|| container.write_file(&file, data, info.offset, when)).map_err(fail)?;
        Ok(end.saturating_sub(before).cast_signed())
    }

    /// Converts a write error, and checks the volume unless it is merely full.
    pub(crate) fn write_failed(
        &self,
        container: &Container,
        path: &Path,
        error: &io::Error,
    ) -> StoreError {
        let failure = StoreError::io(format!("failed to write {}", path.display()), error);
        if failure.code != Code::DiskOutOfSpace {
            container.volume().check();
        }
        failure
    }

    /// A failed read returns at once, since the reader has other replicas; container and volume are checked in the background.
    pub(crate) fn read_failed(
        &self,
        container: &Container,
        path: &Path,
        offset: u64,
        len: u64,
        error: &io::Error,
    ) -> StoreError {
        self.suspect(container);
        container.volume().request_check();
        match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => StoreError::new(
                Code::UnableToFindChunk,
                format!("Chunk file cannot be read at {offset}+{len}: {}: {error}", path.display()),
            ),
            _ => StoreError::io(format!("failed to read {}", path.display()), error),
        }
    }

    /// Reads `len` bytes at `offset` of a block. Runs on a read thread.
    ///
    /// # Errors
    /// `UNABLE_TO_FIND_CHUNK` when the block file is not there or too short; I/O failed.
    pub fn read_chunk(
        &self,
        container: &Container,
        local_id: i64,
        offset: u64,
        len: u64,
    ) -> Result<Bytes, StoreError> {
        check_size(len)?;
        if len == 0 {
            // An empty chunk is never written, so its block may have no file.
            return Ok(Bytes::new());
        }
        let begun = Instant::now();
        let data = match container.layout() {
            ChunkLayout::FilePerChunk => self.read_chunk_files(container, local_id, offset, len)?,
            ChunkLayout::FilePerBlock => self.read_block_file(container, local_id, offset, len)?,
            ChunkLayout::Packed => self.read_packed(container, local_id, offset, len)?,
        };
        let io = &container.volume().io;
        io.reads.took(begun.elapsed());
        io.read_bytes.add(len);
        container.counters.reads.fetch_add(1, Ordering::Relaxed);
        container.counters.read_bytes.fetch_add(len, Ordering::Relaxed);
        Ok(data)
    }

    pub(crate) fn read_block_file(
        &self,
        container: &Container,
        local_id: i64,
        offset: u64,
        len: u64,
    ) -> Result<Bytes, StoreError> {
        let path = container.block_path(local_id);
        let read = container.volume().block_io.read(&path, offset, len as usize);
        if read.is_err()
            && container.layout() == ChunkLayout::Packed
            && container.rows_without_waiting()?.location(local_id)?.is_some()
        {
            // A sweep has packed the block in the meantime.
            return self.read_packed(container, local_id, offset, len);
        }
        read.map_err(|error| self.read_failed(container, &path, offset, len, &error))
    }

    /// Reads a chunk and verifies its checksums, so that corrupt data is not passed on.
    ///
    /// # Errors
    /// As [`Self::read_chunk`]; `CHECKSUM_MISMATCH`.
    pub fn read_chunk_verified(
        &self,
        container: &Container,
        chunk: &ChunkWrite,
    ) -> Result<Bytes, StoreError> {
        let info = &chunk.info;
        let data = match container.layout() {
            // The chunk's block may not be in the block table yet.
            ChunkLayout::FilePerChunk if info.len > 0 => {
                self.read_chunk_file(container, info, 0, info.len)?
            }
            _ => self.read_chunk(container, chunk.local_id, info.offset, info.len)?,
        };
        chunk_checksum::verify(&info.checksum_data, 0, &data).map_err(|error| {
            let location = format!(
                "{} of block {} at {}+{}",
                container.chunks_dir().display(),
                chunk.local_id,
                info.offset,
                info.len
            );
            StoreError::new(Code::ChecksumMismatch, format!("{location}: checksum: {error}"))
        })?;
        Ok(data)
    }

    /// Checks before a commit that the block file holds all chunks. A crash can leave a Raft entry
    /// whose chunk was not written, and committing the block would hide the loss. An unfinished
    /// block (no `eof`) may have no file yet, as in Java Ozone, and an empty block needs none. With
    /// `eof`, the file is closed (`FilePerBlockStrategy.finishWriteChunks`).
    pub(crate) fn finish_block(
        &self,
        container: &Container,
        block: &BlockData,
        eof: bool,
    ) -> Result<(), StoreError> {
        if container.layout() == ChunkLayout::FilePerChunk {
            return self.finish_chunk_files(container, block);
        }
        let local_id = block.block_id.local_id;
        let ends = block.chunks.iter().map(|chunk| chunk.offset.saturating_add(chunk.len));
        let end = ends.max().unwrap_or(0);
        let path = container.block_path(local_id);
        let open = container.volume().open_blocks.find(container.id(), local_id, eof);
        let length = match open {
            Some(file) => file.len(),
            None => container.host().metadata(&path).map(|metadata| metadata.len),
        };
        if (!eof || end == 0) && length.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::NotFound)
        {
            return Ok(());
        }
        let length = length.map_err(|error| {
            let message = format!("Chunk file not found: {}: {error}", path.display());
            StoreError::new(Code::UnableToFindChunk, message)
        })?;
        if length < end {
            return Err(StoreError::new(
                Code::UnableToFindChunk,
                format!(
                    "Chunk file {} has {length} bytes but its block has {end}; the replica is \
                     incomplete",
                    path.display()
                ),
            ));
        }
        Ok(())
    }
}

/// Rejects a read that is larger than the maximum chunk size.
pub(crate) fn check_size(len: u64) -> Result<(), StoreError> {
    if len <= CHUNK_BYTES_MAX {
        return Ok(());
    }
    Err(StoreError::new(
        Code::UnsupportedRequest,
        format!("Oversize read. max: {CHUNK_BYTES_MAX}, actual: {len}"),
    ))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::Duration;

    use ozone_db::{MemoryStore, Store};

    use std::sync::Arc;

    use hdds_types::ContainerId;

    use super::*;
    use crate::{
        NewContainer, OpenDatabase, ReplicaState, StorageType, StoreSettings, VolumeSettings,
    };

    #[test]
    fn a_write_waits_until_a_disk_that_rejects_is_well_again() {
        let dir = tempfile::tempdir().unwrap();
        let volume = VolumeSettings {
            root: dir.path().join("disk"),
            storage_type: StorageType::Disk,
            reserved_bytes: None,
        };
        let settings = StoreSettings {
            fault_timeout: Duration::from_secs(3600),
            min_free_fraction: 0.0,
            min_free_hard_fraction: 0.0,
            container_bytes_max: 1 << 20,
            ..StoreSettings::new(vec![volume], dir.path().join("meta"))
        };
        let open: OpenDatabase = Arc::new(|path: &Path, _: &[&'static str]| {
            fs::create_dir_all(path).unwrap();
            Ok(Arc::new(MemoryStore::default()) as Arc<dyn Store>)
        });
        let store = ContainerStore::open(settings, "CID-1", "dn", &open, Arc::new(|_| ())).unwrap();
        let container = store.create(ContainerId(1), &NewContainer::open("p", 0)).unwrap();
        let info = ChunkInfo { len: 5, ..ChunkInfo::default() };
        let write = ChunkWrite { local_id: 7, info, data: Bytes::from_static(b"hello") };

        // No new file can be made on the disk.
        let locations = [container.chunks_dir(), container.volume().checks_dir()];
        let aside = |location: &Path| location.with_extension("aside");
        locations.iter().for_each(|location| fs::rename(location, aside(location)).unwrap());
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| store.write_chunk(&container, &write));
            while !container.volume().is_in_trouble() {
                assert!(!writer.is_finished(), "it did not wait");
                std::thread::yield_now();
            }
            locations.iter().for_each(|location| fs::rename(aside(location), location).unwrap());
            writer.join().unwrap().unwrap();
        });
        assert_eq!(store.read_chunk(&container, 7, 0, 5).unwrap(), "hello");
        assert_eq!(container.state(), ReplicaState::Open);
        assert!(!container.volume().is_in_trouble(), "the next fault has all its time");
    }
}
