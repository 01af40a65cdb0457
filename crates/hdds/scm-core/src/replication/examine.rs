//! Checks a container's replicas and plans the steps that restore its replication. This module
//! changes no state.

use hdds_types::{
    ContainerEvent, ContainerState, NodeHealth, OperationalState, PipelineId, PipelineState,
    ReplicationConfig,
};
use smallvec::SmallVec;

use super::compare::matches_closed;
use super::life_cycle::has_closed_replica;
use super::{DeleteReason, Health, Kind, PendingOp, Reconciliation, Reconstruction, Repair};
use crate::ledger::{Container, Replica, ReplicaState};
use crate::node::{Node, NodeIndex, Rack};
use crate::{Core, Millis};

/// The lowest urgency, for deletions that can wait until all replications are scheduled.
pub(super) const SURPLUS: u8 = u8::MAX;

/// One action that the replication manager plans for a container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Apply a life cycle event that moves the container towards CLOSED.
    Advance(ContainerEvent),
    /// A deleted container returns to this state.
    Restore(ContainerState),
    /// Close one replica of the container.
    Close {
        /// The datanode whose replica is closed.
        node: NodeIndex,
        /// Whether to close the replica finally, without its pipeline.
        force: bool,
    },
    /// The container's pipeline closes, so that its datanodes close their replicas without it.
    ClosePipeline(PipelineId),
    /// A replica or the container is deleted.
    Delete(DeleteReason),
    /// Replicas are reconciled.
    Reconcile(Reconciliation),
    /// Replicate the container to more datanodes.
    Copy(Copying),
    /// Lost replicas of an erasure-coded container are decoded from the others.
    Reconstruct(Reconstruction),
    /// A replica of an erasure-coded container rebuilds the cells that it lacks.
    Repair(Repair),
}

/// A planned replication of a container to further datanodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Copying {
    /// The datanodes that can send a replica.
    pub sources: SmallVec<[NodeIndex; 3]>,
    /// The EC replica index to replicate; 0 if the container is not erasure-coded.
    pub index: u8,
    /// The number of new replicas to create.
    pub count: usize,
    /// The racks of the existing replicas that will be kept.
    pub beside: SmallVec<[Rack; 4]>,
    /// A corrupt or stale replica that may be deleted first if no other datanode can take the new
    /// one.
    pub spare: Option<NodeIndex>,
}

/// A step, and why it is taken.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Planned {
    /// The action to take on the container.
    pub step: Step,
    /// The reason for the step, as shown to operators.
    pub because: &'static str,
    /// Whether the step runs immediately. Other steps wait until all datanodes have had time to
    /// report.
    pub at_once: bool,
}

/// The result of checking a container: its health and the steps to take.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Plan {
    /// The container's replication health.
    pub health: Health,
    /// The steps to take, in order.
    pub steps: SmallVec<[Planned; 2]>,
    /// How many more replicas can be lost without losing data. Containers with the lowest value are
    /// handled first.
    pub urgency: u8,
    /// The reason why the container cannot be repaired now, if any.
    pub obstacle: Option<&'static str>,
}

impl Plan {
    pub(super) fn add(&mut self, step: Step, because: &'static str) {
        self.steps.push(Planned { step, because, at_once: false });
    }

    pub(super) fn add_at_once(&mut self, step: Step, because: &'static str) {
        self.steps.push(Planned { step, because, at_once: true });
    }
}

/// A replica with its datanode, and the replication manager's assessment of it.
#[derive(Clone, Copy)]
pub(super) struct AssessedReplica<'a> {
    pub replica: &'a Replica,
    pub node: &'a Node,
    /// Whether a delete command for the replica is pending.
    pub doomed: bool,
    /// Whether the replica is neither corrupt nor behind the container.
    pub good: bool,
    /// Whether the replica counts towards the replication factor: it is good or, if none is, among
    /// the best that remain.
    pub counts: bool,
}

pub(super) type Copies<'a> = SmallVec<[AssessedReplica<'a>; 4]>;

impl AssessedReplica<'_> {
    /// Whether the replica's datanode is in service.
    pub fn serves(&self) -> bool {
        self.node.operational == OperationalState::InService
    }

    /// Whether the replica's datanode is in maintenance or entering it.
    pub fn rests(&self) -> bool {
        matches!(
            self.node.operational,
            OperationalState::EnteringMaintenance | OperationalState::InMaintenance
        )
    }

    /// Whether the replica can be a source: its datanode is alive, and no deletion is pending.
    pub fn can_send(&self) -> bool {
        self.node.is_alive() && !self.doomed
    }

    /// Whether the replica's datanode allows its deletion: it must be healthy and in service. A
    /// stale datanode may be lost with its replica, and then the other replicas are needed.
    pub fn can_go(&self) -> bool {
        self.serves()
            && self.node.health == NodeHealth::Healthy
            && !self.doomed
            && self.replica.state != ReplicaState::Invalid
    }
}

/// Whether a replica's state corresponds to its container's state, such as CLOSED to CLOSED.
pub(super) fn matches_state(container: ContainerState, replica: ReplicaState) -> bool {
    matches!(
        (container, replica),
        (ContainerState::Open, ReplicaState::Open)
            | (ContainerState::Closing, ReplicaState::Closing)
            | (ContainerState::QuasiClosed, ReplicaState::QuasiClosed)
            | (ContainerState::Closed, ReplicaState::Closed)
    )
}

/// Returns the sort key that decides which surplus replica is deleted first. It is the same on
/// every SCM, so that a new leader does not pick a different replica than the last one (HDDS-4589).
pub(super) fn victim_rank(container: &Container, node: &Node) -> u64 {
    let (high, low) = node.id.0.as_u64_pair();
    let mixed = (high ^ low.rotate_left(32) ^ container.id.0).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}

impl Core {
    /// Checks a container's replicas and returns its plan. `fresh` lists the datanodes that have
    /// just reported; the reports of others may predate the container's state.
    pub fn examine(&self, container: &Container, fresh: &[NodeIndex], now: Millis) -> Plan {
        let mut plan = Plan::default();
        let copies = self.copies_of(container, now);
        match container.state {
            ContainerState::Open => self.examine_open(container, &copies, &mut plan),
            ContainerState::Closing => self.examine_closing(container, &copies, &mut plan),
            ContainerState::Deleting | ContainerState::Deleted => {
                self.examine_deleted(container, &copies, &mut plan);
            }
            ContainerState::QuasiClosed | ContainerState::Closed => {
                self.close_left_copies(container, &copies, fresh, now, &mut plan);
                self.examine_closed(container, &copies, now, &mut plan);
            }
        }
        if let Some(pipeline) = self.pipeline_that_fails_to_close(container, &copies, now) {
            plan.add(
                Step::ClosePipeline(pipeline),
                "a replica failed to close through the pipeline",
            );
        }
        plan
    }

    /// The pipeline of a replica that is still open long after the container began to close. It may have no leader, or a leader
    /// that has no replica to close.
    fn pipeline_that_fails_to_close(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        now: Millis,
    ) -> Option<PipelineId> {
        let is_open = |copy: &AssessedReplica<'_>| {
            copy.replica.is_open() && copy.node.health == NodeHealth::Healthy
        };
        if container.state == ContainerState::Open || !copies.iter().any(is_open) {
            return None;
        }
        let rules = &self.rules;
        let timeout = rules.close_wait_ms + rules.close_resend_ms + rules.stale_after_ms;
        let pipeline = self.ledger.pipeline(container.pipeline?)?;
        (pipeline.state != PipelineState::Closed && self.time_in_state(container, now) >= timeout)
            .then_some(pipeline.id)
    }

    /// Whether every datanode has had time to report since the container entered its current state.
    fn had_time_to_report(&self, container: &Container, now: Millis) -> bool {
        self.time_in_state(container, now) >= self.rules.close_resend_ms
    }

    /// Whether a replica is neither corrupt nor behind the container's sequence id. An open replica
    /// gets time to report, since its last report may just be old.
    fn is_good(&self, container: &Container, replica: &Replica, now: Millis) -> bool {
        let is_closed = container.state == ContainerState::Closed;
        match replica.state {
            ReplicaState::Unhealthy => false,
            ReplicaState::QuasiClosed if planted!(self, StaleReplicasCount) => {
                !is_closed || replica.sequence == container.sequence
            }
            _ if planted!(self, StaleReplicasCount) => true,
            _ if matches!(container.replication, ReplicationConfig::Ec(_)) => true,
            ReplicaState::QuasiClosed if container.closed_sequence == Some(container.sequence) => {
                matches_closed(container, replica)
            }
            ReplicaState::QuasiClosed | ReplicaState::Closed => {
                replica.last_sequence() >= container.sequence
            }
            ReplicaState::Open | ReplicaState::Closing => {
                replica.sequence >= container.sequence
                    || container.state <= ContainerState::Closing
                    || !self.had_time_to_report(container, now)
            }
            ReplicaState::Invalid | ReplicaState::Deleted => true,
        }
    }

    pub(super) fn copies_of<'a>(&'a self, container: &'a Container, now: Millis) -> Copies<'a> {
        let ops = self.replication.pending.of(container.id);
        let held = |replica: &'a Replica| {
            let node = self.nodes.at(replica.node)?;
            let is_lost = node.health == NodeHealth::Dead
                && node.operational != OperationalState::InMaintenance;
            let doomed = |op: &PendingOp| op.kind == Kind::Delete && op.node == replica.node;
            (!is_lost || planted!(self, DeadCopiesCount)).then(|| AssessedReplica {
                replica,
                node,
                doomed: ops.iter().any(doomed) && !planted!(self, DoomedCopiesCount),
                good: self.is_good(container, replica, now) || planted!(self, CorruptReplicasCount),
                counts: false,
            })
        };
        let mut copies: Copies<'a> = container.replicas.iter().filter_map(held).collect();
        if let ReplicationConfig::Ec(ec) = container.replication {
            for at in 0..copies.len() {
                let is_complete = !self.is_incomplete(container, ec, &copies, &copies[at]);
                copies[at].good &= is_complete;
            }
        }
        let has_good = copies.iter().any(|copy| copy.good);
        let sound = copies.iter().filter(|copy| copy.replica.is_sound());
        let best = sound.map(|copy| copy.replica.sequence).max();
        for copy in &mut copies {
            copy.counts = copy.good || !has_good && Some(copy.replica.sequence) >= best;
        }
        copies
    }

    /// Determines the health of an OPEN container. Closing it is left to `container/close.rs`.
    fn examine_open(&self, container: &Container, copies: &Copies<'_>, plan: &mut Plan) {
        let pipeline = container.pipeline.and_then(|id| self.ledger.pipeline(id));
        if copies.is_empty() && container.was_reported() {
            plan.health = Health::Missing;
            plan.obstacle = Some("no datanode has a replica");
        } else if pipeline.is_none_or(|pipeline| pipeline.state == PipelineState::Closed) {
            plan.health = Health::OpenWithoutPipeline;
        } else if copies.iter().any(|copy| copy.replica.state != ReplicaState::Open) {
            plan.health = Health::OpenUnhealthy;
        }
    }

    /// Plans to close replicas that are still open in a closed container, because their datanodes
    /// failed to close them or were offline. Also force-closes quasi-closed replicas that match the
    /// closed ones (`MismatchedReplicasHandler`).
    fn close_left_copies(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        fresh: &[NodeIndex],
        now: Millis,
        plan: &mut Plan,
    ) {
        let all_have_reported = self.had_time_to_report(container, now);
        for copy in copies {
            let node = copy.replica.node;
            match copy.replica.state {
                ReplicaState::Open | ReplicaState::Closing
                    if all_have_reported || fresh.contains(&node) =>
                {
                    let force = !matches!(container.replication, ReplicationConfig::Ratis(_));
                    plan.add_at_once(Step::Close { node, force }, "the replica is still open");
                }
                ReplicaState::QuasiClosed
                    if container.state == ContainerState::Closed
                        && (matches_closed(container, copy.replica)
                            || planted!(self, StaleReplicasCount)
                                && container.sequence == copy.replica.sequence) =>
                {
                    let step = Step::Close { node, force: true };
                    plan.add_at_once(step, "it has all blocks of the closed replicas");
                }
                _ => {}
            }
        }
    }

    fn examine_closed(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        now: Millis,
        plan: &mut Plan,
    ) {
        let is_undecided = self.is_undecided(container, copies);
        if is_undecided && has_closed_replica(container, copies) {
            return plan
                .add_at_once(Step::Advance(ContainerEvent::ForceClose), "a replica is closed");
        }
        if is_undecided && self.plan_force_close(container, copies, plan)
            || self.examine_empty(container, copies, plan)
        {
            return;
        }
        match container.replication {
            ReplicationConfig::Ec(ec) => {
                self.examine_erasure_coded(container, ec, copies, now, plan)
            }
            _ if is_undecided => self.examine_stuck(container, copies, plan),
            _ => self.examine_full_copies(container, copies, plan),
        }
        self.plan_reconciliation(container, copies, plan);
    }

    /// Whether the replica on this datanode is needed until a close is reported: its own, or that of a replica that is counted on.
    pub(crate) fn awaits_close(&self, container: &Container, node: NodeIndex, now: Millis) -> bool {
        let copies = self.copies_of(container, now);
        let is_open = |copy: &AssessedReplica<'_>| {
            copy.replica.is_open()
                && (copy.good || copy.replica.node == node)
                && copy.node.is_alive()
        };
        copies.iter().any(is_open)
            || self.is_undecided(container, &copies)
                && (has_closed_replica(container, &copies)
                    || self.plan_force_close(container, &copies, &mut Plan::default()))
    }

    /// Counts the usable datanodes that neither have a replica of the container nor are receiving
    /// one.
    pub(super) fn free_datanodes(&self, container: &Container) -> usize {
        let pending = self.replication.pending.of(container.id).iter();
        let coming = pending.filter(|op| op.kind == Kind::Copy).map(|op| op.node);
        let taken = container.replicas.iter().map(|replica| replica.node).chain(coming);
        let taken = taken.filter(|node| self.nodes.at(*node).is_some_and(Node::is_usable));
        self.nodes.usable().saturating_sub(taken.count())
    }

    /// Returns the number of missing replicas, given `serving` replicas on in-service datanodes and
    /// `resting` ones on datanodes in maintenance.
    pub(super) fn lacking(&self, wanted: usize, serving: usize, resting: usize) -> usize {
        if serving >= wanted {
            return 0;
        }
        let least = self.rules.maintenance_copies_min.min(wanted);
        wanted.saturating_sub(serving + resting).max(least.saturating_sub(serving))
    }

    /// Returns the racks of the targets of the container's pending replications.
    pub(super) fn coming_racks(&self, container: &Container) -> SmallVec<[Rack; 4]> {
        let ops = self.replication.pending.of(container.id).iter();
        let copies = ops.filter(|op| op.kind == Kind::Copy);
        copies.filter_map(|op| Some(self.nodes.at(op.node)?.rack)).collect()
    }

    /// Returns the number of racks that have a healthy, in-service datanode.
    pub(crate) fn usable_racks(&self) -> usize {
        self.nodes.usable_racks()
    }
}
