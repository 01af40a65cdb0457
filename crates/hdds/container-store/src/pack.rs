//! Packs: files that hold many small blocks of a container, to avoid the overhead of a file per
//! block.
//!
//! ```text
//!  chunks/<n>.pack   records, one after another │ "OZP1" │ length, 4 bytes │ localID, 8 bytes │ the data      (big-endian)
//!  row of the block  BlockData, plus the data offset and n in two fields that Java Ozone ignores
//! ```
//! A record is live only if a row references it. Dead records from crashes, retries and deletions
//! are dropped by compaction (`repack`). Checksums are in the row. New blocks go to the pack with
//! the highest number.

#![expect(unsafe_code, reason = "rustix lacks sync_file_range")]

use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use hdds_types::{ContainerId, SMALL_BLOCK_BYTES_MAX};
use invariant::invariant;
use ozone_host::{File, Host, OpenMode};
use parking_lot::Mutex;
use prost::Message;
use rustc_hash::FxHashMap;

pub use crate::schemas::packs::PackLocation;

const MAGIC: &[u8; 4] = b"OZP1";
/// Bytes before the data of a record.
const HEADER_BYTES: u64 = 16;
/// Bytes after which write-back of a pack is started. A Raft log sync on the same disk waits for
/// them.
const HURRIED_BYTES: u64 = 512 << 10;
const EXTENSION: &str = "pack";

impl PackLocation {
    /// Extracts the pack location from a block's row; `None` if the block has its own file.
    pub fn of_row(row: &[u8]) -> Option<Self> {
        // A malformed row is reported by the caller that decodes the rest of it.
        Self::decode(row).ok().filter(|location| location.offset > 0)
    }

    /// Appends the location to an encoded `BlockData`, which may lack the size field.
    pub fn append_to(self, row: &mut Vec<u8>) {
        row.extend(self.encode_to_vec());
    }

    /// Returns the offset of the block's record in the pack, including its header.
    pub fn record_offset(self) -> u64 {
        self.offset.saturating_sub(HEADER_BYTES)
    }

    /// Returns the offset just past the block's record in the pack.
    pub fn end(self) -> u64 {
        self.offset.saturating_add(self.size.unsigned_abs())
    }

    /// Returns the size of the block's record in bytes, including its header.
    pub fn record_bytes(self) -> i64 {
        self.size.saturating_add(HEADER_BYTES.cast_signed())
    }
}

/// Where the packs of a container are.
pub(crate) struct PackDir<'a> {
    pub container: ContainerId,
    pub host: &'a Host,
    pub chunks: PathBuf,
}

/// A pack that is written to.
pub(crate) struct Pack {
    file: File,
    number: u32,
    end: u64,
    is_synced: bool,
    /// The offset up to which write-back has been started.
    hurried: u64,
}

impl Pack {
    /// Opens a pack, creating it if need be.
    pub fn open(host: &Host, chunks: &Path, number: u32) -> io::Result<Self> {
        let file = host.open(&path(chunks, number), OpenMode::Create)?;
        let end = file.size()?;
        if end == 0 {
            // The file name must be durable before rows reference the pack.
            host.sync_dir(chunks)?;
        }
        Ok(Self { file, number, end, is_synced: false, hurried: end })
    }

    /// Adds a block. What a failed attempt leaves is overwritten by the next.
    pub fn append(&mut self, local_id: i64, data: &[u8]) -> io::Result<PackLocation> {
        let location = self.location_after(0, data);
        self.write(&record(local_id, data)).map(|()| location)
    }

    /// Appends several blocks with one write.
    fn append_all(&mut self, blocks: &[(i64, Bytes)]) -> io::Result<Vec<PackLocation>> {
        let bytes = blocks.iter().map(|(_, data)| HEADER_BYTES as usize + data.len()).sum();
        let (mut records, mut locations) =
            (Vec::with_capacity(bytes), Vec::with_capacity(blocks.len()));
        for (local_id, data) in blocks {
            locations.push(self.location_after(records.len(), data));
            put_record(&mut records, *local_id, data);
            invariant!(data.len() <= SMALL_BLOCK_BYTES_MAX, "a commit packs only small blocks");
        }
        check_adjacent(self.end, &locations, self.end + records.len() as u64);
        self.write(&records).map(|()| locations)
    }

    /// Returns the location that `data` gets if it is appended after `bytes` bytes that are still
    /// buffered.
    fn location_after(&self, bytes: usize, data: &[u8]) -> PackLocation {
        let size = i64::try_from(data.len()).unwrap_or(i64::MAX);
        PackLocation { size, offset: self.end + bytes as u64 + HEADER_BYTES, pack: self.number }
    }

    fn write(&mut self, records: &[u8]) -> io::Result<()> {
        self.is_synced = false;
        self.file.write_all_at(records, self.end)?;
        self.end += records.len() as u64;
        if self.end - self.hurried >= HURRIED_BYTES {
            self.hurry();
        }
        Ok(())
    }

    /// Writes a record again where its row has it.
    fn rewrite(&mut self, location: PackLocation, record: &[u8]) -> io::Result<()> {
        self.is_synced = false;
        self.file.write_all_at(record, location.record_offset())?;
        self.end = self.end.max(location.end());
        Ok(())
    }

    /// Starts write-back, so that a later sync is short and does not delay other syncs on the disk.
    fn hurry(&mut self) {
        let begin = libc::off64_t::try_from(self.hurried).unwrap_or(0);
        let count = libc::off64_t::try_from(self.end - self.hurried).unwrap_or(0);
        self.hurried = self.end;
        let Some(file) = self.file.descriptor() else { return };
        // SAFETY: the file is open as long as `self` lives. If the call fails, the sync writes
        // everything.
        unsafe {
            libc::sync_file_range(file.as_raw_fd(), begin, count, libc::SYNC_FILE_RANGE_WRITE);
        }
    }

    /// Makes all of it durable. After an error, what was written since the last sync must be written again.
    pub fn sync(&mut self) -> io::Result<()> {
        if !self.is_synced {
            self.file.sync_data()?;
            self.is_synced = true;
        }
        Ok(())
    }
}

/// The packs of one disk that are written to, and the blocks that go into them with their commit.
#[derive(Default)]
pub(crate) struct OpenPacks {
    packs: Mutex<FxHashMap<ContainerId, Arc<Mutex<Pack>>>>,
    fresh: Mutex<FxHashMap<(ContainerId, i64), Bytes>>,
}

impl OpenPacks {
    /// Writes blocks, and returns where they are.
    pub fn append(
        &self,
        dir: &PackDir<'_>,
        blocks: &[(i64, Bytes)],
    ) -> io::Result<Vec<PackLocation>> {
        self.newest(dir)?.lock().append_all(blocks)
    }

    /// Writes a block again where its row has it.
    pub fn rewrite(
        &self,
        dir: &PackDir<'_>,
        location: PackLocation,
        local_id: i64,
        data: &[u8],
    ) -> io::Result<()> {
        let (record, newest) = (record(local_id, data), self.newest(dir)?);
        let mut newest = newest.lock();
        if newest.number == location.pack {
            return newest.rewrite(location, &record);
        }
        let mut older = Pack::open(dir.host, &dir.chunks, location.pack)?;
        older.rewrite(location, &record).and_then(|()| older.sync())
    }

    fn newest(&self, dir: &PackDir<'_>) -> io::Result<Arc<Mutex<Pack>>> {
        if let Some(known) = self.packs.lock().get(&dir.container) {
            return Ok(known.clone());
        }
        let opened = Arc::new(Mutex::new(open_newest(dir)?));
        Ok(self.packs.lock().entry(dir.container).or_insert(opened).clone())
    }

    /// Keeps the data of a block until its commit, which follows at once.
    pub fn keep_fresh(&self, container: ContainerId, local_id: i64, data: Bytes) {
        self.fresh.lock().insert((container, local_id), data);
    }

    /// Takes the data that `keep_fresh` stored for a block, to write it at commit.
    pub fn take_fresh(&self, container: ContainerId, local_id: i64) -> Option<Bytes> {
        self.fresh.lock().remove(&(container, local_id))
    }

    /// Makes the pack of a container durable.
    pub fn sync(&self, container: ContainerId) -> io::Result<()> {
        let pack = self.packs.lock().get(&container).cloned();
        pack.map_or(Ok(()), |pack| pack.lock().sync())
    }

    /// Drops the open pack and buffered blocks of a closed or deleted container.
    pub fn forget(&self, container: ContainerId) {
        self.packs.lock().remove(&container);
        self.fresh.lock().retain(|(id, _), _| *id != container);
    }
}

/// Encodes a block as a pack record: header, then data.
pub(crate) fn record(local_id: i64, data: &[u8]) -> Vec<u8> {
    let mut record = Vec::with_capacity(HEADER_BYTES as usize + data.len());
    put_record(&mut record, local_id, data);
    record
}

/// Checks that these records cover `begin..end` exactly.
fn check_adjacent(begin: u64, locations: &[PackLocation], end: u64) {
    let next = |at, it: &PackLocation| (it.record_offset() == at).then_some(it.end());
    invariant!(
        locations.iter().try_fold(begin, next) == Some(end),
        "new records follow the end of their pack and do not overlap"
    );
}

fn put_record(out: &mut Vec<u8>, local_id: i64, data: &[u8]) {
    let length = u32::try_from(data.len()).unwrap_or(u32::MAX);
    for part in [MAGIC.as_slice(), &length.to_be_bytes(), &local_id.to_be_bytes(), data] {
        out.extend_from_slice(part);
    }
}

/// Returns the path of pack `number` in a `chunks` directory.
pub fn path(chunks: &Path, number: u32) -> PathBuf {
    chunks.join(format!("{number}.{EXTENSION}"))
}

/// The number of a pack; `None` for another file.
pub(crate) fn number_of(path: &Path) -> Option<u32> {
    path.extension().filter(|extension| *extension == EXTENSION)?;
    path.file_stem()?.to_str()?.parse().ok()
}

/// Lists the numbers of a container's packs.
pub(crate) fn numbers(dir: &PackDir<'_>) -> io::Result<Vec<u32>> {
    let entries = dir.host.read_dir(&dir.chunks)?;
    Ok(entries.iter().filter_map(|entry| number_of(&entry.path)).collect())
}

/// Opens the pack of a container that new blocks go to.
pub(crate) fn open_newest(dir: &PackDir<'_>) -> io::Result<Pack> {
    let newest = numbers(dir)?.into_iter().max().unwrap_or(0);
    Pack::open(dir.host, &dir.chunks, newest)
}

#[cfg(test)]
mod tests {
    use hdds_proto::datanode::BlockData;
    use std::fs;

    use super::*;

    #[test]
    fn a_row_with_a_place_is_the_same_block_to_java() {
        let block = BlockData { size: Some(5), ..BlockData::default() };
        let mut row = block.encode_to_vec();
        assert_eq!(PackLocation::of_row(&row), None);
        let location = PackLocation { size: 5, offset: 1 << 33, pack: 2 };
        location.append_to(&mut row);
        assert_eq!(PackLocation::of_row(&row), Some(location));
        assert_eq!(BlockData::decode(row.as_slice()).unwrap(), block);
    }

    #[test]
    fn a_pack_goes_on_after_what_a_crash_left() {
        let dir = tempfile::tempdir().unwrap();
        let chunks = dir.path();
        let first = Pack::open(&Host::default(), chunks, 0).unwrap().append(7, b"hello").unwrap();
        let torn = fs::OpenOptions::new().append(true).open(path(chunks, 0)).unwrap();
        io::Write::write_all(&mut &torn, b"OZP1\0\0").unwrap();
        let second = Pack::open(&Host::default(), chunks, 0).unwrap().append(8, b"again").unwrap();
        let content = fs::read(path(chunks, 0)).unwrap();
        for (location, data) in [(first, b"hello"), (second, b"again")] {
            assert_eq!(&content[location.offset as usize..][..location.size as usize], data);
        }
        assert_eq!(number_of(&path(chunks, 0)), Some(0));
    }

    #[test]
    #[should_panic(expected = "only small blocks")]
    fn packing_a_large_block_breaks_an_invariant() {
        let dir = tempfile::tempdir().unwrap();
        let mut pack = Pack::open(&Host::default(), dir.path(), 0).unwrap();
        let _ = pack.append_all(&[(1, vec![0; SMALL_BLOCK_BYTES_MAX + 1].into())]);
    }

    #[test]
    #[should_panic(expected = "do not overlap")]
    fn an_overlap_of_records_breaks_an_invariant() {
        let first = PackLocation { size: 5, offset: HEADER_BYTES, pack: 0 };
        let second = PackLocation { offset: first.end(), ..first };
        check_adjacent(0, &[first, second], second.end());
    }
}
