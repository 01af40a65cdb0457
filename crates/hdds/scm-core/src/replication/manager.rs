//! The replication manager: executes container plans within the throttling limits, and periodically
//! rechecks all containers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use hdds_types::{ContainerId, ContainerState, PipelineId};
use rustc_hash::{FxHashMap, FxHashSet};
use smallvec::SmallVec;

use super::divergence::Attempts;
use super::health::HealthIndex;
use super::pending::Pending;
use super::repair::RepairAttempts;
use super::retry::Failures;
use super::{Copying, DeleteReason, Health, Kind, PendingOp, Plan, Planned, Step};
use crate::ledger::Replica;
use crate::node::{Command, Node, NodeIndex};
use crate::placement::{Candidate, Wanted, choose, scatter};
use crate::{Core, Millis, ReplicatedCall};

/// The maximum containers checked while SCM's lock is held, which takes well below a millisecond.
const EXAMINED_PER_STEP_MAX: usize = 200;
/// The maximum containers of one datanode checked while SCM's lock is held. They are scattered in
/// memory.
const REVIEWED_PER_STEP_MAX: usize = 64;
/// A draining datanode is nearly done when its remaining containers fill at most this many
/// replication queues.
const LAST_ROUNDS: usize = 8;
/// The maximum containers for which commands are scheduled while SCM's lock is held.
const PROCESSED_PER_STEP_MAX: usize = 20;
/// A run over the queue stops after this many consecutive containers had to be deferred.
const DEFERRED_IN_A_ROW_MAX: usize = 2_000;
/// How long the list of replication targets is cached, plus 1 ms per datanode.
const TARGET_CACHE_AGE_MAX: Millis = 1_000;
/// The limit on a datanode's pending replications until its replication speed is known.
const COPIES_AT_FIRST: usize = 10;
/// The fraction of the command timeout within which a datanode should finish all its pending
/// replications.
const TIMELY: f64 = 0.7;
/// How many eligible datanodes are compared to pick the emptiest as a replication target. This
/// spares full datanodes without flooding the emptiest of all.
const TARGETS_COMPARED: usize = 2;

/// The replication manager's state: container health, queues and pending commands.
pub struct Manager {
    /// Whether the replication manager is enabled; operators can stop and start it.
    pub running: bool,
    /// The counters of replicate and delete commands.
    pub totals: Totals,
    pub(super) pending: Pending,
    /// Quasi-closed containers whose missing origins an operator has declared lost.
    pub(super) origins_lost: FxHashSet<ContainerId>,
    pub(super) reconciled: FxHashMap<ContainerId, Attempts>,
    pub(super) failures: FxHashMap<ContainerId, Failures>,
    pub(super) repairs: FxHashMap<ContainerId, Vec<RepairAttempts>>,
    health_index: HealthIndex,
    /// The changed containers to check next, each with the datanodes that have just reported it.
    suspects: BTreeMap<ContainerId, SmallVec<[NodeIndex; 2]>>,
    /// The containers to recheck because the operational state of their datanode has changed.
    reviews: VecDeque<Vec<ContainerId>>,
    /// The queue of containers that need commands which could not be sent yet.
    waiting: Waiting,
    /// The position of the current run over the `waiting` queue.
    turn: Option<(u8, ContainerId)>,
    /// The number of consecutive queued containers that had to be deferred.
    deferred_in_a_row: usize,
    /// The id at which the periodic pass over all containers continues.
    pass: Option<ContainerId>,
    pass_began: Option<Millis>,
    /// When the last pass ended, by the wall clock.
    passed_ms: Option<Millis>,
    /// The source datanode of each container that the balancer is moving.
    moved: FxHashMap<ContainerId, NodeIndex>,
    /// The observed replication speed of each source datanode.
    paces: FxHashMap<NodeIndex, Pace>,
    /// When this cache was filled, the candidate targets, and the cluster's limit on pending replications.
    target_cache: (Millis, Vec<Candidate>, usize),
}

/// The moving average of the time that a datanode takes to send one replica.
#[derive(Clone, Copy, Default)]
struct Pace {
    last_done: Millis,
    copy_ms: f64,
}

impl Pace {
    /// Records a completed replication whose command was sent at `since`.
    fn done(&mut self, since: Millis, now: Millis) {
        const WEIGHT: f64 = 0.2;
        #[allow(clippy::cast_precision_loss, reason = "an average")]
        let took = now.saturating_sub(since.max(self.last_done)) as f64;
        let is_first = self.last_done == 0;
        self.copy_ms = if is_first { took } else { self.copy_ms + WEIGHT * (took - self.copy_ms) };
        self.last_done = now;
    }
}

/// A queue of containers without duplicates, the most urgent first.
#[derive(Default)]
struct Waiting {
    by_urgency: BTreeSet<(u8, ContainerId)>,
    urgencies: FxHashMap<ContainerId, u8>,
}

impl Waiting {
    fn insert(&mut self, id: ContainerId, urgency: u8) {
        self.remove(id);
        self.urgencies.insert(id, urgency);
        self.by_urgency.insert((urgency, id));
    }

    fn remove(&mut self, id: ContainerId) {
        if let Some(urgency) = self.urgencies.remove(&id) {
            self.by_urgency.remove(&(urgency, id));
        }
    }
}

/// Counters of the replication manager's commands since this SCM became the leader.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Totals {
    /// The number of replications and reconstructions scheduled.
    pub replications_sent: u64,
    /// The number of replications whose new replica was reported.
    pub copies_made: u64,
    /// The number of replications that timed out.
    pub copies_late: u64,
    /// The bytes of the completed replications.
    pub bytes_copied: u64,
    /// The number of replica deletions scheduled.
    pub deletions_sent: u64,
    /// The number of replica deletions that were reported as done.
    pub deletions_done: u64,
    /// The number of replica deletions that timed out.
    pub deletions_late: u64,
    /// Times that a replication was deferred, because every source was at its limit.
    pub replications_deferred: u64,
    /// Times that a deletion was deferred, because its datanode was at its limit.
    pub deletions_deferred: u64,
    /// Times that targets were found for only some of the missing replicas.
    pub partial_replications: u64,
}

/// Whether the commands of a plan could be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    /// All commands were sent, or none is needed now.
    Done,
    /// The step must be retried later, because datanodes are at their limits or no target is
    /// available.
    Later,
    /// The cluster-wide limit on pending replications is reached.
    Full,
}

impl Default for Manager {
    fn default() -> Self {
        Self {
            running: true,
            totals: Totals::default(),
            pending: Pending::default(),
            origins_lost: FxHashSet::default(),
            reconciled: FxHashMap::default(),
            failures: FxHashMap::default(),
            repairs: FxHashMap::default(),
            health_index: HealthIndex::default(),
            suspects: BTreeMap::new(),
            reviews: VecDeque::new(),
            waiting: Waiting::default(),
            turn: None,
            deferred_in_a_row: 0,
            pass: None,
            pass_began: None,
            passed_ms: None,
            moved: FxHashMap::default(),
            paces: FxHashMap::default(),
            target_cache: (0, Vec::new(), 0),
        }
    }
}

impl Manager {
    /// Discards all state except the operator's on/off switch, after a leader change.
    pub(crate) fn reset(&mut self) {
        *self = Self { running: self.running, ..Self::default() };
    }

    #[cfg(test)]
    pub(super) fn pending_ops(&self, id: ContainerId) -> &[PendingOp] {
        self.pending.of(id)
    }

    /// Returns the number of pending commands for a container.
    pub(crate) fn under_way(&self, id: ContainerId) -> usize {
        self.pending.of(id).len()
    }

    /// Returns a container's health as of its last check.
    pub fn health(&self, id: ContainerId) -> Health {
        self.health_index.of(id)
    }

    /// Returns the containers that had this health at their last check, in ascending id order.
    pub fn with_health(
        &self,
        health: Health,
    ) -> impl ExactSizeIterator<Item = ContainerId> + Clone {
        self.health_index.with(health)
    }

    /// Returns when the last pass over all containers ended, by the wall clock.
    pub fn passed_ms(&self) -> Option<Millis> {
        self.passed_ms
    }

    /// Returns the number of pending replications in the cluster.
    pub fn copies_under_way(&self) -> usize {
        self.pending.copies()
    }

    /// Returns the number of pending replica deletions in the cluster.
    pub fn deletions_under_way(&self) -> usize {
        self.pending.deletions()
    }

    /// Returns the numbers of queued containers that wait for replication and for deletion.
    pub fn waiting(&self) -> (usize, usize) {
        let surplus = self.waiting.by_urgency.range((u8::MAX, ContainerId(0))..).count();
        (self.waiting.by_urgency.len() - surplus, surplus)
    }

    /// Marks the source of a balancer move, so that its replica is deleted once the container is
    /// over-replicated.
    pub(crate) fn moved_away(&mut self, id: ContainerId, node: NodeIndex) {
        self.moved.insert(id, node);
    }

    /// Clears the mark on the source replica of a balancer move that has ended.
    pub(crate) fn forget_move(&mut self, id: ContainerId) {
        self.moved.remove(&id);
    }

    /// Whether the replica on `node` is the source of a balancer move.
    pub(super) fn is_moved(&self, id: ContainerId, node: NodeIndex) -> bool {
        self.moved.get(&id) == Some(&node)
    }
}

impl Core {
    /// Queues a changed container for a check. `node` is the datanode that reported the change, if
    /// any.
    pub(crate) fn suspect(&mut self, id: ContainerId, node: Option<NodeIndex>) {
        if self.leader_term.is_some() {
            self.replication.suspects.entry(id).or_default().extend(node);
        }
    }

    /// Queues all containers of a datanode for a check, because its operational state has changed.
    pub(crate) fn review_node(&mut self, node: NodeIndex) {
        if self.leader_term.is_some()
            && let Some(node) = self.nodes.at(node)
        {
            self.replication.reviews.push_back(node.containers.iter().copied().collect());
        }
    }

    /// Completes the pending replicate or close commands that a datanode's replica report confirms.
    pub(crate) fn copy_is_there(
        &mut self,
        id: ContainerId,
        node: NodeIndex,
        has_changed: bool,
        now: Millis,
    ) {
        let is_done = |op: &PendingOp| {
            op.node == node && (op.kind == Kind::Copy || has_changed && is_close(op.kind))
        };
        for op in self.replication.pending.end(id, is_done) {
            if op.kind == Kind::Copy {
                let bytes = self.ledger.container(id).map_or(0, |container| container.used_bytes);
                if let Some(source) = op.source {
                    self.replication.paces.entry(source).or_default().done(op.since, now);
                }
                self.replication.totals.copies_made += 1;
                self.replication.totals.bytes_copied += bytes;
            }
        }
    }

    /// Cancels the pending replications from a replica that is corrupt or gone; a target rejects a
    /// corrupt one.
    pub(crate) fn cannot_send(&mut self, id: ContainerId, node: NodeIndex) {
        self.replication.pending.end(id, |op| op.source == Some(node));
    }

    /// Updates the pending commands after a datanode's replica is removed, and queues the container
    /// for a check.
    pub(crate) fn copy_is_gone(&mut self, id: ContainerId, node: NodeIndex) {
        let is_done = |op: &PendingOp| op.node == node && op.kind != Kind::Copy;
        let done = self.replication.pending.end(id, is_done);
        let deleted = done.iter().filter(|op| op.kind == Kind::Delete).count();
        self.replication.totals.deletions_done += deleted as u64;
        if self.replication.is_moved(id, node) {
            self.replication.moved.remove(&id);
        }
        self.cannot_send(id, node);
        self.forget_repair(id, node);
        self.suspect(id, None);
    }

    /// Cancels the pending commands that involve a dead datanode, so that they are planned again.
    pub(crate) fn replication_loses(&mut self, node: NodeIndex) {
        for id in self.replication.pending.drop_node(node) {
            self.suspect(id, None);
        }
    }

    /// Checks the containers that have changed. It runs at the end of each step of the core.
    pub(crate) fn look_at_suspects(&mut self, now: Millis) {
        for _ in 0..EXAMINED_PER_STEP_MAX {
            let Some((id, fresh)) = self.replication.suspects.pop_first() else { return };
            self.look_at(id, &fresh, now);
        }
    }

    fn look_at(&mut self, id: ContainerId, fresh: &[NodeIndex], now: Millis) {
        let Some(container) = self.ledger.container(id) else {
            self.replication.waiting.remove(id);
            return self.replication.health_index.note(id, Health::Healthy);
        };
        let plan = self.examine(container, fresh, now);
        if container.closed_sequence == Some(container.sequence) {
            self.replication.origins_lost.remove(&id);
        }
        if !plan.steps.iter().any(|planned| matches!(planned.step, Step::Reconcile(_))) {
            self.end_reconciliation(id);
        }
        if plan.steps.is_empty() && !self.is_being_copied(id) {
            self.replication.failures.remove(&id);
        }
        self.forget_needless_repairs(id);
        let mut waits = false;
        for planned in &plan.steps {
            waits |= !planned.at_once || self.take_step(id, planned, now) != Outcome::Done;
        }
        if !self.safe_mode.is_active() {
            self.replication.health_index.note(id, plan.health);
        }
        if waits && self.replicates(now) {
            self.replication.waiting.insert(id, plan.urgency);
        } else {
            self.replication.waiting.remove(id);
        }
    }

    /// Runs one step of the replication manager. Returns true if more work is ready now.
    pub fn replicate(&mut self, now: Millis) -> bool {
        self.expire_pending_ops(now);
        if !self.replicates(now) {
            (self.replication.pass, self.replication.pass_began) = (None, None);
            return false;
        }
        let is_busy = self.review_some(now) | self.pass_on(now);
        self.process_queue(now) || is_busy
    }

    fn expire_pending_ops(&mut self, now: Millis) {
        for _ in 0..EXAMINED_PER_STEP_MAX {
            let now = if planted!(self, PendingOpsNeverExpire) { 0 } else { now };
            let Some((id, ops)) = self.replication.pending.next_late(now) else { return };
            for op in ops {
                match op.kind {
                    Kind::Copy => {
                        self.replication.totals.copies_late += 1;
                        self.note_failure(id, &op);
                    }
                    Kind::Delete => self.replication.totals.deletions_late += 1,
                    Kind::Close { .. } | Kind::Reconcile | Kind::Repair => {}
                }
            }
            self.suspect(id, None);
        }
    }

    fn review_some(&mut self, now: Millis) -> bool {
        let Some(mut ids) = self.replication.reviews.pop_front() else { return false };
        let rest = ids.len().saturating_sub(REVIEWED_PER_STEP_MAX);
        for id in ids.split_off(rest) {
            self.look_at(id, &[], now);
        }
        if !ids.is_empty() {
            self.replication.reviews.push_front(ids);
        }
        !self.replication.reviews.is_empty()
    }

    /// Continues the periodic pass over all containers, or starts one if it is due. Returns true if
    /// it is unfinished.
    fn pass_on(&mut self, now: Millis) -> bool {
        let began = self.replication.pass_began;
        let is_due =
            began.is_none_or(|began| now.saturating_sub(began) >= self.rules.examine_every_ms);
        let from = match self.replication.pass {
            Some(from) => from,
            None if is_due => {
                self.replication.pass_began = Some(now);
                ContainerId(0)
            }
            None => return false,
        };
        let ids: SmallVec<[ContainerId; EXAMINED_PER_STEP_MAX]> = self
            .ledger
            .containers_from(from)
            .take(EXAMINED_PER_STEP_MAX)
            .map(|container| container.id)
            .collect();
        for id in &ids {
            self.look_at(*id, &[], now);
        }
        let goes_on = ids.len() == EXAMINED_PER_STEP_MAX;
        self.replication.pass = ids.last().filter(|_| goes_on).map(|last| ContainerId(last.0 + 1));
        if !goes_on {
            self.replication.passed_ms = Some(self.ledger.wall(now));
        }
        goes_on
    }

    fn process_queue(&mut self, now: Millis) -> bool {
        if self.replication.waiting.by_urgency.is_empty() {
            return false;
        }
        let candidates = self.targets(now);
        let goes_on = self.process_queue_with(&candidates, now);
        self.replication.target_cache.1 = candidates;
        goes_on
    }

    fn process_queue_with(&mut self, candidates: &[Candidate], now: Millis) -> bool {
        for _ in 0..PROCESSED_PER_STEP_MAX {
            let after = self.replication.turn.map_or(Bound::Unbounded, Bound::Excluded);
            let next = self
                .replication
                .waiting
                .by_urgency
                .range((after, Bound::Unbounded))
                .next()
                .copied();
            self.replication.turn = next;
            let Some(next) = next else { return false };
            let (urgency, outcome) = self.process_container(next.1, candidates, now);
            self.replication.waiting.remove(next.1);
            if outcome != Outcome::Done {
                self.replication.waiting.insert(next.1, urgency);
            }
            if outcome == Outcome::Full {
                self.replication.turn = None;
                return false;
            }
            self.replication.deferred_in_a_row =
                if outcome == Outcome::Done { 0 } else { self.replication.deferred_in_a_row + 1 };
            if self.replication.deferred_in_a_row >= DEFERRED_IN_A_ROW_MAX {
                // The next run continues from this position in the queue.
                self.replication.deferred_in_a_row = 0;
                return false;
            }
        }
        true
    }

    /// Sends the commands that a container needs, and returns its urgency and the outcome.
    fn process_container(
        &mut self,
        id: ContainerId,
        candidates: &[Candidate],
        now: Millis,
    ) -> (u8, Outcome) {
        let Some(container) = self.ledger.container(id) else { return (0, Outcome::Done) };
        let Plan { health, steps, urgency, .. } = self.examine(container, &[], now);
        self.replication.health_index.note(id, health);
        let mut outcome = Outcome::Done;
        for planned in &steps {
            let taken = match &planned.step {
                Step::Copy(copying) => self.schedule_replications(id, copying, candidates, now),
                Step::Reconstruct(wanted) => {
                    self.schedule_reconstruction(id, wanted, candidates, now)
                }
                _ => self.take_step(id, planned, now),
            };
            match taken {
                Outcome::Done => {}
                Outcome::Later => outcome = Outcome::Later,
                Outcome::Full => return (urgency, Outcome::Full),
            }
        }
        (urgency, outcome)
    }

    /// Executes any planned step except a replication or reconstruction, which needs targets.
    fn take_step(&mut self, id: ContainerId, planned: &Planned, now: Millis) -> Outcome {
        match planned.step {
            Step::Restore(to) => {
                self.restore_container(id, to, planned.because);
                Outcome::Done
            }
            Step::Advance(event) => {
                let sequence = self.ledger.container(id).map_or(0, |container| container.sequence);
                self.propose(ReplicatedCall::UpdateContainerState { id, event, sequence });
                Outcome::Done
            }
            Step::Close { node, force } => {
                let kind = Kind::Close { force };
                if self.is_pending(id, node, kind) {
                    return Outcome::Done;
                }
                let container = self.ledger.container(id);
                let pipeline = container.and_then(|container| container.pipeline);
                let replica = container.and_then(|container| {
                    container.replicas.iter().find(|replica| force && replica.node == node)
                });
                let command = Command::CloseContainer {
                    container: id,
                    pipeline: pipeline.unwrap_or(PipelineId(uuid::Uuid::nil())),
                    force,
                    origin: replica.and_then(|it| self.nodes.id(it.origin?)),
                    sequence: replica.map(Replica::last_sequence),
                };
                let until = now + self.rules.close_resend_ms;
                self.send_command(id, PendingOp::on(node, kind, now, until), node, command, now)
            }
            Step::ClosePipeline(pipeline) => {
                self.note(format!("closing pipeline {pipeline}: container {id} failed to close"));
                self.close_pipeline(pipeline, now);
                Outcome::Done
            }
            Step::Delete(reason) => self.delete(id, reason, now),
            Step::Reconcile(ref reconciliation) => {
                self.schedule_reconciliation(id, reconciliation, now)
            }
            Step::Repair(ref repair) => self.schedule_repair(id, repair, now),
            Step::Copy(_) | Step::Reconstruct(_) => Outcome::Later,
        }
    }

    fn restore_container(&mut self, id: ContainerId, to: ContainerState, because: &str) {
        self.note(format!("restoring deleted container {id} as {to}: {because}"));
        self.propose(ReplicatedCall::RestoreContainer { id, to });
    }

    /// Whether a replication or reconstruction of the container is pending.
    pub(crate) fn is_being_copied(&self, id: ContainerId) -> bool {
        self.replication.pending.of(id).iter().any(|op| op.kind == Kind::Copy)
    }

    pub(super) fn is_pending(&self, id: ContainerId, node: NodeIndex, kind: Kind) -> bool {
        let ops = self.replication.pending.of(id);
        ops.iter().any(|op| op.node == node && op.kind == kind)
    }

    /// Sends a command, and tracks it as pending until its effect is reported.
    pub(super) fn send_command(
        &mut self,
        id: ContainerId,
        op: PendingOp,
        to: NodeIndex,
        command: Command,
        now: Millis,
    ) -> Outcome {
        let Some(to) = self.nodes.id(to) else { return Outcome::Later };
        if !self.send_timely(to, command, now) {
            return Outcome::Later;
        }
        self.replication.pending.add(id, PendingOp { command: self.next_command, ..op });
        Outcome::Done
    }

    /// Returns the datanodes that may receive replicas, in random order.
    fn targets(&mut self, now: Millis) -> Vec<Candidate> {
        let (since, candidates, _) = &mut self.replication.target_cache;
        if !candidates.is_empty()
            && now.saturating_sub(*since) < TARGET_CACHE_AGE_MAX + self.nodes.len() as Millis
        {
            return std::mem::take(candidates);
        }
        let copies_max = self.copies_max();
        self.replication.target_cache = (now, Vec::new(), copies_max);
        let usable = self.nodes.iter().filter(|node| node.is_usable());
        let mut candidates: Vec<Candidate> =
            usable.map(|node| Candidate::new(node, node.fullness())).collect();
        self.rng.shuffle(&mut candidates);
        candidates
    }

    pub(super) fn is_cluster_at_limit(&self) -> bool {
        self.replication.pending.copies() >= self.replication.target_cache.2
    }

    fn schedule_replications(
        &mut self,
        id: ContainerId,
        copying: &Copying,
        candidates: &[Candidate],
        now: Millis,
    ) -> Outcome {
        if self.is_backing_off(id, now) {
            return Outcome::Later;
        }
        let sources = self.preferred_sources(id, &copying.sources);
        for sent in 0..copying.count {
            if self.is_cluster_at_limit() {
                return Outcome::Full;
            }
            let Some(source) = self.choose_source(&sources) else {
                self.replication.totals.replications_deferred += 1;
                return Outcome::Later;
            };
            let Some(target) = self.preferred_target(id, copying, candidates) else {
                self.replication.totals.partial_replications += u64::from(sent > 0);
                // Wait for pending replications first: until then, the corrupt replica may be the
                // second instance of some block.
                if let Some(node) = copying.spare.filter(|_| !self.is_being_copied(id)) {
                    self.delete(id, DeleteReason::MakesRoom(node), now);
                }
                return Outcome::Later;
            };
            let until = now + self.rules.command_timeout_ms;
            let outcome =
                self.schedule_replication(id, (source, target), copying.index, (now, until), true);
            if outcome != Outcome::Done {
                return outcome;
            }
        }
        Outcome::Done
    }

    /// Schedules the low-priority replication of a balancer move. Returns false if the source is at
    /// its limit.
    pub(crate) fn schedule_move(
        &mut self,
        id: ContainerId,
        way: (NodeIndex, NodeIndex),
        until: Millis,
        now: Millis,
    ) -> bool {
        let replica = self.ledger.container(id).and_then(|container| container.replica(way.0));
        let index = replica.map_or(0, |replica| replica.index);
        self.choose_source(&[way.0]).is_some()
            && self.schedule_replication(id, way, index, (now, until), false) == Outcome::Done
    }

    fn schedule_replication(
        &mut self,
        id: ContainerId,
        (source, target): (NodeIndex, NodeIndex),
        index: u8,
        (now, until): (Millis, Millis),
        is_urgent: bool,
    ) -> Outcome {
        let details = |index: NodeIndex| self.nodes.at(index).map(|node| (*node.details).clone());
        let (Some(from), Some(to)) = (details(source), details(target)) else {
            return Outcome::Later;
        };
        let push = self.rules.push_copies;
        let command = Command::ReplicateContainer {
            container: id,
            sources: if push { Vec::new() } else { vec![from] },
            target: push.then(|| Box::new(to)),
            index,
            is_urgent,
        };
        let op = PendingOp {
            source: Some(source),
            index,
            bytes: self.space_needed_for(id),
            ..PendingOp::on(target, Kind::Copy, now, until)
        };
        let recipient = if push { source } else { target };
        let outcome = self.send_command(id, op, recipient, command, now);
        self.replication.totals.replications_sent += u64::from(outcome == Outcome::Done);
        outcome
    }

    /// Returns the cluster-wide limit on pending replications.
    pub(super) fn copies_max(&self) -> usize {
        let alive = self.nodes.iter().filter(|node| node.is_alive()).count();
        let all = alive * self.rules.copies_per_node_max;
        ((all as f64 * self.rules.copies_under_way_share) as usize).max(1)
    }

    /// Chooses the source with the fewest pending replications. A draining datanode has no other
    /// work and gets twice the limit, except near its end, when the others would idle while it
    /// works off its longer queue.
    pub(super) fn choose_source(&self, sources: &[NodeIndex]) -> Option<NodeIndex> {
        let limit = |index: NodeIndex| {
            let progress =
                self.nodes.at(index).and_then(|node| self.leader.decommissions.get(&node.id));
            let configured = self.rules.copies_per_node_max;
            let is_far =
                progress.is_some_and(|progress| progress.lacking.len() > LAST_ROUNDS * configured);
            let most = configured * if is_far { 2 } else { 1 };
            most.min(self.in_time(index))
        };
        let sending = |index: &NodeIndex| self.replication.pending.sending(*index);
        let free = sources.iter().filter(|index| sending(index) < limit(**index));
        free.min_by_key(|index| sending(index)).copied()
    }

    /// Returns how many replicas a datanode can send before its commands time out.
    #[allow(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a small positive number, roughly"
    )]
    fn in_time(&self, node: NodeIndex) -> usize {
        let Some(pace) = self.replication.paces.get(&node) else { return COPIES_AT_FIRST };
        let time = TIMELY * self.rules.command_timeout_ms as f64;
        ((time / pace.copy_ms.max(1.0)) as usize).max(1)
    }

    /// Returns the size that a target assumes for a replica. One that pulls it is not told the size.
    pub(crate) fn space_needed_for(&self, id: ContainerId) -> u64 {
        let used = self.ledger.container(id).map_or(0, |container| container.used_bytes);
        match self.rules.push_copies {
            true => used,
            false => used.max(self.rules.container_bytes),
        }
    }

    pub(super) fn choose_target(
        &self,
        id: ContainerId,
        copying: &Copying,
        candidates: &[Candidate],
        avoids_failed: bool,
    ) -> Option<NodeIndex> {
        let container = self.ledger.container(id)?;
        let ops = self.replication.pending.of(id);
        let space_needed = self.space_needed_for(id);
        let fits = |candidate: &&Candidate| {
            let is_taken = container.replica(candidate.node).is_some()
                || ops.iter().any(|op| op.node == candidate.node)
                || avoids_failed && self.last_failure(id, candidate.node).is_some();
            !is_taken
                && self.nodes.at(candidate.node).is_some_and(|node| {
                    let coming = self.replication.pending.incoming_bytes(candidate.node);
                    !node.is_unresponsive()
                        && node.has_space_for_replicas(space_needed.saturating_add(coming))
                })
        };
        // The targets of pending replications, even those just scheduled, count for their racks.
        let coming = self.coming_racks(container);
        let known = copying.beside.iter().chain(&coming).copied();
        let known = known.filter(|_| !planted!(self, CopiesGoToAnyRack));
        let beside: SmallVec<[_; 4]> = known.collect();
        // Each container starts at a different position in the list, to spread the targets.
        let start = (id.0 as usize).wrapping_mul(31) % candidates.len().max(1);
        let fitting = candidates.iter().cycle().skip(start).take(candidates.len()).filter(fits);
        let wanted = Wanted {
            count: 1,
            beside: &beside,
            racks: self.usable_racks(),
            strict: false,
            compared: TARGETS_COMPARED,
        };
        if copying.index == 0 {
            // A replica that only adds a rack is useless elsewhere, so it waits for a silent datanode.
            let strict = copying.beside.len() >= container.replication.required_nodes()
                && self.nodes.iter().any(|node| node.is_usable() && node.is_unresponsive());
            return choose(fitting, Wanted { strict, ..wanted }).first().copied();
        }
        // An EC replica whose datanode stays in service moves only to a less crowded rack.
        let mut sources = copying.sources.iter().filter_map(|source| self.nodes.at(*source));
        let strict = sources.any(Node::is_usable);
        scatter(fitting, Wanted { strict, ..wanted }).first().copied()
    }
}

fn is_close(kind: Kind) -> bool {
    matches!(kind, Kind::Close { .. })
}
