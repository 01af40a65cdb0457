//! Packed blocks as the rest of the store sees them: written, read, removed, and given a file each again.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use hdds_proto::datanode::BlockData;
use hdds_types::{ContainerId, SMALL_BLOCK_BYTES_MAX};
use ozone_db::{Batch, Durability};
use prost::Message;

use crate::chunk::SyncPoint;
use crate::pack::{self, PackLocation};
use crate::pack_verify::has_checksums_of;
use crate::rows::{Rows, decode};
use crate::tables::{self, BLOCK_DATA};
use crate::{ChunkLayout, ChunkWrite, Container, ContainerStore, PutBlock, StoreError, destroy};

/// Bytes of packed blocks that are copied before their rows are updated.
const STEP_BYTES: i64 = 8 << 20;

/// A packed block on its way to another place.
pub(crate) struct Moving {
    pub local_id: i64,
    pub block: BlockData,
    pub location: PackLocation,
}

impl Container {
    /// Whether a block has a file of its own.
    pub fn has_block_file(&self, local_id: i64) -> bool {
        self.host().exists(&self.block_path(local_id))
    }
}

impl ContainerStore {
    /// Whether small blocks of a container are packed; it need not exist yet.
    pub fn packs(&self, id: ContainerId) -> bool {
        self.get(id).map_or(self.packs.load(Ordering::Relaxed), |it| self.packs_into(&it))
    }

    /// Whether small blocks of a container belong into a pack.
    pub(crate) fn packs_into(&self, container: &Container) -> bool {
        let layout = container.layout();
        layout == ChunkLayout::Packed || self.may_pack(layout, container.schema())
    }

    /// Takes a whole small block, to be committed at once. The commit writes it into the container's pack if it has them,
    /// together with others; else it gets a file. Neither is synced: the Raft log has the data, and a commit outside Raft syncs.
    ///
    /// # Errors
    /// Those of [`Self::write_chunk`].
    pub fn write_small(&self, container: &Container, write: &ChunkWrite) -> Result<(), StoreError> {
        let layout = container.layout();
        let is_packed = self.packs_into(container)
            && write.info.offset == 0
            && !write.data.is_empty()
            && write.data.len() <= SMALL_BLOCK_BYTES_MAX;
        if !is_packed {
            return self.write_logged(container, write);
        }
        self.write_with(container, write, |data| {
            let volume = container.volume();
            if layout != ChunkLayout::Packed {
                let marked = volume.persist(|| container.set_packed(true));
                marked.map_err(|error| {
                    self.write_failed(container, &container.chunks_dir(), &error)
                })?;
            }
            volume.open_packs.keep_fresh(container.id(), write.local_id, write.data.clone());
            Ok(data.len() as i64)
        })
    }

    /// Writes a chunk whose data are in the Raft log to its file. The next snapshot syncs it.
    ///
    /// # Errors
    /// Those of [`Self::write_chunk`].
    pub fn write_logged(
        &self,
        container: &Container,
        write: &ChunkWrite,
    ) -> Result<(), StoreError> {
        self.write_with(container, write, |data| {
            self.put_bytes(container, write.local_id, &write.info, data, SyncPoint::Snapshot)
        })
    }

    /// Whether `put` is no replay, ends its block with just this chunk, and can have it packed by [`Self::write_small`].
    pub fn is_packable(&self, container: &Container, write: &ChunkWrite, put: &PutBlock) -> bool {
        put.eof
            && put.index > container.bcsid()
            && put.data.chunks.iter().map(|it| (it.offset, it.len)).eq([(0, write.info.len)])
            && self.packs_into(container)
            && !container.has_block_file(write.local_id)
    }

    /// Comes before a chunk is written: if it continues a packed block, the block gets a file with what the pack has.
    ///
    /// # Errors
    /// The container takes no writes; I/O failed.
    pub fn unpack_before(
        &self,
        container: &Container,
        write: &ChunkWrite,
    ) -> Result<(), StoreError> {
        let local_id = write.local_id;
        if container.layout() != ChunkLayout::Packed
            || !(1..=SMALL_BLOCK_BYTES_MAX as u64).contains(&write.info.offset)
            || container.has_block_file(local_id)
        {
            return Ok(());
        }
        container.check_writable()?;
        let Some(location) = container.rows()?.location(local_id)? else { return Ok(()) };
        let (volume, path) = (container.volume(), container.block_path(local_id));
        // Copy through a rename, because a torn file could not be distinguished from a complete
        // one.
        let temporary = volume.scratch_dir().join(format!("{}-{local_id}.block", container.id()));
        let copy = || {
            container.host().create_dir_all(&volume.scratch_dir())?;
            container.host().replace(&path, &temporary, &read_location(container, location)?)
        };
        volume.persist(copy).map_err(|error| self.write_failed(container, &path, &error))
    }

    /// Appends the blocks buffered by `write_small` to their packs, with one write per container.
    /// Returns each block's location, or `None` if it was not buffered.
    pub(crate) fn pack_fresh<'a>(
        &self,
        blocks: impl ExactSizeIterator<Item = (&'a Container, i64)>,
    ) -> Vec<Result<Option<PackLocation>, StoreError>> {
        let mut outcomes = vec![Ok(None); blocks.len()];
        let mut together = BTreeMap::new();
        for (at, (container, local_id)) in blocks.enumerate() {
            if let Some(data) = container.volume().open_packs.take_fresh(container.id(), local_id) {
                let (_, positions, fresh) =
                    together.entry(container.id()).or_insert((container, Vec::new(), Vec::new()));
                positions.push(at);
                fresh.push((local_id, data));
            }
        }
        for (container, positions, fresh) in together.into_values() {
            let (volume, chunks) = (container.volume(), container.chunks_dir());
            let written = container.check_writable().and_then(|()| {
                let written =
                    volume.persist(|| volume.open_packs.append(&container.pack_dir(), &fresh));
                written.map_err(|error| self.write_failed(container, &chunks, &error))
            });
            for (number, at) in positions.into_iter().enumerate() {
                outcomes[at] =
                    written.as_ref().map(|locations| Some(locations[number])).map_err(Clone::clone);
            }
        }
        outcomes
    }

    /// Writes a small block that was committed at `index` again, from its entry of the Raft log: a power cut may take the data
    /// and leave the row. Reading it back would prove nothing, since the page cache outlives a failed sync.
    ///
    /// # Errors
    /// I/O failed.
    pub fn restore_small(
        &self,
        container: &Container,
        write: &ChunkWrite,
        index: u64,
    ) -> Result<(), StoreError> {
        let rows = container.rows()?;
        let committed =
            rows.block(write.local_id)?.and_then(|row| row.block_id.block_commit_sequence_id);
        if committed != Some(index) || container.layout() == ChunkLayout::FilePerChunk {
            return Ok(());
        }
        let (volume, ChunkWrite { local_id, info, data }) = (container.volume(), write);
        match rows.location(*local_id)?.filter(|_| container.layout() == ChunkLayout::Packed) {
            Some(location) => volume
                .persist(|| {
                    volume.open_packs.rewrite(&container.pack_dir(), location, *local_id, data)
                })
                .map_err(|error| self.write_failed(container, &container.chunks_dir(), &error)),
            None => {
                self.put_bytes(container, *local_id, info, data, SyncPoint::Snapshot)?;
                volume.open_blocks.close(container.id(), *local_id);
                Ok(())
            }
        }
    }

    /// Like [`Self::restore_small`], for a first chunk at `index` whose PutBlock came later.
    /// Returns whether the block has since been packed and has no file, so that the chunk need not
    /// be written elsewhere.
    ///
    /// # Errors
    /// I/O failed.
    pub fn restore_first_chunk(
        &self,
        container: &Container,
        write: &ChunkWrite,
        index: u64,
    ) -> Result<bool, StoreError> {
        if index >= container.bcsid() || container.layout() != ChunkLayout::Packed {
            return Ok(false);
        }
        let (rows, ChunkWrite { local_id, data, .. }) = (container.rows()?, write);
        let block = rows.block(*local_id)?;
        let block = block.filter(|row| row.block_id.block_commit_sequence_id > Some(index));
        let (Some(block), Some(location)) = (block, rows.location(*local_id)?) else {
            return Ok(false);
        };
        // Otherwise a later entry has rewritten the chunk.
        if location.size.unsigned_abs() == data.len() as u64 && has_checksums_of(&block, data) {
            let volume = container.volume();
            volume
                .persist(|| {
                    volume.open_packs.rewrite(&container.pack_dir(), location, *local_id, data)
                })
                .map_err(|error| self.write_failed(container, &container.chunks_dir(), &error))?;
        }
        // The power cut may have torn that file too.
        Ok(!container.has_block_file(*local_id))
    }

    /// Reads a stretch of a block that may be packed.
    pub(crate) fn read_packed(
        &self,
        container: &Container,
        local_id: i64,
        offset: u64,
        len: u64,
    ) -> Result<Bytes, StoreError> {
        loop {
            let removals = container.pack_removals.load(Ordering::SeqCst);
            let Some(location) = container.rows_without_waiting()?.location(local_id)? else {
                return self.read_block_file(container, local_id, offset, len);
            };
            let path = pack::path(&container.chunks_dir(), location.pack);
            let read = if offset.saturating_add(len) > location.size.cast_unsigned() {
                Err(io::ErrorKind::UnexpectedEof.into())
            } else {
                container.volume().block_io.read(&path, location.offset + offset, len as usize)
            };
            // A compaction may have moved the block since its row was read. A read that overlaps with a truncation can
            // succeed, with zeros.
            if container.pack_removals.load(Ordering::SeqCst) == removals {
                return read
                    .map_err(|error| self.read_failed(container, &path, offset, len, &error));
            }
        }
    }

    /// Moves each packed block of a container to its own file, as Java Ozone expects, and returns
    /// their number. Blocks on the disk.
    ///
    /// # Errors
    /// I/O failed; a retry resumes the work.
    pub fn unpack(&self, container: &Container) -> Result<u64, StoreError> {
        if container.layout() != ChunkLayout::Packed {
            return Ok(0);
        }
        let _content = container.content.write();
        let rows = container.rows()?;
        let chunks = container.chunks_dir();
        let fail = |error: io::Error| self.write_failed(container, &chunks, &error);

        let mut count = 0;
        self.each_packed(container, &rows, |moving| {
            let mut batch = Batch::default();
            count += moving.len() as u64;
            for Moving { local_id, block, location } in moving {
                let data = read_location(container, location).map_err(fail)?;
                let path = container.block_path(local_id);
                container.write_unsynced(|| container.host().write(&path, &data)).map_err(fail)?;
                rows.put_block(&mut batch, local_id, &block, None);
            }
            self.sync_data(container)?;
            rows.database.write(batch, Durability::Logged)
        })?;
        let mut batch = Batch::default();
        rows.put_counter(&mut batch, tables::PACKED_BYTES, 0);
        rows.database.write(batch, Durability::Synced)?;
        container.set_packed(false).map_err(fail)?;
        container.volume().open_packs.forget(container.id());
        destroy::packs(container, &rows, &pack::numbers(&container.pack_dir()).map_err(fail)?)?;
        Ok(count)
    }

    /// Removes pack offsets from the rows of a container that has no packs. Releases up to data format 2 imported them with a
    /// replica; they would count as soon as it got a pack.
    pub(crate) fn remove_foreign_locations(
        &self,
        container: &Container,
        rows: &Rows<'_>,
    ) -> Result<(), StoreError> {
        self.each_packed(container, rows, |moving| {
            let mut batch = Batch::default();
            moving.iter().for_each(|it| rows.put_block(&mut batch, it.local_id, &it.block, None));
            rows.database.write(batch, Durability::Logged)
        })?;
        let mut batch = Batch::default();
        rows.put_counter(&mut batch, tables::PACKED_BYTES, 0);
        rows.database.write(batch, Durability::Synced)?;
        container.counters.packed_bytes.store(0, Ordering::Release);
        Ok(())
    }

    /// Calls `show` with the data of each packed block, skipping lost blocks of an UNHEALTHY
    /// replica. The caller holds the `content` lock.
    pub(crate) fn each_packed_data(
        &self,
        container: &Container,
        mut show: impl FnMut(i64, &[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        if container.layout() != ChunkLayout::Packed {
            return Ok(());
        }
        let (mut failure, is_unhealthy) =
            (None, container.state() == crate::ReplicaState::Unhealthy);
        let is_gone = |kind| matches!(kind, io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound);
        let rows = container.rows().map_err(io::Error::other)?;
        let shown = self.each_packed(container, &rows, |moving| {
            let shown = moving.into_iter().try_for_each(|Moving { local_id, location, .. }| {
                match read_location(container, location) {
                    Err(error) if is_unhealthy && is_gone(error.kind()) => Ok(()),
                    data => show(local_id, &data?),
                }
            });
            shown.map_err(|error| {
                let store_error = StoreError::io("failed to read packed blocks".to_owned(), &error);
                failure = Some(error);
                store_error
            })
        });
        shown.map_err(|error| failure.unwrap_or_else(|| io::Error::other(error)))
    }

    /// Calls `step` with all packed blocks of a container, in batches of about `STEP_BYTES`.
    fn each_packed(
        &self,
        container: &Container,
        rows: &Rows<'_>,
        step: impl FnMut(Vec<Moving>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.each_packed_where(container, rows, &|_| true, step)
    }

    /// As [`Self::each_packed`], for the blocks whose location `is_wanted`.
    pub(crate) fn each_packed_where(
        &self,
        container: &Container,
        rows: &Rows<'_>,
        is_wanted: &dyn Fn(PackLocation) -> bool,
        mut step: impl FnMut(Vec<Moving>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut next = None;
        loop {
            let (mut moving, mut bytes, mut last, mut failure) = (Vec::new(), 0, None, None);
            rows.visit_rows(next, |local_id, row| {
                if Some(local_id) == next {
                    return ControlFlow::Continue(());
                }
                last = Some(local_id);
                let Some(location) = PackLocation::of_row(row).filter(|it| is_wanted(*it)) else {
                    return ControlFlow::Continue(());
                };
                match BlockData::decode(row) {
                    Ok(block) => moving.push(Moving { local_id, block, location }),
                    Err(error) => {
                        let id = container.id();
                        failure = Some(format!("block {local_id} of container {id}: {error}"));
                        return ControlFlow::Break(());
                    }
                }
                bytes += location.record_bytes();
                if bytes < STEP_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            if let Some(message) = failure {
                return Err(StoreError::new(crate::Code::ContainerMetadataError, message));
            }
            let Some(last) = last else { return Ok(()) };
            next = Some(last);
            if !moving.is_empty() {
                step(moving)?;
            }
        }
    }
}

/// The data of a packed block.
pub(crate) fn read_location(container: &Container, location: PackLocation) -> io::Result<Bytes> {
    let path = pack::path(&container.chunks_dir(), location.pack);
    let len = usize::try_from(location.size).map_err(|_| io::ErrorKind::UnexpectedEof)?;
    container.volume().block_io.read(&path, location.offset, len)
}

/// A row of the block table without its pack offset, which means nothing on another datanode.
pub(crate) fn without_location(row: &[u8]) -> Result<Vec<u8>, StoreError> {
    match PackLocation::of_row(row) {
        Some(_) if !planted!(PackOffsetsTravel) => Ok(decode(BLOCK_DATA, row)?.encode_to_vec()),
        _ => Ok(row.to_vec()),
    }
}

impl Rows<'_> {
    /// Where a block is packed, if it is.
    pub(crate) fn location(&self, local_id: i64) -> Result<Option<PackLocation>, StoreError> {
        let row = self.raw(BLOCK_DATA, local_id)?;
        Ok(row.and_then(|row| PackLocation::of_row(&row)))
    }

    /// Inserts or replaces a block.
    pub(crate) fn put_block(
        &self,
        batch: &mut Batch,
        local_id: i64,
        block: &BlockData,
        location: Option<PackLocation>,
    ) {
        let mut row = block.encode_to_vec();
        if let Some(location) = location {
            location.append_to(&mut row);
        }
        self.put(batch, BLOCK_DATA, local_id, row);
    }
}
