//! A file system with a page cache, which keeps Linux's promises and no more.
//!
//! Content is durable after a sync of its file, a name after a sync of its directory. A power cut keeps any subset of the other
//! pages, and any prefix of each directory's other changes. A failed sync is reported once, and marks its pages clean unwritten.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};

use ozone_host::Capacity;

use crate::random::Random;

/// Small, so that small writes span pages.
const PAGE_BYTES: usize = 512;

/// The size of a disk that is not small, in bytes.
const CAPACITY_BYTES: u64 = 1 << 40;

/// The number of a file or directory.
pub type Inode = usize;

/// The root directory.
pub const ROOT: Inode = 0;

#[derive(Default)]
struct FileData {
    cached: Vec<u8>,
    stored: Vec<u8>,
    dirty: BTreeSet<usize>,
    /// A write-back has failed, and no sync of this file has reported it.
    has_error: bool,
}

#[derive(Default)]
struct Directory {
    cached: BTreeMap<String, Inode>,
    stored: BTreeMap<String, Inode>,
}

enum Node {
    File(FileData),
    Directory(Directory),
}

/// Names that change atomically: directory, name, and what it names from then on.
type NameChange = Vec<(Inode, String, Option<Inode>)>;

/// One disk.
pub struct Disk {
    nodes: Vec<Node>,
    /// Changes of names that are not durable, oldest first.
    journal: Vec<NameChange>,
    /// Files whose cached content may differ from the stored one.
    touched: BTreeSet<Inode>,
    /// Write-backs that have failed so far.
    pub errors: u64,
    /// So many of the next write-backs fail.
    pub failing_syncs: u32,
    /// Nothing can grow.
    pub is_full: bool,
    /// The space that a small disk has for block files and packs.
    pub block_bytes_max: Option<u64>,
}

impl Default for Disk {
    fn default() -> Self {
        let (nodes, touched) = (vec![Node::Directory(Directory::default())], BTreeSet::new());
        Self {
            nodes,
            journal: Vec::new(),
            touched,
            errors: 0,
            failing_syncs: 0,
            is_full: false,
            block_bytes_max: None,
        }
    }
}

impl FileData {
    fn store_page(&mut self, page: usize) {
        let range = page * PAGE_BYTES..((page + 1) * PAGE_BYTES).min(self.cached.len());
        if range.start < range.end {
            if self.stored.len() < range.end {
                self.stored.resize(range.end, 0);
            }
            self.stored[range.clone()].copy_from_slice(&self.cached[range]);
        }
    }

    fn drop_clean_pages(&mut self) {
        for (at, byte) in self.cached.iter_mut().enumerate() {
            if !self.dirty.contains(&(at / PAGE_BYTES)) {
                *byte = self.stored.get(at).copied().unwrap_or(0);
            }
        }
    }
}

impl Disk {
    fn file(&mut self, inode: Inode) -> io::Result<&mut FileData> {
        match &mut self.nodes[inode] {
            Node::File(file) => Ok(file),
            Node::Directory(_) => Err(ErrorKind::IsADirectory.into()),
        }
    }

    /// The entries of a directory.
    pub fn entries(&self, inode: Inode) -> io::Result<&BTreeMap<String, Inode>> {
        match &self.nodes[inode] {
            Node::Directory(directory) => Ok(&directory.cached),
            Node::File(_) => Err(ErrorKind::NotADirectory.into()),
        }
    }

    /// The content of a file; `None` for a directory.
    pub fn content(&self, inode: Inode) -> Option<&[u8]> {
        match &self.nodes[inode] {
            Node::File(file) => Some(&file.cached),
            Node::Directory(_) => None,
        }
    }

    /// What a path names.
    pub fn resolve(&self, path: &str) -> io::Result<Inode> {
        path.split('/').filter(|name| !name.is_empty()).try_fold(ROOT, |inode, name| {
            self.entries(inode)?.get(name).copied().ok_or_else(|| ErrorKind::NotFound.into())
        })
    }

    /// The directory of a path, and the name in it.
    fn locate<'a>(&self, path: &'a str) -> io::Result<(Inode, &'a str)> {
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
        Ok((self.resolve(directory)?, name))
    }

    /// The paths of all files.
    pub fn files(&self) -> Vec<(String, Inode)> {
        let (mut files, mut pending) = (Vec::new(), vec![(String::new(), ROOT)]);
        while let Some((path, inode)) = pending.pop() {
            match self.entries(inode) {
                Ok(all) => {
                    pending.extend(all.iter().map(|(name, it)| (format!("{path}/{name}"), *it)))
                }
                Err(_) => files.push((path, inode)),
            }
        }
        files
    }

    /// Its size and free space.
    pub fn capacity(&self) -> Capacity {
        let Some(bytes_max) = self.block_bytes_max else {
            let available = if self.is_full { 0 } else { CAPACITY_BYTES };
            return Capacity { capacity: CAPACITY_BYTES, available };
        };
        let blocks = self.files().into_iter().filter(|(path, _)| path.contains("/chunks/"));
        let used: usize =
            blocks.filter_map(|(_, inode)| self.content(inode)).map(<[u8]>::len).sum();
        let available = bytes_max.saturating_sub(used as u64);
        Capacity { capacity: crate::small_disks::CAPACITY_BYTES, available }
    }

    fn change_names(&mut self, change: NameChange) {
        self.apply(&change, |directory| &mut directory.cached);
        self.journal.push(change);
    }

    fn apply(
        &mut self,
        change: &NameChange,
        side: fn(&mut Directory) -> &mut BTreeMap<String, Inode>,
    ) {
        for (directory, name, target) in change {
            if let Node::Directory(directory) = &mut self.nodes[*directory] {
                match target {
                    Some(inode) => side(directory).insert(name.clone(), *inode),
                    None => side(directory).remove(name),
                };
            }
        }
    }

    /// Creates a file or a directory.
    pub fn create(&mut self, path: &str, is_directory: bool) -> io::Result<Inode> {
        let (directory, name) = self.locate(path)?;
        if name.is_empty() || self.entries(directory)?.contains_key(name) {
            return Err(ErrorKind::AlreadyExists.into());
        }
        if self.is_full && is_directory {
            return Err(ErrorKind::StorageFull.into());
        }
        self.nodes.push(match is_directory {
            true => Node::Directory(Directory::default()),
            false => Node::File(FileData::default()),
        });
        let inode = self.nodes.len() - 1;
        self.change_names(vec![(directory, name.to_owned(), Some(inode))]);
        Ok(inode)
    }

    /// Removes one name.
    pub fn unlink(&mut self, path: &str) -> io::Result<()> {
        self.resolve(path)?;
        let (directory, name) = self.locate(path)?;
        self.change_names(vec![(directory, name.to_owned(), None)]);
        Ok(())
    }

    /// Renames atomically.
    pub fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let (inode, (old, old_name), (new, new_name)) =
            (self.resolve(from)?, self.locate(from)?, self.locate(to)?);
        if self
            .resolve(to)
            .is_ok_and(|target| self.entries(target).is_ok_and(|all| !all.is_empty()))
        {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        self.change_names(vec![
            (old, old_name.to_owned(), None),
            (new, new_name.to_owned(), Some(inode)),
        ]);
        Ok(())
    }

    /// Makes the names of a directory durable, and earlier changes of directories that a rename ties to it.
    pub fn sync_directory(&mut self, inode: Inode) {
        let (mut tied, mut due, mut rest) = (vec![inode], Vec::new(), Vec::new());
        for change in std::mem::take(&mut self.journal).into_iter().rev() {
            if change.iter().any(|(directory, ..)| tied.contains(directory)) {
                tied.extend(change.iter().map(|(directory, ..)| *directory));
                due.push(change);
            } else {
                rest.push(change);
            }
        }
        due.iter().rev().for_each(|change| self.apply(change, |directory| &mut directory.stored));
        self.journal = rest.into_iter().rev().collect();
    }

    /// Writes into the page cache.
    pub fn write(&mut self, inode: Inode, bytes: &[u8], offset: usize) -> io::Result<()> {
        let (is_full, end) = (self.is_full, offset + bytes.len());
        let file = self.file(inode)?;
        if bytes.is_empty() {
            return Ok(());
        }
        if is_full && end.div_ceil(PAGE_BYTES) > file.cached.len().div_ceil(PAGE_BYTES) {
            return Err(ErrorKind::StorageFull.into());
        }
        if file.cached.len() < end {
            file.cached.resize(end, 0);
        }
        file.cached[offset..end].copy_from_slice(bytes);
        file.dirty.extend(offset / PAGE_BYTES..end.div_ceil(PAGE_BYTES));
        self.touched.insert(inode);
        Ok(())
    }

    /// Truncates or extends a file.
    pub fn set_len(&mut self, inode: Inode, len: usize) -> io::Result<()> {
        let file = self.file(inode)?;
        // What is cut off reads as zeros if the file grows again.
        file.dirty.extend(len / PAGE_BYTES..file.cached.len().div_ceil(PAGE_BYTES));
        file.cached.resize(len, 0);
        self.touched.insert(inode);
        Ok(())
    }

    fn write_back(&mut self, inode: Inode) {
        let Node::File(file) = &mut self.nodes[inode] else { return };
        let dirty = std::mem::take(&mut file.dirty);
        file.stored.resize(file.cached.len(), 0);
        if self.failing_syncs > 0 && !dirty.is_empty() {
            (self.failing_syncs, self.errors, file.has_error) =
                (self.failing_syncs - 1, self.errors + 1, true);
            return;
        }
        dirty.into_iter().for_each(|page| file.store_page(page));
        if file.stored == file.cached {
            self.touched.remove(&inode);
        }
    }

    /// `fsync` of a file.
    pub fn sync_file(&mut self, inode: Inode) -> io::Result<()> {
        self.write_back(inode);
        match std::mem::take(&mut self.file(inode)?.has_error) {
            true => Err(io::Error::other("Input/output error")),
            false => Ok(()),
        }
    }

    /// Writes everything back, as the kernel does from time to time.
    pub fn sync_everything(&mut self) {
        self.touched.clone().into_iter().for_each(|inode| self.write_back(inode));
        for change in std::mem::take(&mut self.journal) {
            self.apply(&change, |directory| &mut directory.stored);
        }
    }

    /// Drops the clean pages of one file, or of all.
    pub fn drop_cache(&mut self, only: Option<Inode>) {
        for inode in self.touched.iter().filter(|inode| only.is_none_or(|only| only == **inode)) {
            if let Node::File(file) = &mut self.nodes[*inode] {
                file.drop_clean_pages();
            }
        }
    }

    /// Flips a bit of a file, on the disk and in the cache.
    pub fn flip_bit(&mut self, inode: Inode, offset: usize) {
        if let Ok(file) = self.file(inode) {
            for content in [&mut file.cached, &mut file.stored] {
                content.get_mut(offset).into_iter().for_each(|byte| *byte ^= 1);
            }
        }
    }

    /// Loses the page cache; `random` decides what of it had reached the disk.
    pub fn cut_power(&mut self, random: &mut Random) {
        let percent = *random.pick(&[0, 0, 30, 70, 95]);
        let mut cut = Vec::new();
        for change in std::mem::take(&mut self.journal) {
            let directories = change.iter().map(|(directory, ..)| *directory);
            if directories.clone().any(|it| cut.contains(&it)) || !random.percent(percent) {
                cut.extend(directories);
            } else {
                self.apply(&change, |directory| &mut directory.stored);
            }
        }
        for inode in cut {
            if let Node::Directory(directory) = &mut self.nodes[inode] {
                directory.cached.clone_from(&directory.stored);
            }
        }
        for inode in std::mem::take(&mut self.touched) {
            let Node::File(file) = &mut self.nodes[inode] else { continue };
            if random.percent(percent) {
                file.stored.resize(file.cached.len(), 0);
            }
            let dirty = std::mem::take(&mut file.dirty);
            dirty
                .into_iter()
                .filter(|_| random.percent(percent))
                .for_each(|it| file.store_page(it));
            file.cached.clone_from(&file.stored);
            file.has_error = false;
        }
    }
}
