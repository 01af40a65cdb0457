//! The machine of a datanode: its disks, its clock, and the jobs of its disk threads.
//!
//! A fuse stops the process in the middle of whatever it does: after so many system calls that change a disk, all further ones
//! fail and change nothing. The world then discards what the process said, and the process.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ozone_host::{
    Capacity, Entry, File, FileHandle, Host, Job, Kind, Metadata, OpenMode, Platform, Scheduler,
};
use parking_lot::{Mutex, MutexGuard};

use crate::disk::{Disk, Inode};
use crate::random::Random;

/// Where the disks are mounted: the first has the metadata and the Raft logs, the others containers.
pub const MOUNTS: [&str; 3] = ["/meta", "/data1", "/data2"];

/// What outlives a process.
pub struct Hardware {
    /// By [`MOUNTS`].
    pub disks: [Disk; 3],
    /// System calls that change a disk and still succeed.
    pub fuse: Option<u32>,
    /// The fuse has blown.
    pub is_stopped: bool,
    random: Random,
    /// Time that threads have slept, which the rest of the world did not wait for.
    slept: Duration,
}

struct Shared {
    hardware: Mutex<Hardware>,
    jobs: Mutex<VecDeque<Job>>,
    /// The time of the world, in milliseconds since 1970.
    clock: Arc<AtomicU64>,
    origin: Instant,
}

/// A machine. Clones share it.
#[derive(Clone)]
pub struct Machine(Arc<Shared>);

impl Machine {
    /// A machine with empty disks.
    pub fn new(clock: Arc<AtomicU64>, seed: u64) -> Self {
        let (disks, random, slept) = (Default::default(), Random::new(seed), Duration::ZERO);
        let hardware = Mutex::new(Hardware { disks, fuse: None, is_stopped: false, random, slept });
        Self(Arc::new(Shared { hardware, jobs: Mutex::default(), clock, origin: Instant::now() }))
    }

    /// As a datanode sees it.
    pub fn host(&self) -> Host {
        Host::new(Arc::new(self.clone()))
    }

    /// For faults and the oracle.
    pub fn hardware(&self) -> MutexGuard<'_, Hardware> {
        self.0.hardware.lock()
    }

    /// Runs the jobs of the disk threads.
    pub fn run_jobs(&self) {
        while let Some(job) = { self.0.jobs.lock().pop_front() } {
            job();
        }
    }

    /// Whether a disk thread has work.
    pub fn has_jobs(&self) -> bool {
        !self.0.jobs.lock().is_empty()
    }

    /// Flips a bit somewhere in a file.
    pub fn flip_bit(&self, path: &Path, offset: usize) {
        let flip = |disk: &mut Disk, path: &str| {
            let inode = disk.resolve(path)?;
            disk.flip_bit(inode, offset % disk.content(inode).map_or(0, <[u8]>::len).max(1));
            Ok(())
        };
        self.at(path, false, flip).expect("the file exists");
    }

    /// Ends a process: whatever `process` does while it is dropped has no effect.
    pub fn kill<T>(&self, process: T) {
        self.hardware().is_stopped = true;
        let jobs = std::mem::take(&mut *self.0.jobs.lock());
        drop((jobs, process));
        let mut hardware = self.hardware();
        (hardware.is_stopped, hardware.fuse) = (false, None);
    }

    /// A system call on a disk; `changes` says whether it counts for the fuse.
    fn call<T>(
        &self,
        disk: usize,
        changes: bool,
        call: impl FnOnce(&mut Disk) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut hardware = self.hardware();
        if changes && let Some(left) = hardware.fuse {
            hardware.fuse = left.checked_sub(1);
            hardware.is_stopped |= left == 0;
        }
        if hardware.is_stopped {
            return Err(io::Error::other("the process has stopped"));
        }
        call(&mut hardware.disks[disk])
    }

    fn at<T>(
        &self,
        path: &Path,
        changes: bool,
        call: impl FnOnce(&mut Disk, &str) -> io::Result<T>,
    ) -> io::Result<T> {
        let (disk, rest) = mounted(path)?;
        self.call(disk, changes, |disk| call(disk, rest))
    }
}

/// The disk of a path, and the path on it.
fn mounted(path: &Path) -> io::Result<(usize, &str)> {
    let path = path.to_str().unwrap_or_default();
    let found = MOUNTS.iter().enumerate().find_map(|(at, it)| Some((at, path.strip_prefix(it)?)));
    found.ok_or_else(|| ErrorKind::PermissionDenied.into())
}

fn kind(disk: &Disk, inode: Inode) -> Kind {
    if disk.content(inode).is_some() { Kind::File } else { Kind::Directory }
}

impl Platform for Machine {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<File> {
        let (number, rest) = mounted(path)?;
        let creates = matches!(mode, OpenMode::Create | OpenMode::Truncate);
        self.call(number, creates, |disk| {
            let inode = match disk.resolve(rest) {
                Err(_) if creates => disk.create(rest, false)?,
                found => found?,
            };
            if mode == OpenMode::Truncate {
                disk.set_len(inode, 0)?;
            }
            let errors = AtomicU64::new(disk.errors);
            Ok(Box::new(OpenFile { machine: self.clone(), disk: number, inode, errors }) as File)
        })
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.at(path, false, |disk, path| {
            let inode = disk.resolve(path)?;
            let len = disk.content(inode).map_or(0, <[u8]>::len) as u64;
            Ok(Metadata { kind: kind(disk, inode), len, modified: None })
        })
    }

    fn read_dir(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        self.at(dir, false, |disk, path| {
            let entries = disk.entries(disk.resolve(path)?)?.iter();
            Ok(entries
                .map(|(name, it)| Entry { path: dir.join(name), kind: kind(disk, *it) })
                .collect())
        })
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.at(dir, true, |disk, path| disk.create(path, true).map(drop))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (_, to) = mounted(to)?;
        self.at(from, true, |disk, from| disk.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.at(path, true, Disk::unlink)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        for entry in self.read_dir(dir)? {
            match entry.kind {
                Kind::Directory => self.remove_dir_all(&entry.path)?,
                _ => self.remove_file(&entry.path)?,
            }
        }
        self.at(dir, true, Disk::unlink)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.at(dir, true, |disk, path| disk.resolve(path).map(|inode| disk.sync_directory(inode)))
    }

    fn capacity(&self, path: &Path) -> io::Result<Capacity> {
        self.at(path, false, |disk, _| Ok(disk.capacity()))
    }

    fn now(&self) -> Instant {
        self.0.origin
            + Duration::from_millis(self.0.clock.load(Ordering::Relaxed))
            + self.hardware().slept
    }

    fn wall_clock(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.0.clock.load(Ordering::Relaxed))
    }

    fn sleep(&self, duration: Duration) {
        self.hardware().slept += duration;
    }

    fn random(&self) -> u64 {
        self.hardware().random.number()
    }

    fn scheduler(&self) -> Option<&dyn Scheduler> {
        Some(self)
    }
}

impl Scheduler for Machine {
    fn schedule(&self, job: Job) {
        self.0.jobs.lock().push_back(job);
    }
}

struct OpenFile {
    machine: Machine,
    disk: usize,
    inode: Inode,
    /// The write-back errors of the disk that `syncfs` has reported through this file.
    errors: AtomicU64,
}

impl FileHandle for OpenFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.machine.call(self.disk, false, |disk| {
            let content = disk.content(self.inode).ok_or(ErrorKind::IsADirectory)?;
            let rest = content.get(offset as usize..).unwrap_or_default();
            let len = rest.len().min(buffer.len());
            buffer[..len].copy_from_slice(&rest[..len]);
            Ok(len)
        })
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.machine.call(self.disk, true, |disk| disk.write(self.inode, bytes, offset as usize))
    }

    fn size(&self) -> io::Result<u64> {
        self.machine.call(self.disk, false, |disk| {
            Ok(disk.content(self.inode).map_or(0, <[u8]>::len) as u64)
        })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.machine.call(self.disk, true, |disk| disk.set_len(self.inode, len as usize))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.machine.call(self.disk, true, |disk| disk.sync_file(self.inode))
    }

    fn sync_all(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn sync_file_system(&self) -> io::Result<()> {
        self.machine.call(self.disk, true, |disk| {
            disk.sync_everything();
            match self.errors.swap(disk.errors, Ordering::Relaxed) == disk.errors {
                true => Ok(()),
                false => Err(io::Error::other("Input/output error")),
            }
        })
    }

    fn drop_cache(&self) -> io::Result<()> {
        self.machine.call(self.disk, false, |disk| {
            disk.drop_cache(Some(self.inode));
            Ok(())
        })
    }
}
