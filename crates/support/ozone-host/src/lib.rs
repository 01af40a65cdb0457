//! Files, clocks and randomness behind one trait, so that a simulation can supply them.
//!
//! ```text
//!  container-store, ratis-log, a pipeline's state machine ─► Host ─┬─► the operating system
//!                                                                  └─► a simulated machine (`hdds-sim`)
//! ```
//! [`Platform`] has the system calls, with the guarantees of Linux and no more: data is durable after
//! [`FileHandle::sync_data`], a name after [`Platform::sync_dir`] of its directory, and a failed sync is reported once and
//! must not be retried without writing the data again. [`Host`] adds the sequences that are built from them.

mod file;
mod os;

use std::fmt;
use std::io;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

pub use file::{File, FileHandle, Reader};

/// Work for another thread.
pub type Job = Box<dyn FnOnce() + Send>;

/// How a file is opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpenMode {
    /// An existing file or directory, read-only.
    Read,
    /// An existing file, for reading and writing.
    Write,
    /// As [`Self::Write`]; a missing file is created.
    Create,
    /// As [`Self::Create`]; an existing file is emptied.
    Truncate,
}

/// What a path names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A symbolic link, a device, a socket.
    Other,
}

/// The attributes of a file or directory.
#[derive(Clone, Copy, Debug)]
pub struct Metadata {
    /// What it is.
    pub kind: Kind,
    /// Size in bytes.
    pub len: u64,
    /// Time of the last write, where the file system records it.
    pub modified: Option<SystemTime>,
}

/// An entry of a directory.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The directory joined with the name.
    pub path: PathBuf,
    /// What it is; a symbolic link is not followed.
    pub kind: Kind,
}

impl Entry {
    /// The file name; empty if it is not UTF-8.
    pub fn name(&self) -> &str {
        self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }
}

/// The size of a file system, in bytes.
#[derive(Clone, Copy, Default, Debug)]
pub struct Capacity {
    /// Total size.
    pub capacity: u64,
    /// Free for this process.
    pub available: u64,
}

/// The inodes of a file system. Every file takes one.
#[derive(Clone, Copy, Debug)]
pub struct Inodes {
    /// All.
    pub total: u64,
    /// Free for this process.
    pub available: u64,
}

impl Inodes {
    /// The number of inodes that new data may take. One percent stays free, within bounds: closing a container, flushing a database and
    /// deleting blocks all create files.
    pub fn spare(&self) -> u64 {
        let kept = (self.total / 100).clamp(1_000, 100_000).min(self.total / 4);
        self.available.saturating_sub(kept)
    }
}

/// Runs jobs in place of threads.
pub trait Scheduler: Send + Sync {
    /// Queues a job. Jobs run in the order of the calls.
    fn schedule(&self, job: Job);
}

/// The system calls. Every fallible one returns the error of the call that it is named after.
#[allow(clippy::missing_errors_doc, reason = "stated once, above")]
pub trait Platform: Send + Sync {
    /// Opens a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File>;
    /// The attributes of a path; a symbolic link is followed.
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;
    /// The entries of a directory, in no order.
    fn read_dir(&self, dir: &Path) -> io::Result<Vec<Entry>>;
    /// Creates one directory.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    /// Renames a file or directory atomically; a file of the new name is replaced.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory with its content.
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Makes the names that were added to a directory, or removed from it, durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// The size of the file system that holds `path`.
    fn capacity(&self, path: &Path) -> io::Result<Capacity>;
    /// The inodes of the file system that holds `path`; `None` if it has no limit, or does not respond.
    fn inodes(&self, _path: &Path) -> Option<Inodes> {
        None
    }
    /// The monotonic clock.
    fn now(&self) -> Instant;
    /// The wall clock.
    fn wall_clock(&self) -> SystemTime;
    /// Blocks the calling thread.
    fn sleep(&self, duration: Duration);
    /// A random number; not for secrets.
    fn random(&self) -> u64;
    /// Present where no threads may be started: background work goes here instead.
    fn scheduler(&self) -> Option<&dyn Scheduler> {
        None
    }
}

/// A machine. The default is the one that this process runs on. Clones share it.
#[derive(Clone)]
pub struct Host(Arc<dyn Platform>);

impl Default for Host {
    fn default() -> Self {
        Self(Arc::new(os::OperatingSystem))
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Host")
    }
}

impl Deref for Host {
    type Target = dyn Platform;

    fn deref(&self) -> &Self::Target {
        self.0.as_ref()
    }
}

#[allow(clippy::missing_errors_doc, reason = "those of the system calls")]
impl Host {
    /// A machine with these system calls.
    pub fn new(platform: Arc<dyn Platform>) -> Self {
        Self(platform)
    }

    /// Whether a path exists; `false` also where that cannot be determined.
    pub fn exists(&self, path: &Path) -> bool {
        self.metadata(path).is_ok()
    }

    /// Whether a path exists.
    pub fn try_exists(&self, path: &Path) -> io::Result<bool> {
        match self.metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// Whether a path is a directory.
    pub fn is_dir(&self, path: &Path) -> bool {
        self.metadata(path).is_ok_and(|found| found.kind == Kind::Directory)
    }

    /// The entries of a directory; none if it cannot be listed.
    pub fn entries(&self, dir: &Path) -> Vec<Entry> {
        self.read_dir(dir).unwrap_or_default()
    }

    /// The content of a file.
    pub fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.open(path, OpenMode::Read)?.read_all()
    }

    /// Creates or overwrites a file. Nothing is synced.
    pub fn write(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        self.open(path, OpenMode::Truncate)?.write_all_at(content, 0)
    }

    /// Replaces a file atomically and durably, by way of `temporary` in the same directory.
    pub fn replace(&self, path: &Path, temporary: &Path, content: &[u8]) -> io::Result<()> {
        let file = self.open(temporary, OpenMode::Truncate)?;
        file.write_all_at(content, 0)?;
        file.sync_all()?;
        self.rename(temporary, path)?;
        self.sync_dir(parent(path))
    }

    /// Creates a directory and its missing ancestors. Nothing is synced.
    pub fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.create_dirs(dir, false)
    }

    /// Creates a directory and its missing ancestors durably. The name of `dir` is synced even if it exists: the process
    /// that created it may have been interrupted.
    pub fn create_dir_durably(&self, dir: &Path) -> io::Result<()> {
        self.create_dirs(dir, true)
    }

    /// As [`Self::create_dir_durably`], but an existing directory costs no sync.
    pub fn create_missing_dir_durably(&self, dir: &Path) -> io::Result<()> {
        if self.is_dir(dir) { Ok(()) } else { self.create_dir_durably(dir) }
    }

    fn create_dirs(&self, dir: &Path, sync: bool) -> io::Result<()> {
        let created = match self.create_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && parent(dir) != dir => {
                self.create_dirs(parent(dir), sync)?;
                self.create_dir(dir)
            }
            created => created,
        };
        match created {
            Err(error) if !self.is_dir(dir) => Err(error),
            _ if !sync => Ok(()),
            // An existing directory may stand in one that this user cannot open.
            Err(_) => match self.sync_dir(parent(dir)) {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
                synced => synced,
            },
            Ok(()) => self.sync_dir(parent(dir)),
        }
    }

    /// Milliseconds since 1970.
    pub fn wall_millis(&self) -> u64 {
        let since = self.wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }

    /// Sixteen random bytes, as for a UUID.
    pub fn random_bytes(&self) -> [u8; 16] {
        (u128::from(self.random()) << 64 | u128::from(self.random())).to_be_bytes()
    }
}

/// The directory that holds `path`.
pub fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => path,
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn a_replaced_file_has_the_new_content_and_no_temporary_file() {
        let (host, dir) = (Host::default(), tempfile::tempdir().unwrap());
        let (path, temporary) = (dir.path().join("a"), dir.path().join("a.tmp"));
        host.write(&path, b"the old content").unwrap();
        host.replace(&path, &temporary, b"new").unwrap();
        assert_eq!(host.read(&path).unwrap(), b"new");
        assert!(!host.try_exists(&temporary).unwrap());
    }

    #[test]
    fn directories_are_created_with_their_ancestors_but_not_over_a_file() {
        let (host, dir) = (Host::default(), tempfile::tempdir().unwrap());
        let deep = dir.path().join("a/b/c");
        host.create_dir_durably(&deep).unwrap();
        host.create_dir_durably(&deep).unwrap();
        host.write(&deep.join("file"), b"").unwrap();
        assert!(host.create_dir_all(&deep.join("file")).is_err());
        let entries = host.entries(&deep);
        assert_eq!((entries.len(), entries[0].name(), entries[0].kind), (1, "file", Kind::File));
    }

    #[test]
    fn a_read_beyond_the_end_of_a_file_fails() {
        let (host, dir) = (Host::default(), tempfile::tempdir().unwrap());
        let path = dir.path().join("a");
        host.write(&path, b"abcd").unwrap();
        let file = host.open(&path, OpenMode::Read).unwrap();
        let error = file.read_exact_at(&mut [0; 3], 2).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
        let mut text = String::new();
        Reader::new(file).read_to_string(&mut text).unwrap();
        assert_eq!(text, "abcd");
    }
}
