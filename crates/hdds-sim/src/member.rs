//! One member of a pipeline: the real Raft core, log and state machine, driven as `multiraft` drives them but without threads.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use multiraft::{Committed, GroupId, StateMachine, StateMachineError, StateMachines, Stored};
use parking_lot::Mutex;
use ratis_core::{Core, Effect, Message, Millis, PeerId, Reply, ReplyTo, Settings, TermIndex};
use ratis_log::{Disk, GroupLog, LogError, LogListener, LogSettings, Metadata, Ticket};
use ratis_proto::common::log_entry_proto::LogEntryBody;
use ratis_proto::common::{
    LogEntryProto, RaftPeerProto, RequestVoteRequestProto, StateMachineEntryProto,
    StateMachineLogEntryProto,
};

use crate::machine::Machine;

/// Small, so that logs are purged.
const LOG: LogSettings = LogSettings { segment_bytes_max: 4 << 10, preallocated_bytes: 1 << 10 };

/// What travels between members.
pub enum Packet {
    /// A request, on the stream with this number.
    Request(u64, Message),
    /// Its reply; that to a vote comes with the request.
    Reply(u64, Option<RequestVoteRequestProto>, Reply),
    /// The stream broke; `true` where the peer's port rejected the connection.
    Failed(u64, bool),
}

/// What a member asks of the world.
pub enum Output {
    /// Deliver a packet.
    Send(PeerId, Box<Packet>),
    /// A proposal of this leader was applied.
    Applied(TermIndex, Result<Bytes, StateMachineError>),
}

/// The error of the log, once it has failed.
#[derive(Default)]
struct LogFailure(Mutex<Option<String>>);

impl LogListener for LogFailure {
    fn durable(&self, _: Ticket) {}

    fn failed(&self, _: Ticket, error: Arc<LogError>) {
        *self.0.lock() = Some(error.to_string());
    }
}

/// An entry that waits for the disk.
struct Held {
    entry: LogEntryProto,
    bulk: Option<BoxFuture<'static, Result<(), StateMachineError>>>,
    keeps_bulk: bool,
}

/// A member.
pub struct Member {
    /// Its Raft state.
    pub core: Core,
    /// Everything up to this entry is durable here.
    pub durable: Option<u64>,
    /// It takes no part any more.
    pub is_broken: bool,
    /// For the world to take.
    pub outputs: Vec<Output>,
    log: GroupLog,
    failure: Arc<LogFailure>,
    state: Arc<dyn StateMachine>,
    machine: Machine,
    held: VecDeque<Held>,
    commit: Option<u64>,
    apply_next: u64,
    snapshot_next: u64,
    snapshot_gap: u64,
    streams: BTreeMap<PeerId, u64>,
    loaded: BTreeMap<PeerId, Vec<LogEntryProto>>,
    owed: BTreeMap<u64, (PeerId, u64, Option<RequestVoteRequestProto>)>,
    serial: u64,
}

impl Member {
    /// Opens a group; `peers` are its members if it is new.
    pub fn open(
        machine: &Machine,
        (disk, machines): (&Disk, &dyn StateMachines),
        (own, group): (PeerId, GroupId),
        peers: &[RaftPeerProto],
        now: Millis,
    ) -> Result<Self, multiraft::RaftError> {
        let failure = Arc::<LogFailure>::default();
        let Stored { log, machine: state, recovered, last } =
            multiraft::open_stored(disk, group, peers, LOG, failure.clone(), machines)?;
        let (snapshot, seed) = (recovered.snapshot.map(|at| at.index), machine.host().random());
        let settings = Settings {
            election_timeout_min: 3_000,
            election_timeout_max: 3_400,
            request_timeout: 4_000,
            slowness_timeout: 25_000,
            step_down_wait: 3_000,
            commit_news_delay: seed % 3 * 200,
            ..Settings::new(own, Bytes::copy_from_slice(group.as_bytes()), seed)
        };
        let mut core = Core::new(settings, recovered, now);
        core.cached_from(log.next());
        let (apply_next, snapshot_gap) = (snapshot.map_or(0, |index| index + 1), 4 << (seed % 7));
        Ok(Self {
            core,
            durable: last.map(|at| at.index).max(snapshot),
            is_broken: false,
            outputs: Vec::new(),
            log,
            failure,
            state,
            machine: machine.clone(),
            held: VecDeque::new(),
            commit: snapshot,
            apply_next,
            snapshot_next: apply_next + snapshot_gap,
            snapshot_gap,
            streams: BTreeMap::new(),
            loaded: BTreeMap::new(),
            owed: BTreeMap::new(),
            // Streams of an earlier process have other numbers.
            serial: seed >> 8,
        })
    }

    /// Stops in order.
    pub fn close(mut self, now: Millis) {
        self.apply(now);
        if !self.is_broken {
            self.state.stopping();
            // A failure keeps the log.
            let _ = self.state.take_snapshot();
        }
        self.log.close();
    }

    /// When the core wants a tick.
    pub fn deadline(&self) -> Millis {
        if self.is_broken { Millis::MAX } else { self.core.deadline() }
    }

    /// Whether entries wait to be written or applied.
    pub fn has_work(&self) -> bool {
        let is_applicable = self.commit.min(self.durable).is_some_and(|it| it >= self.apply_next);
        !self.is_broken && (is_applicable || !self.held.is_empty())
    }

    /// Lets time pass.
    pub fn tick(&mut self, now: Millis) {
        if self.deadline() <= now {
            self.core.tick(now);
            self.settle(now);
        }
    }

    /// A client's write; `None` if it is rejected.
    pub fn propose(&mut self, now: Millis, message: Bytes) -> Option<TermIndex> {
        if self.is_broken || self.core.check_leader().is_err() {
            return None;
        }
        let transaction = self.state.prepare(message, None).ok()?;
        let bulk = |state_machine_data| StateMachineEntryProto {
            state_machine_data,
            log_entry_proto_serialized_size: 0,
        };
        let entry = StateMachineLogEntryProto {
            log_data: transaction.log,
            state_machine_entry: transaction.bulk.map(bulk),
            ..Default::default()
        };
        let at = self.core.propose(now, entry).ok();
        self.settle(now);
        at
    }

    /// Takes a packet from a peer.
    pub fn receive(&mut self, now: Millis, from: PeerId, packet: Packet) {
        if self.is_broken {
            return;
        }
        let is_current = |stream| self.streams.get(&from) == Some(&stream);
        match packet {
            Packet::Request(stream, message) => self.request(now, from, stream, message),
            Packet::Reply(_, Some(request), Reply::Vote(reply)) => {
                self.core.vote_reply(now, &from, &request, &reply);
            }
            Packet::Reply(stream, _, Reply::Append(reply)) if is_current(stream) => {
                self.core.append_reply(now, &from, &reply);
            }
            Packet::Reply(_, _, Reply::Snapshot(reply)) => {
                self.core.snapshot_reply(now, &from, &reply);
            }
            Packet::Reply(_, _, Reply::StartElection(reply)) => {
                self.core.start_election_reply(now, &from, &reply);
            }
            Packet::Failed(stream, is_refused) if is_current(stream) => {
                self.streams.remove(&from);
                self.core.stream_failed(now, &from, None, now + 1_500);
                if is_refused {
                    self.core.follower_gone(now, &from);
                }
            }
            Packet::Reply(..) | Packet::Failed(..) => {}
        }
        self.settle(now);
    }

    fn request(&mut self, now: Millis, from: PeerId, stream: u64, message: Message) {
        self.serial += 1;
        let (to, mut vote) = (ReplyTo(self.serial), None);
        match message {
            Message::Vote(request) => self.core.vote_request(now, to, vote.insert(request).clone()),
            Message::Append { request, .. } => self.core.append_request(now, to, request),
            Message::StartElection(request) => self.core.start_election_request(now, to, &request),
            Message::Snapshot(request) => self.core.snapshot_request(now, to, request),
            // Pipelines serve no reads.
            Message::ReadIndex(_) => return,
        }
        self.owed.insert(to.0, (from, stream, vote));
    }

    /// Writes and syncs the entries whose bulk bytes are written, and applies what is committed.
    pub fn work(&mut self, now: Millis) {
        let mut last = None;
        while !self.is_broken
            && let Some(held) = self.held.front_mut()
        {
            match held.bulk.as_mut().map_or(Some(Ok(())), FutureExt::now_or_never) {
                None => break,
                Some(Err(error)) => self.break_down(&error.message),
                Some(Ok(())) => {
                    let Some(Held { entry, keeps_bulk, .. }) = self.held.pop_front() else { break };
                    last = Some(TermIndex::new(entry.term, entry.index));
                    self.log.write(&[entry], |_| keeps_bulk);
                }
            }
        }
        if self.sync_log()
            && let Some(at) = last
        {
            self.durable = Some(at.index);
            self.core.durable(now, at);
            self.settle(now);
        }
        self.apply(now);
        self.settle(now);
    }

    fn sync_log(&mut self) -> bool {
        self.log.work();
        let failure = self.failure.0.lock().take();
        if let Some(reason) = failure {
            self.break_down(&reason);
        }
        !self.is_broken
    }

    fn break_down(&mut self, reason: &str) {
        self.is_broken = true;
        self.state.failed(reason);
    }

    fn apply(&mut self, now: Millis) {
        let Some(last) = self.commit.min(self.durable).filter(|it| *it >= self.apply_next) else {
            return;
        };
        // From the disk, as after a restart.
        let entries =
            match self.log.reader().read(self.apply_next, last + 1, usize::MAX, usize::MAX) {
                Ok(entries) => entries,
                Err(error) => return self.break_down(&error.to_string()),
            };
        let mut batch = Vec::new();
        for entry in entries {
            let at = TermIndex::new(entry.term, entry.index);
            if let Some(LogEntryBody::StateMachineLogEntry(entry)) = entry.log_entry_body {
                batch.push(Committed { at, entry, context: None });
            } else {
                self.apply_batch(std::mem::take(&mut batch));
                self.state.advance(at);
            }
        }
        self.apply_batch(batch);
        self.apply_next = last + 1;
        self.core.applied(now, last);
        if self.apply_next >= self.snapshot_next {
            self.snapshot();
        }
    }

    fn apply_batch(&mut self, batch: Vec<Committed>) {
        let places: Vec<_> = batch.iter().map(|entry| entry.at).collect();
        let replies = self.state.apply(batch);
        if self.core.check_leader().is_ok() {
            let applied = places.into_iter().zip(replies);
            self.outputs.extend(applied.map(|(at, reply)| Output::Applied(at, reply)));
        }
    }

    fn snapshot(&mut self) {
        self.snapshot_next = self.apply_next + self.snapshot_gap;
        let Ok(Some(at)) = self.state.take_snapshot() else { return };
        self.core.snapshot_taken(at);
        let commits = self.core.commit_infos().into_iter().map(|it| it.commit_index.cast_signed());
        self.log.purge(at.index.min(commits.min().unwrap_or(0).max(0).cast_unsigned()));
        if self.sync_log() {
            self.core.purged(self.log.reader().first());
        }
    }

    fn settle(&mut self, now: Millis) {
        while let effects = self.core.take_effects()
            && !effects.is_empty()
        {
            for effect in effects {
                if !self.is_broken {
                    self.carry_out(now, effect);
                }
            }
        }
    }

    fn carry_out(&mut self, now: Millis, effect: Effect) {
        match effect {
            Effect::SaveVote(vote) => {
                let voted_for = vote.voted_for.map(|peer| peer.0.to_string());
                self.log.save_metadata(Metadata {
                    term: vote.term,
                    voted_for,
                    initializing: vote.initializing,
                });
                self.sync_log();
            }
            Effect::Truncate(index) => {
                self.held.retain(|held| held.entry.index < index);
                self.durable = self.durable.min(index.checked_sub(1));
                self.log.truncate(index);
                self.state.truncate(index);
                self.sync_log();
            }
            Effect::Append(entries) => self.append(entries),
            Effect::Send(peer, message) => self.send(peer, message),
            Effect::Reply(to, reply) => {
                if let Some((peer, stream, vote)) = self.owed.remove(&to.0) {
                    self.outputs
                        .push(Output::Send(peer, Packet::Reply(stream, vote, reply).into()));
                }
            }
            Effect::ResetStream(peer) => drop(self.streams.remove(&peer)),
            Effect::Load { peer, ticket, first, entries_max } => {
                let entries = self.load(first, entries_max);
                if self.core.loaded(now, &peer, ticket, entries.len() as u64) {
                    self.loaded.insert(peer, entries);
                }
            }
            Effect::Commit(index) => self.commit = Some(index),
            Effect::Leadership(it) => {
                let (group, term, role, leader) = (GroupId::nil(), it.term, it.role, it.leader);
                self.state.leadership_changed(&multiraft::Leadership { group, term, role, leader });
            }
            Effect::Slow(peer) => self.state.peer_is_slow(peer.as_ref()),
            Effect::InstallSnapshot { leader, first_available } => {
                let installed = self.state.install_snapshot(leader, first_available).now_or_never();
                self.core.snapshot_installed(now, installed.and_then(Result::ok));
            }
            Effect::Removed | Effect::ResetLog(_) => {
                self.break_down("the member cannot follow");
            }
            Effect::Progress | Effect::Read(..) | Effect::Finished(..) => {}
        }
    }

    fn append(&mut self, entries: Vec<LogEntryProto>) {
        self.log.stage(&entries).expect("the core continues the log");
        for entry in entries {
            let (mut bulk, mut keeps_bulk) = (None, false);
            if let Some(LogEntryBody::StateMachineLogEntry(body)) = &entry.log_entry_body
                && let Some(data) =
                    body.state_machine_entry.as_ref().map(|it| &it.state_machine_data)
            {
                let at = TermIndex::new(entry.term, entry.index);
                keeps_bulk = self.state.keeps_bulk(at, body);
                bulk = (!keeps_bulk).then(|| self.state.write_bulk(at, body, data.clone()));
            }
            self.held.push_back(Held { entry, bulk, keeps_bulk });
        }
    }

    fn send(&mut self, peer: PeerId, mut message: Message) {
        if let Message::Append { request, entries } = &mut message
            && !entries.is_empty()
        {
            let count = (entries.end - entries.start) as usize;
            let cold = self.loaded.remove(&peer).filter(|it| it[0].index == entries.start);
            let found = cold
                .or_else(|| self.log.cache().range(entries.start, entries.end, count, usize::MAX));
            request.entries = found.expect("the core names entries that are at hand");
            request.entries.truncate(count);
        }
        self.serial += 1;
        let stream = *self.streams.entry(peer.clone()).or_insert(self.serial);
        self.outputs.push(Output::Send(peer, Packet::Request(stream, message).into()));
    }

    /// Entries from the disk with their bulk bytes, as far as these can be read.
    fn load(&self, first: u64, entries_max: usize) -> Vec<LogEntryProto> {
        let reader = self.log.reader();
        let entries =
            reader.read(first, reader.next(), entries_max, usize::MAX).unwrap_or_default();
        let filled = entries.into_iter().map_while(|mut entry| {
            let at = TermIndex::new(entry.term, entry.index);
            if let Some(LogEntryBody::StateMachineLogEntry(body)) = &mut entry.log_entry_body
                && body
                    .state_machine_entry
                    .as_ref()
                    .is_some_and(|it| it.state_machine_data.is_empty())
            {
                let read = self.state.read_bulk(at, body);
                self.machine.run_jobs();
                let state_machine_data = read.now_or_never()?.ok()?;
                body.state_machine_entry = Some(StateMachineEntryProto {
                    state_machine_data,
                    log_entry_proto_serialized_size: 0,
                });
            }
            Some(entry)
        });
        filled.collect()
    }
}
