//! An open disk or snapshot: reads, writes and flushes.

mod log;
mod maintenance;
mod memory;
mod retention;
mod retry;
mod session;
mod space;
mod state;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use ozone_gateway::MemoryBudget;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::log::Log;
use self::retry::{Retry, through_outages};
use self::session::Session;
use crate::batch::Change;
use crate::control::Token;
use crate::error::{DiskError, Result};
use crate::journal::{self, Journal, JournalFile};
use crate::layout::{Directory, header_key};
use crate::pins::Pinned;
use crate::reading;

pub(crate) use session::{CLAIM_TIMEOUT, POLL_INTERVAL};

/// A large write is split at multiples of this, so that no sector is in two batches.
const PIECE_BYTES: u64 = journal::ENTRY_DATA_BYTES_MAX;
/// The most extents and holes that one call of [`Disk::allocation`] examines.
const ALLOCATION_STEPS_MAX: usize = 16_384;
/// Data count as lost if no replica responds for this long while the cluster serves other keys.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(600);

/// How a disk is opened.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct OpenOptions {
    /// The token of the attachment. Without one, a disk that was ever attached is read-only.
    pub token: Option<Token>,
    /// The file for the journal. Without one, every write is [`Durability::NeedsFlush`].
    pub journal: Option<JournalFile>,
    /// The memory budget for pending writes and the journal, which is shared with other disks.
    pub budget: Option<MemoryBudget>,
    /// The counters that the disk updates.
    pub metrics: Arc<DiskMetrics>,
    /// Whether a command opens the disk. A command may write a detached disk without a token.
    pub(crate) is_command: bool,
}

/// Whether a write survives the death of this process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Durability {
    /// The write survives only after a flush, so it must not be acknowledged before one.
    NeedsFlush,
    /// The write is in the journal, and survives.
    Journaled,
}

/// A run of bytes that are all data or all a hole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Allocation {
    /// The length of the run, in bytes.
    pub length: u64,
    /// Whether the run is a hole, which takes no space and reads as zeroes.
    pub is_hole: bool,
}

/// Counters that any number of disks share.
#[derive(Default, Debug)]
#[non_exhaustive]
pub struct DiskMetrics {
    /// Log keys that were stored.
    pub batches: AtomicU64,
    /// The bytes of the stored log keys.
    pub batch_bytes: AtomicU64,
    /// Failed attempts to store a log key.
    pub batch_failures: AtomicU64,
    /// Bytes that compaction has written again.
    pub compacted_bytes: AtomicU64,
    /// Checkpoints that were stored.
    pub checkpoints: AtomicU64,
    /// Rounds of compaction and garbage collection that failed.
    pub maintenance_failures: AtomicU64,
    /// Disks that another writer has taken over.
    pub fenced: AtomicU64,
    /// Rounds of compaction that writes had to wait for.
    pub throttled_rounds: AtomicU64,
    /// Writes that waited for the cluster, because no journal could take them.
    pub unjournaled_writes: AtomicU64,
}

/// An open disk or snapshot. It does not disturb another writer before its own first write, and its requests wait while the cluster is
/// down. If it is dropped without [`Self::close`], the writes since the last flush stay in its journal.
pub struct Disk {
    log: Arc<Log>,
    session: Arc<Session>,
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.abandon();
    }
}

fn is_zero(data: &[u8]) -> bool {
    static ZEROES: [u8; 4096] = [0; 4096];
    data.chunks(ZEROES.len()).all(|chunk| *chunk == ZEROES[..chunk.len()])
}

impl Disk {
    pub(crate) async fn open(directory: Directory, options: OpenOptions) -> Result<Self> {
        let (session, entries) = Session::open(directory, options).await?;
        let disk = Self::new(session);
        if let Some(entries) = entries {
            disk.session.recover(entries).await?;
        }
        Ok(disk)
    }

    pub(crate) fn of_snapshot(directory: Directory, snapshot: Pinned) -> Result<Self> {
        Session::of_snapshot(directory, snapshot).map(Self::new)
    }

    fn new(session: Session) -> Self {
        let (log, session) = (Arc::clone(&session.log), Arc::new(session));
        log.spawn(Arc::clone(&session).watch());
        if let Some(job) = log.directory.store.job() {
            log.spawn(Arc::clone(&session).follow_epochs(job));
        }
        Self { log, session }
    }

    /// The size in bytes, which may grow while the disk is open.
    pub fn size(&self) -> u64 {
        self.log.size()
    }

    /// Whether this is a snapshot, or a disk that was opened without the token that it requires.
    pub fn is_read_only(&self) -> bool {
        self.session.is_read_only
    }

    /// Whether the disk was fenced or closed. Every request then fails.
    pub fn has_failed(&self) -> bool {
        self.log.lock().is_err()
    }

    /// Prepares the open disk for a further client, so that it is as current as a newly opened one.
    ///
    /// # Errors
    /// As for opening the disk. After an error, [`Self::has_failed`] may be true.
    pub async fn admit(&self) -> Result<()> {
        self.session.admit().await
    }

    /// Completes when, after this call, an operator asks the disk's clients to reconnect.
    pub fn reconnect_requested(&self) -> impl Future<Output = ()> + use<> {
        let mut requests = self.session.reconnects.subscribe();
        async move { drop(requests.changed().await) }
    }

    fn range(&self, offset: u64, length: u64) -> Result<Range<u64>> {
        let end = offset.checked_add(length).filter(|end| *end <= self.size());
        Ok(offset..end.ok_or(DiskError::OutOfRange)?)
    }

    fn range_to_write(&self, offset: u64, length: u64) -> Result<Range<u64>> {
        if self.is_read_only() { Err(DiskError::ReadOnly) } else { self.range(offset, length) }
    }

    /// Reads a range, including writes that have not been flushed yet.
    ///
    /// # Errors
    /// The range ends past the disk, the disk is fenced, or its data are lost.
    pub async fn read(&self, offset: u64, length: u32) -> Result<Bytes> {
        let range = self.range(offset, length.into())?;
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let sources = self.locate(&range)?;
        match reading::read(&self.log.directory, sources, range.clone()).await {
            Err(_) => Box::pin(self.read_again(range)).await,
            data => data,
        }
    }

    fn locate(&self, range: &Range<u64>) -> Result<reading::Sources> {
        self.log.lock().map(|state| reading::locate(state.pending(), &state.image, range.clone()))
    }

    /// Retries while the cluster fails, and while compaction moves the data.
    async fn read_again(&self, range: Range<u64>) -> Result<Bytes> {
        let (directory, mut retry, mut last_outage) =
            (&self.log.directory, Retry::default(), Instant::now());
        loop {
            let sources = self.locate(&range)?;
            let segments = Vec::from_iter(sources.stored.iter().map(|it| it.at.segment));
            let error = match reading::read(directory, sources, range.clone()).await {
                Ok(data) => return Ok(data),
                Err(error) => error,
            };
            if !error.is_transient() {
                through_outages(directory, "reload a disk", || self.session.refresh(true)).await?;
                let state = self.log.lock()?;
                if segments.iter().all(|id| state.image.segments.contains_key(id)) {
                    return Err(error);
                }
                continue;
            }
            if directory.store.get(&header_key(&directory.name)).await.is_err() {
                last_outage = Instant::now();
            } else if last_outage.elapsed() > UNAVAILABLE_TIMEOUT {
                return Err(error);
            }
            retry.pause(directory, "read", &error).await;
        }
    }

    /// Writes to memory and to the journal. It waits while too much is not yet stored or compacted. Zeroes take no space.
    ///
    /// # Errors
    /// The range ends past the disk, the disk is fenced or read-only, a permission is missing, or a quota is full of live data.
    pub async fn write(&self, offset: u64, mut data: Bytes) -> Result<Durability> {
        let Range { start: mut at, end } = self.range_to_write(offset, data.len() as u64)?;
        let mut changes = Vec::new();
        while at < end {
            let next = (at + 1).next_multiple_of(PIECE_BYTES).min(end);
            let piece = data.split_to((next - at) as usize);
            let change =
                if is_zero(&piece) { Change::Trim(at..next) } else { Change::Write(at, piece) };
            changes.push(change);
            at = next;
        }
        let is_sparse = changes.iter().any(|change| matches!(change, Change::Trim(_)));
        let mut durability = Durability::Journaled;
        for mut change in changes {
            if is_sparse && let Change::Write(_, piece) = &mut change {
                // A slice would keep the zeroes in memory, where no limit counts them.
                *piece = Bytes::copy_from_slice(piece);
            }
            durability = durability.min(self.change(change).await?);
        }
        Ok(durability)
    }

    /// Makes a range read as zeroes, and frees its space.
    ///
    /// # Errors
    /// As [`Self::write`], except for the quota.
    pub async fn zero(&self, offset: u64, length: u64) -> Result<Durability> {
        let range = self.range_to_write(offset, length)?;
        if range.is_empty() {
            Ok(Durability::Journaled)
        } else {
            self.change(Change::Trim(range)).await
        }
    }

    async fn change(&self, change: Change) -> Result<Durability> {
        self.session.become_writer().await?;
        self.log.write(change).await
    }

    /// Returns when every completed write is durable in the cluster.
    ///
    /// # Errors
    /// The disk is fenced, or the cluster rejects the writes. In the latter case they are kept and retried, so a
    /// later flush can succeed.
    pub async fn flush(&self) -> Result<()> {
        self.log.flush().await
    }

    /// Returns the first runs of data and holes from `offset` on. They cover at most `length` bytes, and less if the range is very fragmented.
    ///
    /// # Errors
    /// The range ends past the disk, or the disk is fenced.
    pub fn allocation(&self, offset: u64, length: u64, runs_max: usize) -> Result<Vec<Allocation>> {
        let (mut rest, mut runs) = (self.range(offset, length)?, Vec::<Allocation>::new());
        let state = self.log.lock()?;
        for _ in 0..ALLOCATION_STEPS_MAX {
            if rest.is_empty() || runs.len() > runs_max {
                break;
            }
            let (end, is_hole) = reading::first_run(state.pending(), &state.image, rest.clone());
            let length = end - std::mem::replace(&mut rest.start, end);
            match runs.last_mut() {
                Some(last) if last.is_hole == is_hole => last.length += length,
                _ => runs.push(Allocation { length, is_hole }),
            }
        }
        runs.truncate(runs_max);
        Ok(runs)
    }

    /// Whether the disk has recovered the journal of a client without a token, and no client has written since. Only a write
    /// distinguishes that client from a reader.
    pub fn awaits_writer(&self) -> bool {
        self.session.awaits_writer()
    }

    /// Flushes, records that the disk has no client, and compacts until that is done or `hurry` is cancelled.
    ///
    /// If its client `may_return`, as after a restart of the server, the empty journal stays to prove where the log has ended.
    ///
    /// # Errors
    /// As [`Self::flush`]. The disk is closed all the same, and the journal keeps the writes.
    pub async fn close(&self, hurry: &CancellationToken, may_return: bool) -> Result<()> {
        let closed = async {
            let was_writer = self.session.release(may_return).await?;
            match self.log.lock()?.journal.take() {
                Some(mut journal) if may_return => journal.shrink(),
                journal => journal.into_iter().for_each(Journal::remove),
            }
            if was_writer && let Err(error) = self.session.finish(hurry).await {
                // The usual cause is that the next writer has already taken the disk.
                tracing::debug!(%error, "failed to end the log of a released disk");
            }
            Ok(())
        };
        let closed = closed.await;
        self.abandon();
        closed
    }

    /// Stops at once, as the death of the process would.
    pub fn abandon(&self) {
        self.log.fail(DiskError::Closed);
    }
}
