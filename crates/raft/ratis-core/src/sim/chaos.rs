//! The workload and faults of a simulation run, and the recovery checks after the faults end.

use bytes::Bytes;
use ratis_log::files::Change;
use ratis_proto::common::{RaftConfigurationProto, RaftPeerProto, StateMachineLogEntryProto};
use seeded::Random;

use super::node::Machine;
use super::world::{Event, World, id, node_of, peer, trace};
use crate::bugs::Bug;
use crate::types::{HardState, TermIndex};
use crate::{PeerId, RequestId, Role};

/// The maximum number of uncommitted entries on a leader; the real engine has such a limit too.
const PENDING_MAX: u64 = 40;

/// The log length at which proposals stop, so that all members can catch up at the end.
const ENTRIES_MAX: u64 = 600;

/// The maximum number of unanswered calls that are kept for clients to retry.
const REPEATED_CALLS_MAX: usize = 40;

/// The parameters of a simulation run, drawn from its seed.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) nodes: usize,
    members: usize,
    listener: bool,
    priorities: Vec<u32>,
    /// Length of the fault injection phase, in virtual milliseconds.
    pub(crate) duration: u64,
    /// Virtual milliseconds without progress after which a healed group counts as stuck.
    pub(crate) recovery: u64,
    pub(crate) sync_max: u64,
    pub(crate) entries_max: usize,
    pub(crate) outstanding_max: usize,
    pub(crate) pre_vote: bool,
    pub(crate) first_election_delay: Option<u64>,
    /// The heartbeat interval promised by each node that does not emulate Java Ratis.
    pub(crate) promised_heartbeat: Option<u64>,
    pub(crate) lease: u64,
    /// Whether the last node emulates Java Ratis.
    mixed: bool,
    client_interval: u64,
    crash: u64,
    partition: u64,
    /// Probability, per mille, that a new leader soon crashes or is partitioned.
    pub(crate) topple: u64,
    membership: u64,
    transfer: u64,
    snapshot: u64,
    /// Probability, per mille, that a crash is a power cut, which also loses the page cache.
    pub(crate) power_cuts: u64,
    /// Probability, per mille, that a disk operation fails.
    pub(crate) disk_errors: u64,
    pub(crate) segment_bytes: u64,
    pub(crate) zeros_bytes: u64,
}

impl Plan {
    pub(crate) fn new(rng: &mut Random) -> Self {
        let members =
            usize::try_from(*rng.pick(&[1, 2, 3, 3, 3, 3, 4, 5, 5]).unwrap_or(&3)).unwrap_or(3);
        let changing = rng.chance(400);
        let spare = if changing { usize::try_from(rng.range(1, 2)).unwrap_or(1) } else { 0 };
        let listener = rng.chance(100);
        let nodes = members + spare + usize::from(listener);
        let ranked = rng.chance(300);
        let often =
            |rng: &mut Random, chance, max| if rng.chance(chance) { rng.range(1, max) } else { 0 };
        let plan = Self {
            nodes,
            members,
            listener,
            priorities: (0..nodes)
                .map(|_| if ranked { u32::try_from(rng.range(0, 2)).unwrap_or(0) } else { 0 })
                .collect(),
            duration: rng.range(1_000, 6_000),
            promised_heartbeat: None,
            lease: *rng.pick(&[0, 20, 50, 90, 250]).unwrap_or(&0),
            mixed: rng.chance(500),
            recovery: 12_000,
            sync_max: *rng.pick(&[0, 5, 20, 60]).unwrap_or(&5),
            entries_max: usize::try_from(rng.range(1, 6)).unwrap_or(1),
            outstanding_max: usize::try_from(rng.range(1, 8)).unwrap_or(1),
            pre_vote: rng.chance(800),
            first_election_delay: rng.chance(500).then_some(10),
            client_interval: rng.range(5, 80),
            crash: often(rng, 700, 80),
            partition: often(rng, 600, 60),
            topple: often(rng, 400, 800),
            membership: if changing { rng.range(5, 60) } else { 0 },
            transfer: often(rng, 300, 30),
            snapshot: often(rng, 500, 100),
            power_cuts: *rng.pick(&[0, 300, 700, 1000]).unwrap_or(&500),
            disk_errors: often(rng, 250, 12),
            segment_bytes: rng.range(200, 4_000),
            zeros_bytes: *rng.pick(&[0, 600, 2_000]).unwrap_or(&600),
        };
        Self { promised_heartbeat: plan.duration.is_multiple_of(2).then_some(18), ..plan }
    }

    /// Whether leaders use every tick to send heartbeats early.
    pub(crate) fn ticks_early(&self) -> bool {
        self.promised_heartbeat.is_some() && self.duration.is_multiple_of(8)
    }

    /// Whether a node neither promises heartbeats nor grants leases.
    pub(crate) fn is_java(&self, node: usize) -> bool {
        self.mixed && node + 1 == self.nodes
    }

    pub(crate) fn starts_as_member(&self, node: usize) -> bool {
        node < self.members || (self.listener && node == self.nodes - 1)
    }

    pub(crate) fn initial_conf(&self) -> RaftConfigurationProto {
        let peer = |node: usize| peer(node, self.priorities[node]);
        RaftConfigurationProto {
            peers: (0..self.members).map(peer).collect(),
            listeners: self.listener.then(|| peer(self.nodes - 1)).into_iter().collect(),
            ..RaftConfigurationProto::default()
        }
    }
}

impl World {
    pub(crate) fn request(&mut self) -> RequestId {
        self.next_request += 1;
        RequestId(self.next_request)
    }

    /// Picks a random running node; with `leading`, only one that considers itself the leader.
    pub(crate) fn random_node(&mut self, leading: bool) -> Option<usize> {
        let nodes: Vec<usize> = (0..self.nodes.len())
            .filter(|node| self.nodes[*node].core.is_some() && (!leading || self.leads(*node)))
            .collect();
        self.rng.pick(&nodes).copied()
    }

    fn leads(&self, node: usize) -> bool {
        let core = self.nodes[node].core.as_ref();
        core.is_some_and(|core| matches!(core.leadership().role, Role::Leader { .. }))
    }

    pub(crate) fn client(&mut self) -> Result<(), String> {
        let next = self.rng.range(1, self.plan.client_interval);
        if self.now + next < self.plan.duration {
            self.at(next, Event::Client);
        }
        if let Some(node) = self.random_node(true) {
            let burst = self.rng.range(1, 4);
            for _ in 0..burst {
                let call = self.call();
                self.submit(node, call)?;
            }
        }
        if self.rng.chance(300)
            && let Some(node) = self.random_node(false)
        {
            let read = self.request();
            let floor = self.checks.observed;
            self.nodes[node].reads.insert(read.0, floor);
            self.with_core(node, |core, now| core.read(now, read))?;
        }
        if self.rng.chance(200)
            && let Some(node) = self.random_node(true)
        {
            self.with_core(node, |core, now| core.renew_lease(now))?;
        }
        self.read_under_leases()
    }

    /// No leader of an earlier term holds a lease when `node` is elected.
    pub(crate) fn check_leases(&self, node: usize, term: u64) -> Result<(), String> {
        let holds_lease = |other: &usize| {
            let core = self.nodes[*other].core.as_ref();
            core.is_some_and(|it| it.leadership().term < term && self.clock(*other) < it.lease())
        };
        match (0..self.nodes.len()).find(holds_lease) {
            Some(old) => Err(format!(
                "linearizable reads: n{node} is elected in term {term} during the lease of n{old}"
            )),
            None => Ok(()),
        }
    }

    /// Checks that no earlier leader still relies on a lease from `node` when `node` votes. A wiped
    /// node is exempt, because it cannot know its grants.
    pub(crate) fn check_grants(&self, node: usize, vote: &HardState) -> Result<(), String> {
        let counts_on_it = |other: &usize| {
            let core = self.nodes[*other].core.as_ref();
            let earlier = core.filter(|core| core.leadership().term < vote.term);
            let peer = earlier.and_then(|core| core.peer(&id(node)));
            peer.is_some_and(|peer| self.clock(*other) < peer.grant.valid_until)
        };
        let is_bound = vote.voted_for.is_some() && self.nodes[node].wiped_in == 0;
        match (0..self.nodes.len()).find(counts_on_it).filter(|_| is_bound) {
            Some(old) => {
                Err(format!("linearizable reads: n{node} votes during its grant to n{old}"))
            }
            None => Ok(()),
        }
    }

    /// Performs and checks a local read on every member whose lease allows one.
    pub(crate) fn read_under_leases(&mut self) -> Result<(), String> {
        for node in 0..self.nodes.len() {
            let it = &self.nodes[node];
            let has_lease = it.core.as_ref().is_some_and(|core| self.clock(node) < core.lease());
            let has_applied =
                it.applied >= it.commit || self.bug == Some(Bug::LeaseReadBeforeApply);
            if has_lease && has_applied {
                self.summary.lease_reads += 1;
                self.checks.reads(self.checks.observed, it.applied.unwrap_or_default())?;
            }
        }
        Ok(())
    }

    /// Picks the call id of a client's next request: a new one, or a retry of an unanswered call.
    pub(crate) fn call(&mut self) -> u64 {
        if self.rng.chance(300) && !self.unanswered.is_empty() {
            self.summary.repetitions += 1;
            let calls: Vec<u64> = self.unanswered.iter().copied().collect();
            return self.rng.pick(&calls).copied().unwrap_or_default();
        }
        let RequestId(call) = self.request();
        self.unanswered.insert(call);
        if self.unanswered.len() > REPEATED_CALLS_MAX {
            self.unanswered.pop_first();
        }
        call
    }

    /// Submits a client call as the engine does: an applied call is answered, a pending one waits,
    /// and any other is proposed.
    pub(crate) fn submit(&mut self, node: usize, call: u64) -> Result<(), String> {
        let it = &self.nodes[node];
        let knows = self.bug != Some(Bug::RepetitionNotKnown);
        if knows && let Some(index) = it.machine.calls.get(&call).copied() {
            let serves = it.core.as_ref().is_some_and(|core| core.check_leader().is_ok());
            if serves {
                self.answered(call, index);
            }
            return Ok(());
        }
        if knows && it.pending_calls.contains_key(&call) {
            return Ok(());
        }
        self.propose(node, call)
    }

    pub(crate) fn answered(&mut self, call: u64, index: u64) {
        self.summary.acknowledged += 1;
        self.unanswered.remove(&call);
        self.checks.acknowledges(call, index);
    }

    fn propose(&mut self, node: usize, call_id: u64) -> Result<(), String> {
        let bytes = self.rng.index(120);
        let entry = StateMachineLogEntryProto {
            log_data: Bytes::from(vec![7; bytes]),
            call_id,
            ..StateMachineLogEntryProto::default()
        };
        // Record the proposal before its effects are executed, as the engine does.
        let now = self.clock(node);
        let it = &mut self.nodes[node];
        let Some(core) = &mut it.core else { return Ok(()) };
        let pending = it.log.next() - it.commit.map_or(0, |commit| commit + 1);
        if pending >= PENDING_MAX || it.log.next() >= ENTRIES_MAX {
            return Ok(());
        }
        if let Ok(at) = core.propose(now, entry) {
            it.proposed.insert(at.index, at.term);
            it.pending_calls.insert(call_id, at.index);
        }
        self.with_core(node, |_, _| ())
    }

    pub(crate) fn chaos(&mut self) -> Result<(), String> {
        let next = self.rng.range(1, 50);
        if self.now + next < self.plan.duration {
            self.at(next, Event::Chaos);
        }
        for node in 0..self.nodes.len() {
            let down = self.nodes[node].core.is_none();
            if down && self.rng.chance(100) && !self.nodes[node].removed {
                self.start(node)?;
            } else if !down && self.rng.chance(self.plan.crash / 2) {
                self.crash(node);
            }
        }
        if self.rng.chance(self.plan.partition) {
            let nodes = self.nodes.len();
            self.net.partition(nodes, &mut self.rng);
            trace!(self, "partition {:?}", self.net.cut);
        } else if self.rng.chance(80) {
            self.net.cut.clear();
        }
        if self.rng.chance(self.plan.membership) {
            self.change_members()?;
        }
        if self.rng.chance(self.plan.transfer) {
            self.transfer()?;
        }
        self.report_stalls()?;
        if self.rng.chance(self.plan.snapshot) {
            self.snapshot()?;
        }
        if self.rng.chance(50)
            && let Some(node) = self.random_node(false)
        {
            let next = self.nodes[node].log.next();
            let from = self.rng.range(self.nodes[node].log.start, next);
            self.with_core(node, |core, _| core.cached_from(from))?;
        }
        Ok(())
    }

    /// Tells members that their disks have stalled or recovered. The reports need not be true.
    fn report_stalls(&mut self) -> Result<(), String> {
        for node in 0..self.nodes.len() {
            let Some(was) = self.nodes[node].core.as_ref().map(|core| core.stalled) else {
                continue;
            };
            let is = self.rng.chance(if was { 700 } else { self.plan.transfer / 4 });
            if was || is {
                trace!(self, "n{node} stalled: {is}");
                self.with_core(node, |core, now| core.set_stalled(now, is))?;
            }
        }
        Ok(())
    }

    /// Crashes a leader, or partitions it from some of the other nodes.
    pub(crate) fn topple(&mut self, node: usize) {
        if self.rng.chance(600) {
            self.crash(node);
            return;
        }
        for other in 0..self.nodes.len() {
            if other != node && self.rng.chance(700) {
                self.net.cut.insert((node, other));
                self.net.cut.insert((other, node));
            }
        }
        trace!(self, "n{node} is cut off: {:?}", self.net.cut);
    }

    fn change_members(&mut self) -> Result<(), String> {
        let Some(leader) = self.random_node(true) else { return Ok(()) };
        let mut peers: Vec<RaftPeerProto> = Vec::new();
        let mut listeners = Vec::new();
        for node in 0..self.nodes.len() {
            let priority = self.plan.priorities[node];
            if self.rng.chance(650) {
                peers.push(peer(node, priority));
            } else if self.plan.listener && self.rng.chance(300) {
                listeners.push(peer(node, priority));
            }
        }
        if peers.is_empty() {
            return Ok(());
        }
        // As an operator would, restart removed nodes that are being added back.
        for wanted in peers.iter().chain(&listeners) {
            let node = node_of(&PeerId::from_wire(&wanted.id));
            if self.nodes[node].removed && self.nodes[node].core.is_none() {
                self.start(node)?;
            }
        }
        let names: Vec<_> = peers.iter().map(|peer| peer.id.clone()).collect();
        let id = self.request();
        let outcome =
            self.with_core(leader, |core, now| core.set_configuration(now, id, peers, listeners))?;
        trace!(self, "n{leader} set configuration {names:?}: {outcome:?}");
        Ok(())
    }

    fn transfer(&mut self) -> Result<(), String> {
        let Some(leader) = self.random_node(true) else { return Ok(()) };
        let to = self.rng.range(0, self.nodes.len() as u64);
        let to = usize::try_from(to).ok().filter(|to| *to < self.nodes.len()).map(id);
        let request = self.request();
        let outcome = self.with_core(leader, |core, now| core.transfer(now, request, to, 300))?;
        if outcome.is_ok() {
            self.summary.transfers += 1;
        }
        Ok(())
    }

    fn snapshot(&mut self) -> Result<(), String> {
        let Some(node) = self.random_node(false) else { return Ok(()) };
        let Some(index) = self.nodes[node].applied else { return Ok(()) };
        let Some((term, _)) = self.checks.applied.get(&index).copied() else { return Ok(()) };
        let at = TermIndex::new(term, index);
        let it = &mut self.nodes[node];
        if it.saved.snapshot < Some(at) {
            it.saved = Machine { snapshot: Some(at), ..it.machine.clone() };
        }
        let up_to = index.saturating_sub(self.rng.range(0, 10));
        trace!(self, "n{node} snapshot {at}, purge up to {up_to}");
        self.enqueue(node, Change::Purge(up_to), None);
        self.with_core(node, |core, _| core.snapshot_taken(at))
    }

    /// Closes the group on a removed node, and wipes its directory in half of the cases.
    pub(crate) fn remove(&mut self, node: usize) {
        trace!(self, "n{node} is removed");
        let it = &mut self.nodes[node];
        it.disk.power_cut();
        it.lose_memory();
        it.removed = true;
        if self.rng.chance(500) {
            let empty_conf = crate::conf::Conf::default().to_entry();
            it.wiped_in = it.life;
            it.disk.format(&empty_conf);
            it.saved = Machine { conf: empty_conf, ..Machine::default() };
            it.machine = it.saved.clone();
            (it.promised, it.promised_vote) = (None, HardState::default());
            it.coming_vote = None;
        }
    }

    // ---- the end ------------------------------------------------------------------------------

    /// Ends all faults and restarts every node that was not removed.
    pub(crate) fn heal(&mut self) -> Result<(), String> {
        trace!(self, "healed");
        self.healed = true;
        self.net.heal();
        self.plan.sync_max = self.plan.sync_max.min(10);
        for node in 0..self.nodes.len() {
            self.nodes[node].disk.heal();
            if self.nodes[node].core.as_ref().is_some_and(|core| core.stalled) {
                self.with_core(node, |core, now| core.set_stalled(now, false))?;
            }
            if self.nodes[node].core.is_none() && !self.nodes[node].removed {
                self.start(node)?;
            }
        }
        Ok(())
    }

    /// Checks that the healed group has a ready leader, has lost no acknowledged call, and has
    /// applied the whole log on every member.
    pub(crate) fn check_recovered(&mut self) -> Result<(), String> {
        let leaders: Vec<usize> = (0..self.nodes.len()).filter(|node| self.leads(*node)).collect();
        let best = leaders
            .iter()
            .copied()
            .max_by_key(|node| self.nodes[*node].core.as_ref().map(|core| core.leadership().term));
        let Some(leader) = best else { return Err("liveness: no leader after healing".to_owned()) };
        let Some(core) = &self.nodes[leader].core else { return Ok(()) };
        let status = core.status();
        if status.leadership.role != (Role::Leader { ready: true }) {
            return Err(format!("liveness: n{leader} leads but is not ready: {status:?}"));
        }
        if status.commit != status.last.map(|last| last.index) {
            return Err(format!("liveness: n{leader} cannot commit: {status:?}"));
        }
        let conf = core.configuration().clone();
        let known = &self.nodes[leader].machine.calls;
        for (call, index) in &self.checks.acknowledged_calls {
            if known.get(call) != Some(index) {
                return Err(format!(
                    "durability: call {call} was acknowledged at {index}, n{leader} has {:?}",
                    known.get(call)
                ));
            }
        }
        for member in conf.peers.iter().chain(&conf.listeners) {
            let member = node_of(&PeerId::from_wire(&member.id));
            let it = &self.nodes[member];
            if it.applied != status.commit {
                return Err(format!(
                    "liveness: n{member} applied {:?} of {:?} of leader n{leader}; removed {}",
                    it.applied, status.commit, it.removed
                ));
            }
        }
        Ok(())
    }
}
