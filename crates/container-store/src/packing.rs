//! Packed blocks as the rest of the store sees them: written, read, removed, and given a file each again.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::ops::ControlFlow;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use hdds_proto::datanode::BlockData;
use ozone_db::{Batch, Durability};
use prost::Message;

use crate::block_file::BlockFile;
use crate::pack::{self, PACKED_BYTES_MAX, Pack, Place};
use crate::rows::Rows;
use crate::tables::{self, BLOCK_DATA};
use crate::{ChunkLayout, ChunkWrite, Container, ContainerStore, StoreError};

/// Dead bytes that are worth no new pack.
const DEAD_BYTES_MIN: i64 = 1 << 20;
/// Bytes that are copied before their rows follow.
const STEP_BYTES: i64 = 8 << 20;

/// A packed block on its way to another place.
struct Moving {
    local_id: i64,
    block: BlockData,
    place: Place,
}

impl ContainerStore {
    /// Whether small blocks of a container belong into a pack.
    pub(crate) fn packs_into(&self, container: &Container) -> bool {
        let layout = container.layout();
        layout == ChunkLayout::Packed || self.may_pack(layout, container.schema())
    }

    /// Takes a whole small block, to be committed at once. The commit writes it into the container's pack if it has them,
    /// together with others; else it is written as by [`Self::write_chunk`].
    ///
    /// # Errors
    /// Those of [`Self::write_chunk`].
    pub fn write_small(&self, container: &Container, write: &ChunkWrite) -> Result<(), StoreError> {
        let layout = container.layout();
        let is_packed = self.packs_into(container)
            && write.info.offset == 0
            && !write.data.is_empty()
            && write.data.len() <= PACKED_BYTES_MAX;
        if !is_packed {
            return self.write_chunk(container, write);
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

    /// Writes those of these blocks that wait for their commit, one write for each container. Says for each block where it is.
    pub(crate) fn pack_fresh<'a>(
        &self,
        blocks: impl ExactSizeIterator<Item = (&'a Container, i64)>,
    ) -> Vec<Result<Option<Place>, StoreError>> {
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
        for (id, (container, positions, fresh)) in together {
            let (volume, chunks) = (container.volume(), container.chunks_dir());
            let written = container.check_writable().and_then(|()| {
                let written = volume.persist(|| volume.open_packs.append(id, &chunks, &fresh));
                written.map_err(|error| self.write_failed(container, &chunks, &error))
            });
            for (number, at) in positions.into_iter().enumerate() {
                outcomes[at] =
                    written.as_ref().map(|places| Some(places[number])).map_err(Clone::clone);
            }
        }
        outcomes
    }

    /// Holds a small block that was committed at `index` against its entry of the Raft log, and writes it again if it
    /// differs: a power cut may take the data and leave the row.
    ///
    /// # Errors
    /// The disk's.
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
        let (path, offset, wanted) = match rows.place(write.local_id)? {
            Some(place) => {
                let record = pack::record(write.local_id, &write.data).into();
                (pack::path(&container.chunks_dir(), place.pack), place.record_offset(), record)
            }
            None => (container.block_path(write.local_id), 0, write.data.clone()),
        };
        let volume = container.volume();
        if volume.block_io.read(&path, offset, wanted.len()).is_ok_and(|found| found == wanted) {
            return Ok(());
        }
        let restore = || {
            let file = BlockFile::open(path.clone())?;
            volume.block_io.write(&file, &wanted, offset)?;
            file.sync_data()
        };
        volume.persist(restore).map_err(|error| self.write_failed(container, &path, &error))
    }

    /// Reads a stretch of a block that may be packed.
    pub(crate) fn read_packed(
        &self,
        container: &Container,
        local_id: i64,
        offset: u64,
        len: u64,
    ) -> Result<Bytes, StoreError> {
        let mut before = None;
        loop {
            let Some(place) = container.rows()?.place(local_id)? else {
                return self.read_block_file(container, local_id, offset, len);
            };
            let path = pack::path(&container.chunks_dir(), place.pack);
            let read = if offset.saturating_add(len) > place.size.cast_unsigned() {
                Err(io::ErrorKind::UnexpectedEof.into())
            } else {
                container.volume().block_io.read(&path, place.offset + offset, len as usize)
            };
            match read {
                Ok(data) => return Ok(data),
                // The pack was written anew since its row was read.
                Err(error) if error.kind() == io::ErrorKind::NotFound && before != Some(place) => {
                    before = Some(place);
                }
                Err(error) => {
                    return Err(self.read_failed(container, &path, offset, len, &error));
                }
            }
        }
    }

    /// Gives back what removed blocks leave in the packs of a closed container. Its content is held.
    pub(crate) fn repack(&self, container: &Container, rows: &Rows<'_>) -> Result<(), StoreError> {
        if container.layout() != ChunkLayout::Packed {
            return Ok(());
        }
        let chunks = container.chunks_dir();
        let fail = |error: io::Error| self.write_failed(container, &chunks, &error);
        let old = pack::numbers(&chunks).map_err(fail)?;
        let sizes = old.iter().map(|number| fs::metadata(pack::path(&chunks, *number)));
        let sizes: Vec<u64> =
            sizes.map(|found| Ok(found?.len())).collect::<io::Result<_>>().map_err(fail)?;
        let live = container.counters.packed_bytes.load(Ordering::Acquire);
        let dead = sizes.iter().sum::<u64>().cast_signed() - live;
        if live > 0 && dead < DEAD_BYTES_MIN.max(live / 4) {
            return Ok(());
        }
        // Whatever is counted, a block that has a row is copied.
        let (next, mut left) = (old.iter().max().map_or(0, |newest| newest + 1), 0);
        self.each_packed(container, rows, |moving| {
            let mut pack = Pack::open(&chunks, next).map_err(fail)?;
            let mut batch = Batch::default();
            for Moving { local_id, block, place } in moving {
                let data = read_place(container, place).map_err(fail)?;
                let place = pack.append(local_id, &data).map_err(fail)?;
                left += place.record_bytes();
                rows.put_block(&mut batch, local_id, &block, Some(place));
            }
            pack.sync().map_err(fail)?;
            rows.database.write(batch, Durability::Logged)
        })?;
        // The rows must not come back without the packs that they name.
        let mut batch = Batch::default();
        rows.put_counter(&mut batch, tables::PACKED_BYTES, left);
        rows.database.write(batch, Durability::Synced)?;
        container.counters.packed_bytes.store(left, Ordering::Release);
        for number in old {
            fs::remove_file(pack::path(&chunks, number)).map_err(fail)?;
        }
        tracing::debug!(container = %container.id(), live, dead, "packs written anew");
        Ok(())
    }

    /// Gives each packed block of a container a file, as Java Ozone has them. Blocks on the disk.
    ///
    /// # Errors
    /// The disk's; what is done by then stays, and a repetition goes on.
    pub fn unpack(&self, container: &Container) -> Result<u64, StoreError> {
        if container.layout() != ChunkLayout::Packed {
            return Ok(0);
        }
        let _content = container.content.write();
        let rows = container.rows()?;
        let chunks = container.chunks_dir();
        let fail = |error: io::Error| self.write_failed(container, &chunks, &error);
        let folder = File::open(&chunks).map_err(fail)?;
        let mut count = 0;
        self.each_packed(container, &rows, |moving| {
            let mut batch = Batch::default();
            count += moving.len() as u64;
            for Moving { local_id, block, place } in moving {
                let data = read_place(container, place).map_err(fail)?;
                fs::write(container.block_path(local_id), &data).map_err(fail)?;
                rows.put_block(&mut batch, local_id, &block, None);
            }
            rustix::fs::syncfs(&folder).map_err(|error| fail(error.into()))?;
            rows.database.write(batch, Durability::Logged)
        })?;
        let mut batch = Batch::default();
        rows.put_counter(&mut batch, tables::PACKED_BYTES, 0);
        rows.database.write(batch, Durability::Synced)?;
        container.set_packed(false).map_err(fail)?;
        for number in pack::numbers(&chunks).map_err(fail)? {
            fs::remove_file(pack::path(&chunks, number)).map_err(fail)?;
        }
        Ok(count)
    }

    /// Shows the data of all packed blocks of a container, whose content is held.
    pub(crate) fn each_packed_data(
        &self,
        container: &Container,
        mut show: impl FnMut(i64, &[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        if container.layout() != ChunkLayout::Packed {
            return Ok(());
        }
        let mut failure = None;
        let rows = container.rows().map_err(io::Error::other)?;
        let shown = self.each_packed(container, &rows, |moving| {
            let shown = moving.into_iter().try_for_each(|Moving { local_id, place, .. }| {
                show(local_id, &read_place(container, place)?)
            });
            shown.map_err(|error| {
                let told = StoreError::io("cannot read packed blocks".to_owned(), &error);
                failure = Some(error);
                told
            })
        });
        shown.map_err(|error| failure.unwrap_or_else(|| io::Error::other(error)))
    }

    /// Shows all packed blocks of a container, some megabytes at a time.
    fn each_packed(
        &self,
        container: &Container,
        rows: &Rows<'_>,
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
                let Some(place) = Place::of_row(row) else { return ControlFlow::Continue(()) };
                match BlockData::decode(row) {
                    Ok(block) => moving.push(Moving { local_id, block, place }),
                    Err(error) => {
                        let id = container.id();
                        failure = Some(format!("block {local_id} of container {id}: {error}"));
                        return ControlFlow::Break(());
                    }
                }
                bytes += place.record_bytes();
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
pub(crate) fn read_place(container: &Container, place: Place) -> io::Result<Bytes> {
    let path = pack::path(&container.chunks_dir(), place.pack);
    let len = usize::try_from(place.size).map_err(|_| io::ErrorKind::UnexpectedEof)?;
    container.volume().block_io.read(&path, place.offset, len)
}

impl Rows<'_> {
    /// Where a block is packed, if it is.
    pub(crate) fn place(&self, local_id: i64) -> Result<Option<Place>, StoreError> {
        let row = self.raw(BLOCK_DATA, local_id)?;
        Ok(row.and_then(|row| Place::of_row(&row)))
    }

    /// Inserts or replaces a block.
    pub(crate) fn put_block(
        &self,
        batch: &mut Batch,
        local_id: i64,
        block: &BlockData,
        place: Option<Place>,
    ) {
        let mut row = block.encode_to_vec();
        if let Some(place) = place {
            place.append_to(&mut row);
        }
        self.put(batch, BLOCK_DATA, local_id, row);
    }
}
