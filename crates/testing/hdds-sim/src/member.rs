//! One member of a pipeline: the real Raft core, log, state machine and [`Durability`] rules, without `multiraft`'s threads.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use multiraft::{
    Committed, Durability, GroupId, LogProgress, StateMachine, StateMachineError, StateMachines,
    Stored,
};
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

/// What the log has reported.
#[derive(Default)]
struct LogReports {
    synced: Mutex<Ticket>,
    failure: Mutex<Option<String>>,
}

impl LogListener for LogReports {
    fn durable(&self, ticket: Ticket) {
        *self.synced.lock() = ticket;
    }

    fn failed(&self, _: Ticket, error: Arc<LogError>) {
        *self.failure.lock() = Some(error.to_string());
    }
}

/// A member.
pub struct Member {
    /// Its Raft state.
    pub core: Core,
    /// It takes no part any more.
    pub is_broken: bool,
    /// For the world to take.
    pub outputs: Vec<Output>,
    log: GroupLog,
    reports: Arc<LogReports>,
    state: Arc<dyn StateMachine>,
    machine: Machine,
    durability: Durability,
    bulk_writes: Vec<(TermIndex, BoxFuture<'static, Result<(), StateMachineError>>)>,
    /// The shortest length that the log has had since it was opened.
    replay_end: u64,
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
        let reports = Arc::<LogReports>::default();
        let Stored { log, machine: state, recovered, last } =
            multiraft::open_stored(disk, group, peers, LOG, reports.clone(), machines)?;
        let (durability, seed) =
            (Durability::new(recovered.snapshot, last), machine.host().random());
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
        let (apply_next, snapshot_gap) = (durability.apply_next(), 4 << (seed % 7));
        Ok(Self {
            core,
            replay_end: log.next(),
            is_broken: false,
            outputs: Vec::new(),
            log,
            reports,
            state,
            machine: machine.clone(),
            durability,
            bulk_writes: Vec::new(),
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

    /// Everything up to this index is durable here.
    pub fn durable(&self) -> Option<u64> {
        self.durability.durable().map(|at| at.index)
    }

    /// As `MultiRaft::progress`.
    pub fn progress(&self) -> LogProgress {
        let applied = self.durability.apply_next().checked_sub(1);
        LogProgress::new(
            LogProgress::acknowledged_in(&self.core.status()),
            applied,
            self.replay_end,
        )
    }

    /// When the core wants a tick.
    pub fn deadline(&self) -> Millis {
        if self.is_broken { Millis::MAX } else { self.core.deadline() }
    }

    /// Whether entries wait to be written or applied.
    pub fn has_work(&self) -> bool {
        !self.is_broken && (self.durability.applicable().is_some() || self.durability.has_held())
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
        self.poll_bulk_writes();
        if !self.is_broken {
            self.durability.release(|entries, kept| {
                self.log.write(entries, |entry| kept.contains(&entry.index))
            });
        }
        if self.sync_log() {
            self.durability.synced(*self.reports.synced.lock());
            if let Some(at) = self.durability.advance(|index| self.core.term_at(index)) {
                self.core.durable(now, at);
                self.settle(now);
            }
        }
        self.apply(now);
        self.settle(now);
    }

    fn poll_bulk_writes(&mut self) {
        for (at, mut write) in std::mem::take(&mut self.bulk_writes) {
            if self.is_broken {
                return;
            }
            match (&mut write).now_or_never() {
                None => self.bulk_writes.push((at, write)),
                Some(Ok(())) => self.durability.bulk_written(at),
                Some(Err(error)) if self.durability.awaits_bulk(at) => {
                    self.break_down(&error.message)
                }
                Some(Err(_)) => {}
            }
        }
    }

    fn sync_log(&mut self) -> bool {
        self.log.work();
        let failure = self.reports.failure.lock().take();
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
        let Some(range) = self.durability.applicable() else { return };
        // From the disk, as after a restart.
        let entries = match self.log.reader().read(range.start, range.end, usize::MAX, usize::MAX) {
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
        self.durability.take_applicable();
        self.core.applied(now, range.end - 1);
        if range.end >= self.snapshot_next {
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
        self.snapshot_next = self.durability.apply_next() + self.snapshot_gap;
        let Ok(Some(at)) = self.state.take_snapshot() else { return };
        self.core.snapshot_taken(at);
        // Some snapshots are those of the hourly purge.
        if at.index.is_multiple_of(4) {
            self.log.roll();
        }
        self.log.purge(Durability::purge_limit(at, &self.core.commit_infos()));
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
                self.durability.truncate(index, |index| self.core.term_at(index));
                self.log.truncate(index);
                self.replay_end = self.replay_end.min(index);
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
            Effect::Commit(index) => self.durability.committed(index),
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
            Effect::Diverged => panic!("a member has diverged, although no disk was reverted"),
            Effect::Progress
            | Effect::Read(..)
            | Effect::Finished(..)
            | Effect::FollowerDiverged(_) => {}
        }
    }

    fn append(&mut self, entries: Vec<LogEntryProto>) {
        self.log.stage(&entries).expect("the core continues the log");
        for entry in &entries {
            if let Some(LogEntryBody::StateMachineLogEntry(body)) = &entry.log_entry_body
                && let Some(bulk) = &body.state_machine_entry
                && !bulk.state_machine_data.is_empty()
            {
                let at = TermIndex::new(entry.term, entry.index);
                if self.state.keeps_bulk(at, body) {
                    self.durability.keep_bulk(at.index);
                } else {
                    let write = self.state.write_bulk(at, body, bulk.state_machine_data.clone());
                    self.durability.bulk_started(at);
                    self.bulk_writes.push((at, write));
                }
            }
        }
        self.durability.hold(entries);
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
