//! A local file with the acknowledged writes that the cluster does not have yet, so that they survive the death of the process.
//!
//! ```text
//!  label | bounds | a ring of entries:  CRC32 | offset: u64 | length: u64 | has data: u8 | data        (big-endian)
//! ```
//! The file is never synced, so it is worthless after a reboot, which the boot id in its label reveals. An entry is valid once the bounds
//! include it. Positions only grow, and each log record names the journal position up to which it has the entries, so that no entry is
//! applied twice.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use prost::Message;
use rustix::fs::{FallocateFlags, fallocate};

use crate::batch::Change;
use crate::format::{self, JournalPosition};
use crate::image::Head;
pub use crate::schemas::block_volume::JournalOwner;
use crate::schemas::block_volume::{JournalBounds as Bounds, JournalLabel as Label};

/// The size of the ring buffer, which is more than a writer can have pending.
const RING_BYTES: u64 = 48 << 20;
/// The most data in one entry. Entries do not wrap around, so one may extend about this far past the end of the ring.
pub const ENTRY_DATA_BYTES_MAX: u64 = 1 << 20;
const ENTRY_HEAD_BYTES: usize = 21;
/// The bounds are within one page, so the death of the process cannot tear them.
const BOUNDS_AT: u64 = 3 << 10;
const RING_AT: u64 = 4 << 10;
const EXTENSION: &str = "journal";
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

impl JournalOwner {
    /// Creates an owner from the export name and the user, which is `None` for the user of the process.
    pub fn new(export: String, user: Option<String>) -> Self {
        Self { export, user }
    }
}

/// Where the journal of one disk and owner is, or would be.
#[derive(Clone, Debug)]
pub struct JournalFile {
    path: PathBuf,
    owner: JournalOwner,
}

fn corrupt() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the journal is corrupt")
}

fn read_head(file: &File) -> io::Result<(Label, Bounds)> {
    let mut page = [0; RING_AT as usize];
    file.read_exact_at(&mut page, 0)?;
    let (label, bounds) =
        (format::decode("", &page), format::decode("", &page[BOUNDS_AT as usize..]));
    let is_valid = |bounds: &Bounds| {
        bounds.origin <= bounds.start
            && bounds.start <= bounds.end
            && bounds.end - bounds.start <= RING_BYTES
    };
    label.ok().zip(bounds.ok().filter(is_valid)).ok_or_else(corrupt)
}

fn checksum(position: u64, fields: &[u8], data: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    [&position.to_be_bytes()[..], fields, data].into_iter().for_each(|part| hasher.update(part));
    hasher.finalize()
}

/// Recreates the directory of the journals if it was removed. Below `/dev/shm`, another user may have created its parent meanwhile, which
/// is rejected.
fn restore_directory(directory: &Path) -> io::Result<()> {
    let Some(parent) = directory.parent().filter(|_| !directory.exists()) else { return Ok(()) };
    let create = |path| DirBuilder::new().recursive(true).mode(0o700).create(path);
    create(parent)?;
    if ![0, rustix::process::geteuid().as_raw()].contains(&fs::symlink_metadata(parent)?.uid()) {
        return Err(io::Error::other(format!("{} belongs to another user", parent.display())));
    }
    create(directory)
}

impl JournalFile {
    /// Names the journal of a disk and owner in `directory`. `id` is from [`crate::Volume::id`].
    pub fn new(directory: &Path, id: &str, owner: JournalOwner) -> Self {
        let name = format!("{id}-{:08x}.{EXTENSION}", crc32fast::hash(&owner.encode_to_vec()));
        Self { path: directory.join(name), owner }
    }

    /// The journals that earlier processes have left. Other files are ignored.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn list(directory: &Path) -> io::Result<Vec<Self>> {
        let mut journals = Vec::new();
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            if path.extension().is_some_and(|it| it == EXTENSION) {
                match File::open(&path).and_then(|file| read_head(&file)) {
                    Ok((label, _)) => journals.push(Self { path, owner: label.owner }),
                    Err(error) => tracing::warn!(?path, %error, "failed to read a journal"),
                }
            }
        }
        journals.sort_by(|a, b| a.owner.export.cmp(&b.owner.export));
        Ok(journals)
    }

    /// The export and the user whose writes the journal holds.
    pub fn owner(&self) -> &JournalOwner {
        &self.owner
    }

    /// Whether the journal belongs to the disk with this id, and not to an earlier disk of the same name.
    pub fn is_of(&self, id: &str) -> bool {
        self.path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(id.as_bytes()))
    }

    /// Removes a journal whose disk was not found, unless it has writes: the server may be configured for the wrong cluster.
    pub fn remove_if_empty(&self) {
        match self.open() {
            Ok(Some((journal, entries))) if entries.is_empty() => journal.remove(),
            Ok(None) => {}
            _ => tracing::warn!(path = ?self.path, "kept the journal of a disk that was not found"),
        }
    }

    /// Opens the journal, and returns each entry with its end position. Returns `None` if the file is missing, is in use or cannot be trusted.
    pub(crate) fn open(&self) -> io::Result<Option<(Journal, Vec<(u64, Change)>)>> {
        // On a read-only file system its entries can still be recovered, and new writes wait for the cluster.
        let writable = File::options().read(true).write(true).open(&self.path);
        let file = match writable.or_else(|_| File::open(&self.path)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => return Ok(None),
            locked => locked?,
        }
        let opened = read_head(&file).and_then(|(label, bounds)| {
            let journal = Journal::new(file, &self.path, label.id, bounds);
            if label.boot_id != fs::read_to_string(BOOT_ID)? {
                journal.remove();
                return Ok(None);
            }
            let entries = journal.entries()?;
            Ok((label.owner == self.owner).then_some((journal, entries)))
        });
        match opened {
            Err(error)
                if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) =>
            {
                let kept = self.path.with_extension("corrupt");
                tracing::error!(path = ?kept, "the journal of a disk is corrupt; its writes are lost");
                fs::rename(&self.path, kept).map(|()| None)
            }
            opened => opened,
        }
    }

    pub(crate) fn create(&self) -> io::Result<Journal> {
        let label = Label {
            id: format::random_number(),
            boot_id: fs::read_to_string(BOOT_ID)?,
            owner: self.owner.clone(),
        };
        let (mut page, bounds) = (format::encode(&label).to_vec(), Bounds::default());
        if page.len() as u64 > BOUNDS_AT {
            return Err(io::Error::other("the user name is too long"));
        }
        page.resize(BOUNDS_AT as usize, 0);
        page.put(format::encode(&bounds));
        page.resize(RING_AT as usize, 0);
        self.path.parent().map_or(Ok(()), restore_directory)?;
        let file = File::options().write(true).create_new(true).mode(0o600).open(&self.path)?;
        let journal = Journal::new(file, &self.path, label.id, bounds);
        match journal
            .file
            .try_lock()
            .map_err(io::Error::from)
            .and_then(|()| journal.file.write_all_at(&page, 0))
        {
            Ok(()) => Ok(journal),
            Err(error) => {
                journal.remove();
                Err(error)
            }
        }
    }
}

/// An open and locked journal. Dropping it keeps the file.
pub struct Journal {
    pub id: u64,
    file: File,
    path: PathBuf,
    bounds: Bounds,
    is_removed: bool,
    file_bytes: u64,
    /// The bytes that the ring buffer held when it last shrank, plus all entries that were appended since.
    written_bytes: u64,
}

impl Journal {
    fn new(file: File, path: &Path, id: u64, bounds: Bounds) -> Self {
        let file_bytes = file.metadata().map_or(RING_AT + RING_BYTES, |it| it.len()).max(RING_AT);
        let (path, written_bytes) = (path.to_owned(), file_bytes - RING_AT);
        Self { id, file, path, bounds, is_removed: false, file_bytes, written_bytes }
    }

    /// An estimate of the most memory that the ring buffer occupies.
    pub fn resident_bytes(&self) -> u64 {
        self.written_bytes.min(self.file_bytes - RING_AT)
    }

    fn offset_of(&self, position: u64) -> u64 {
        RING_AT + (position - self.bounds.origin) % RING_BYTES
    }

    fn set_bounds(&mut self, bounds: Bounds) -> io::Result<()> {
        self.file.write_all_at(&format::encode(&bounds), BOUNDS_AT)?;
        self.bounds = bounds;
        Ok(())
    }

    /// Appends an entry, and returns its end position.
    pub fn append(&mut self, change: &Change) -> io::Result<JournalPosition> {
        if self.is_removed {
            return Err(ErrorKind::NotFound.into());
        }
        let (range, position) = (change.range(), self.bounds.end);
        let data = if let Change::Write(_, data) = change { &data[..] } else { &[] };
        let end = position + (ENTRY_HEAD_BYTES + data.len()) as u64;
        if end - self.bounds.start > RING_BYTES {
            return Err(ErrorKind::StorageFull.into());
        }
        let mut head = [0; ENTRY_HEAD_BYTES];
        let mut fields = &mut head[4..];
        fields.put_u64(range.start);
        fields.put_u64(range.end - range.start);
        fields.put_u8(u8::from(!data.is_empty()));
        let crc = checksum(position, &head[4..], data);
        head[..4].copy_from_slice(&crc.to_be_bytes());
        let written = rustix::io::pwritev(
            &self.file,
            &[&head[..], data].map(IoSlice::new),
            self.offset_of(position),
        )?;
        self.written_bytes += written as u64;
        self.file_bytes = self.file_bytes.max(self.offset_of(position) + written as u64);
        if written as u64 != end - position {
            return Err(ErrorKind::StorageFull.into());
        }
        self.set_bounds(Bounds { end, ..self.bounds })?;
        Ok(JournalPosition { journal: self.id, position: end })
    }

    fn entries(&self) -> io::Result<Vec<(u64, Change)>> {
        let (mut entries, mut position) = (Vec::new(), self.bounds.start);
        while position < self.bounds.end {
            let (mut head, at) = ([0; ENTRY_HEAD_BYTES], self.offset_of(position));
            self.file.read_exact_at(&mut head, at)?;
            let mut fields = &head[..];
            let (crc, offset, length, has_data) =
                (fields.get_u32(), fields.get_u64(), fields.get_u64(), fields.get_u8() != 0);
            let mut data =
                vec![0; if has_data { length.min(ENTRY_DATA_BYTES_MAX) as usize } else { 0 }];
            self.file.read_exact_at(&mut data, at + ENTRY_HEAD_BYTES as u64)?;
            let is_intact = length > 0 && crc == checksum(position, &head[4..], &data);
            let end = offset.checked_add(length).filter(|_| is_intact).ok_or_else(corrupt)?;
            position += (ENTRY_HEAD_BYTES + data.len()) as u64;
            entries.push((
                position,
                if has_data {
                    Change::Write(offset, data.into())
                } else {
                    Change::Trim(offset..end)
                },
            ));
        }
        Ok(entries)
    }

    /// The position up to which the log that ends at `head` has this journal's entries.
    pub fn committed_position(&self, head: &Head) -> u64 {
        head.journaled.filter(|it| it.journal == self.id).map_or(0, |it| it.position)
    }

    /// Whether the journal has every entry that the log lacks.
    pub fn continues(&self, head: &Head) -> bool {
        (self.bounds.start..=self.bounds.end).contains(&self.committed_position(head))
    }

    /// Whether the journal's writer has committed records that the log no longer has.
    pub fn is_ahead_of(&self, head: &Head) -> bool {
        self.bounds.history == head.history && self.bounds.log_end > head.next
    }

    /// Frees the entries that the log has.
    pub fn note_commit(&mut self, head: &Head) -> io::Result<()> {
        let (start, end) = (self.committed_position(head), self.bounds.end);
        let origin = if start == end { start } else { self.bounds.origin };
        self.set_bounds(Bounds { origin, start, end, log_end: head.next, history: head.history })
    }

    /// Whether all entries are committed to the log.
    pub fn is_empty(&self) -> bool {
        self.bounds.start == self.bounds.end
    }

    /// Whether the file was unlinked. No later process could find it, so the journal then takes no more entries.
    pub fn detect_removal(&mut self) -> bool {
        self.is_removed |= self.file.metadata().is_ok_and(|file| file.nlink() == 0);
        self.is_removed
    }

    /// Releases the memory of the entries that are committed to the log.
    pub fn shrink(&mut self) {
        let live_bytes = self.bounds.end - self.bounds.start;
        if std::mem::replace(&mut self.written_bytes, live_bytes) == live_bytes {
            return;
        }
        let (start, end) = (self.offset_of(self.bounds.start), self.offset_of(self.bounds.end));
        let shrunk = if self.is_empty() {
            self.truncate(RING_AT)
        } else if start < end {
            self.truncate(end).and_then(|()| self.punch_hole(RING_AT..start))
        } else {
            self.punch_hole(end..start)
        };
        if let Err(error) = shrunk {
            // A file system that is read-only or cannot punch holes is on a disk, so the kernel can drop the pages itself.
            tracing::debug!(path = ?self.path, %error, "failed to shrink a journal");
        }
    }

    fn truncate(&mut self, bytes: u64) -> io::Result<()> {
        self.file.set_len(bytes)?;
        self.file_bytes = bytes;
        Ok(())
    }

    fn punch_hole(&self, range: Range<u64>) -> io::Result<()> {
        if range.is_empty() {
            return Ok(());
        }
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        Ok(fallocate(&self.file, flags, range.start, range.end - range.start)?)
    }

    pub fn remove(self) {
        if let Err(error) = fs::remove_file(&self.path) {
            tracing::warn!(path = ?self.path, %error, "failed to remove a journal");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(number: u64) -> Change {
        Change::Write(number, vec![number as u8; 1_000_003].into())
    }

    #[test]
    fn the_ring_keeps_the_uncommitted_entries_and_rejects_more_than_it_holds() {
        let directory = tempfile::tempdir().unwrap();
        let file = JournalFile::new(directory.path(), "id", JournalOwner::default());
        let (mut journal, mut positions) = (file.create().unwrap(), Vec::new());
        for number in 0..120 {
            positions.push(journal.append(&change(number)).unwrap());
            let journaled = positions.iter().copied().nth_back(49);
            journal.note_commit(&Head { journaled, ..Head::default() }).unwrap();
        }
        journal.append(&change(120)).unwrap();
        assert_eq!(journal.append(&change(121)).unwrap_err().kind(), ErrorKind::StorageFull);
        assert!(file.open().unwrap().is_none(), "it is in use");
        drop(journal);
        let (_, entries) = file.open().unwrap().unwrap();
        assert!(entries.into_iter().map(|(_, change)| change).eq((71..=120).map(change)));
    }

    #[test]
    fn a_ring_that_shrinks_keeps_only_its_uncommitted_entries_wherever_they_lie() {
        let directory = tempfile::tempdir().unwrap();
        let file = JournalFile::new(directory.path(), "id", JournalOwner::default());
        let mut journal = file.create().unwrap();
        let mut positions = vec![journal.append(&change(0)).unwrap()];
        for number in 1..60 {
            positions.push(journal.append(&change(number)).unwrap());
            let journaled = positions.iter().copied().nth_back(2);
            journal.note_commit(&Head { journaled, ..Head::default() }).unwrap();
            journal.shrink();
            assert!(journal.resident_bytes() < 2 << 20, "entry {number}");
            assert!(journal.file.metadata().unwrap().blocks() * 512 < 3 << 20, "entry {number}");
            drop(journal);
            let entries;
            (journal, entries) = file.open().unwrap().unwrap();
            assert!(entries.into_iter().map(|it| it.1).eq([number - 1, number].map(change)));
        }
    }

    #[test]
    fn a_journal_that_is_cut_altered_or_from_before_a_reboot_is_not_trusted() {
        let rebooted = format::encode(&Label { boot_id: "other".into(), ..Label::default() });
        for (length, offset, bytes) in [
            (9_000, 0, &b""[..]),
            (2 << 20, 9_000, b"x"),
            (2 << 20, BOUNDS_AT + 14, b"x"),
            (2 << 20, 0, &rebooted),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let file = JournalFile::new(directory.path(), "id", JournalOwner::default());
            let mut journal = file.create().unwrap();
            journal.append(&change(1)).unwrap();
            journal.file.set_len(length).unwrap();
            journal.file.write_all_at(bytes, offset).unwrap();
            drop(journal);
            assert!(file.open().unwrap().is_none(), "{length} {offset}");
        }
    }
}
