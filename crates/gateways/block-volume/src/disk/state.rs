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
    /// Its clients have gone, and it only compacts.
    Released,
}

/// Whether the journal takes writes. While it does not, they wait for the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum JournalUse {
    #[default]
    Active,
    /// The control key may say that it is idle. Only a confirmed update rules out that an earlier attempt takes effect later.
    Suspending,
    /// The control key says that it is idle.
    Suspended,
    /// The control key may no longer say so.
    Resuming,
}

#[derive(Default)]
pub struct State {
    pub role: Role,
    pub image: Image,
    /// The size for clients. The log may not have it yet.
    pub size: u64,
    /// Follows the control key.
    pub is_flat: bool,
    pub open: Batch,
    /// In the order of their sequence numbers, from the image's `next` on.
    pub sealed: VecDeque<Sealed>,
    /// The open batch is to be sealed as soon as the window has space.
    pub must_seal: bool,
    pub journal: Option<Journal>,
    pub journal_use: JournalUse,
    /// Its share of the budget, if it has one; see `memory.rs`.
    pub memory: Option<Share>,
    /// When a client last wrote or trimmed.
    pub last_write: Option<Instant>,
    /// How much of the journal the batches have.
    pub journaled: Option<JournalPosition>,
    /// The image's `next` and `released_bytes` at the last checkpoint.
    pub checkpointed: (u64, u64),
    /// The bytes that clients may overwrite before they have to wait for compaction.
    pub credit: u64,
    /// The bytes that clients have overwritten since compaction last read the pins.
    pub overwritten_bytes: u64,
    /// A client has found no credit.
    pub is_throttled: bool,
    pub quota: Quota,
    /// When the last successful check began that the log has this writer's records.
    pub confirmed: Option<Instant>,
    /// The highest generation of the control key so far.
    pub control_generation: Option<u64>,
    pub failure: Option<DiskError>,
}

/// After a quota has rejected a batch, writes wait while maintenance frees space. They fail if a whole round finds none.
/// Full datanodes count as a quota too, except that writes go on waiting, as in any other outage.
#[derive(Default)]
pub struct Quota {
    pub is_exceeded: bool,
    /// The bytes that are still accepted on full datanodes, since a client with too many waiting writes sends no reads and trims.
    pub grace_bytes: u64,
    /// The batches before this sequence number may use the reserve, because something that frees space is queued behind them.
    pub reserve_end: u64,
    /// The rounds that have begun.
    pub rounds: u64,
    /// The last round that found no space.
    pub rejection: Option<(u64, DiskError)>,
}

impl Quota {
    /// The error for a request that arrived after so many rounds had begun.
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
    /// A quota has rejected it. It waits until space was freed, or it may use the reserve.
    OverQuota(DiskError),
    /// It is retried, but only an operator can help, so requests fail instead of waiting.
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

    /// The last committed record and the stored ones behind it. No collection deletes them.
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

    /// Takes in the control key. `known` is the generation from before it was read.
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
