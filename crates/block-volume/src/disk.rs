//! An open disk or snapshot: reads, writes and flushes.

mod log;
mod maintenance;
mod takeover;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use self::log::Log;
use crate::error::{DiskError, Result};
use crate::format::Event;
use crate::image::Image;
use crate::layout::Directory;
use crate::reading;

pub(crate) use takeover::POLL_INTERVAL;

/// A large write is split at multiples of this, so that no sector is in two batches.
const PIECE_BYTES: u64 = 1 << 20;
/// Extents that one call of [`Disk::allocation`] looks at.
const ALLOCATION_EXTENTS_MAX: usize = 16_384;

/// A run of bytes that are all data or all a hole.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Allocation {
    /// In bytes.
    pub length: u64,
    /// It takes no space and reads as zeroes.
    pub is_hole: bool,
}

/// Counters that any number of disks share.
#[derive(Default, Debug)]
#[non_exhaustive]
pub struct DiskMetrics {
    /// Log keys that were stored.
    pub batches: AtomicU64,
    /// Their bytes.
    pub batch_bytes: AtomicU64,
    /// Attempts to store one that failed.
    pub batch_failures: AtomicU64,
    /// Bytes that compaction has written again.
    pub compacted_bytes: AtomicU64,
    /// Checkpoints that were stored.
    pub checkpoints: AtomicU64,
    /// Rounds of compaction and garbage collection that failed.
    pub maintenance_failures: AtomicU64,
    /// Disks that another writer has taken over.
    pub fenced: AtomicU64,
}

/// An open disk or snapshot. Dropping it without [`Self::close`] loses the writes since the last flush.
pub struct Disk {
    log: Arc<Log>,
    size: u64,
    is_read_only: bool,
    /// Stops compaction.
    maintenance: CancellationToken,
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.log.fail(DiskError::Closed);
    }
}

fn is_zero(data: &[u8]) -> bool {
    static ZEROES: [u8; 4096] = [0; 4096];
    data.chunks(ZEROES.len()).all(|chunk| *chunk == ZEROES[..chunk.len()])
}

impl Disk {
    /// Takes the disk over from any other writer.
    pub(crate) async fn open(directory: Directory, metrics: Arc<DiskMetrics>) -> Result<Self> {
        let (writer, replay) = takeover::take_over(&directory).await?;
        let size = replay.image.size;
        let log = Log::new(directory, writer, replay.image, replay.checkpoint, metrics);
        let maintenance = CancellationToken::new();
        log.spawn(takeover::watch(Arc::clone(&log)));
        log.spawn(Arc::clone(&log).seal_periodically());
        let work =
            maintenance.clone().run_until_cancelled_owned(maintenance::run(Arc::clone(&log)));
        log.spawn(work);
        Ok(Self { log, size, is_read_only: false, maintenance })
    }

    pub(crate) fn read_only(directory: Directory, image: Image) -> Self {
        let (size, maintenance) = (image.size, CancellationToken::new());
        let log = Log::new(directory, 0, image, 0, Arc::default());
        Self { log, size, is_read_only: true, maintenance }
    }

    /// In bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Whether it is a snapshot.
    pub fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    /// Whether it was fenced or closed. Every request then fails.
    pub fn has_failed(&self) -> bool {
        self.log.lock().is_err()
    }

    fn range(&self, offset: u64, length: u64) -> Result<Range<u64>> {
        let end = offset.checked_add(length).filter(|end| *end <= self.size);
        Ok(offset..end.ok_or(DiskError::OutOfRange)?)
    }

    fn range_to_write(&self, offset: u64, length: u64) -> Result<Range<u64>> {
        if self.is_read_only { Err(DiskError::ReadOnly) } else { self.range(offset, length) }
    }

    /// Reads what the latest writes have left.
    ///
    /// # Errors
    /// The range ends past the disk, the disk is fenced, or its data cannot be read.
    pub async fn read(&self, offset: u64, length: u32) -> Result<Bytes> {
        let range = self.range(offset, length.into())?;
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let (sources, _guard) = {
            let state = self.log.lock()?;
            (reading::locate(state.pending(), &state.image, range.clone()), state.begin_read())
        };
        reading::read(&self.log.directory, sources, range).await
    }

    /// Writes to memory, and waits only while too much is not yet stored. Zeroes take no space.
    ///
    /// # Errors
    /// The range ends past the disk, the disk is fenced or read-only, or the cluster does not take earlier writes.
    pub async fn write(&self, offset: u64, mut data: Bytes) -> Result<()> {
        let Range { start: mut at, end } = self.range_to_write(offset, data.len() as u64)?;
        while at < end {
            let next = (at + 1).next_multiple_of(PIECE_BYTES).min(end);
            let piece = data.split_to((next - at) as usize);
            if is_zero(&piece) {
                self.log.append(|state| state.open.punch_hole(at..next)).await?;
            } else {
                self.log.append(|state| state.open.write(at, piece)).await?;
            }
            at = next;
        }
        Ok(())
    }

    /// Makes a range read as zeroes, and frees its space.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub async fn zero(&self, offset: u64, length: u64) -> Result<()> {
        let range = self.range_to_write(offset, length)?;
        if range.is_empty() {
            return Ok(());
        }
        self.log.append(|state| state.open.punch_hole(range)).await
    }

    /// Returns when the cluster has every write that has returned, durably.
    ///
    /// # Errors
    /// The disk is fenced, or the cluster does not take the writes. In the latter case they are kept and retried, so a
    /// later flush can succeed.
    pub async fn flush(&self) -> Result<()> {
        self.log.flush().await
    }

    /// The runs of data and holes from `offset` on. They cover at most `length` bytes, and fewer if they are many.
    ///
    /// # Errors
    /// The range ends past the disk, or the disk is fenced.
    pub fn allocation(&self, offset: u64, length: u64) -> Result<Vec<Allocation>> {
        let mut range = self.range(offset, length)?;
        let state = self.log.lock()?;
        if range.is_empty() {
            return Ok(Vec::new());
        }
        if let Some((last, _)) = state.image.extents.overlapping(&range).nth(ALLOCATION_EXTENTS_MAX)
        {
            range.end = last.start;
        }
        let sources = reading::locate(state.pending(), &state.image, range.clone());
        drop(state);
        let in_memory = sources.in_memory.iter().map(|(at, data)| *at..at + data.len() as u64);
        let data: rangemap::RangeSet<u64> =
            in_memory.chain(sources.stored.into_iter().map(|(range, _)| range)).collect();
        let holes = data.gaps(&range).map(|run| (run, true));
        let mut runs: Vec<_> = holes.chain(data.iter().map(|run| (run.clone(), false))).collect();
        runs.sort_unstable_by_key(|(run, _)| run.start);
        Ok(runs
            .into_iter()
            .map(|(run, is_hole)| Allocation { length: run.end - run.start, is_hole })
            .collect())
    }

    /// Changes the size and closes the disk.
    pub(crate) async fn resize(self, size: u64) -> Result<()> {
        self.maintenance.cancel();
        self.log.flush().await?;
        self.log.append(|state| state.open.size = Some(size)).await?;
        self.close(&CancellationToken::new()).await
    }

    /// Flushes, compacts until that is done or `hurry` is cancelled, and records that the disk has no writer.
    ///
    /// # Errors
    /// As [`Self::flush`]. The disk is closed all the same.
    pub async fn close(&self, hurry: &CancellationToken) -> Result<()> {
        self.maintenance.cancel();
        let closed = async {
            if !self.is_read_only {
                self.log.commit_event(Event::Detach).await?;
                hurry.run_until_cancelled(maintenance::finish(&self.log)).await;
                self.log.commit_event(Event::Close).await?;
            }
            Ok(())
        };
        let closed = closed.await;
        self.log.fail(DiskError::Closed);
        closed
    }
}
