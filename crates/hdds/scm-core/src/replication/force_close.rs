//! Chooses the quasi-closed replicas that hold every acknowledged block, and closes them by force
//! (`QuasiClosedContainerHandler`).
//!
//! Either condition proves that a replica is complete:
//! * A majority of the origins applied their whole Raft logs, and the replica is the most up to
//!   date of them, as in Raft's election.
//! * All origins are present, or the operator has declared the others lost, and the replica covers
//!   every other one.

use hdds_types::{ContainerId, ContainerState, ReplicationConfig};
use smallvec::SmallVec;

use super::compare::matches_closed;
use super::examine::{AssessedReplica, Copies};
use super::{Kind, Plan, Step};
use crate::container::NotComparable;
use crate::ledger::{Container, Replica, ReplicaState};
use crate::node::NodeIndex;
use crate::{Core, Millis};

impl Core {
    /// Whether it is still unknown which of the container's replicas are complete. That includes a
    /// container that was closed while its replicas were offline.
    pub(super) fn is_undecided(&self, container: &Container, copies: &Copies<'_>) -> bool {
        let replicas = || copies.iter().map(|copy| copy.replica);
        let is_final = |replica: &Replica| {
            replica.state == ReplicaState::Closed && replica.sequence == container.sequence
                || matches_closed(container, replica)
        };
        let is_candidate = |replica: &Replica| is_candidate(container, replica);
        match container.state {
            _ if matches!(container.replication, ReplicationConfig::Ec(_)) => false,
            ContainerState::QuasiClosed => true,
            ContainerState::Closed if !planted!(self, StaleReplicasCount) => {
                !replicas().any(is_final) && replicas().any(is_candidate)
            }
            _ => false,
        }
    }

    /// Plans the forced close of an undecided container. False if no replica can be closed.
    pub(super) fn plan_force_close(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        plan: &mut Plan,
    ) -> bool {
        let are_lost = self.replication.origins_lost.contains(&container.id);
        let winners = self.winners(container, copies, are_lost);
        // Two different replicas must not both be closed because a third origin reported in between.
        let mut pending = self.replication.pending.of(container.id).iter();
        let is_another_closing =
            pending.any(|op| op.kind == Kind::Close { force: true } && !winners.contains(&op.node));
        if is_another_closing {
            return false;
        }
        for node in &winners {
            let step = Step::Close { node: *node, force: true };
            plan.add_at_once(step, "it has every block that any origin acknowledged");
        }
        !winners.is_empty()
    }

    fn winners(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        are_lost: bool,
    ) -> SmallVec<[NodeIndex; 3]> {
        let required = container.origin_count();
        let settled = || copies.iter().map(|copy| copy.replica).filter(|it| it.is_settled());
        let may_skip_origins = !planted!(self, WaitsForEveryOrigin);
        let has_all = origins(settled()) >= required || are_lost && may_skip_origins;
        // An earlier version closed a replica that was behind: there is nothing left to wait for.
        let was_closed = container.state == ContainerState::Closed
            && settled().any(|replica| replica.state == ReplicaState::Closed);
        let leads_majority = |replica: &Replica| {
            let beaten = settled().filter(|other| other.log_term > 0 && replica.covers(other));
            let mut rivals = settled().filter(|other| other.log_term > 0 && other.is_sound());
            may_skip_origins
                && replica.log_term > 0
                && 2 * origins(beaten) > required
                && rivals.all(|other| replica.covers(other))
                && settled().all(|other| other.sequence <= replica.last_sequence())
        };
        let wins = |copy: &&AssessedReplica<'_>| {
            let replica = copy.replica;
            let is_enough = has_all || was_closed && !replica.is_in_doubt();
            // Waiting for an empty replica saves no block, however far its log went.
            let is_covered = |other: &Replica| {
                replica.covers(other) || are_lost && other.empty && !other.is_sound()
            };
            is_candidate(container, replica)
                && copy.can_send()
                && (is_enough && settled().all(is_covered) || leads_majority(replica))
        };
        copies.iter().filter(wins).map(|copy| copy.replica.node).collect()
    }

    /// The operator declares that the origins of a quasi-closed container of which there is no replica will not return. The most
    /// complete replica is closed; blocks that only the lost origins had are lost.
    ///
    /// # Errors
    /// The container is not stuck, or none of its replicas is known to be the most complete.
    pub fn declare_origins_lost(
        &mut self,
        id: ContainerId,
        now: Millis,
    ) -> Result<(), NotComparable> {
        let container = self.ledger.container(id).ok_or(NotComparable::Unknown)?;
        let copies = self.copies_of(container, now);
        let rejected = |reason: String| {
            Err(NotComparable::Because(format!("Cannot force-close container {id}: {reason}.")))
        };
        if !self.is_undecided(container, &copies) {
            let best = container.replicas.iter().map(Replica::last_sequence).max();
            return match container.state {
                ContainerState::Closed if best.is_some_and(|it| it < container.sequence) => {
                    rejected(format!(
                        "it was closed at sequence id {}, which no available replica has reached",
                        container.sequence
                    ))
                }
                ContainerState::Closed => Ok(()),
                state => rejected(format!("it is {state}, not QUASI_CLOSED")),
            };
        }
        if !self.discards_replicas(now) {
            let reason = self.why_not_now(now).unwrap_or_default();
            return rejected(format!("replicas may still be unreported. {reason}"));
        }
        if self.winners(container, &copies, true).is_empty() {
            return rejected(format!(
                "no available replica has reached sequence id {} and is known to have all blocks of the others; see `ozone admin \
                 container info --explain {id}`",
                container.sequence
            ));
        }
        drop(copies);
        self.note(format!("force-closing container {id}: its missing origins were declared lost"));
        self.replication.origins_lost.insert(id);
        self.suspect(id, None);
        Ok(())
    }
}

/// Whether a replica is a candidate for a forced close: it is quasi-closed, and not behind the
/// container's committed sequence id.
fn is_candidate(container: &Container, replica: &Replica) -> bool {
    replica.state == ReplicaState::QuasiClosed && replica.last_sequence() >= container.sequence
}

/// Counts the distinct origin datanodes of the replicas.
pub(super) fn origins<'a>(replicas: impl Iterator<Item = &'a Replica>) -> usize {
    let mut origins: SmallVec<[NodeIndex; 4]> = replicas.filter_map(|it| it.origin).collect();
    origins.sort_unstable_by_key(|origin| origin.0);
    origins.dedup();
    origins.len()
}
