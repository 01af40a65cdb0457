//! Writes one member's part of the archive.
//!
//! | file | job |
//! |---|---|
//! | `recorder`, `journal` | the frames that are not archived yet |
//! | `schedule` | when they are due |
//! | `log` | appends them |
//! | `upkeep` | checks the chain, and decides when to take a checkpoint and to free blocks |
//! | `checkpoint` | uploads one |
//! | `garbage` | which blocks are no longer needed |
//! | `unreadable` | the blocks that are kept because they cannot be read |
//! | `first_key` | vouches for the blocks from before the archive got a key |
//! | `disabled` | marks the end of a stream, and frees an archive that was turned off |

mod checkpoint;
mod disabled;
mod first_key;
mod garbage;
mod journal;
mod log;
mod recorder;
mod schedule;
mod unreadable;
mod upkeep;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use compile_once::compile_once;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

pub use recorder::{Opened, Recorder, Schema};
pub use unreadable::UnreadableBlocks;

use crate::blocks::NewBlock;
pub use crate::format::Identity;
use crate::format::{Base, FormerService, Label, Notes, Point};
use crate::read::{Furthest, Reader};
use crate::recovery_points::{Finder, RecoveryPoints};

/// The Ozone Manager whose database is archived.
#[async_trait]
pub trait Member: Send + Sync {
    /// Makes and verifies a checkpoint. This does blocking disk I/O.
    ///
    /// # Errors
    /// The disk failed, or the database is corrupt.
    fn checkpoint(&self) -> anyhow::Result<Checkpoint>;

    /// The member's role in its service.
    fn role(&self) -> Role;

    /// A lower bound of the present time, in milliseconds since 1970. `None` if the recorder's clock serves as that bound.
    fn earliest_ms(&self) -> Option<u64> {
        None
    }

    /// Whether the recorder's clock is known to be right.
    fn is_time_certain(&self) -> bool {
        true
    }

    /// Whether the member knows another member as the leader.
    fn is_follower(&self) -> bool;

    /// Asks the leader for its [`Archiver::restorable_index`]; `None` also if the request fails.
    async fn archived_by_leader(&self) -> Option<u64>;
}

/// A member's place in its service.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Role {
    /// Whether the member has a leader and has caught up.
    pub is_ready: bool,
    /// Whether the member leads, and there is no hold on deletions.
    pub is_current_leader: bool,
    /// The ids of all members.
    pub members: Vec<String>,
    /// The notes for the labels of the member's log.
    pub notes: Notes,
    /// When a restore began the member's epoch, in milliseconds since 1970; 0 if that is unknown.
    pub epoch_began_ms: u64,
    /// The retention time that SCM has last confirmed. A change makes the member list the archive at once.
    pub retention_ms: u64,
}

impl Role {
    /// Whether `writer` is a present member, in the epoch of `own`.
    fn is_member(&self, own: &Identity, writer: &Identity) -> bool {
        writer == own || writer.epoch == own.epoch && self.members.contains(&writer.node)
    }

    /// Whether `own` frees the blocks of `writer`, and reports those that it cannot read.
    fn is_in_charge(&self, own: &Identity, writer: &Identity) -> bool {
        writer == own || self.is_current_leader && !self.is_member(own, writer)
    }
}

/// Files that do not change while this value lives.
pub struct Checkpoint {
    /// The files, each with its path below the OM's directory.
    pub files: Vec<(String, PathBuf)>,
    /// The cluster's id.
    pub cluster_id: String,
    /// The OM's layout version.
    pub layout_version: u32,
    /// Removes the files when dropped.
    pub guard: Box<dyn Send + Sync>,
}

/// The settings of an archive.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// If the archive is on only by default, the number of datanodes that it needs. Such an archive does not begin in a smaller cluster, and
    /// suspends itself under an SCM that cannot serve it.
    pub optional_below: Option<usize>,
    /// The number of replicas of new blocks. Blocks with fewer replicas are replaced.
    pub replicas: u32,
    /// The retention time: how far back a state can be restored.
    pub window: Duration,
    /// A checkpoint is taken when the log exceeds this size and a quarter of the database.
    pub log_bytes_min: u64,
    /// The limit on the upload of a checkpoint; 0 means none.
    pub bytes_per_second: u64,
    /// The size of a block.
    pub block_bytes: usize,
    /// How often the blocks are listed.
    pub check_interval: Duration,
}

/// The state of a member's archive.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// Whether the archive has not begun, since the cluster is too small.
    pub is_dormant: bool,
    /// Whether the member's chain was found complete.
    pub is_restorable: bool,
    /// The age of the oldest change that the member's chain cannot restore.
    pub lag: Duration,
    /// What the service's archive can restore.
    pub points: RecoveryPoints,
    /// The epoch that the member writes.
    pub epoch: u64,
    /// For how long the blocks could not be listed.
    pub unchecked: Duration,
    /// The blocks that the member could not read at the last check.
    pub unreadable: Option<UnreadableBlocks>,
    /// The size of the member's blocks on one replica, at the last check.
    pub bytes: u64,
    /// The bytes written since the start of the process.
    pub written_bytes: u64,
    /// The number of appends to the log since the start of the process.
    pub appends: u64,
    /// The number of checkpoints since the start of the process.
    pub checkpoints: u64,
    /// Whether blocks of keys are freed without waiting for the archive.
    pub is_suspended: bool,
    /// The current failure.
    pub error: Option<String>,
}

/// The state that the log writer and the upkeep task share.
#[derive(Default)]
struct Shared {
    /// The stream whose chain was found complete.
    sound_stream: Option<u64>,
    /// Since when no stream has been known to be complete.
    unsound_since_ms: Option<u64>,
    /// A stream, and an uploaded checkpoint of it that no label names yet.
    uploaded: Option<(u64, Base)>,
    /// Counts the requests for a new log block.
    rolls: u64,
    /// The datanodes that SCM has named. The log is not written while this is empty.
    datanodes: Vec<String>,
    /// This field and the next are copied into the labels of the log.
    unencrypted_until: Option<Point>,
    former_service: Option<FormerService>,
    recovery_points: RecoveryPoints,
    /// Since when listings have failed.
    unchecked_since: Option<Instant>,
    /// The last time at which the leading SCM was one that keeps no deleted blocks.
    unsupported_ms: u64,
    unreadable: Option<UnreadableBlocks>,
    role: Role,
    is_dormant: bool,
    is_suspended: bool,
    bytes: u64,
    written_bytes: u64,
    appends: u64,
    checkpoints: u64,
    log_error: Option<String>,
    upkeep_error: Option<String>,
}

impl Shared {
    /// The states before this time may have lost blocks.
    fn dropped_ms(&self) -> u64 {
        self.role.notes.window_dropped_ms.max(self.unsupported_ms)
    }
}

/// Archives the database of one member.
pub struct Archiver {
    reader: Reader,
    recorder: Arc<Recorder>,
    member: Arc<dyn Member>,
    policy: Policy,
    /// The shared state. Its receivers are also woken when the recorder's cursor advances.
    shared: watch::Sender<Shared>,
    /// Ends the pause between two appends.
    hurry: Notify,
    /// The time of the checkpoint that the journal named at the start, or else the time of the start.
    known_since_ms: u64,
}

impl Archiver {
    /// Creates an archiver, which does nothing until it [runs](Self::run).
    pub fn new(
        reader: Reader,
        recorder: Arc<Recorder>,
        member: Arc<dyn Member>,
        policy: Policy,
    ) -> Self {
        let (now_ms, cursor) = ((recorder.clock)(), recorder.cursor());
        let shared = Shared { unsound_since_ms: Some(now_ms), ..Shared::default() };
        let inherited = cursor.base.or(cursor.former_base);
        Self {
            reader,
            recorder,
            member,
            policy,
            shared: watch::Sender::new(shared),
            hurry: Notify::new(),
            known_since_ms: inherited.map_or(now_ms, |base| base.until.time_ms),
        }
    }

    /// Writes and maintains the archive. The future never completes, and can be dropped at any time.
    #[compile_once]
    pub async fn run(&self) {
        tokio::join!(Box::pin(log::run(self)), Box::pin(upkeep::run(self)));
    }

    /// Returns once this member's chain can restore the log index `index`, which the database has reached, or the archive is
    /// suspended.
    pub async fn await_archived(&self, index: u64) {
        self.hurry.notify_one();
        let is_archived = |shared: &Shared| {
            let cursor = self.recorder.cursor();
            shared.is_suspended
                || shared.is_dormant
                || shared.sound_stream == Some(cursor.stream) && cursor.archived.index >= index
        };
        // The wait cannot fail, because `self` owns the sender.
        drop(self.shared.subscribe().wait_for(is_archived).await);
    }

    /// The log index up to which this member's chain can be restored, if it was found complete. Does no I/O.
    pub fn restorable_index(&self) -> Option<u64> {
        let (shared, cursor) = (self.shared.borrow(), self.recorder.cursor());
        (shared.sound_stream == Some(cursor.stream)).then_some(cursor.archived.index)
    }

    /// The furthest state that any member has archived in this epoch. States from before this database are left out, since an operator
    /// may have begun an empty namespace on purpose.
    ///
    /// # Errors
    /// SCM failed.
    #[compile_once]
    pub async fn furthest(&self) -> anyhow::Result<Furthest> {
        self.reader.furthest(self.recorder.cursor().writer.epoch, self.known_since_ms).await
    }

    /// Lets deletions proceed without the archive until it has caught up. Returns false, and does nothing, if the archive is not stuck.
    pub fn suspend(&self) -> bool {
        let status = self.status();
        let is_stuck = !status.is_restorable || status.error.is_some() && !status.lag.is_zero();
        self.shared.send_modify(|shared| shared.is_suspended |= is_stuck);
        is_stuck
    }

    /// Marks the stream so that it is never restored.
    ///
    /// # Errors
    /// The block was not written.
    #[compile_once]
    pub async fn mark_diverged(&self) -> anyhow::Result<()> {
        log::mark_diverged(self).await
    }

    /// Returns the id that the service had before, once one is known.
    pub async fn former_service(&self) -> String {
        let mut changes = self.shared.subscribe();
        loop {
            let labelled = changes.borrow_and_update().former_service.clone();
            if let Some(former) = labelled.or_else(|| self.recorder.cursor().former_service) {
                return former.id;
            }
            // The wait cannot fail, because `self` owns the sender.
            let _ = changes.changed().await;
        }
    }

    /// The status with the recovery points of a new listing.
    ///
    /// # Errors
    /// SCM failed.
    #[compile_once]
    pub async fn fresh_status(&self) -> anyhow::Result<Status> {
        let cursor = self.recorder.cursor();
        let (own, catalog) = (cursor.tail.zip(Some(cursor.archived)), self.reader.catalog().await?);
        let points = Finder::new(&self.reader).find(&catalog, own, &|_| false, self.now_ms()).await;
        Ok(self.status_with(points))
    }

    /// The status with the recovery points of the last listing. Does no I/O.
    pub fn status(&self) -> Status {
        let points = self.shared.borrow().recovery_points.clone();
        self.status_with(points)
    }

    fn status_with(&self, points: RecoveryPoints) -> Status {
        let (shared, (cursor, waiting)) = (self.shared.borrow(), self.recorder.waiting(1));
        let since_ms = waiting
            .first()
            .map(|it| it.end.time_ms)
            .into_iter()
            .chain(shared.unsound_since_ms)
            .min();
        let now_ms = self.now_ms();
        Status {
            points: points.updated(since_ms, shared.dropped_ms()),
            unchecked: shared.unchecked_since.map_or(Duration::ZERO, |since| since.elapsed()),
            epoch: cursor.writer.epoch,
            unreadable: shared.unreadable.clone(),
            is_restorable: shared.sound_stream == Some(cursor.stream),
            lag: Duration::from_millis(since_ms.map_or(0, |since| now_ms.saturating_sub(since))),
            bytes: shared.bytes,
            written_bytes: shared.written_bytes,
            appends: shared.appends,
            checkpoints: shared.checkpoints,
            is_dormant: shared.is_dormant,
            is_suspended: shared.is_suspended,
            error: shared.log_error.clone().or_else(|| shared.upkeep_error.clone()),
        }
    }

    fn now_ms(&self) -> u64 {
        (self.recorder.clock)()
    }

    fn window_ms(&self) -> u64 {
        u64::try_from(self.policy.window.as_millis()).unwrap_or(u64::MAX)
    }

    fn new_label(&self, block: &dyn NewBlock, writer: &Identity) -> Label {
        Label {
            block: block.id(),
            writer: writer.clone(),
            time_ms: self.now_ms(),
            replicas: self.policy.replicas,
            ..Label::default()
        }
    }

    /// Changes the shared state, and wakes the log writer if its input has changed.
    fn update_log_input(&self, change: impl FnOnce(&mut Shared)) {
        let input = |it: &Shared| (it.rolls, it.uploaded.clone(), it.datanodes.clone());
        self.shared.send_modify(|shared| {
            let before = input(shared);
            change(shared);
            if input(shared) != before {
                self.hurry.notify_one();
            }
        });
    }
}

/// The pause after consecutive failures. The first retry comes at once: most failures are closed containers.
fn retry_pause(failures: u32) -> Duration {
    Duration::from_millis(200) * failures.saturating_sub(1).min(10)
}
