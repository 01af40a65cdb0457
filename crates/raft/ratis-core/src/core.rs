//! The state of one Raft group member, its construction, and the inputs common to all roles.

use std::collections::{BTreeMap, VecDeque};

use invariant::invariant;
use ratis_proto::common::{
    CommitInfoProto, LogEntryProto, RaftConfigurationProto, RaftGroupIdProto, RaftRpcReplyProto,
    RaftRpcRequestProto,
};
use thiserror::Error;

use crate::conf::{Conf, Configurations};
use crate::effect::{Effect, Outcome, Reply, ReplyTo, RequestId};
use crate::election::Campaign;
use crate::follower::{Following, Installation, PendingReply};
use crate::leader::Leading;
use crate::log::Log;
use crate::read::ForwardedReads;
use crate::settings::{Jitter, Settings};
use crate::transfer::HandingOver;
use crate::types::{
    HardState, Leadership, Millis, PeerId, Role, TermIndex, after, from_wire, to_wire,
};

/// The persistent state of a Raft group member, as read from disk at startup.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Recovered {
    /// The term and vote stored in `raft-meta`.
    pub hard_state: HardState,
    /// The initial configuration (`raft-meta.conf`, or the peers of groupAdd), used until the log has
    /// a newer one; its `index` is `u64::MAX` when it never was in a log.
    pub configuration: LogEntryProto,
    /// Every configuration entry of the log, in order.
    pub configurations: Vec<LogEntryProto>,
    /// The last log entry included in the state machine's durable state.
    pub snapshot: Option<TermIndex>,
    /// Index of the first log entry on disk, or of the next entry if the log is empty.
    pub log_start: u64,
    /// The log's terms, run-length encoded as (term, number of entries), from `log_start` without
    /// gaps.
    pub terms: Vec<(u64, u64)>,
    /// An index known to be committed, from the last metadata entry on disk.
    pub commit: Option<u64>,
}

/// The reason why a proposal was rejected.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum ProposeError {
    /// This node is not the leader; [`Core::leadership`] names the leader, if known.
    #[error("not the leader")]
    NotLeader,
    /// The leader has not yet applied the first entry of its term. Retry shortly.
    #[error("leader but not ready yet")]
    NotReady,
    /// A leadership transfer has paused writes. Retry shortly.
    #[error("a leadership transfer is in progress")]
    SteppingDown,
    /// Another configuration change or leadership transfer is in progress.
    #[error("another configuration change or leadership transfer is in progress")]
    Busy,
    /// The request is invalid, for the given reason.
    #[error("{0}")]
    Invalid(&'static str),
}

/// The role and log indexes of a Raft group member.
#[derive(Clone, PartialEq, Debug)]
pub struct Status {
    /// The current term, this member's role and the known leader.
    pub leadership: Leadership,
    /// Index of the last committed entry.
    pub commit: Option<u64>,
    /// Index of the last applied entry, as reported by the engine.
    pub applied: Option<u64>,
    /// Term and index of the last log entry, which may not be durable yet.
    pub last: Option<TermIndex>,
    /// Index of the last entry that is synced to disk.
    pub durable: Option<u64>,
    /// First index of the log.
    pub log_start: u64,
}

/// A member's Raft role, with the state specific to that role.
#[derive(Debug)]
pub(crate) enum RoleState {
    Follower(Following),
    Candidate(Campaign),
    Leader(Box<Leading>),
}

/// The Raft protocol state of one member of one Raft group.
#[derive(Debug)]
pub struct Core {
    pub(crate) settings: Settings,
    pub(crate) jitter: Jitter,
    /// The latest time passed to any input; never decreases.
    pub(crate) now: Millis,
    pub(crate) hard: HardState,
    pub(crate) role: RoleState,
    pub(crate) leader: Option<PeerId>,
    /// The heartbeat interval that the most recent leader promised.
    pub(crate) promised_heartbeat: Option<Millis>,
    /// When the last leader lease that this member granted expires.
    pub(crate) granted_until: Millis,
    /// Whether this member has known a leader since it started.
    pub(crate) met_leader: bool,
    /// Until this time election timeouts are shortened, because the leader appears to be down.
    pub(crate) hurry_until: Millis,
    /// Elections started since the leader was found to be down; each lengthens the shortened
    /// timeout.
    pub(crate) hurried_elections: u32,
    /// Counts this node's elections that have timed out since it last knew a leader, up to a limit.
    pub(crate) timeout_doublings: u32,
    /// Since when the engine has been syncing a vote, and so holds back all messages.
    pub(crate) vote_sync_began: Option<Millis>,
    /// Whether this node may campaign and vote: it is an initial member, or a leader has caught it
    /// up.
    pub(crate) initialized: bool,
    pub(crate) elections_paused: bool,
    /// See [`Self::set_campaign_delay`].
    pub(crate) campaign_delay: Millis,
    /// This member's disk completes no writes.
    pub(crate) stalled: bool,
    pub(crate) log: Log,
    pub(crate) configurations: Configurations,
    pub(crate) snapshot: Option<TermIndex>,
    pub(crate) durable: Option<u64>,
    pub(crate) commit: Option<u64>,
    /// The highest index known to be committed, which may exceed the local durable index.
    pub(crate) commit_target: Option<u64>,
    /// A leader's term and the highest commit index it sent, which may exceed the local log.
    pub(crate) commit_heard: (u64, Option<u64>),
    /// A leader's term and the index up to which the local log is known to match that leader's.
    pub(crate) verified: (u64, Option<u64>),
    pub(crate) applied: Option<u64>,
    /// Commit indexes of the other members, as relayed by leaders.
    pub(crate) gossip: BTreeMap<PeerId, CommitInfoProto>,
    /// Replies to append requests that wait for the disk, in request order.
    pub(crate) pending_replies: VecDeque<PendingReply>,
    pub(crate) installation: Installation,
    pub(crate) handing_over: Option<HandingOver>,
    pub(crate) forwarded_reads: ForwardedReads,
    effects: Vec<Effect>,
    progress_seen: bool,
    announced: Leadership,
    #[cfg(test)]
    pub(crate) planted: Option<crate::bugs::Bug>,
}

impl Core {
    /// Restores a member from its persistent state, as a follower or listener. The whole recovered
    /// log counts as durable. A log that ends before the snapshot, or conflicts with it, is
    /// discarded by an [`Effect::ResetLog`].
    pub fn new(settings: Settings, recovered: Recovered, now: Millis) -> Self {
        let Recovered {
            hard_state,
            configuration,
            configurations,
            snapshot,
            log_start,
            terms,
            commit,
        } = recovered;
        let before = snapshot.filter(|at| at.index.checked_add(1) == Some(log_start));
        let mut log = Log::recovered(log_start, &terms, before);
        let mut effects = Vec::new();
        if let Some(at) = snapshot {
            let behind = log.next() <= at.index;
            let contradicts = log.term_at(at.index).is_some_and(|term| term != at.term);
            if behind || contradicts {
                log.reset(at);
                effects.push(Effect::ResetLog(at));
            }
        }
        let base = Conf::from_entry(&configuration).unwrap_or_default();
        let mut confs = Configurations::new(base);
        for conf in configurations.iter().filter_map(Conf::from_entry) {
            confs.append(conf);
        }
        if let Some(last) = log.last_index() {
            confs.truncate(last.saturating_add(1));
        }
        let durable = log.last_index();
        let commit = commit.min(durable).max(snapshot.map(|at| at.index));
        let mut jitter = Jitter(settings.seed);
        let timeout = jitter.election_timeout(&settings, None);
        let leadership = Leadership { term: hard_state.term, role: Role::Follower, leader: None };
        let mut core = Self {
            initialized: !hard_state.initializing
                && (hard_state.term > 0 || confs.current().is_member(&settings.id)),
            settings,
            jitter,
            now,
            hard: hard_state,
            role: RoleState::Follower(Following::new(now, timeout)),
            leader: None,
            promised_heartbeat: None,
            granted_until: 0,
            met_leader: false,
            hurry_until: 0,
            hurried_elections: 0,
            timeout_doublings: 0,
            vote_sync_began: None,
            elections_paused: false,
            campaign_delay: 0,
            stalled: false,
            log,
            configurations: confs,
            snapshot,
            durable,
            commit,
            commit_target: commit,
            commit_heard: (0, None),
            verified: (0, None),
            applied: snapshot.map(|at| at.index),
            gossip: BTreeMap::new(),
            pending_replies: VecDeque::new(),
            installation: Installation::default(),
            handing_over: None,
            forwarded_reads: ForwardedReads::default(),
            effects,
            progress_seen: false,
            announced: leadership,
            #[cfg(test)]
            planted: None,
        };
        core.assume_lease_granted();
        let timeout = core.next_election_timeout();
        core.role = RoleState::Follower(Following::new(now, timeout));
        core.announced = core.leadership();
        if let Some(commit) = core.commit.filter(|_| core.commit > core.applied) {
            core.push(Effect::Commit(commit));
        }
        core
    }

    // ---- time ---------------------------------------------------------------------------------

    /// Advances the clock and handles expired timers. Call this at [`Self::deadline`] or
    /// periodically.
    pub fn tick(&mut self, now: Millis) {
        self.advance_clock(now);
        match &self.role {
            RoleState::Leader(_) => self.tick_leader(),
            _ if self.vote_sync_began.is_some() => {}
            RoleState::Follower(_) => self.tick_follower(),
            RoleState::Candidate(_) => self.tick_candidate(),
        }
        self.tick_handing_over();
        self.tick_forwarded_reads();
    }

    /// The time at which the next tick is due. Any input can change it.
    pub fn deadline(&self) -> Millis {
        let role = match &self.role {
            RoleState::Leader(leading) => self.leader_deadline(leading),
            _ if self.vote_sync_began.is_some() => {
                self.now.saturating_add(self.settings.election_timeout_min)
            }
            RoleState::Follower(following) => self.follower_deadline(following),
            RoleState::Candidate(campaign) => self.candidate_deadline(campaign),
        };
        let handing_over = self.handing_over.as_ref().map_or(role, |it| it.deadline.min(role));
        self.forwarded_reads
            .all()
            .map(|(_, at)| at.saturating_add(self.settings.request_timeout))
            .fold(handing_over, Millis::min)
    }

    pub(crate) fn advance_clock(&mut self, now: Millis) {
        self.now = self.now.max(now);
    }

    // ---- effects ------------------------------------------------------------------------------

    /// Returns the effects that the engine must execute, in order. Call this after one or more
    /// inputs: a leader builds its append requests here, so several proposals share one request.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        self.pump();
        self.check_invariants(self.announced.term);
        if std::mem::take(&mut self.progress_seen) {
            self.effects.push(Effect::Progress);
        }
        std::mem::take(&mut self.effects)
    }

    pub(crate) fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    pub(crate) fn push_append(&mut self, mut entries: Vec<LogEntryProto>) {
        if entries.is_empty() {
            return;
        }
        if let Some(Effect::Append(last)) = self.effects.last_mut() {
            last.append(&mut entries);
        } else {
            self.effects.push(Effect::Append(entries));
        }
    }

    pub(crate) fn progress_made(&mut self) {
        self.progress_seen = true;
    }

    pub(crate) fn reply(&mut self, to: ReplyTo, reply: Reply) {
        self.push(Effect::Reply(to, reply));
    }

    pub(crate) fn finish(&mut self, id: RequestId, outcome: Outcome) {
        self.push(Effect::Finished(id, outcome));
    }

    /// Emits [`Effect::Leadership`] if the term, role or leader has changed.
    pub(crate) fn announce(&mut self) {
        let leadership = self.leadership();
        if leadership != self.announced {
            invariant!(
                leadership.term >= self.announced.term,
                "the term decreases to {}",
                leadership.term
            );
            self.announced = leadership.clone();
            self.push(Effect::Leadership(leadership));
        }
    }

    pub(crate) fn save_vote(&mut self) {
        self.push(Effect::SaveVote(self.hard.clone()));
    }

    // ---- message headers ----------------------------------------------------------------------

    fn group(&self) -> Option<RaftGroupIdProto> {
        Some(RaftGroupIdProto { id: self.settings.group.clone() })
    }

    pub(crate) fn request_header(&self, to: &PeerId, call_id: u64) -> Option<RaftRpcRequestProto> {
        Some(RaftRpcRequestProto {
            requestor_id: self.settings.id.to_wire(),
            reply_id: to.to_wire(),
            raft_group_id: self.group(),
            call_id,
            ..RaftRpcRequestProto::default()
        })
    }

    pub(crate) fn reply_header(
        &self,
        request: &RaftRpcRequestProto,
        success: bool,
    ) -> Option<RaftRpcReplyProto> {
        Some(RaftRpcReplyProto {
            requestor_id: request.requestor_id.clone(),
            reply_id: self.settings.id.to_wire(),
            raft_group_id: self.group(),
            call_id: request.call_id,
            success,
        })
    }

    // ---- log and state machine ----------------------------------------------------------------

    /// Reports that the log up to and including `upto` is synced and its state machine data
    /// written.
    pub fn durable(&mut self, now: Millis, upto: TermIndex) {
        self.advance_clock(now);
        // Ignore a report for an entry that has since been truncated.
        if !self.log.contains(upto) || Some(upto.index) <= self.durable {
            return;
        }
        self.durable = Some(upto.index);
        match &self.role {
            RoleState::Leader(_) => self.update_commit(),
            _ => self.follow_commit(),
        }
        self.note_own_write();
        self.release_replies();
        self.progress_made();
    }

    /// Reports that the state machine has applied all entries up to and including `index`.
    pub fn applied(&mut self, now: Millis, index: u64) {
        self.advance_clock(now);
        self.applied = self.applied.max(Some(index));
        if let RoleState::Leader(leading) = &mut self.role
            && !leading.ready
            && Some(leading.start_index) <= self.applied
        {
            leading.ready = true;
            self.announce();
            self.start_waiting_reads();
        }
    }

    /// Reports that the engine evicted the entries below `index` from memory. The core requests
    /// them with [`Effect::Load`] when needed.
    pub fn cached_from(&mut self, index: u64) {
        self.log.set_hot_from(index);
    }

    /// Reports that the state machine's state is durable up to and including entry `at`.
    pub fn snapshot_taken(&mut self, at: TermIndex) {
        if self.snapshot.is_none_or(|old| old.index < at.index) {
            self.snapshot = Some(at);
        }
    }

    /// Reports that the log entries below index `start` were purged.
    pub fn purged(&mut self, start: u64) {
        invariant!(
            start <= after(self.snapshot.map(|at| at.index)).max(self.log.start()),
            "the log is purged up to {start}, beyond the snapshot {:?}",
            self.snapshot
        );
        self.log.purge(start);
    }

    /// Advances the commit index to `index`, but not beyond the local durable index.
    pub(crate) fn commit_to(&mut self, index: Option<u64>) {
        let durable =
            if planted!(self, LeaderCountsUnsynced) { self.log.last_index() } else { self.durable };
        let index = index.min(durable);
        if index <= self.commit {
            return;
        }
        self.commit = index;
        self.commit_target = self.commit_target.max(index);
        self.configurations.compact(index);
        if let Some(index) = index {
            self.push(Effect::Commit(index));
        }
        self.progress_made();
    }

    // ---- questions ----------------------------------------------------------------------------

    /// The current term, this member's role and the known leader.
    pub fn leadership(&self) -> Leadership {
        let role = match &self.role {
            RoleState::Leader(leading) => Role::Leader { ready: leading.ready },
            RoleState::Candidate(_) => Role::Candidate,
            RoleState::Follower(_) if self.conf().is_listener(&self.settings.id) => Role::Listener,
            RoleState::Follower(_) => Role::Follower,
        };
        Leadership { term: self.hard.term, role, leader: self.leader.clone() }
    }

    /// Returns this member's role and log indexes.
    pub fn status(&self) -> Status {
        Status {
            leadership: self.leadership(),
            commit: self.commit,
            applied: self.applied,
            last: self.log.last(),
            durable: self.durable,
            log_start: self.log.start(),
        }
    }

    /// The current membership: the last configuration appended, whether committed or not.
    pub fn configuration(&self) -> &RaftConfigurationProto {
        &self.conf().proto
    }

    pub(crate) fn conf(&self) -> &Conf {
        self.configurations.current()
    }

    /// Term of an entry of the log, or of the place just before it.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        self.log.term_at(index)
    }

    /// The known commit index of each member, this node first, for use in client replies.
    pub fn commit_infos(&self) -> Vec<CommitInfoProto> {
        let conf = self.conf();
        let me = &self.settings.id;
        let mut infos = Vec::new();
        if let Some(server) = conf.peer(me) {
            infos.push(CommitInfoProto {
                server: Some(server.clone()),
                commit_index: to_wire(self.commit),
            });
        }
        for id in conf.others(me) {
            let known = match &self.role {
                RoleState::Leader(leading) => {
                    leading.progress.get(&id).map(|peer| self.committed_by(peer))
                }
                _ => None,
            };
            let heard = self.gossip.get(&id).and_then(|info| from_wire(info.commit_index));
            let Some(server) = conf.peer(&id) else { continue };
            if known.is_none() && heard.is_none() {
                continue;
            }
            infos.push(CommitInfoProto {
                server: Some(server.clone()),
                commit_index: to_wire(known.flatten().max(heard)),
            });
        }
        infos
    }

    /// Records the other members' commit indexes that a leader has relayed.
    pub(crate) fn hear(&mut self, infos: Vec<CommitInfoProto>) {
        for info in infos {
            let Some(server) = &info.server else { continue };
            let id = PeerId::from_wire(&server.id);
            if id == self.settings.id || !self.conf().is_member(&id) {
                continue;
            }
            let known = self.gossip.get(&id).and_then(|info| from_wire(info.commit_index));
            if from_wire(info.commit_index) > known {
                self.progress_seen = true;
                self.gossip.insert(id, info);
            }
        }
    }
}
