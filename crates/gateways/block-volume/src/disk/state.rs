//! What an open disk keeps in memory: the committed image, the batches on their way to the log, and what limits its clients.

use std::collections::VecDeque;

use bytes::Bytes;
use ozone_gateway::Share;
use tokio::time::Instant;

use crate::WINDOW;
use crate::batch::Batch;
use crate::control::ControlKey;
use crate::error::{DiskError, Result};
use crate::format::{self, JournalPosition, Record, RecordId};
use crate::image::Image;
use crate::journal::Journal;
use crate::replay::log_went_back;

/// The stages of a session, in their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Default, Debug)]
pub enum Role {
    #[default]
    Reader,
    /// A write has arrived, and the control key may name this writer.
    Candidate,
    Writer,
    /// The session's clients have gone, and it only compacts.
    Released,
}

/// Whether the journal takes writes. While it does not, they wait for the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum JournalUse {
    #[default]
    Active,
    /// The control key may already mark the journal as idle. Only a confirmed update rules out that an earlier attempt takes effect later.
    Suspending,
    /// The control key marks the journal as idle.
    Suspended,
    /// The mark is being removed from the control key.
    Resuming,
}

#[derive(Default)]
pub struct State {
    pub role: Role,
    pub image: Image,
    /// The size that clients see. After a disk has grown, the log may not have it yet.
    pub size: u64,
    /// Whether the disk is a flattened clone, as last read from the control key.
    pub is_flat: bool,
    pub open: Batch,
    /// The sealed batches that are not committed yet, ordered by sequence number from the image's `next` on.
    pub sealed: VecDeque<Sealed>,
    /// Whether the open batch is to be sealed as soon as the window has space.
    pub must_seal: bool,
    pub journal: Option<Journal>,
    pub journal_use: JournalUse,
    /// The disk's share of the memory budget, if there is a budget; see `memory.rs`.
    pub memory: Option<Share>,
    /// When a client last wrote or trimmed.
    pub last_write: Option<Instant>,
    /// The position in the journal up to which its entries are in batches.
    pub journaled: Option<JournalPosition>,
    /// The image's `next` and `released_bytes` at the last checkpoint.
    pub checkpointed: (u64, u64),
    /// The bytes that clients may overwrite before they have to wait for compaction.
    pub credit: u64,
    /// The bytes that clients have overwritten since compaction last read the pins.
    pub overwritten_bytes: u64,
    /// Whether a client's write has found no credit left.
    pub is_throttled: bool,
    pub quota: Quota,
    /// The start time of the last check that found this writer's records in the log.
    pub confirmed: Option<Instant>,
    /// The highest generation of the control key so far.
    pub control_generation: Option<u64>,
    pub failure: Option<DiskError>,
}

/// The state of a disk whose quota is exceeded. After a quota has rejected a batch, writes wait while maintenance frees space, and fail if
/// a whole round frees nothing. Full datanodes count as a quota too, except that writes keep waiting, as in any other outage.
#[derive(Default)]
pub struct Quota {
    pub is_exceeded: bool,
    /// The bytes that are still accepted on full datanodes, since a client with too many waiting writes sends no reads and trims.
    pub grace_bytes: u64,
    /// The batches before this sequence number may use the reserve, because something that frees space is queued behind them.
    pub reserve_end: u64,
    /// The number of rounds that have begun to free space.
    pub rounds: u64,
    /// The last round that freed nothing, and the error for the waiting writes.
    pub rejection: Option<(u64, DiskError)>,
}

impl Quota {
    /// Returns the error for a request that arrived when `rounds` rounds had begun, if a later round has freed nothing.
    pub fn rejection_after(&self, rounds: u64) -> Option<DiskError> {
        self.rejection.clone().filter(|(round, _)| *round > rounds).map(|(_, error)| error)
    }
}

pub struct Sealed {
    batch: Batch,
    record: Record,
    record_bytes: u64,
    pub progress: Progress,
}

#[derive(Clone, PartialEq, Debug)]
pub enum Progress {
    Storing,
    /// A quota has rejected the batch. It waits until space is freed, or until it may use the reserve.
    OverQuota(DiskError),
    /// The batch is retried, but only an operator can help, so requests fail instead of waiting.
    Stalled(DiskError),
    Stored,
}

impl State {
    /// The batches that are not committed, newest first.
    pub fn pending(&self) -> impl Iterator<Item = &Batch> {
        std::iter::once(&self.open).chain(self.sealed.iter().rev().map(|sealed| &sealed.batch))
    }

    pub fn open_sequence(&self) -> u64 {
        self.image.head.next + self.sealed.len() as u64
    }

    pub fn progress(&mut self, sequence: u64) -> Option<&mut Progress> {
        self.sealed.iter_mut().find(|it| it.record.sequence == sequence).map(|it| &mut it.progress)
    }

    pub fn over_quota(&self) -> Option<DiskError> {
        self.sealed.iter().find_map(|sealed| match &sealed.progress {
            Progress::OverQuota(error) => Some(error.clone()),
            _ => None,
        })
    }

    pub fn stall(&self) -> Option<DiskError> {
        self.sealed.iter().find_map(|sealed| match &sealed.progress {
            Progress::Stalled(error) => Some(error.clone()),
            _ => None,
        })
    }

    /// The last committed record and the stored ones after it. Garbage collection does not delete them while they are the newest.
    pub fn newest_records(&self) -> impl Iterator<Item = RecordId> {
        let stored = self.sealed.iter().filter(|sealed| sealed.progress == Progress::Stored);
        self.image.head.last.into_iter().chain(stored.map(|sealed| sealed.record.id()))
    }

    /// Seals the open batch if it is due and the window has space. Returns its sequence number and the bytes of its key.
    pub fn seal(&mut self, writer: u64) -> Option<(u64, Vec<Bytes>)> {
        if !(self.must_seal || self.open.is_full()) || self.sealed.len() as u64 >= WINDOW {
            return None;
        }
        self.must_seal = false;
        let batch = std::mem::take(&mut self.open);
        let (record, mut pieces) = batch.to_record();
        let (sequence, committed) = (self.open_sequence(), self.image.head.next);
        let size = Some(self.size).filter(|size| *size > self.image.head.size);
        let record =
            Record { writer, sequence, committed, size, journaled: self.journaled, ..record };
        pieces.insert(0, format::encode(&record));
        let record_bytes = pieces[0].len() as u64;
        self.sealed.push_back(Sealed { batch, record, record_bytes, progress: Progress::Storing });
        Some((sequence, pieces))
    }

    /// Commits the stored batches that have no gap before them.
    pub fn commit(&mut self) -> Result<()> {
        while let Some(sealed) = self.sealed.pop_front_if(|it| it.progress == Progress::Stored) {
            self.image.apply(&sealed.record, sealed.record_bytes)?;
        }
        if let Some(Err(error)) = self.journal.as_mut().map(|it| it.note_commit(&self.image.head)) {
            tracing::warn!(%error, "failed to update the journal of a disk");
        }
        self.release_memory();
        Ok(())
    }

    /// Updates the state from the control key. `known` is the highest generation from before the key was read: a lower one means that the
    /// OM was restored, and a missing key that the disk was deleted.
    pub fn observe(&mut self, key: &ControlKey, known: Option<u64>) -> Result<()> {
        if key.generation < known {
            return Err(if key.generation.is_some() { log_went_back() } else { DiskError::Fenced });
        }
        self.control_generation = self.control_generation.max(key.generation);
        self.size = self.size.max(key.control.size);
        self.is_flat |= key.control.is_flat;
        Ok(())
    }
}
