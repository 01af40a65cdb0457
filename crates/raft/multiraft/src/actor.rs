//! The event loop of one Raft group: passes events to the Raft core and executes the core's
//! effects.
//!
//! The loop never blocks: disk, network and state machine work runs elsewhere and reports back
//! through the mailbox. With `RaftSettings::own_thread` the loop has its own thread, on which it
//! also writes the log and applies entries; those results still arrive through the mailbox. The
//! loop takes events in batches, so that proposals share an append, a sync and a reply.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use ratis_core::{Core, Effect, Millis, ReplyTo, RequestId, Role, TermIndex};
use ratis_log::{GroupLog, LogListener, Ticket};
use rustc_hash::FxHashMap;
use tokio::sync::{mpsc, oneshot};

use crate::apply::{Applier, Job};
use crate::clock::Clock;
use crate::disk_trouble::DISK_UNAVAILABLE;
use crate::durability::Durability;
use crate::error::RaftError;
use crate::gate::Gathering;
use crate::group::{ChangeWaiter, Event, Group, PeerAnswer, PeerRequest, PendingWrite, Sink};
use crate::handlers::group_closed;
use crate::linger::{Kind, Linger};
use crate::links::Links;
use crate::settings::RaftSettings;
use crate::state_machine::StateMachineError;
use crate::watches::Watches;

/// The maximum number of events that the loop takes from its mailbox at once.
const EVENTS_MAX: usize = 1_024;

/// A write of one entry's state machine data that is in progress.
type BulkWrite = BoxFuture<'static, (TermIndex, Result<(), StateMachineError>)>;

/// Forwards the log writer's sync and failure reports to the group's mailbox.
pub(crate) struct DiskReports(pub mpsc::UnboundedSender<Event>);

impl LogListener for DiskReports {
    fn durable(&self, ticket: Ticket) {
        // The send fails only if the group is closed and no longer needs the report.
        let _ = self.0.send(Event::Durable(ticket));
    }

    fn failed(&self, _: Ticket, error: Arc<ratis_log::LogError>) {
        let _ = self.0.send(Event::Broken(error.to_string()));
    }
}

/// The channel on which a peer's pending RPC awaits its reply.
pub(crate) enum PendingReply {
    Vote(Sink<ratis_proto::common::RequestVoteReplyProto>),
    Append(Sink<ratis_proto::common::AppendEntriesReplyProto>),
    Snapshot(Sink<ratis_proto::common::InstallSnapshotReplyProto>),
    StartElection(Sink<ratis_proto::common::StartLeaderElectionReplyProto>),
    ReadIndex(Sink<ratis_proto::common::ReadIndexReplyProto>),
}

/// The state owned by the event loop of one Raft group.
pub(crate) struct Actor {
    pub group: Arc<Group>,
    pub settings: Arc<RaftSettings>,
    pub core: Core,
    pub log: GroupLog,
    pub applier: Arc<Applier>,
    pub links: Links,
    mailbox: mpsc::UnboundedReceiver<Event>,
    clock: Arc<Clock>,

    /// Effects that wait until a vote is synced; `barrier` is the ticket of that write.
    pub deferred: VecDeque<Effect>,
    pub barrier: Option<Ticket>,

    pub durability: Durability,
    /// Start of the time, not yet added to the metrics, that appends have waited for their state
    /// machine data.
    pub held_since: Option<Instant>,
    pub bulk_writes: FuturesUnordered<BulkWrite>,
    pub applied: Option<u64>,

    pub writes: VecDeque<PendingWrite>,
    pub watches: Watches,
    pub reads: FxHashMap<RequestId, oneshot::Sender<Result<u64, RaftError>>>,
    pub read_waits: BTreeMap<(u64, u64), oneshot::Sender<Result<u64, RaftError>>>,
    pub changes: FxHashMap<RequestId, ChangeWaiter>,
    /// The members of the configuration change in progress, including new ones not yet in the
    /// configuration.
    pub staged: Vec<ratis_proto::common::RaftPeerProto>,
    pub owed: FxHashMap<u64, PendingReply>,
    pub serial: u64,
    /// The first log index that was last reported to the core.
    pub log_start: u64,
    pub changed: bool,
    /// A disk of the group completes no writes.
    pub stalled: bool,
}

impl Actor {
    #[allow(clippy::too_many_arguments, reason = "the parts are made in one place")]
    pub fn new(
        group: Arc<Group>,
        settings: Arc<RaftSettings>,
        core: Core,
        log: GroupLog,
        applier: Arc<Applier>,
        links: Links,
        mailbox: mpsc::UnboundedReceiver<Event>,
        clock: Arc<Clock>,
        durable: Option<TermIndex>,
        last: Option<TermIndex>,
    ) -> Self {
        let log_start = log.reader().first();
        Self {
            group,
            settings,
            core,
            log,
            applier,
            links,
            mailbox,
            clock,
            deferred: VecDeque::new(),
            barrier: None,
            durability: Durability::new(durable, last),
            held_since: None,
            bulk_writes: FuturesUnordered::new(),
            applied: durable.map(|d| d.index),
            writes: VecDeque::new(),
            watches: Watches::default(),
            reads: FxHashMap::default(),
            read_waits: BTreeMap::new(),
            changes: FxHashMap::default(),
            staged: Vec::new(),
            owed: FxHashMap::default(),
            serial: 0,
            log_start,
            changed: true,
            stalled: false,
        }
    }

    pub fn now(&self) -> Millis {
        self.clock.now()
    }

    /// Runs the event loop until the group is closed.
    pub async fn run(mut self) {
        self.links.keep(&self.core.configuration().peers);
        let mut events = Vec::with_capacity(64);
        let mut gathering = Gathering::new(self.settings.gather_max);
        let mut linger = Linger::new(|event: &Event| match event {
            Event::Propose(proposal) if proposal.is_followed => Kind::Followed,
            Event::Propose(_) => Kind::Write,
            Event::Close { .. } => Kind::Close,
            _ => Kind::Other,
        });
        let closing = loop {
            self.settle();
            tokio::select! {
                biased;
                count = self.mailbox.recv_many(&mut events, EVENTS_MAX) => {
                    if count == 0 {
                        break None;
                    }
                }
                Some((at, result)) = self.bulk_writes.next(), if !self.bulk_writes.is_empty() => {
                    self.bulk_written(at, result);
                }
                () = linger.expired() => {}
            }
            linger.sort(&mut events);
            if self.settings.own_thread {
                self.gather(&mut events, &mut gathering);
            }
            let mut closing = None;
            for event in events.drain(..) {
                match event {
                    Event::Close { done } => closing = Some(done),
                    event => self.handle(event),
                }
            }
            if closing.is_some() {
                break closing;
            }
        };
        self.close(closing).await;
    }

    /// Waits briefly for more writes to join the batch in `events`, and handles all other events
    /// meanwhile.
    fn gather(&mut self, events: &mut Vec<Event>, gathering: &mut Gathering) {
        if !events.iter().any(|event| matches!(event, Event::Propose(_))) {
            return;
        }
        // Entries that are already synced are applied and answered before the wait.
        let is_urgent =
            |event: &mut Event| !matches!(event, Event::Propose(_) | Event::Close { .. });
        let mut is_over = false;
        while !is_over {
            for event in events.extract_if(.., is_urgent).collect::<Vec<_>>() {
                self.handle(event);
            }
            self.settle();
            is_over = gathering.wait(&self.group.gate, !self.writes.is_empty());
            while events.len() < EVENTS_MAX
                && let Ok(event) = self.mailbox.try_recv()
            {
                events.push(event);
            }
            is_over |= events.len() >= EVENTS_MAX;
        }
        gathering.begin(events.iter().filter(|event| matches!(event, Event::Propose(_))).count());
    }

    /// Executes the core's effects, evicts cached entries and schedules the next tick.
    fn settle(&mut self) {
        if self.has_stopped() {
            self.group.deadline.store(Millis::MAX, Ordering::Relaxed);
            return;
        }
        self.carry_out();
        self.redirect_clients_without_disk();
        self.look_at_applied();
        self.evict();
        self.log.work();
        self.core.set_campaign_delay(self.group.machine.campaign_delay().as_millis() as Millis);
        let deadline = self.core.deadline().min(self.watches_deadline().unwrap_or(Millis::MAX));
        self.clock.wish(&self.group.deadline, deadline);
        if std::mem::take(&mut self.changed) {
            self.group.show(&self.core);
        }
    }

    fn handle(&mut self, event: Event) {
        if self.has_stopped() {
            return self.reject(event);
        }
        let now = self.now();
        match event {
            Event::Propose(proposal) => {
                self.group.gate.taken();
                self.propose(now, proposal);
            }
            Event::Watch(index, level, waiter) => self.watch(now, index, level, waiter),
            Event::Read(waiter) => {
                let id = self.next_request();
                self.reads.insert(id, waiter);
                self.core.read(now, id);
            }
            Event::ReadWithoutLease(waiter) => {
                let id = self.next_request();
                self.reads.insert(id, waiter);
                self.core.read_without_lease(now, id);
            }
            Event::ReadAt(index, waiter) => {
                let id = self.next_request();
                self.read_waits.insert((index, id.0), waiter);
                self.serve_reads();
            }
            Event::RenewLease => self.core.renew_lease(now),
            Event::Snapshot(gap, waiter) => self.applier.push(Job::Snapshot(gap, Some(waiter))),
            Event::SetConfiguration(peers, listeners, waiter) => {
                let id = self.next_request();
                self.staged = [peers.as_slice(), &listeners].concat();
                let result = self.core.set_configuration(now, id, peers, listeners);
                self.change(id, result, waiter);
            }
            Event::Transfer(to, timeout, waiter) => {
                let id = self.next_request();
                let result = self.core.transfer(now, id, to, timeout);
                self.change(id, result, waiter);
            }
            Event::PauseElections(paused) => self.core.pause_elections(now, paused),
            Event::Stalled(is_stalled) => self.set_stalled(now, is_stalled),
            Event::Info(waiter) => {
                // The caller may have stopped waiting.
                let _ = waiter.send(crate::info::describe(self));
            }
            Event::PeersWithoutGroup(waiter) => {
                // The caller may have timed out.
                let _ = waiter.send(self.links.peers_without_group());
            }
            Event::Request(request) => self.request(now, *request),
            Event::Answer(peer, answer) => self.answer(now, peer, answer),
            Event::Durable(ticket) => self.disk_reached(now, ticket),
            Event::Applied(index, configuration) => {
                if let Some(entry) = configuration {
                    self.log.save_configuration(&entry);
                }
                self.applied_to(now, index);
            }
            Event::SnapshotTaken(at) => self.snapshot_taken(at),
            Event::Purge(index) => {
                self.log.roll();
                self.log.purge(index);
            }
            Event::Installed(at) => self.core.snapshot_installed(now, at),
            Event::Tick { is_early } => {
                self.group.ticking.store(false, Ordering::Release);
                self.expire_watches(now);
                self.serve_hopeless_watches();
                if is_early { self.core.tick_early(now) } else { self.core.tick(now) }
            }
            Event::LeaderStreamEnded(peer) => {
                if self.core.leadership().leader.as_ref() == Some(&peer) {
                    self.links.ask_whether_gone(peer, &self.core);
                }
            }
            Event::PeerGone(peer) => {
                tracing::info!(group = %self.group.id, %peer, "the peer's process is down");
                self.core.leader_gone(now, &peer);
                self.core.follower_gone(now, &peer);
                self.serve_hopeless_watches();
            }
            Event::Broken(reason) => self.break_down(reason),
            Event::Close { .. } => {}
        }
    }

    /// Passes the latest applied index to the core. Pending reads and a leader that is not ready
    /// wait for it.
    fn look_at_applied(&mut self) {
        let is_unready = self.group.leadership.borrow().role == Role::Leader { ready: false };
        let wake = is_unready || !self.read_waits.is_empty();
        if let Some(index) = self.group.look_at_applied(wake)
            && self.applied.is_none_or(|applied| applied < index)
        {
            let now = self.now();
            self.applied_to(now, index);
            self.carry_out();
        }
    }

    fn applied_to(&mut self, now: Millis, index: u64) {
        self.applied = self.applied.max(Some(index));
        self.core.applied(now, index);
        self.serve_reads();
    }

    fn next_request(&mut self) -> RequestId {
        self.serial += 1;
        RequestId(self.serial)
    }

    fn request(&mut self, now: Millis, request: PeerRequest) {
        self.serial += 1;
        let to = ReplyTo(self.serial);
        let owed = match request {
            PeerRequest::Vote(request, sink) => {
                self.core.vote_request(now, to, request);
                PendingReply::Vote(sink)
            }
            PeerRequest::Append(request, sink) => {
                self.core.append_request(now, to, request);
                PendingReply::Append(sink)
            }
            PeerRequest::Snapshot(request, sink) => {
                self.core.snapshot_request(now, to, request);
                PendingReply::Snapshot(sink)
            }
            PeerRequest::StartElection(request, sink) => {
                self.core.start_election_request(now, to, &request);
                PendingReply::StartElection(sink)
            }
            PeerRequest::ReadIndex(request, sink) => {
                self.core.read_index_request(now, to, request);
                PendingReply::ReadIndex(sink)
            }
        };
        self.owed.insert(to.0, owed);
    }

    fn answer(&mut self, now: Millis, peer: ratis_core::PeerId, answer: PeerAnswer) {
        match answer {
            PeerAnswer::Vote(request, Some(reply)) => {
                self.core.vote_reply(now, &peer, &request, &reply);
            }
            PeerAnswer::Vote(request, None) => self.core.vote_failed(now, &peer, &request),
            PeerAnswer::Append(number, reply) => {
                if self.links.is_current(&peer, number) {
                    self.links.answered(&peer);
                    self.core.append_reply(now, &peer, &reply);
                }
            }
            PeerAnswer::StreamFailed(number, call, reason) => {
                // Stream number 0 marks a local failure: the entries to send were not in memory.
                if number == 0 || self.links.is_current(&peer, number) {
                    tracing::debug!(group = %self.group.id, %peer, reason, "AppendEntries stream failed");
                    let pause = self.links.broken(&peer, &reason);
                    self.core.stream_failed(now, &peer, call, now + pause);
                    if reason.contains(DISK_UNAVAILABLE) || reason == group_closed(self.group.id) {
                        self.core.follower_gone(now, &peer);
                        self.serve_hopeless_watches();
                    } else if self.links.is_first_failure(&peer) {
                        self.links.ask_whether_gone(peer, &self.core);
                    }
                }
            }
            PeerAnswer::Snapshot(Some(reply)) => self.core.snapshot_reply(now, &peer, &reply),
            PeerAnswer::Snapshot(None) => {
                let pause = self.links.broken(&peer, "the InstallSnapshot request failed");
                self.core.stream_failed(now, &peer, None, now + pause);
            }
            PeerAnswer::StartElection(reply) => self.core.start_election_reply(now, &peer, &reply),
            PeerAnswer::ReadIndex(reply) => self.core.read_index_reply(now, &peer, &reply),
            PeerAnswer::Loaded(ticket, entries) => {
                // A load for an earlier leadership may hold entries that were replaced since.
                if self.core.loaded(now, &peer, ticket, entries.len() as u64) {
                    self.links.keep_loaded(&peer, entries);
                }
            }
        }
    }

    /// Stops the group on this node after a fatal error. The other members can elect a new leader.
    pub fn break_down(&mut self, reason: String) {
        if self.has_stopped() {
            return;
        }
        tracing::error!(group = %self.group.id, reason, "raft group failed on this node. SCM replaces a failed pipeline; an OM or SCM must be restarted once the cause is fixed");
        self.stop_here(&reason);
        self.group.machine.failed(&reason);
        self.fail_all_waiters();
    }

    /// Stops the group on this node because this node was removed from its configuration.
    pub fn leave(&mut self) {
        if self.has_stopped() {
            return;
        }
        tracing::info!(group = %self.group.id, "this node was removed from the raft group");
        self.stop_here("this node was removed from the group");
        self.group.machine.left();
        self.fail_all_waiters();
    }

    /// Stops the group on this node because the log of a majority contradicts its own.
    pub fn stop_as_diverged(&mut self) {
        if self.has_stopped() {
            return;
        }
        let reason = "its Raft log contradicts committed entries of the other members, as after a restore of their disks";
        tracing::warn!(group = %self.group.id, reason, "this node has diverged from its raft group");
        self.stop_here(reason);
        self.group.machine.diverged(reason);
        self.fail_all_waiters();
    }

    pub fn has_stopped(&self) -> bool {
        self.group.stopped.get().is_some()
    }

    fn stop_here(&self, reason: &str) {
        self.group.stopped.get_or_init(|| reason.to_owned());
        self.group.lease.publish(0);
        let term = self.group.leadership.borrow().term;
        let stopped = crate::types::Leadership {
            group: self.group.id,
            term,
            role: ratis_core::Role::Follower,
            leader: None,
        };
        self.group.leadership.send_replace(stopped.clone());
        self.group.machine.leadership_changed(&stopped);
    }

    async fn close(mut self, done: Option<oneshot::Sender<()>>) {
        self.links.keep(&[]);
        // Committed entries are still applied, and their clients get replies.
        let (drained, wait) = oneshot::channel();
        let snapshot = done.is_some() && !self.has_stopped();
        self.applier.push(Job::Stop { snapshot, done: drained });
        // An error means that the applier died; there is nothing more to wait for.
        let _ = wait.await;
        self.fail_all_waiters();
        self.mailbox.close();
        while let Ok(event) = self.mailbox.try_recv() {
            self.reject(event);
        }
        let log = self.log;
        if tokio::task::spawn_blocking(move || log.close()).await.is_err() {
            tracing::error!(group = %self.group.id, "closing the raft log panicked");
        }
        if let Some(done) = done {
            let _ = done.send(());
        }
    }
}
