//! Takes the steps that plans name, as far as limits allow, and looks at everything again from time to time.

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

/// Containers looked at under one lock: well below a millisecond.
const EXAMINED_PER_STEP_MAX: usize = 200;
/// The same for those of one datanode, which lie far apart in memory.
const REVIEWED_PER_STEP_MAX: usize = 64;
/// A datanode that leaves is near its end with so many full queues of copies left.
const LAST_ROUNDS: usize = 8;
/// Containers for which orders are given under one lock.
const PROCESSED_PER_STEP_MAX: usize = 20;
/// Containers that are asked in vain for an order in one turn, when datanodes have enough to do.
const VAIN_MAX: usize = 2_000;
/// How long a list of datanodes with room is good.
const FIELD_AGE_MAX: Millis = 1_000;
/// Copies that a datanode gets to send before it is known how long it takes for one.
const COPIES_AT_FIRST: usize = 10;
/// Part of the time of an order within which a datanode should be done with all that it has to send.
const TIMELY: f64 = 0.7;
/// Of so many datanodes with room the emptiest takes a copy: full ones are spared, and the emptiest of all is not
/// flooded.
const TARGETS_COMPARED: usize = 2;

/// What is known and under way.
pub struct Manager {
    /// The operator's switch.
    pub running: bool,
    /// What became of orders.
    pub totals: Totals,
    pub(super) pending: Pending,
    /// Quasi-closed containers whose missing origins an operator has declared lost.
    pub(super) origins_lost: FxHashSet<ContainerId>,
    pub(super) reconciled: FxHashMap<ContainerId, Attempts>,
    pub(super) failures: FxHashMap<ContainerId, Failures>,
    pub(super) repairs: FxHashMap<ContainerId, Vec<RepairAttempts>>,
    book: HealthIndex,
    /// To be looked at soon, with the datanodes that have just reported.
    suspects: BTreeMap<ContainerId, SmallVec<[NodeIndex; 2]>>,
    /// Containers of datanodes that are meant to do something else now.
    reviews: VecDeque<Vec<ContainerId>>,
    /// In need of orders that could not be given yet.
    waiting: Waiting,
    /// How far this turn over them has come.
    turn: Option<(u8, ContainerId)>,
    /// Containers of this turn for which nothing could be ordered, since the last one for which it could.
    vain: usize,
    /// How far the pass over all containers has come.
    pass: Option<ContainerId>,
    pass_began: Option<Millis>,
    /// When the last pass ended, by the wall clock.
    passed_ms: Option<Millis>,
    /// Copies that a balancer replaced by others.
    moved: FxHashMap<ContainerId, NodeIndex>,
    /// How fast datanodes send.
    paces: FxHashMap<NodeIndex, Pace>,
    /// Datanodes that may take copies, how many copies there may be at a time, and since when that is known.
    field: (Millis, Vec<Candidate>, usize),
}

/// How long a datanode takes for a copy, as observed.
#[derive(Clone, Copy, Default)]
struct Pace {
    last_done: Millis,
    copy_ms: f64,
}

impl Pace {
    /// One more is done that was ordered then.
    fn done(&mut self, since: Millis, now: Millis) {
        const WEIGHT: f64 = 0.2;
        #[allow(clippy::cast_precision_loss, reason = "an average")]
        let took = now.saturating_sub(since.max(self.last_done)) as f64;
        let is_first = self.last_done == 0;
        self.copy_ms = if is_first { took } else { self.copy_ms + WEIGHT * (took - self.copy_ms) };
        self.last_done = now;
    }
}

/// Containers by urgency, the most urgent first; each once.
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

/// Orders since this SCM leads.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Totals {
    /// Copies that were ordered.
    pub replications_sent: u64,
    /// Of them, reported.
    pub copies_made: u64,
    /// Of them, given up.
    pub copies_late: u64,
    /// Bytes of those that were made.
    pub bytes_copied: u64,
    /// Deletions of copies that were ordered.
    pub deletions_sent: u64,
    /// Of them, reported.
    pub deletions_done: u64,
    /// Of them, given up.
    pub deletions_late: u64,
    /// Times that a replication was deferred, because every source was at its limit.
    pub replications_deferred: u64,
    /// Times that a deletion was deferred, because its datanode was at its limit.
    pub deletions_deferred: u64,
    /// Times that targets were found for only some of the missing replicas.
    pub partial_replications: u64,
}

/// Whether the orders of a plan could be given.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    /// All of them.
    Done,
    /// Datanodes have too much to do, or there is none that could take a copy: later.
    Later,
    /// As much as the cluster may copy at a time is under way.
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
            book: HealthIndex::default(),
            suspects: BTreeMap::new(),
            reviews: VecDeque::new(),
            waiting: Waiting::default(),
            turn: None,
            vain: 0,
            pass: None,
            pass_began: None,
            passed_ms: None,
            moved: FxHashMap::default(),
            paces: FxHashMap::default(),
            field: (0, Vec::new(), 0),
        }
    }
}

impl Manager {
    /// What another leader knew and ordered is void.
    pub(crate) fn reset(&mut self) {
        *self = Self { running: self.running, ..Self::default() };
    }

    #[cfg(test)]
    pub(super) fn pending_ops(&self, id: ContainerId) -> &[PendingOp] {
        self.pending.of(id)
    }

    /// Orders for a container that are under way.
    pub(crate) fn under_way(&self, id: ContainerId) -> usize {
        self.pending.of(id).len()
    }

    /// How a container was doing when it was last looked at.
    pub fn health(&self, id: ContainerId) -> Health {
        self.book.of(id)
    }

    /// Containers that were doing so, in order.
    pub fn with_health(
        &self,
        health: Health,
    ) -> impl ExactSizeIterator<Item = ContainerId> + Clone {
        self.book.with(health)
    }

    /// When all containers were last looked at, by the wall clock.
    pub fn passed_ms(&self) -> Option<Millis> {
        self.passed_ms
    }

    /// Copies on their way.
    pub fn copies_under_way(&self) -> usize {
        self.pending.copies()
    }

    /// Copies that are being deleted.
    pub fn deletions_under_way(&self) -> usize {
        self.pending.deletions()
    }

    /// Containers that wait for orders: for copies, and for the removal of surplus.
    pub fn waiting(&self) -> (usize, usize) {
        let surplus = self.waiting.by_urgency.range((u8::MAX, ContainerId(0))..).count();
        (self.waiting.by_urgency.len() - surplus, surplus)
    }

    /// A balancer moves this copy away: once there is another, it is the one that is too much.
    pub(crate) fn moved_away(&mut self, id: ContainerId, node: NodeIndex) {
        self.moved.insert(id, node);
    }

    /// A balancer cares no longer which copy goes.
    pub(crate) fn forget_move(&mut self, id: ContainerId) {
        self.moved.remove(&id);
    }

    /// Whether a balancer put another copy in the place of this one.
    pub(super) fn is_moved(&self, id: ContainerId, node: NodeIndex) -> bool {
        self.moved.get(&id) == Some(&node)
    }
}

impl Core {
    /// A container, or what is known of it, has changed; `node` is who reported it.
    pub(crate) fn suspect(&mut self, id: ContainerId, node: Option<NodeIndex>) {
        if self.leader_term.is_some() {
            self.replication.suspects.entry(id).or_default().extend(node);
        }
    }

    /// All containers of a datanode are looked at again: it is meant to do something else.
    pub(crate) fn review_node(&mut self, node: NodeIndex) {
        if self.leader_term.is_some()
            && let Some(node) = self.nodes.at(node)
        {
            self.replication.reviews.push_back(node.containers.iter().copied().collect());
        }
    }

    /// A datanode has this copy now.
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

    /// What a datanode was to send of a container will not come, since its copy turned out damaged: the other datanode refuses it.
    pub(crate) fn cannot_send(&mut self, id: ContainerId, node: NodeIndex) {
        self.replication.pending.end(id, |op| op.source == Some(node));
    }

    /// A datanode has no copy any more.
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

    /// A datanode is dead: what it was to send, take or delete is ordered anew.
    pub(crate) fn replication_loses(&mut self, node: NodeIndex) {
        for id in self.replication.pending.drop_node(node) {
            self.suspect(id, None);
        }
    }

    /// Copies are made and surplus is deleted: this SCM leads, the operator has not switched it off, and everybody had
    /// time to report.
    pub fn replicates(&self, now: Millis) -> bool {
        let wait = self.rules.wait_after_safe_mode_ms;
        self.leader_term.is_some()
            && self.replication.running
            && !self.safe_mode.waits_after_exit(now, wait)
            && now.saturating_sub(self.leads_since) >= wait
    }

    /// Looks at containers that changed; ends each step of the core.
    pub(crate) fn look_at_suspects(&mut self, now: Millis) {
        for _ in 0..EXAMINED_PER_STEP_MAX {
            let Some((id, fresh)) = self.replication.suspects.pop_first() else { return };
            self.look_at(id, &fresh, now);
        }
    }

    fn look_at(&mut self, id: ContainerId, fresh: &[NodeIndex], now: Millis) {
        let Some(container) = self.ledger.container(id) else {
            self.replication.waiting.remove(id);
            return self.replication.book.note(id, Health::Healthy);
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
            self.replication.book.note(id, plan.health);
        }
        if waits && self.replicates(now) {
            self.replication.waiting.insert(id, plan.urgency);
        } else {
            self.replication.waiting.remove(id);
        }
    }

    /// One turn of the manager, or a part of it: true when there is more to do right now.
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

    /// Goes on with the pass over all containers, or begins one when it is time.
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
        let field = self.targets(now);
        let goes_on = self.process_queue_with(&field, now);
        self.replication.field.1 = field;
        goes_on
    }

    fn process_queue_with(&mut self, field: &[Candidate], now: Millis) -> bool {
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
            let (urgency, outcome) = self.process_container(next.1, field, now);
            self.replication.waiting.remove(next.1);
            if outcome != Outcome::Done {
                self.replication.waiting.insert(next.1, urgency);
            }
            if outcome == Outcome::Full {
                self.replication.turn = None;
                return false;
            }
            self.replication.vain =
                if outcome == Outcome::Done { 0 } else { self.replication.vain + 1 };
            if self.replication.vain >= VAIN_MAX {
                // The next turn goes on here.
                self.replication.vain = 0;
                return false;
            }
        }
        true
    }

    /// Gives the orders that a container needs.
    fn process_container(
        &mut self,
        id: ContainerId,
        field: &[Candidate],
        now: Millis,
    ) -> (u8, Outcome) {
        let Some(container) = self.ledger.container(id) else { return (0, Outcome::Done) };
        let Plan { health, steps, urgency, .. } = self.examine(container, &[], now);
        self.replication.book.note(id, health);
        let mut outcome = Outcome::Done;
        for planned in &steps {
            let taken = match &planned.step {
                Step::Copy(copying) => self.schedule_replications(id, copying, field, now),
                Step::Reconstruct(wanted) => self.schedule_reconstruction(id, wanted, field, now),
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

    /// Everything but copying.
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
                let replica = container.and_then(|it| {
                    it.replicas.iter().find(|replica| force && replica.node == node)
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

    /// A copy is on its way to another datanode.
    pub(crate) fn is_being_copied(&self, id: ContainerId) -> bool {
        self.replication.pending.of(id).iter().any(|op| op.kind == Kind::Copy)
    }

    pub(super) fn is_pending(&self, id: ContainerId, node: NodeIndex, kind: Kind) -> bool {
        let ops = self.replication.pending.of(id);
        ops.iter().any(|op| op.node == node && op.kind == kind)
    }

    /// Sends an order, and remembers it until its effect is reported.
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

    /// Datanodes that may take copies, in random order.
    fn targets(&mut self, now: Millis) -> Vec<Candidate> {
        let (since, field, _) = &mut self.replication.field;
        if !field.is_empty()
            && now.saturating_sub(*since) < FIELD_AGE_MAX + self.nodes.len() as Millis
        {
            return std::mem::take(field);
        }
        let copies_max = self.copies_max();
        self.replication.field = (now, Vec::new(), copies_max);
        let usable = self.nodes.iter().filter(|node| node.is_usable());
        let mut field: Vec<Candidate> =
            usable.map(|node| Candidate::new(node, node.fullness())).collect();
        self.rng.shuffle(&mut field);
        field
    }

    pub(super) fn is_cluster_at_limit(&self) -> bool {
        self.replication.pending.copies() >= self.replication.field.2
    }

    fn schedule_replications(
        &mut self,
        id: ContainerId,
        copying: &Copying,
        field: &[Candidate],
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
            let Some(target) = self.preferred_target(id, copying, field) else {
                self.replication.totals.partial_replications += u64::from(sent > 0);
                // What is on its way arrives first: until then the corrupt replica may be the second one of some block.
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

    /// A copy that a balancer wants, which can wait for those that are needed. False when the datanode has enough to send.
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

    /// Copies that may be on their way at a time in the whole cluster.
    pub(super) fn copies_max(&self) -> usize {
        let alive = self.nodes.iter().filter(|node| node.is_alive()).count();
        let all = alive * self.rules.copies_per_node_max;
        ((all as f64 * self.rules.copies_under_way_share) as usize).max(1)
    }

    /// Who has least to send. One that leaves has nothing else to do and takes twice as many, but not near its end: the others
    /// would be idle while it works off its longer queue.
    pub(super) fn choose_source(&self, sources: &[NodeIndex]) -> Option<NodeIndex> {
        let limit = |index: NodeIndex| {
            let progress = self.nodes.at(index).and_then(|node| self.decommissions.get(&node.id));
            let usual = self.rules.copies_per_node_max;
            let is_far =
                progress.is_some_and(|progress| progress.lacking.len() > LAST_ROUNDS * usual);
            let most = usual * if is_far { 2 } else { 1 };
            most.min(self.in_time(index))
        };
        let sending = |index: &NodeIndex| self.replication.pending.sending(*index);
        let free = sources.iter().filter(|index| sending(index) < limit(**index));
        free.min_by_key(|index| sending(index)).copied()
    }

    /// Copies that a datanode can send before its orders are given up.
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

    /// Room that a datanode needs for a copy: for the archive, and for what is in it.
    pub(super) fn space_needed_for(&self, id: ContainerId) -> u64 {
        let used = self.ledger.container(id).map_or(0, |container| container.used_bytes);
        match self.rules.push_copies {
            true => used.saturating_mul(2),
            false => used.max(self.rules.container_bytes).saturating_mul(2),
        }
    }

    pub(super) fn choose_target(
        &self,
        id: ContainerId,
        copying: &Copying,
        field: &[Candidate],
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
                    node.largest_free_bytes() > space_needed.saturating_add(coming)
                })
        };
        // Those for which copies were ordered under this lock are in their racks already.
        let coming = self.coming_racks(container);
        let known = copying.beside.iter().chain(&coming).copied();
        let known = known.filter(|_| !planted!(self, CopiesGoToAnyRack));
        let beside: SmallVec<[_; 4]> = known.collect();
        // Each container begins elsewhere in the list.
        let start = (id.0 as usize).wrapping_mul(31) % field.len().max(1);
        let candidates = field.iter().cycle().skip(start).take(field.len()).filter(fits);
        let wanted = Wanted {
            count: 1,
            beside: &beside,
            racks: self.usable_racks(),
            strict: false,
            compared: TARGETS_COMPARED,
        };
        if copying.index == 0 {
            return choose(candidates, wanted).first().copied();
        }
        // A replica that could stay where it is moves only to a better rack.
        let mut sources = copying.sources.iter().filter_map(|source| self.nodes.at(*source));
        let strict = sources.any(Node::is_usable);
        scatter(candidates, Wanted { strict, ..wanted }).first().copied()
    }
}

fn is_close(kind: Kind) -> bool {
    matches!(kind, Kind::Close { .. })
}
