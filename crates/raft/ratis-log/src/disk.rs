//! A Raft storage directory, and the writer that all its groups' logs share.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;

use ozone_host::Host;
use parking_lot::Mutex;
use ratis_proto::common::LogEntryProto;
use uuid::Uuid;

use crate::error::LogError;
use crate::files::LogFiles;
use crate::group::{GroupLog, LogListener};
use crate::metrics::{DiskMetrics, Workload};
use crate::queue::Queue;
use crate::reader::LogReader;
use crate::recovery::Recovered;
use crate::space::LogSpace;
use crate::storage::{self, GroupPaths};
use crate::writer::{GroupFiles, Operation, Writer};

/// The segment size and preallocation of a group's log.
#[derive(Clone, Copy, Debug)]
pub struct LogSettings {
    /// The size, in bytes, at which a segment is closed and a new one started.
    pub segment_bytes_max: u64,
    /// How many bytes beyond its last entry the open segment is preallocated with zeros.
    pub preallocated_bytes: u64,
}

impl Default for LogSettings {
    /// Ozone's defaults for datanodes.
    fn default() -> Self {
        Self { segment_bytes_max: 64 << 20, preallocated_bytes: 4 << 20 }
    }
}

struct Inner {
    host: Host,
    path: PathBuf,
    queue: Queue<Operation>,
    next_slot: AtomicU64,
    metrics: Arc<DiskMetrics>,
    space: Arc<LogSpace>,
    thread: Mutex<Option<JoinHandle<()>>>,
    /// The writer that callers run themselves; `None` if the disk has a writer thread.
    writer: Option<Mutex<Writer>>,
}

/// A directory that holds the logs of several Raft groups, with one writer. Clones share the
/// writer.
#[derive(Clone)]
pub struct Disk {
    inner: Arc<Inner>,
}

impl Disk {
    /// Opens a storage directory, creating it if need be, and starts its writer.
    ///
    /// # Errors
    /// The directory or the thread cannot be created.
    pub fn open(path: &Path) -> Result<Self, LogError> {
        let host = Host::default();
        host.create_dir_durably(path).map_err(LogError::io("create", path))?;
        let queue = Queue::default();
        let metrics = Arc::<DiskMetrics>::default();
        let writer = Writer::new(queue.clone(), metrics.clone());
        let thread = std::thread::Builder::new()
            .name("raft-log".to_owned())
            .spawn(move || writer.run())
            .map_err(LogError::io("start a writer thread for", path))?;
        let inner = Inner {
            host,
            path: path.to_owned(),
            queue,
            next_slot: AtomicU64::new(0),
            metrics,
            space: Arc::default(),
            thread: Mutex::new(Some(thread)),
            writer: None,
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Opens a storage directory without a writer thread: the caller of [`GroupLog::work`] writes,
    /// syncs and reports the queued operations. This saves two thread switches per round for a
    /// process with one group, whose loop may block.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn open_without_thread(path: &Path) -> Result<Self, LogError> {
        Self::open_on(Host::default(), path)
    }

    /// Like [`Self::open_without_thread`], but on the file system of the given host.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn open_on(host: Host, path: &Path) -> Result<Self, LogError> {
        host.create_dir_durably(path).map_err(LogError::io("create", path))?;
        let queue = Queue::default();
        let metrics = Arc::<DiskMetrics>::default();
        let writer = Some(Mutex::new(Writer::new(queue.clone(), metrics.clone())));
        let inner = Inner {
            host,
            path: path.to_owned(),
            queue,
            next_slot: AtomicU64::new(0),
            metrics,
            space: Arc::default(),
            thread: Mutex::new(None),
            writer,
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// The path of the storage directory.
    pub fn path(&self) -> &Path {
        &self.inner.path
    }

    /// Adds the writer's metrics to `record`, such as `syncTime`, `flushTime` and
    /// `workerQueueSize`.
    pub fn collect(&self, record: &mut ozone_metrics::Record<'_>) {
        self.inner.metrics.collect(record, self.inner.queue.len());
    }

    /// The busy time and write latency of this disk's log writer.
    pub fn workload(&self) -> Workload {
        self.inner.metrics.workload()
    }

    /// Whether the disk is full.
    pub fn space(&self) -> &LogSpace {
        &self.inner.space
    }

    /// Measures the free space, and counts the disk as full below `free_bytes_min`. Blocks.
    pub fn measure_space(&self, free_bytes_min: u64) {
        // Some file systems report no sizes.
        let fs = self.inner.host.capacity(self.path()).ok().filter(|fs| fs.capacity > 0);
        self.space().set_low(self.path(), fs.is_some_and(|fs| fs.available < free_bytes_min));
    }

    /// Whether no more is free than `free_bytes_min` returns for the disk's capacity.
    pub fn is_nearly_full(&self, free_bytes_min: fn(u64) -> u64) -> bool {
        let fs = self.inner.host.capacity(self.path());
        fs.is_ok_and(|fs| fs.capacity > 0 && fs.available <= free_bytes_min(fs.capacity))
    }

    pub(crate) fn metrics(&self) -> &DiskMetrics {
        &self.inner.metrics
    }

    /// Groups that have a directory here.
    ///
    /// # Errors
    /// The directory cannot be listed.
    pub fn groups(&self) -> Result<Vec<Uuid>, LogError> {
        storage::groups(&self.inner.host, self.path())
    }

    fn paths(&self, group: Uuid) -> GroupPaths {
        GroupPaths::new(&self.inner.host, self.path(), group)
    }

    /// Where the state machine of a group keeps its files.
    pub fn state_machine_directory(&self, group: Uuid) -> PathBuf {
        self.paths(group).state_machine
    }

    /// Opens a group's log, or creates it with the configuration entry `members` as
    /// `raft-meta.conf`. Blocks while the log is read.
    ///
    /// # Errors
    /// The log is corrupt, in use, or cannot be read or written.
    pub fn open_group(
        &self,
        group: Uuid,
        settings: LogSettings,
        listener: Arc<dyn LogListener>,
        members: Option<&LogEntryProto>,
    ) -> Result<(GroupLog, Recovered), LogError> {
        let paths = self.paths(group);
        let is_new = paths.create(members)?;
        let lock = paths.lock()?;
        let (mut files, mut recovered) = LogFiles::open(Box::new(paths.folder()), settings)?;
        files.share_space(self.inner.space.clone());
        recovered.is_new = is_new;
        let slot = self.inner.next_slot.fetch_add(1, Ordering::Relaxed);
        let reader = LogReader { current: paths.folder(), segments: files.segments() };
        let files = GroupFiles::new(paths.root.clone(), files, listener, lock);
        self.send(Operation::Open(slot, Box::new(files)));
        let log = GroupLog::new(self.clone(), slot, paths, reader, recovered.next);
        Ok((log, recovered))
    }

    /// Records durably that the removal of a group has begun: it must not take part in Raft again.
    ///
    /// # Errors
    /// I/O failed.
    pub fn mark_removed(&self, group: Uuid) -> Result<(), LogError> {
        self.paths(group).mark_removed()
    }

    /// Whether [`Self::mark_removed`] was called, also by an earlier process.
    ///
    /// # Errors
    /// I/O failed.
    pub fn is_marked_removed(&self, group: Uuid) -> Result<bool, LogError> {
        self.paths(group).is_marked_removed()
    }

    /// Removes the directory of a group whose log is closed, or moves it below `renamed_to`.
    ///
    /// # Errors
    /// I/O failed.
    pub fn remove_group(&self, group: Uuid, renamed_to: Option<&Path>) -> Result<(), LogError> {
        let paths = self.paths(group);
        renamed_to.map_or_else(|| paths.delete(), |folder| paths.move_to(folder))
    }

    /// Completes a [`Self::remove_group`] that failed after the directory had been renamed, for its deletion or below `renamed_to`.
    /// Returns false if there was none.
    ///
    /// # Errors
    /// I/O failed.
    pub fn finish_removal(&self, group: Uuid, renamed_to: &Path) -> Result<bool, LogError> {
        self.paths(group).finish_removal(renamed_to)
    }

    /// Finishes what is queued, closes all files and ends the writer. Blocks.
    pub fn shutdown(&self) {
        self.send(Operation::Stop);
        let thread = self.inner.thread.lock().take();
        if let Some(thread) = thread
            && thread.join().is_err()
        {
            tracing::error!(path = %self.path().display(), "the raft log writer panicked");
        }
    }

    /// Queues an operation for the writer. After a shutdown the operation is dropped.
    pub(crate) fn send(&self, operation: Operation) {
        let is_change = matches!(operation, Operation::Change(..));
        if !self.inner.queue.push(operation) {
            tracing::debug!(path = %self.path().display(), "raft log operation after shutdown");
        }
        if !is_change {
            self.work();
        }
    }

    /// Executes the queued operations on this thread, unless the disk has a writer thread.
    pub(crate) fn work(&self) {
        if let Some(writer) = &self.inner.writer {
            writer.lock().work_off();
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        // The push fails harmlessly if the writer has already stopped.
        let _ = self.queue.push(Operation::Stop);
    }
}
