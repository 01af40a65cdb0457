//! Writes the logs of all groups on one disk in rounds, each a batch of writes followed by syncs.
//! The writer runs on its own thread or in a group's event loop. On a slow disk, its thread has helpers that sync several logs at once.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use crossbeam_channel::Sender;
use ozone_host::File;
use rustc_hash::FxHashMap;

use crate::error::LogError;
use crate::files::{Change, LogFiles};
use crate::group::{LogListener, Ticket};
use crate::metrics::DiskMetrics;
use crate::overlap::Overlap;
use crate::queue::Queue;

/// The maximum number of operations in one write round; the rest wait for the next round.
const ROUND_OPERATIONS_MAX: usize = 4096;

/// A write round takes no further operations once it has this many bytes of entries.
const ROUND_BYTES_MAX: usize = 16 << 20;

pub(crate) enum Operation {
    Open(u64, Box<GroupFiles>),
    Change(u64, Ticket, Change),
    /// Closes a group's files, and signals completion on the channel.
    Close(u64, Sender<()>),
    /// Stops the writer after all earlier operations are done.
    Stop,
}

/// The writer's state for one group: its open files, its listener and any failure.
pub(crate) struct GroupFiles {
    /// The group's directory, for messages.
    pub root: PathBuf,
    pub files: LogFiles,
    pub listener: Arc<dyn LogListener>,
    ticket: Ticket,
    /// The changes of this round from the first one that syncs by itself.
    deferred: Vec<Change>,
    touched: bool,
    failure: Option<Arc<LogError>>,
    /// The group's `in_use.lock`, held until the group is closed.
    _lock: File,
}

impl GroupFiles {
    pub fn new(root: PathBuf, files: LogFiles, listener: Arc<dyn LogListener>, lock: File) -> Self {
        Self {
            root,
            files,
            listener,
            ticket: Ticket::default(),
            deferred: Vec::new(),
            touched: false,
            failure: None,
            _lock: lock,
        }
    }

    fn fail(&mut self, error: LogError) {
        tracing::error!(error = %error, path = %self.root.display(), "raft log failed; the group accepts no more entries here");
        self.files.abandon();
        self.failure = Some(Arc::new(error));
    }

    fn apply(&mut self, change: Change) {
        if self.failure.is_none()
            && let Err(error) = self.files.change(change)
        {
            self.fail(error);
        }
    }

    /// Makes the changes of the round durable, and reports that to the listener.
    fn persist(&mut self, metrics: &DiskMetrics) {
        for change in std::mem::take(&mut self.deferred) {
            self.apply(change);
            metrics.progressed();
        }
        let begun = Instant::now();
        if self.failure.is_none()
            && let Err(error) = self.files.sync()
        {
            self.fail(error);
        }
        match &self.failure {
            None => {
                metrics.synced(begun.elapsed());
                self.listener.durable(self.ticket);
            }
            Some(error) => {
                metrics.failed();
                self.listener.failed(self.ticket, error.clone());
            }
        }
    }

    /// Preallocates for the next round, and syncs that unless operations wait in `queue`.
    fn fill_ahead(&mut self, queue: &Queue<Operation>) {
        if self.failure.is_some() {
            return;
        }
        let filled = self
            .files
            .fill_ahead()
            .and_then(|filled| if filled && queue.len() == 0 { self.files.sync() } else { Ok(()) });
        if let Err(error) = filled {
            self.fail(error);
            if let Some(error) = &self.failure {
                self.listener.failed(self.ticket, error.clone());
            }
        }
    }

    /// Closes the group's files, removing the open segment's padding unless the log has failed.
    fn close(mut self) {
        if self.failure.is_none()
            && let Err(error) = self.files.trim()
        {
            tracing::warn!(%error, path = %self.root.display(), "failed to trim a raft log segment");
        }
    }
}

/// Executes the queued log operations of all groups on one disk.
pub(crate) struct Writer {
    pub queue: Queue<Operation>,
    groups: FxHashMap<u64, Box<GroupFiles>>,
    overlap: Overlap,
    touched: Vec<u64>,
    metrics: Arc<DiskMetrics>,
    /// The current round's number of operations, number of appends and appended bytes.
    counts: [usize; 3],
}

impl Writer {
    pub fn new(queue: Queue<Operation>, metrics: Arc<DiskMetrics>) -> Self {
        let (groups, touched) = (FxHashMap::default(), Vec::new());
        Self { queue, groups, overlap: Overlap::Never, touched, metrics, counts: [0; 3] }
    }

    /// The writer thread's loop: executes rounds until [`Operation::Stop`].
    pub fn run(mut self) {
        self.overlap = Overlap::Now;
        loop {
            let first = self.queue.wait();
            self.metrics.begin_round();
            let go_on = self.round(first);
            self.finish_round();
            let [operations, appends, bytes] = std::mem::take(&mut self.counts);
            self.metrics.round(operations, appends, bytes);
            if !go_on {
                break;
            }
        }
        self.end();
    }

    /// Executes the queued operations on the calling thread until the queue is empty.
    pub fn work_off(&mut self) {
        while let Some(first) = self.queue.pop() {
            let go_on = self.round(first);
            self.finish_round();
            if !go_on {
                self.end();
            }
        }
    }

    fn end(&mut self) {
        self.queue.close();
        for (_, files) in self.groups.drain() {
            files.close();
        }
    }

    /// Executes queued operations up to the limits of one round. Returns false if the writer must
    /// stop.
    fn round(&mut self, first: Operation) -> bool {
        let mut bytes = 0;
        let mut next = Some(first);
        for _ in 0..ROUND_OPERATIONS_MAX {
            let operation = match next.take() {
                Some(operation) => operation,
                None => match self.queue.pop() {
                    Some(operation) => operation,
                    None => return true,
                },
            };
            self.counts[0] += 1;
            match operation {
                Operation::Open(slot, files) => {
                    self.groups.insert(slot, files);
                }
                Operation::Change(slot, ticket, change) => {
                    if let Change::Append(frames) = &change {
                        bytes += frames.bytes_len();
                        self.counts[1] += 1;
                        self.counts[2] += frames.bytes_len();
                    }
                    self.change(slot, ticket, change);
                }
                Operation::Close(slot, done) => {
                    self.finish_round();
                    if let Some(files) = self.groups.remove(&slot) {
                        files.close();
                    }
                    // The caller may have stopped waiting.
                    let _ = done.send(());
                }
                Operation::Stop => return false,
            }
            if bytes >= ROUND_BYTES_MAX {
                return true;
            }
        }
        true
    }

    fn change(&mut self, slot: u64, ticket: Ticket, change: Change) {
        let Some(files) = self.groups.get_mut(&slot) else { return };
        if !std::mem::replace(&mut files.touched, true) {
            self.touched.push(slot);
        }
        files.ticket = ticket;
        if matches!(change, Change::Append(_)) && files.deferred.is_empty() {
            files.apply(change);
        } else {
            files.deferred.push(change);
        }
    }

    /// Syncs the modified logs, reports to their listeners, then preallocates for the next round.
    fn finish_round(&mut self) {
        let mut touched: Vec<_> =
            self.touched.drain(..).filter_map(|slot| self.groups.remove_entry(&slot)).collect();
        self.overlap.each(&mut touched, |(_, files)| files.persist(&self.metrics));
        for (slot, mut files) in touched {
            files.fill_ahead(&self.queue);
            files.touched = false;
            self.groups.insert(slot, files);
        }
    }
}
