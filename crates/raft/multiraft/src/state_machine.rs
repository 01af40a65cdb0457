//! The state machine traits: the contract between the Raft engine and its users.

use std::any::Any;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use ratis_proto::common::StateMachineLogEntryProto;
use thiserror::Error;

use crate::{FinalLog, GroupId, Leadership, PeerId, TermIndex};

/// Data that the leader attaches to a proposal and gets back when it applies the entry, so that it
/// need not parse its own entry again. Followers, replay and resent entries have none.
pub type Context = Box<dyn Any + Send>;

/// A client's request as prepared for the Raft log.
pub struct Transaction {
    /// The log data, which are stored in the Raft log and sent to every peer.
    pub log: Bytes,
    /// The state machine data, which are sent to every peer with the entry and passed to
    /// [`StateMachine::write_bulk`] instead of being stored in the log.
    pub bulk: Option<Bytes>,
    /// Data returned as [`Committed::context`] when this node applies the entry.
    pub context: Option<Context>,
}

/// An error from the state machine. Ratis clients receive it as a `StateMachineException`.
#[derive(Clone, Debug, Error)]
#[error("{message}")]
pub struct StateMachineError {
    /// Java class of the cause; a class with a constructor of one string, e.g.
    /// `org.apache.hadoop.hdds.scm.container.common.helpers.ContainerNotOpenException`.
    pub class: String,
    /// The exception message for the client.
    pub message: String,
}

/// A committed entry that carries a transaction.
pub struct Committed {
    /// The term and index of the log entry.
    pub at: TermIndex,
    /// The log data, client id and call id as written.
    pub entry: StateMachineLogEntryProto,
    /// What [`StateMachine::prepare`] attached; only on the leader that proposed it.
    pub context: Option<Context>,
}

/// The reply to a request that was applied before this process began.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownReply {
    /// The Ratis client id of the request.
    pub client: [u8; 16],
    /// The call id of the request.
    pub call: u64,
    /// The index of the request's log entry.
    pub index: u64,
    /// The reply message, whether or not the client received it.
    pub message: Bytes,
}

/// The replicated state. All calls for one group come from that group's threads; `apply` and
/// `advance` never overlap, nor does `take_snapshot` unless [`StateMachine::snapshots_beside_apply`]
/// allows it.
pub trait StateMachine: Send + Sync + 'static {
    /// The last entry whose effect is durable in the state machine, if any. A restart replays the
    /// entries after it.
    fn durable(&self) -> Option<TermIndex>;

    /// The replies to entries up to [`Self::durable`], oldest first, which replay does not
    /// reproduce. They fill the retry cache, so that retries are not executed again. Called when
    /// the group is opened and after a snapshot is installed.
    fn known_replies(&self) -> Vec<KnownReply> {
        Vec::new()
    }

    /// Validates a client's `message` on the leader, and converts it to log data and state machine
    /// data. Must be quick and must not block. `context` is what the submitter attached.
    ///
    /// # Errors
    /// The request is rejected, and nothing is appended to the log.
    fn prepare(
        &self,
        message: Bytes,
        context: Option<Context>,
    ) -> Result<Transaction, StateMachineError> {
        Ok(Transaction { log: message, bulk: None, context })
    }

    /// Whether the client usually sends another write right after this one, without waiting for the reply. The leader then
    /// waits a moment, and replicates both together.
    fn is_followed(&self, transaction: &Transaction) -> bool {
        let _ = transaction;
        false
    }

    /// After [`Self::prepare`] has rejected `message`: a reply that the client gets instead of the exception.
    fn reply_to_rejected(&self, message: Bytes) -> Option<Bytes> {
        let _ = message;
        None
    }

    /// Verifies an entry that a follower has received, before Raft sees it. It does not run on the group's threads, and must not block.
    ///
    /// # Errors
    /// The entry was corrupted in transit. The append request fails, and the leader sends it again.
    fn verify_received(&self, entry: &StateMachineLogEntryProto) -> Result<(), StateMachineError> {
        let _ = entry;
        Ok(())
    }

    /// Starts writing an appended entry's state machine data. Called on every peer, in log order;
    /// the I/O must run on other threads, and the future only reports its result. The entry is
    /// written to the log when the future completes, and is durable once that is synced. An error
    /// stops the group on this node, so a request that all members would reject must succeed here
    /// and fail in `apply`.
    fn write_bulk(
        &self,
        at: TermIndex,
        entry: &StateMachineLogEntryProto,
        bulk: Bytes,
    ) -> BoxFuture<'static, Result<(), StateMachineError>> {
        let _ = (at, entry, bulk);
        Box::pin(std::future::ready(Ok(())))
    }

    /// Reads an entry's state machine data back, to send the entry to a lagging follower.
    fn read_bulk(
        &self,
        at: TermIndex,
        entry: &StateMachineLogEntryProto,
    ) -> BoxFuture<'static, Result<Bytes, StateMachineError>> {
        let _ = entry;
        Box::pin(std::future::ready(Err(StateMachineError {
            class: "java.io.IOException".to_owned(),
            message: format!("entry {at} has no state machine data"),
        })))
    }

    /// Serves a Ratis client's read request, on the leader. Only a few tools use this; Ozone
    /// clients read from the datanode's own port.
    ///
    /// # Errors
    /// The client receives the error as a `StateMachineException`.
    fn query(&self, message: Bytes) -> BoxFuture<'static, Result<Bytes, StateMachineError>> {
        let _ = message;
        Box::pin(std::future::ready(Err(StateMachineError {
            class: "java.lang.UnsupportedOperationException".to_owned(),
            message: "this group does not support reads".to_owned(),
        })))
    }

    /// Called when the log is truncated from `index` on, to make way for another leader's entries.
    fn truncate(&self, index: u64) {
        let _ = index;
    }

    /// Applies committed entries, in order, on the group's apply thread. Returns one reply per entry:
    /// the message for the client, or an error that reaches the client as `StateMachineException`.
    fn apply(&self, entries: Vec<Committed>) -> Vec<Result<Bytes, StateMachineError>>;

    /// Called instead of `apply` for a committed configuration or metadata entry.
    fn advance(&self, at: TermIndex) {
        let _ = at;
    }

    /// Whether the log should store an appended entry's state machine data, at most 64 KB. The data
    /// then reach [`Self::apply`] with the entry, instead of [`Self::write_bulk`]. Each member
    /// decides for itself, once per entry and in log order.
    fn keeps_bulk(&self, at: TermIndex, entry: &StateMachineLogEntryProto) -> bool {
        let _ = (at, entry);
        false
    }

    /// Whether the log is to be read for [`Self::recover`] when the group is opened.
    fn recovers_bulk(&self) -> bool {
        false
    }

    /// Called at startup for each entry after [`Self::durable`], committed or not, with the state
    /// machine data that the log stored. Calls come in log order, before anything is appended or
    /// applied.
    fn recover(&self, at: TermIndex, entry: &StateMachineLogEntryProto) {
        let _ = (at, entry);
    }

    /// Called before the final snapshot when the group stops; it may be reopened by another
    /// software version. May block.
    fn stopping(&self) {}

    /// Makes everything applied so far durable and returns the last durable entry, up to which the
    /// log may be purged. Called by entry count, before a stop, and on request. Blocks on the disk.
    ///
    /// # Errors
    /// The state could not be made durable; the log is kept.
    fn take_snapshot(&self) -> Result<Option<TermIndex>, StateMachineError>;

    /// Whether applying this entry may wait for another service. It is then never applied on the thread of the group's loop.
    fn may_block(&self, _log_data: &[u8]) -> bool {
        false
    }

    /// Shows a follower the data of entries that it has appended, and will probably apply. It must not block.
    fn received(&self, _log_data: &mut dyn Iterator<Item = &Bytes>) {}

    /// Whether [`Self::take_snapshot`] may run concurrently with `apply`, so that writes do not
    /// wait for it. Otherwise applying pauses during a snapshot.
    fn snapshots_beside_apply(&self) -> bool {
        false
    }

    /// Fetches and installs the leader's state, because the leader has purged entries that this
    /// follower needs (notification mode of `installSnapshot`). Returns the last entry that the
    /// state includes.
    fn install_snapshot(
        &self,
        leader: PeerId,
        first_available: TermIndex,
    ) -> BoxFuture<'static, Result<TermIndex, StateMachineError>> {
        Box::pin(std::future::ready(Err(StateMachineError {
            class: "java.lang.UnsupportedOperationException".to_owned(),
            message: format!("cannot install a snapshot at {first_available} from {leader}"),
        })))
    }

    /// Called when this member's role, its term or the known leader has changed.
    fn leadership_changed(&self, leadership: &Leadership) {
        let _ = leadership;
    }

    /// Called when the group has stopped on this node because its disk failed, [`Self::write_bulk`]
    /// failed or this state machine panicked. The other members continue without it.
    fn failed(&self, reason: &str) {
        let _ = reason;
    }

    /// How much later than the other members this one campaigns, because it could not serve yet. The group's loop calls this often,
    /// so it must not block.
    fn campaign_delay(&self) -> Duration {
        Duration::ZERO
    }

    /// Called when this node has been removed from the group's configuration.
    fn left(&self) {
        self.failed("this node was removed from the group");
    }

    /// Called when the group has stopped on this node because the log of a majority contradicts its own.
    fn diverged(&self, reason: &str) {
        self.failed(reason);
    }

    /// Called when a follower, or with `None` the leader, has been unresponsive for the slowness
    /// timeout.
    fn peer_is_slow(&self, peer: Option<&PeerId>) {
        let _ = peer;
    }
}

/// The factory for each group's state machine. The engine needs it because groups are also created
/// by admin calls and found at startup.
pub trait StateMachines: Send + Sync + 'static {
    /// Whether a group that was found in `directory` at the start belongs to this daemon. Older
    /// versions of Ozone keep the logs of all daemons of a machine in one place: what is another
    /// daemon's is neither opened nor changed.
    fn owns(&self, group: GroupId, directory: &Path) -> bool {
        let _ = (group, directory);
        true
    }

    /// A group that this daemon owns was found at the start, whether or not it can be opened; `directory` is its `sm` folder.
    fn found(&self, group: GroupId, directory: &Path) {
        let _ = (group, directory);
    }

    /// Opens the state machine of `group`; `directory` is the group's `sm` folder, for its
    /// snapshots.
    ///
    /// # Errors
    /// The state machine failed to open, and the group is not started.
    fn open(
        &self,
        group: GroupId,
        directory: &Path,
    ) -> Result<Arc<dyn StateMachine>, StateMachineError>;

    /// Called once a group runs, after it was created or found at startup.
    fn added(&self, group: GroupId) {
        let _ = group;
    }

    /// Whether a group may begin here with an empty log. A member that has lost or deleted its log must not vote again.
    fn may_create(&self, group: GroupId) -> bool {
        let _ = group;
        true
    }

    /// Whether a log that ends before index `next` lacks entries that this member has committed, as after a restore of its disk.
    /// Such a member must not vote again either, so its group is removed instead of started.
    fn is_stale(&self, group: GroupId, next: u64) -> bool {
        let _ = (group, next);
        false
    }

    /// The group has stopped for good and its log is about to be deleted: makes durable whatever only the log holds.
    /// `directory` is the group's `sm` folder; `log` is `None` where it cannot be read. Called again after an error or a
    /// crash. Blocks on the disk.
    ///
    /// # Errors
    /// The log is kept.
    fn drain(
        &self,
        group: GroupId,
        directory: &Path,
        log: Option<&FinalLog>,
    ) -> Result<(), StateMachineError> {
        let _ = (group, directory, log);
        Ok(())
    }

    /// Called after a group and its directory have been removed.
    fn removed(&self, group: GroupId) {
        let _ = group;
    }
}
