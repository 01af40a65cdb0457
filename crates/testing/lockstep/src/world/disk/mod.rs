//! A disk: a tmpfs with a virtual size, faults, and the records that a power cut needs.
//!
//! Content is durable after a sync of its file, and a name after a sync of its directory. Names change in one order, as in the journal
//! of ext4 or XFS, and a power cut keeps any prefix of it. Nothing is written back unasked. Preallocated space takes no memory.

mod content;
pub mod names;
pub mod ranges;

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{DirEntryExt, MetadataExt};
use std::path::{Path, PathBuf};

use content::Unsynced;
use names::{Change, Removed};
use ranges::{PAGE_BYTES, Pages, pages_of};

use super::Errno;
use super::clocks::{MILLISECOND, Nanos};
use super::random::Random;
use crate::trap::kernel;

/// The kernel's number of a file system, which differs between runs.
pub type Device = u64;
pub type Inode = u64;

pub const DEFAULT_SYNC_LATENCY: Nanos = MILLISECOND;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileId {
    pub device: Device,
    pub inode: Inode,
}

impl From<&Metadata> for FileId {
    fn from(metadata: &Metadata) -> Self {
        Self { device: metadata.dev(), inode: metadata.ino() }
    }
}

#[derive(Clone, Copy)]
pub enum Access {
    Read,
    Write,
    Sync,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    Hang,
    Error(Errno),
}

pub struct Disk {
    /// The device number that programs see.
    pub minor: u32,
    pub capacity_bytes: u64,
    pub sync_latency: Nanos,
    /// The injected fault for each kind of [`Access`].
    pub faults: [Option<Fault>; 3],
    /// Whether a power cut can lose changes. Without a cache, every change is durable at once, and no records are kept.
    pub has_cache: bool,
    root: PathBuf,
    preallocated: BTreeMap<Inode, Pages>,
    unsynced: BTreeMap<Inode, Unsynced>,
    /// The unsynced changes of names, oldest first, each with the directories whose sync commits it.
    journal: Vec<([Inode; 2], Change)>,
}

impl Disk {
    pub fn new(root: PathBuf, minor: u32, capacity_bytes: u64, has_cache: bool) -> Self {
        Self {
            minor,
            capacity_bytes,
            sync_latency: DEFAULT_SYNC_LATENCY,
            faults: [None; 3],
            has_cache,
            root,
            preallocated: BTreeMap::new(),
            unsynced: BTreeMap::new(),
            journal: Vec::new(),
        }
    }

    pub fn free_bytes(&self, tmpfs: &libc::statfs) -> u64 {
        let written = (tmpfs.f_blocks - tmpfs.f_bfree) * PAGE_BYTES;
        let preallocated: u64 = self.preallocated.values().map(Pages::bytes).sum();
        self.capacity_bytes.saturating_sub(written + preallocated)
    }

    pub fn preallocated_bytes(&self, inode: Inode) -> u64 {
        self.preallocated.get(&inode).map_or(0, Pages::bytes)
    }

    /// Saves what a write will replace, and returns how many of its bytes fit into the free space.
    pub fn prepare_write(
        &mut self,
        file: &File,
        inode: Inode,
        mut bytes: Range<u64>,
    ) -> Result<u64, Errno> {
        let mut free_pages = self.free_bytes(&kernel::file_system(file)) / PAGE_BYTES;
        if pages_of(&bytes).count() as u64 > free_pages {
            for hole in self.holes(file, inode, &bytes).ranges() {
                if hole.end - hole.start > free_pages {
                    bytes.end = (hole.start + free_pages) * PAGE_BYTES;
                    break;
                }
                free_pages -= hole.end - hole.start;
            }
            if bytes.is_empty() {
                return Err(libc::ENOSPC);
            }
        }
        self.save(file, inode, pages_of(&bytes));
        self.release(inode, &pages_of(&bytes));
        Ok(bytes.end - bytes.start)
    }

    /// Saves what a truncation or a punched hole will discard, and releases the preallocated space in that range.
    pub fn prepare_discard(&mut self, file: &File, inode: Inode, bytes: Range<u64>) {
        self.save(file, inode, 0..0);
        for extent in kernel::extents(file, bytes.clone()) {
            self.save(file, inode, pages_of(&extent));
        }
        self.release(inode, &(bytes.start.div_ceil(PAGE_BYTES)..bytes.end / PAGE_BYTES));
    }

    pub fn preallocate(
        &mut self,
        file: &File,
        inode: Inode,
        bytes: &Range<u64>,
    ) -> Result<(), Errno> {
        let holes = self.holes(file, inode, bytes);
        if holes.bytes() > self.free_bytes(&kernel::file_system(file)) {
            return Err(libc::ENOSPC);
        }
        self.save(file, inode, 0..0);
        for hole in holes.ranges() {
            self.preallocated.entry(inode).or_default().insert(hole.clone());
        }
        Ok(())
    }

    pub fn copy_before_removal(&self, path: &Path, metadata: &Metadata) -> io::Result<Removed> {
        Removed::copy(path, metadata.clone(), self.unsynced.get(&metadata.ino()).cloned())
    }

    /// Drops the records of a file that has lost its last name.
    pub fn forget(&mut self, inode: Inode) {
        self.preallocated.remove(&inode);
        self.unsynced.remove(&inode);
    }

    /// Adds a change of names to the journal. `None` stands for a change that cannot be undone, and commits the whole journal.
    pub fn record(&mut self, directories: [Inode; 2], change: Option<Change>) {
        match change {
            Some(change) if self.has_cache => self.journal.push((directories, change)),
            _ => self.journal.clear(),
        }
    }

    /// Syncs a file's content, or the changes of a directory's names and all that precede them in the journal.
    pub fn sync(&mut self, inode: Inode, length: u64) {
        if self.unsynced.get_mut(&inode).is_some_and(|unsynced| !unsynced.sync(Some(length))) {
            self.unsynced.remove(&inode);
        }
        if let Some(last) =
            self.journal.iter().rposition(|(directories, _)| directories.contains(&inode))
        {
            self.journal.drain(..=last);
        }
    }

    pub fn fail_sync(&mut self, inode: Inode) {
        self.unsynced.get_mut(&inode).into_iter().for_each(Unsynced::fail_sync);
    }

    pub fn evict(&mut self, path: &Path, inode: Inode, bytes: &Range<u64>) -> io::Result<()> {
        let pages = bytes.start.div_ceil(PAGE_BYTES)..bytes.end / PAGE_BYTES;
        self.unsynced.get_mut(&inode).map_or(Ok(()), |unsynced| unsynced.evict(path, &pages))
    }

    pub fn sync_all(&mut self) {
        self.journal.clear();
        self.unsynced.retain(|_, unsynced| unsynced.sync(None));
        for (inode, path) in self.unsynced_files().unwrap_or_default() {
            self.sync(inode, path.metadata().map_or(0, |metadata| metadata.len()));
        }
    }

    /// Loses a random part of the unsynced changes. No process may have a file of the disk open.
    pub fn cut_power(&mut self, random: &mut Random) -> io::Result<()> {
        let kept = if random.one_in(2) { 0 } else { random.below(self.journal.len() as u64 + 1) };
        for (_, change) in std::mem::take(&mut self.journal).drain(kept as usize..).rev() {
            change.undo(random)?;
        }
        for (inode, path) in self.unsynced_files()? {
            self.unsynced[&inode].cut_power(&File::options().write(true).open(path)?, random)?;
        }
        self.unsynced.clear();
        let files = files_below(&self.root)?;
        self.preallocated.retain(|inode, _| files.contains_key(inode));
        Ok(())
    }

    fn unsynced_files(&self) -> io::Result<BTreeMap<Inode, PathBuf>> {
        let mut files =
            if self.unsynced.is_empty() { BTreeMap::new() } else { files_below(&self.root)? };
        files.retain(|inode, _| self.unsynced.contains_key(inode));
        Ok(files)
    }

    /// Returns the pages of a range of bytes that are neither written nor preallocated, in ascending order.
    fn holes(&self, file: &File, inode: Inode, bytes: &Range<u64>) -> Pages {
        let mut holes = Pages::default();
        holes.insert(pages_of(bytes));
        for extent in kernel::extents(file, bytes.start / PAGE_BYTES * PAGE_BYTES..bytes.end) {
            holes.remove(&pages_of(&extent));
        }
        self.preallocated
            .get(&inode)
            .into_iter()
            .flat_map(Pages::ranges)
            .for_each(|pages| holes.remove(pages));
        holes
    }

    fn save(&mut self, file: &File, inode: Inode, pages: Range<u64>) {
        if self.has_cache {
            self.unsynced
                .entry(inode)
                .or_insert_with(|| Unsynced::new(length_of(file)))
                .save(file, pages);
        }
    }

    fn release(&mut self, inode: Inode, pages: &Range<u64>) {
        if let Some(preallocated) = self.preallocated.get_mut(&inode) {
            preallocated.remove(pages);
        }
    }
}

pub fn length_of(file: &File) -> u64 {
    file.metadata().map_or(0, |metadata| metadata.len())
}

fn files_below(directory: &Path) -> io::Result<BTreeMap<Inode, PathBuf>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            files.extend(files_below(&entry.path())?);
        } else {
            files.insert(entry.ino(), entry.path());
        }
    }
    Ok(files)
}
