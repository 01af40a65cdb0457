//! The shared handle of a Raft group: the mailbox of its event loop, and the state that other
//! threads read.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;

use bytes::Bytes;
use parking_lot::Mutex;
use ratis::Exception;
use ratis_core::{Core, Millis, Outcome as CoreOutcome, PeerId, Role, TermIndex};
use ratis_log::Ticket;
use ratis_proto::common::state_machine_log_entry_proto::Type as EntryKind;
use ratis_proto::common::{
    AppendEntriesReplyProto, AppendEntriesRequestProto, CommitInfoProto, GroupInfoReplyProto,
    InstallSnapshotReplyProto, InstallSnapshotRequestProto, LogEntryProto, RaftPeerProto,
    ReadIndexReplyProto, ReadIndexRequestProto, ReplicationLevel, RequestVoteReplyProto,
    RequestVoteRequestProto, StartLeaderElectionReplyProto, StartLeaderElectionRequestProto,
};
use tokio::sync::{mpsc, oneshot, watch};

use crate::error::RaftError;
use crate::gate::Gate;
use crate::lease::Lease;
use crate::metrics::GroupMetrics;
use crate::retry_cache::{Key, Known, Outcome, RetryCache, Waiter};
use crate::snapshots::SnapshotWaiter;
use crate::state_machine::{Context, StateMachine, StateMachineError};
use crate::types::{ClientRequest, GroupId, GroupInfo, Leadership, LogProgress, Reply};

/// Represents an absent log index in an `AtomicU64`.
const NONE: u64 = u64::MAX;

/// A message to a Raft group's event loop.
pub(crate) enum Event {
    /// A client's write to append to the log.
    Propose(Proposal),
    /// A client waits for an index to be replicated.
    Watch(u64, ReplicationLevel, Waiter),
    /// A reader waits for what is committed to be applied.
    Read(oneshot::Sender<Result<u64, RaftError>>),
    /// The same, after a majority has confirmed the leader.
    ReadWithoutLease(oneshot::Sender<Result<u64, RaftError>>),
    /// A stale read, which any member may serve, waits for this index to be applied.
    ReadAt(u64, oneshot::Sender<Result<u64, RaftError>>),
    /// Readers want the leader lease extended.
    RenewLease,
    /// Take a snapshot if at least this many entries were applied since the last one.
    Snapshot(u64, SnapshotWaiter),
    /// Replace the group's voters and listeners.
    SetConfiguration(Vec<RaftPeerProto>, Vec<RaftPeerProto>, ChangeWaiter),
    /// Transfer leadership to the peer within the timeout; `None` only steps down.
    Transfer(Option<PeerId>, Millis, ChangeWaiter),
    /// Stop or resume campaigning.
    PauseElections(bool),
    /// A disk of the group has stalled, or has recovered.
    Stalled(bool),
    /// Build the reply to a `groupInfo` request.
    Info(oneshot::Sender<GroupInfoReplyProto>),
    /// List the peers that respond that they do not have the group.
    PeersWithoutGroup(oneshot::Sender<Vec<PeerId>>),
    /// A Raft RPC request from a peer.
    Request(Box<PeerRequest>),
    /// The result of a request to a peer, or of loading entries for it.
    Answer(PeerId, PeerAnswer),
    /// The log writer has synced all operations up to this ticket.
    Durable(Ticket),
    /// The state machine has applied the log up to this index, including the given configuration
    /// entry, if any.
    Applied(u64, Option<Box<LogEntryProto>>),
    /// The state machine's state is durable up to and including this entry.
    SnapshotTaken(TermIndex),
    /// The entries up to this index are no longer needed, including those of the open segment.
    Purge(u64),
    /// The leader's snapshot was installed up to this entry; `None` if the installation failed.
    Installed(Option<TermIndex>),
    /// A stream of append requests ended, which this peer had opened.
    LeaderStreamEnded(PeerId),
    /// This peer's port rejects connections, so its process is assumed to be down.
    PeerGone(PeerId),
    /// The group's timer deadline has passed, or it is a leader's turn to send its heartbeats early.
    Tick { is_early: bool },
    /// A fatal error, with its description, stops the group on this node.
    Broken(String),
    /// Take a final snapshot, close the log and end the event loop.
    Close { done: oneshot::Sender<()> },
}

/// The channel that receives the outcome of a membership change or leadership transfer.
pub(crate) type ChangeWaiter = oneshot::Sender<Result<CoreOutcome, RaftError>>;

/// The channel that carries the reply to a peer's RPC.
pub(crate) type Sink<T> = oneshot::Sender<Result<T, Exception>>;

/// A Raft RPC request from a peer, with the channel for its reply.
pub(crate) enum PeerRequest {
    Vote(RequestVoteRequestProto, Sink<RequestVoteReplyProto>),
    Append(AppendEntriesRequestProto, Sink<AppendEntriesReplyProto>),
    Snapshot(InstallSnapshotRequestProto, Sink<InstallSnapshotReplyProto>),
    StartElection(StartLeaderElectionRequestProto, Sink<StartLeaderElectionReplyProto>),
    ReadIndex(ReadIndexRequestProto, Sink<ReadIndexReplyProto>),
}

/// The result of a request to a peer, or of loading entries for it.
pub(crate) enum PeerAnswer {
    /// A vote request and its reply; `None` if the request failed.
    Vote(Box<RequestVoteRequestProto>, Option<RequestVoteReplyProto>),
    /// An append reply, with the number of the stream on which it arrived.
    Append(u64, Box<AppendEntriesReplyProto>),
    /// An append stream failed: its number, the failed call id if known, and the reason.
    StreamFailed(u64, Option<u64>, String),
    Snapshot(Option<InstallSnapshotReplyProto>),
    StartElection(StartLeaderElectionReplyProto),
    ReadIndex(ReadIndexReplyProto),
    /// Entries read from disk for the peer, with the ticket of the load.
    Loaded(u64, Vec<LogEntryProto>),
}

/// Counts a client's write as pending until dropped.
pub(crate) struct Permit {
    pending: Arc<Pending>,
    bytes: usize,
    begun: Instant,
}

/// The number and total bytes of a group's pending client writes.
#[derive(Default)]
pub(crate) struct Pending {
    requests: AtomicUsize,
    bytes: AtomicUsize,
    metrics: Arc<GroupMetrics>,
}

impl Pending {
    fn acquire(
        self: &Arc<Self>,
        bytes: usize,
        requests_max: usize,
        bytes_max: usize,
    ) -> Option<Permit> {
        let requests = self.requests.fetch_add(1, Ordering::Relaxed) + 1;
        let sum = self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let permit = Permit { pending: self.clone(), bytes, begun: Instant::now() };
        // A single request larger than the bound may pass when nothing else is pending.
        (requests <= requests_max && (sum <= bytes_max || requests == 1)).then_some(permit)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.pending.requests.fetch_sub(1, Ordering::Relaxed);
        self.pending.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        self.pending.metrics.writes.took(self.begun.elapsed());
    }
}

/// A client's write on its way to the core. The channels that await its reply are in the retry
/// cache.
pub(crate) struct Proposal {
    pub key: Key,
    pub kind: EntryKind,
    pub log: Bytes,
    pub bulk: Option<Bytes>,
    pub context: Option<Context>,
    pub permit: Permit,
    pub is_followed: bool,
}

/// A client's write that is appended to the log but not yet applied.
pub(crate) struct PendingWrite {
    pub at: TermIndex,
    pub key: Key,
    pub context: Option<Context>,
    pub permit: Permit,
}

/// A copy of the group's commit indexes and members, for other threads to read.
#[derive(Default)]
struct View {
    commits: Arc<Vec<CommitInfoProto>>,
    peers: Arc<Vec<RaftPeerProto>>,
}

/// The limits on a group's pending client writes.
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    pub pending_requests_max: usize,
    pub pending_bytes_max: usize,
}

/// The shared handle of a Raft group, through which other threads send events and read its status.
pub(crate) struct Group {
    pub id: GroupId,
    pub machine: Arc<dyn StateMachine>,
    pub directory: PathBuf,
    pub retry: Mutex<RetryCache>,
    pub leadership: watch::Sender<Leadership>,
    pub leaderless_since: Mutex<Option<std::time::Instant>>,
    /// The peers whose last response to a vote request was that they do not run the group.
    pub absent_voters: Mutex<Vec<PeerId>>,
    /// Why this member no longer takes part in the group.
    pub stopped: std::sync::OnceLock<String>,
    /// When the event loop needs its next tick, in milliseconds of the engine's clock.
    pub deadline: AtomicU64,
    /// Whether a tick is already queued in the mailbox.
    pub ticking: AtomicBool,
    pub withdrawn: AtomicBool,
    pub metrics: Arc<GroupMetrics>,
    /// Counts queued writes, so that the event loop can wait for a larger batch.
    pub gate: Gate,
    mailbox: mpsc::UnboundedSender<Event>,
    pending: Arc<Pending>,
    bounds: Bounds,
    view: Mutex<View>,
    commit: AtomicU64,
    acknowledged: AtomicU64,
    is_alone: AtomicBool,
    applied: AtomicU64,
    /// The shortest length that the log has had since it was opened.
    replay_end: AtomicU64,
    /// Whether the event loop must be woken when the applied index advances.
    awaits_applied: AtomicBool,
    pub lease: Lease,
}

impl Group {
    pub fn new(
        id: GroupId,
        machine: Arc<dyn StateMachine>,
        directory: PathBuf,
        retry: RetryCache,
        mailbox: mpsc::UnboundedSender<Event>,
        bounds: Bounds,
    ) -> Self {
        let metrics = Arc::<GroupMetrics>::default();
        let pending = Pending { metrics: metrics.clone(), ..Pending::default() };
        let leadership = Leadership { group: id, term: 0, role: Role::Follower, leader: None };
        Self {
            id,
            machine,
            directory,
            retry: Mutex::new(retry),
            leadership: watch::Sender::new(leadership),
            leaderless_since: Mutex::new(Some(std::time::Instant::now())),
            absent_voters: Mutex::default(),
            stopped: std::sync::OnceLock::new(),
            deadline: AtomicU64::new(0),
            ticking: AtomicBool::new(false),
            withdrawn: AtomicBool::new(false),
            metrics,
            gate: Gate::default(),
            mailbox,
            pending: Arc::new(pending),
            bounds,
            view: Mutex::default(),
            commit: AtomicU64::new(NONE),
            acknowledged: AtomicU64::new(NONE),
            is_alone: AtomicBool::new(false),
            applied: AtomicU64::new(NONE),
            replay_end: AtomicU64::new(u64::MAX),
            awaits_applied: AtomicBool::new(false),
            lease: Lease::default(),
        }
    }

    /// Sends an event to the group's loop. If the group is closed, the event is dropped, which
    /// fails its reply channel.
    pub fn send(&self, event: Event) {
        if self.mailbox.send(event).is_err() {
            tracing::trace!(group = %self.id, "event for a closed group");
        }
        self.gate.knock();
    }

    /// The known commit index of each member, this node first.
    pub fn commits(&self) -> Arc<Vec<CommitInfoProto>> {
        self.view.lock().commits.clone()
    }

    /// The voters and listeners of the current configuration.
    pub fn peers(&self) -> Arc<Vec<RaftPeerProto>> {
        self.view.lock().peers.clone()
    }

    /// Publishes the core's commit indexes and members for other threads.
    pub fn show(&self, core: &Core) {
        let commits = Arc::new(core.commit_infos());
        let configuration = core.configuration();
        let mut view = self.view.lock();
        view.commits = commits;
        let shown = view.peers.len() == configuration.peers.len() + configuration.listeners.len()
            && view.peers.iter().zip(&configuration.peers).all(|(a, b)| a == b);
        if !shown {
            let all = configuration.peers.iter().chain(&configuration.listeners);
            view.peers = Arc::new(all.cloned().collect());
            self.is_alone.store(view.peers.len() == 1, Ordering::Relaxed);
        }
        drop(view);
        let status = core.status();
        self.commit.store(status.commit.unwrap_or(NONE), Ordering::Relaxed);
        self.acknowledged
            .store(LogProgress::acknowledged_in(&status).unwrap_or(NONE), Ordering::Relaxed);
        self.replay_end.fetch_min(status.last.map_or(0, |last| last.index + 1), Ordering::Relaxed);
    }

    /// The number and total bytes of pending client writes.
    pub fn pending(&self) -> (usize, usize) {
        let read = |atomic: &AtomicUsize| atomic.load(Ordering::Relaxed);
        (read(&self.pending.requests), read(&self.pending.bytes))
    }

    /// Publishes the state machine's applied index for other threads.
    pub fn show_applied(&self, index: u64) {
        self.applied.store(index, Ordering::SeqCst);
    }

    /// Publishes the applied index from the applier. Wakes the event loop only if it waits for that
    /// or a configuration entry was applied.
    pub fn applied_to(&self, index: u64, configuration: Option<Box<LogEntryProto>>) {
        self.show_applied(index);
        if configuration.is_some() || self.awaits_applied.load(Ordering::SeqCst) {
            self.send(Event::Applied(index, configuration));
        }
    }

    /// Returns the applied index, and sets whether the event loop is woken when it advances.
    pub fn look_at_applied(&self, wake: bool) -> Option<u64> {
        self.awaits_applied.store(wake, Ordering::SeqCst);
        self.applied()
    }

    pub fn progress(&self) -> LogProgress {
        let acknowledged = Some(self.acknowledged.load(Ordering::Relaxed)).filter(|it| *it != NONE);
        let replay_end = self.replay_end.load(Ordering::Relaxed);
        let is_alone = self.is_alone.load(Ordering::Relaxed);
        LogProgress { is_alone, ..LogProgress::new(acknowledged, self.applied(), replay_end) }
    }

    /// Index of the last entry that the state machine has applied.
    pub fn applied(&self) -> Option<u64> {
        Some(self.applied.load(Ordering::SeqCst)).filter(|index| *index != NONE)
    }

    /// The group's current role, members and log indexes.
    pub fn info(&self) -> GroupInfo {
        let index =
            |atomic: &AtomicU64| Some(atomic.load(Ordering::Relaxed)).filter(|i| *i != NONE);
        GroupInfo {
            leadership: self.leadership.borrow().clone(),
            peers: self.peers().as_ref().clone(),
            commit: index(&self.commit),
            applied: index(&self.applied),
            commits: self.commits().as_ref().clone(),
            directory: self.directory.clone(),
            without_leader: self.leaderless_since.lock().map(|since| since.elapsed()),
            absent_voters: self.absent_voters.lock().len(),
            stopped: self.stopped.get().cloned(),
        }
    }

    /// Builds the NotLeader error, with the known leader and the members.
    pub fn not_leader(&self) -> RaftError {
        let peers = self.peers();
        let leader = self.leadership.borrow().leader.clone();
        let leader =
            leader.and_then(|id| peers.iter().find(|p| *p.id == *id.0.as_bytes()).cloned());
        RaftError::NotLeader {
            group: self.id,
            leader: leader.map(Box::new),
            peers: peers.as_ref().clone(),
        }
    }

    /// Returns an error unless this member is the leader and is ready to serve.
    pub fn check_leader(&self) -> Result<(), RaftError> {
        let role = self.leadership.borrow().role;
        match role {
            Role::Leader { ready: true } => Ok(()),
            Role::Leader { ready: false } => Err(RaftError::LeaderNotReady(self.id)),
            _ => Err(self.not_leader()),
        }
    }

    /// Queues a client's write and returns the channel for its reply. Entries are appended in call
    /// order.
    pub fn write(
        &self,
        request: ClientRequest,
    ) -> Result<oneshot::Receiver<Result<Reply, RaftError>>, RaftError> {
        self.write_as(EntryKind::Write, request)
    }

    /// Like [`Self::write`], for a log entry of the given kind.
    pub fn write_as(
        &self,
        kind: EntryKind,
        request: ClientRequest,
    ) -> Result<oneshot::Receiver<Result<Reply, RaftError>>, RaftError> {
        self.check_leader()?;
        let bounds = self.bounds;
        let permit = self
            .pending
            .acquire(request.message.len(), bounds.pending_requests_max, bounds.pending_bytes_max)
            .ok_or(RaftError::ResourceUnavailable(self.id))?;
        let (waiter, reply) = oneshot::channel();
        let key = Key { client: u128::from_be_bytes(request.client), call: request.call };
        match self.retry.lock().begin(key, waiter) {
            Known::New => {}
            Known::Pending => return Ok(reply),
            Known::Done(outcome, waiter) => {
                self.answer_again(outcome, waiter);
                return Ok(reply);
            }
        }
        match self.machine.prepare(request.message.clone(), request.context) {
            Ok(transaction) => {
                let proposal = Proposal {
                    is_followed: self.machine.is_followed(&transaction),
                    key,
                    kind,
                    log: transaction.log,
                    bulk: transaction.bulk,
                    context: transaction.context,
                    permit,
                };
                if self.mailbox.send(Event::Propose(proposal)).is_err() {
                    self.abort(key, &RaftError::AlreadyClosed(self.id));
                } else {
                    self.gate.arrived();
                }
            }
            Err(rejection) => match self.machine.reply_to_rejected(request.message) {
                Some(message) => {
                    let outcome =
                        Outcome { index: self.applied().unwrap_or(0), result: Ok(message) };
                    let waiters = self.retry.lock().abort(key);
                    waiters.into_iter().for_each(|it| self.answer_again(outcome.clone(), it));
                }
                None => self.abort(key, &RaftError::StateMachine(rejection)),
            },
        }
        Ok(reply)
    }

    /// Returns a channel for the reply to a request that is in the retry cache; `None` if the
    /// request is new.
    pub fn repeated(
        &self,
        client: [u8; 16],
        call: u64,
    ) -> Option<oneshot::Receiver<Result<Reply, RaftError>>> {
        let (waiter, reply) = oneshot::channel();
        let key = Key { client: u128::from_be_bytes(client), call };
        match self.retry.lock().join(key, waiter)? {
            Known::Done(outcome, waiter) => self.answer_again(outcome, waiter),
            Known::New | Known::Pending => {}
        }
        Some(reply)
    }

    fn answer_again(&self, outcome: Outcome, waiter: Waiter) {
        let commits = self.commits();
        let known = outcome.result.map_err(RaftError::from);
        // The client may have stopped waiting.
        let _ = waiter.send(known.map(|message| Reply { index: outcome.index, message, commits }));
    }

    /// Fails all waiters of a request that was not appended or will not be applied here.
    pub fn abort(&self, key: Key, error: &RaftError) {
        let waiters = self.retry.lock().abort(key);
        for waiter in waiters {
            // The client may have disconnected; it will retry.
            let _ = waiter.send(Err(error.clone()));
        }
    }

    /// Hands leadership over; see [`crate::MultiRaft::transfer_leadership`].
    pub async fn transfer(&self, to: Option<PeerId>, timeout: Millis) -> Result<(), RaftError> {
        self.check_leader()?;
        match (self.ask(|waiter| Event::Transfer(to.clone(), timeout, waiter)).await??, to) {
            (CoreOutcome::TransferFailed(cause), Some(to)) => {
                Err(RaftError::TransferFailed { to, cause })
            }
            (outcome, _) => self.ended(outcome),
        }
    }

    /// Replaces the members; see [`crate::MultiRaft::set_configuration`].
    pub async fn set_configuration(
        &self,
        peers: Vec<RaftPeerProto>,
        listeners: Vec<RaftPeerProto>,
    ) -> Result<(), RaftError> {
        self.check_leader()?;
        let change = |waiter| Event::SetConfiguration(peers, listeners, waiter);
        let outcome = self.ask(change).await??;
        self.ended(outcome)
    }

    /// Converts the outcome of a membership change or leadership transfer to a result.
    fn ended(&self, outcome: CoreOutcome) -> Result<(), RaftError> {
        match outcome {
            CoreOutcome::Done => Ok(()),
            CoreOutcome::LeadershipLost => Err(self.not_leader()),
            CoreOutcome::TimedOut | CoreOutcome::TransferFailed(_) => Err(RaftError::Log {
                group: self.id,
                message:
                    "a new member did not catch up in time; the previous configuration remains"
                        .to_owned(),
            }),
        }
    }

    /// Sends the event loop an event with a reply channel, and waits for the reply.
    pub async fn ask<T>(
        &self,
        event: impl FnOnce(oneshot::Sender<T>) -> Event,
    ) -> Result<T, RaftError> {
        let (sender, answer) = oneshot::channel();
        self.send(event(sender));
        answer.await.map_err(|_| RaftError::AlreadyClosed(self.id))
    }
}

impl From<StateMachineError> for Exception {
    fn from(error: StateMachineError) -> Self {
        Self::StateMachine { class: error.class, message: error.message }
    }
}
