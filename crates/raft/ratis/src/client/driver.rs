//! Finds the leader, keeps the window, retries.
//!
//! | answer | what happens |
//! |---|---|
//! | NotLeader | all that is on the way goes to the suggested leader, or to the next peer after a pause |
//! | LeaderNotReady, SteppingDown, ResourceUnavailable | again at the same server after a pause |
//! | stream broken, AlreadyClosed, no answer in time | again at the next peer after a pause |
//! | no answer for a moment, and another member leads | again at that member |
//! | StateMachine | only this request fails |
//! | GroupMismatch | again at the next peer; everything fails if the others are no quorum |
//! | NotLeader names a member whose certificate was rejected | everything fails |
//! | nothing succeeds for a moment, and the leader or most members take no connection | everything fails |
//!
//! On a new stream the oldest request goes first and alone (`isFirst`); the others follow when it is
//! answered. Otherwise a server that becomes ready in between could take a later one before it.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt, OptionFuture};
use parking_lot::Mutex;
use ratis_proto::common::{
    ClientMessageEntryProto, RaftClientReplyProto, RaftClientRequestProto, RaftPeerProto,
    RaftRpcRequestProto, ReadRequestTypeProto, ReplicationLevel, SlidingWindowEntry,
    WatchRequestTypeProto, WriteRequestTypeProto, raft_client_request_proto::Type,
};
use tokio::sync::mpsc;
use tonic::Status;
use uuid::Uuid;

use crate::channel::{Channels, Lane};
use crate::client::liveness_probe::Unreachable;
use crate::client::search::{RetryReason, Search};
use crate::client::stream::{Stream, StreamEvent};
use crate::client::{Answer, ClientError, ClientReply, ClientSettings, Command, Known};
use crate::client::{liveness_probe, successor};
use crate::exception::{self, Exception};
use crate::ids;

/// The most completed call ids reported to the server in one request.
const REPLIED_CALLS_MAX: usize = 256;

/// How long requests may wait without a result before the members are probed for liveness. The
/// probe repeats at `LIVENESS_PROBE_INTERVAL`.
const LIVENESS_PROBE_AFTER: Duration = Duration::from_millis(300);
const LIVENESS_PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The checks without a reply after which the other members are asked whether they lead.
const SUCCESSOR_AFTER_CHECKS: u32 = 3;
/// How often deadlines are looked at.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The weight of a full-size request in the sliding window.
const PARTS_PER_PLACE: usize = 16;
/// The reduced window weights of small writes, as (largest size in bytes, weight).
const SMALL_WRITES: [(usize, usize); 2] = [(16 << 10, 1), (128 << 10, 4)];

/// What an ordered request asks.
#[derive(Clone)]
enum Kind {
    Write(Bytes),
    Read(Bytes),
    /// Opens the stream before there is something to write, as Java clients do.
    Dummy,
}

struct Pending {
    call: u64,
    kind: Kind,
    /// `None` for the dummy.
    reply: Option<Answer>,
    since: Instant,
    /// When it was sent on the present stream.
    sent: Option<Instant>,
}

impl Pending {
    /// Returns the request's weight in the sliding window.
    fn weight(&self) -> usize {
        let Kind::Write(message) = &self.kind else { return PARTS_PER_PLACE };
        let small = SMALL_WRITES.iter().find(|(bytes, _)| message.len() <= *bytes);
        small.map_or(PARTS_PER_PLACE, |(_, parts)| *parts)
    }
}

struct Watch {
    index: u64,
    level: ReplicationLevel,
    reply: Answer,
    since: Instant,
    sent: bool,
}

pub(crate) struct Driver {
    id: Bytes,
    group: Uuid,
    peers: Vec<RaftPeerProto>,
    target: usize,
    channels: Channels,
    settings: ClientSettings,
    known: Arc<Mutex<Known>>,

    ordered: Option<Stream>,
    /// The first request on the ordered stream was answered.
    primed: bool,
    unordered: Option<Stream>,
    opened: u64,

    waiting: VecDeque<Pending>,
    /// The requests in the sliding window, by sequence number.
    pending: BTreeMap<u64, Pending>,
    watches: HashMap<u64, Watch>,
    next_seq: u64,
    next_call: u64,
    replied: Vec<u64>,

    /// The end of the retry backoff, before which nothing is sent.
    pause_until: Option<Instant>,
    search: Option<Search>,
    last_failure: String,
    /// Members that could not be reached since any of them answered last, and since when.
    unreachable: HashSet<Bytes>,
    /// The members that lack the group according to the present search, as after the loss of their disks.
    without_group: HashSet<Bytes>,
    /// The members whose certificate the present search has rejected, with the error.
    untrusted: HashMap<Bytes, String>,
    unreachable_since: Option<Instant>,
    /// Since when no request succeeded although some were tried.
    leaderless_since: Option<Instant>,
    /// When the last reply arrived.
    heard: Instant,
    /// The number of consecutive reply timeouts. Each one doubles the next timeout.
    silences: u32,
    /// When the next liveness probe is due, unless a request completes first.
    liveness_probe_due: Option<Instant>,
    liveness_probe: Option<BoxFuture<'static, Unreachable>>,
    /// The checks since the target last replied or was chosen.
    quiet_checks: u32,
    /// The search for another member that leads.
    successor: Option<BoxFuture<'static, successor::Found>>,
}

impl Driver {
    pub fn new(
        group: Uuid,
        peers: Vec<RaftPeerProto>,
        leader: Option<&str>,
        channels: Channels,
        settings: ClientSettings,
        known: Arc<Mutex<Known>>,
        now: Instant,
    ) -> Self {
        let is_leader = |p: &RaftPeerProto| leader.is_some_and(|l| *p.id == *l.as_bytes());
        let target = peers.iter().position(is_leader).unwrap_or(0);
        let mut driver = Self {
            id: Bytes::copy_from_slice(Uuid::from_bytes(rand::random()).as_bytes()),
            group,
            peers,
            target,
            channels,
            settings,
            known,
            ordered: None,
            primed: false,
            unordered: None,
            opened: 0,
            waiting: VecDeque::new(),
            pending: BTreeMap::new(),
            watches: HashMap::new(),
            next_seq: 1,
            next_call: 1,
            replied: Vec::new(),
            pause_until: None,
            search: None,
            last_failure: "no server was contacted yet".to_owned(),
            unreachable: HashSet::new(),
            without_group: HashSet::new(),
            untrusted: HashMap::new(),
            unreachable_since: None,
            leaderless_since: None,
            heard: now,
            silences: 0,
            liveness_probe_due: None,
            liveness_probe: None,
            quiet_checks: 0,
            successor: None,
        };
        driver.enqueue(Kind::Dummy, None, now);
        driver
    }

    /// Works until all handles are dropped.
    pub async fn run(mut self, mut commands: mpsc::UnboundedReceiver<Command>) {
        let (events, mut incoming) = mpsc::unbounded_channel();
        let mut check = tokio::time::interval(CHECK_INTERVAL);
        check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            self.send_what_may_go(&events);
            let pause = self.pause_until.map(tokio::time::Instant::from_std);
            let busy = !self.pending.is_empty() || !self.watches.is_empty();
            tokio::select! {
                command = commands.recv() => match command {
                    Some(command) => self.take(command),
                    None => return,
                },
                Some((number, event)) = incoming.recv() => self.event(number, event),
                () = tokio::time::sleep_until(pause.unwrap_or_else(tokio::time::Instant::now)),
                    if pause.is_some() => {}
                Some(absent) = OptionFuture::from(self.liveness_probe.as_mut()) => self.called(absent),
                Some(found) = OptionFuture::from(self.successor.as_mut()), if busy => match found {
                    Ok(leader) => self.follow(&leader),
                    Err(failure) => self.fail_all(&ClientError::Rejected(failure)),
                },
                _ = check.tick(), if busy => self.check(Instant::now()),
            }
            // Drain queued commands and events, so that one pass over the window covers them all.
            for _ in 0..commands.len() {
                commands.try_recv().into_iter().for_each(|command| self.take(command));
            }
            while let Ok((number, event)) = incoming.try_recv() {
                self.event(number, event);
            }
        }
    }

    fn take(&mut self, command: Command) {
        let now = Instant::now();
        match command {
            Command::Ordered { read: false, message, reply } => {
                self.enqueue(Kind::Write(message), Some(reply), now);
            }
            Command::Ordered { read: true, message, reply } => {
                self.enqueue(Kind::Read(message), Some(reply), now);
            }
            Command::Watch { index, level, reply } => {
                let call = self.call();
                self.watches.insert(call, Watch { index, level, reply, since: now, sent: false });
            }
        }
    }

    fn call(&mut self) -> u64 {
        self.next_call += 1;
        self.next_call - 1
    }

    fn enqueue(&mut self, kind: Kind, reply: Option<Answer>, now: Instant) {
        let call = self.call();
        self.waiting.push_back(Pending { call, kind, reply, since: now, sent: None });
    }

    // ---- sending ----------------------------------------------------------------------------------

    fn send_what_may_go(&mut self, events: &mpsc::UnboundedSender<(u64, StreamEvent)>) {
        let mut taken: usize = self.pending.values().map(Pending::weight).sum();
        while taken < self.settings.outstanding_max.saturating_mul(PARTS_PER_PLACE)
            && let Some(next) = self.waiting.pop_front()
        {
            taken += next.weight();
            self.pending.insert(self.next_seq, next);
            self.next_seq += 1;
        }
        let now = Instant::now();
        if self.pause_until.is_some_and(|until| now < until) {
            return;
        }
        self.pause_until = None;
        if self.pending.values().any(|p| p.sent.is_none()) {
            self.send_ordered(now, events);
        }
        if self.watches.values().any(|w| !w.sent) {
            self.send_watches(events);
        }
    }

    fn open(
        &mut self,
        ordered: bool,
        events: &mpsc::UnboundedSender<(u64, StreamEvent)>,
    ) -> Option<Stream> {
        let peer = self.peers.get(self.target)?;
        let channel = match self.channels.get(liveness_probe::address(peer), Lane::Data) {
            Ok(channel) => channel,
            Err(error) => {
                self.retry(RetryReason::Unreachable, error.to_string());
                return None;
            }
        };
        self.opened += 1;
        let largest = self.settings.message_bytes_max;
        Some(Stream::open(channel, ordered, largest, self.opened, events.clone()))
    }

    fn send_ordered(&mut self, now: Instant, events: &mpsc::UnboundedSender<(u64, StreamEvent)>) {
        if self.ordered.is_none() {
            self.ordered = self.open(true, events);
            self.primed = false;
            self.renumber();
        }
        let Some(stream) = self.ordered.take() else { return };
        let first = self.pending.keys().next().copied();
        let unsent: Vec<u64> =
            self.pending.iter().filter(|(_, p)| p.sent.is_none()).map(|(seq, _)| *seq).collect();
        for seq in unsent {
            let is_first = !self.primed && Some(seq) == first;
            if !self.primed && !is_first {
                break;
            }
            let header = self.header(seq, is_first);
            let Some(pending) = self.pending.get_mut(&seq) else { continue };
            pending.sent = Some(now);
            let (kind, message) = match &pending.kind {
                Kind::Write(message) => {
                    (Type::Write(WriteRequestTypeProto::default()), Some(message))
                }
                Kind::Read(message) => (Type::Read(ReadRequestTypeProto::default()), Some(message)),
                Kind::Dummy => (Type::Watch(WatchRequestTypeProto::default()), None),
            };
            stream.send(RaftClientRequestProto {
                rpc_request: Some(RaftRpcRequestProto { call_id: pending.call, ..header }),
                message: message.map(|m| ClientMessageEntryProto { content: m.clone() }),
                r#type: Some(kind),
            });
        }
        self.ordered = Some(stream);
    }

    /// Renumbers pending requests consecutively for a new stream, because the server would wait
    /// forever at a gap.
    fn renumber(&mut self) {
        let Some(first) = self.pending.keys().next().copied() else { return };
        let pending = std::mem::take(&mut self.pending).into_values();
        let unsent = pending.map(|p| Pending { sent: None, ..p });
        self.pending = (first..).zip(unsent).collect();
        self.next_seq = first + self.pending.len() as u64;
    }

    fn header(&mut self, seq: u64, is_first: bool) -> RaftRpcRequestProto {
        RaftRpcRequestProto {
            requestor_id: self.id.clone(),
            reply_id: self.peers.get(self.target).map(|p| p.id.clone()).unwrap_or_default(),
            raft_group_id: Some(ids::group_to(self.group)),
            to_leader: true,
            replied_call_ids: std::mem::take(&mut self.replied),
            sliding_window_entry: (seq > 0)
                .then_some(SlidingWindowEntry { seq_num: seq, is_first }),
            ..Default::default()
        }
    }

    fn send_watches(&mut self, events: &mpsc::UnboundedSender<(u64, StreamEvent)>) {
        if self.unordered.is_none() {
            self.unordered = self.open(false, events);
            self.watches.values_mut().for_each(|w| w.sent = false);
        }
        let Some(stream) = self.unordered.take() else { return };
        let header = RaftRpcRequestProto { replied_call_ids: Vec::new(), ..self.header(0, false) };
        for (call, watch) in &mut self.watches {
            if std::mem::replace(&mut watch.sent, true) {
                continue;
            }
            let mut kind = WatchRequestTypeProto { index: watch.index, ..Default::default() };
            kind.set_replication(watch.level);
            stream.send(RaftClientRequestProto {
                rpc_request: Some(RaftRpcRequestProto { call_id: *call, ..header.clone() }),
                message: None,
                r#type: Some(Type::Watch(kind)),
            });
        }
        self.unordered = Some(stream);
    }

    // ---- what comes back --------------------------------------------------------------------------

    fn event(&mut self, number: u64, event: StreamEvent) {
        let is = |stream: &Option<Stream>| stream.as_ref().is_some_and(|s| s.number == number);
        let (ordered, unordered) = (is(&self.ordered), is(&self.unordered));
        match event {
            StreamEvent::Reply(reply) if ordered || unordered => {
                self.unreachable.clear();
                self.unreachable_since = None;
                self.heard = Instant::now();
                (self.quiet_checks, self.successor) = (0, None);
                self.reply(*reply);
            }
            StreamEvent::Ended(status) if ordered || unordered => {
                if ordered {
                    self.ordered = None;
                } else {
                    self.unordered = None;
                }
                self.ended(&status);
            }
            // Ignore events from an abandoned stream.
            _ => {}
        }
    }

    fn ended(&mut self, status: &Status) {
        if let Some(error) = exception::rejected_certificate(status)
            && let Some(peer) = self.peers.get(self.target)
        {
            self.untrusted.insert(peer.id.clone(), error);
            if self.untrusted.len() >= self.peers.len() {
                return self.fail_as_untrusted();
            }
        }
        if exception::is_transport(status)
            && let Some(peer) = self.peers.get(self.target)
        {
            self.unreachable.insert(peer.id.clone());
            self.unreachable_since.get_or_insert_with(Instant::now);
        }
        match Exception::from_status(status) {
            Some(Exception::GroupMismatch(message)) => {
                self.without_group.extend(self.peers.get(self.target).map(|it| it.id.clone()));
                match self.has_quorum_without(&[]) {
                    true => self.retry(RetryReason::Unreachable, message),
                    false => self.fail_all(&ClientError::GroupMismatch(message)),
                }
            }
            Some(
                exception @ (Exception::ResourceUnavailable(_) | Exception::ServerNotReady(_)),
            ) => {
                self.retry(RetryReason::NotReady, exception.to_string());
            }
            Some(exception @ Exception::Other { .. }) => {
                self.fail_oldest(ClientError::Rejected(exception.to_string()));
                self.retry(RetryReason::NotLeader(None), exception.to_string());
            }
            other => {
                let reason = other.map_or_else(|| status.message().to_owned(), |e| e.to_string());
                // An idle stream may end without harm: the next request opens another.
                if self.pending.values().any(|p| p.sent.is_some())
                    || self.watches.values().any(|w| w.sent)
                {
                    self.retry(RetryReason::Unreachable, reason);
                }
            }
        }
    }

    fn reply(&mut self, reply: RaftClientReplyProto) {
        let Some(header) = &reply.rpc_reply else { return };
        let call = header.call_id;
        match Exception::from_reply(&reply) {
            None if header.success => self.success(call, reply),
            None => self.answer(
                call,
                Err(ClientError::Rejected("the request was rejected without a reason".into())),
            ),
            Some(Exception::NotLeader { leader, peers }) => {
                if !peers.is_empty() {
                    self.learn(peers);
                }
                if leader.as_ref().is_some_and(|it| self.untrusted.contains_key(&it.id)) {
                    return self.fail_as_untrusted();
                }
                let named = leader.and_then(|l| self.peers.iter().position(|p| p.id == l.id));
                self.retry(RetryReason::NotLeader(named), "not the leader".to_owned());
            }
            Some(exception @ (Exception::LeaderNotReady { .. } | Exception::SteppingDown(_))) => {
                self.retry(RetryReason::NotReady, exception.to_string());
            }
            Some(exception @ Exception::AlreadyClosed(_)) => {
                self.retry(RetryReason::Unreachable, exception.to_string());
            }
            Some(Exception::StateMachine { class, message }) => {
                // Only a leader passes a request to its state machine.
                self.found_leader();
                self.answer(call, Err(ClientError::StateMachine { class, message }));
            }
            Some(Exception::NotReplicated { level, index, commits, .. }) => {
                self.answer(call, Err(ClientError::NotReplicated { index, level, commits }));
            }
            Some(other) => self.answer(call, Err(ClientError::Rejected(other.to_string()))),
        }
    }

    /// Ends the search for a leader, and its timeouts.
    fn found_leader(&mut self) {
        self.without_group.clear();
        self.untrusted.clear();
        self.search = None;
        self.silences = 0;
        self.leaderless_since = None;
    }

    fn success(&mut self, call: u64, reply: RaftClientReplyProto) {
        self.found_leader();
        {
            let mut known = self.known.lock();
            known.absent.clear();
            known.leader = self.peers.get(self.target).map(|p| p.id.clone());
            for info in &reply.commit_infos {
                let Some(server) = &info.server else { continue };
                match known.commits.iter_mut().find(|(id, _)| *id == server.id) {
                    Some((_, index)) => *index = (*index).max(info.commit_index),
                    None => known.commits.push((server.id.clone(), info.commit_index)),
                }
            }
        }
        let answer = ClientReply {
            log_index: reply.log_index,
            message: reply.message.map(|m| m.content).unwrap_or_default(),
            commits: reply.commit_infos,
        };
        self.answer(call, Ok(answer));
    }

    /// Completes the request with id `call` and delivers its result.
    fn answer(&mut self, call: u64, result: Result<ClientReply, ClientError>) {
        (self.liveness_probe_due, self.liveness_probe) = (None, None);
        if let Some(watch) = self.watches.remove(&call) {
            // The caller may have dropped its receiver.
            let _ = watch.reply.send(result);
            return;
        }
        let seq = self.pending.iter().find(|(_, p)| p.call == call).map(|(seq, _)| *seq);
        let Some(pending) = seq.and_then(|seq| self.pending.remove(&seq)) else { return };
        self.primed = true;
        if self.replied.len() < REPLIED_CALLS_MAX {
            self.replied.push(call);
        }
        if let Some(reply) = pending.reply {
            let _ = reply.send(result);
        }
    }

    /// Adopts the peer list that a server reported, keeping the current target if it is listed.
    fn learn(&mut self, peers: Vec<RaftPeerProto>) {
        let target = self.peers.get(self.target).map(|p| p.id.clone());
        // A certificate is valid for certain addresses.
        let old = std::mem::replace(&mut self.peers, peers);
        let address = |peers: &[RaftPeerProto], id: &Bytes| {
            peers.iter().find(|it| it.id == id).map(|it| liveness_probe::address(it).to_owned())
        };
        self.untrusted.retain(|id, _| address(&old, id) == address(&self.peers, id));
        let position = self.peers.iter().position(|p| Some(&p.id) == target.as_ref());
        self.target = position.unwrap_or(0);
    }

    // ---- retries ----------------------------------------------------------------------------------

    /// Schedules all outstanding requests for resending, with the target and backoff that the
    /// leader search selects.
    fn retry(&mut self, retry_reason: RetryReason, reason: String) {
        let now = Instant::now();
        let search = self.search.get_or_insert_with(|| Search::new(now));
        let (next, pause) =
            search.next((self.target, self.peers.len()), retry_reason, &self.settings, now);
        self.target = next;
        self.pause_until = Some(now + pause);
        self.give_up_streams(reason);
    }

    fn look_for_successor(&mut self) {
        let header = RaftRpcRequestProto {
            requestor_id: self.id.clone(),
            raft_group_id: Some(ids::group_to(self.group)),
            call_id: self.call(),
            to_leader: true,
            ..Default::default()
        };
        let others = self.peers.iter().enumerate().filter(|(at, _)| *at != self.target);
        let others = others.map(|(_, peer)| peer.clone()).collect();
        self.successor = Some(successor::find(self.channels.clone(), others, header).boxed());
    }

    fn follow(&mut self, leader: &Bytes) {
        self.forget_connection();
        self.target = self.peers.iter().position(|p| p.id == *leader).unwrap_or(self.target);
        self.pause_until = None;
        self.give_up_streams("timed out, and another member leads".to_owned());
    }

    /// The connection to a silent target is in TCP's backoff, and would delay requests after the target's return.
    fn forget_connection(&self) {
        if let Some(peer) = self.peers.get(self.target) {
            self.channels.forget(liveness_probe::address(peer));
        }
    }

    fn give_up_streams(&mut self, reason: String) {
        if !self.pending.is_empty() || !self.watches.is_empty() {
            self.leaderless_since.get_or_insert_with(Instant::now);
        }
        tracing::debug!(group = %self.group, reason, "retrying a raft request");
        self.last_failure = reason;
        (self.quiet_checks, self.successor) = (0, None);
        self.ordered = None;
        self.unordered = None;
        self.primed = false;
        self.pending.values_mut().for_each(|p| p.sent = None);
        self.watches.values_mut().for_each(|w| w.sent = false);
    }

    fn fail_all(&mut self, error: &ClientError) {
        for pending in std::mem::take(&mut self.pending).into_values().chain(self.waiting.drain(..))
        {
            if let Some(reply) = pending.reply {
                let _ = reply.send(Err(error.clone()));
            }
        }
        for (_, watch) in self.watches.drain() {
            let _ = watch.reply.send(Err(error.clone()));
        }
        self.give_up_streams(error.to_string());
        self.without_group.clear();
        (self.liveness_probe_due, self.liveness_probe) = (None, None);
    }

    /// Whether a majority is left without the `absent` members and those that lack the group.
    fn has_quorum_without(&self, absent: &[Bytes]) -> bool {
        let is_left = |id| !absent.contains(id) && !self.without_group.contains(id);
        2 * self.peers.iter().filter(|peer| is_left(&peer.id)).count() > self.peers.len()
    }

    /// The other members still follow a leader that only this client rejects, so no election would end the wait.
    fn fail_as_untrusted(&mut self) {
        let errors =
            self.untrusted.drain().map(|(id, error)| format!("{}: {error}", ids::peer_text(&id)));
        let message = format!("failed to connect to {}", errors.collect::<Vec<_>>().join("; "));
        self.fail_all(&ClientError::Rejected(message));
        (self.search, self.leaderless_since) = (None, None);
    }

    /// Handles the result of a liveness probe: all requests fail if no quorum is reachable, or if the target is silent and
    /// has no successor yet. The other members may still reach it.
    fn called(&mut self, Unreachable { all: absent, silent }: Unreachable) {
        self.liveness_probe = None;
        let has_quorum = self.has_quorum_without(&absent);
        if has_quorum && !self.peers.get(self.target).is_some_and(|it| silent.contains(&it.id)) {
            return;
        }
        for peer in self.peers.iter().filter(|peer| absent.contains(&peer.id)) {
            self.channels.forget(liveness_probe::address(peer));
        }
        let names: Vec<String> = absent.iter().map(|id| ids::peer_text(id)).collect();
        self.known.lock().absent.clone_from(&names);
        self.fail_all(&match has_quorum {
            true => ClientError::TimedOut {
                after: liveness_probe::CONNECT_TIMEOUT,
                last: "failed to connect to the leader".to_owned(),
            },
            false => ClientError::NoMajority(names),
        });
        self.leaderless_since = self.leaderless_since.filter(|_| !has_quorum);
    }

    /// A gRPC error without a call id is about the oldest request, as replies come in order.
    fn fail_oldest(&mut self, error: ClientError) {
        if let Some((_, pending)) = self.pending.pop_first()
            && let Some(reply) = pending.reply
        {
            let _ = reply.send(Err(error));
        }
    }

    /// Enforces all timeouts and starts a liveness probe when one is due.
    fn check(&mut self, now: Instant) {
        let settings = self.settings;
        let late = |since: Instant, limit: Duration| now.duration_since(since) > limit;
        if now >= *self.liveness_probe_due.get_or_insert(now + LIVENESS_PROBE_AFTER) {
            self.liveness_probe_due = Some(now + LIVENESS_PROBE_INTERVAL);
            self.liveness_probe = Some(liveness_probe::run(self.peers.clone()).boxed());
        }
        self.quiet_checks = self.quiet_checks.saturating_add(1);
        if self.quiet_checks == SUCCESSOR_AFTER_CHECKS && self.peers.len() > 1 {
            self.look_for_successor();
        }
        let all_unreachable = self.peers.iter().all(|p| self.unreachable.contains(&p.id));
        if all_unreachable
            && self.unreachable_since.is_some_and(|s| late(s, settings.unreachable_timeout))
        {
            let (after, last) = (settings.unreachable_timeout, self.last_failure.clone());
            self.fail_all(&ClientError::TimedOut { after, last });
            self.unreachable.clear();
            self.unreachable_since = None;
        }
        if self.leaderless_since.is_some_and(|s| late(s, settings.leaderless_timeout)) {
            let (after, last) = (settings.leaderless_timeout, self.last_failure.clone());
            self.fail_all(&ClientError::TimedOut { after, last });
            self.leaderless_since = None;
        }
        let timeout = settings.silence_timeout.saturating_mul(1 << self.silences.min(10));
        let timeout = timeout.min(settings.request_timeout);
        let heard = self.heard;
        if self.pending.values().any(|p| p.sent.is_some_and(|s| late(s.max(heard), timeout))) {
            self.silences += 1;
            self.forget_connection();
            self.retry(RetryReason::Unreachable, format!("timed out after {timeout:?}"));
        }
        let expired: Vec<u64> = self
            .pending
            .iter()
            .filter(|(_, p)| late(p.since, settings.write_deadline))
            .map(|(seq, _)| *seq)
            .collect();
        if !expired.is_empty() {
            let (after, last) = (settings.write_deadline, self.last_failure.clone());
            for seq in expired {
                if let Some(reply) = self.pending.remove(&seq).and_then(|p| p.reply) {
                    let error = ClientError::TimedOut { after, last: last.clone() };
                    let _ = reply.send(Err(error));
                }
            }
            // Removing requests left gaps in the sequence numbers, so a new stream is needed.
            self.give_up_streams(last);
        }
        let expired: Vec<u64> = self
            .watches
            .iter()
            .filter(|(_, w)| late(w.since, settings.watch_timeout))
            .map(|(call, _)| *call)
            .collect();
        for call in expired {
            if let Some(watch) = self.watches.remove(&call) {
                let (after, last) = (settings.watch_timeout, self.last_failure.clone());
                let _ = watch.reply.send(Err(ClientError::TimedOut { after, last }));
            }
        }
    }
}
