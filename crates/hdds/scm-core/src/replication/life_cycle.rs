//! Plans for containers that are closing, empty or deleted.

use hdds_types::{ContainerEvent, ContainerState, ReplicationConfig};

use super::deletion::holds_only_deleted_blocks;
use super::examine::{Copies, SURPLUS};
use super::{DeleteReason, Health, Plan, Step};
use crate::Core;
use crate::ledger::{Container, Replica, ReplicaState};

impl Core {
    /// Plans the state change of a CLOSING container. Reports normally trigger it; this covers
    /// reports that an earlier leader received.
    pub(super) fn examine_closing(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        plan: &mut Plan,
    ) {
        if copies.is_empty() {
            if container.was_reported() && !planted!(self, StaleReplicasCount) {
                plan.health = Health::Missing;
                plan.obstacle = Some("no datanode has a replica");
            }
        } else if matches!(container.replication, ReplicationConfig::Ec(_)) {
            if copies.iter().all(|copy| copy.replica.is_settled()) {
                plan.add_at_once(Step::Advance(ContainerEvent::Close), "no replica is open");
            }
        } else if has_closed_replica(container, copies) {
            plan.add_at_once(Step::Advance(ContainerEvent::Close), "a replica is closed");
        } else if copies.iter().all(|copy| copy.replica.is_settled()) {
            plan.add_at_once(Step::Advance(ContainerEvent::QuasiClose), "no replica will close");
        }
    }

    /// Plans the deletion of a closed container that has no blocks (`EmptyContainerHandler`).
    /// Returns true if it is empty.
    pub(super) fn examine_empty(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        plan: &mut Plan,
    ) -> bool {
        let is_empty = self.check_deletion(container, copies, DeleteReason::Empty).is_ok();
        if is_empty {
            plan.health = Health::Empty;
            plan.urgency = SURPLUS;
            plan.add(Step::Delete(DeleteReason::Empty), "it holds no blocks");
        }
        is_empty
    }

    /// Replicas of a deleted container are deleted, unless one has blocks that may be in use: that restores the container.
    pub(super) fn examine_deleted(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        plan: &mut Plan,
    ) {
        let reason = |replica: &Replica| DeleteReason::ContainerDeleted(replica.node);
        let is_unwanted = |it: &Replica| self.check_deletion(container, copies, reason(it)).is_ok();
        let is_wanted = |replica: &&Replica| match replica.is_open() {
            // An open replica's report is not final, so it is checked again once it is closed.
            true => replica.keys > 0 && !holds_only_deleted_blocks(container, replica),
            false => replica.is_settled() && !is_unwanted(replica),
        };
        let replicas = || copies.iter().filter(|copy| !copy.doomed).map(|copy| copy.replica);
        let is_coded = matches!(container.replication, ReplicationConfig::Ec(_));
        let best = replicas().filter(is_wanted).max_by_key(|replica| replica.last_sequence());
        if let Some(replica) = best {
            let state = match replica.state {
                _ if is_coded => ContainerState::Closed,
                ReplicaState::Closed => ContainerState::Closed,
                _ => ContainerState::QuasiClosed,
            };
            let because = "a replica holds blocks that are not known to be deleted";
            return plan.add_at_once(Step::Restore(state), because);
        }
        for replica in replicas() {
            if is_unwanted(replica) {
                plan.add_at_once(Step::Delete(reason(replica)), "the container is deleted");
            } else if replica.is_open() {
                let step = Step::Close { node: replica.node, force: is_coded };
                plan.add_at_once(step, "the replica is still open");
            }
        }
        if self.check_deletion(container, copies, DeleteReason::NoReplicaLeft).is_ok() {
            plan.add_at_once(
                Step::Delete(DeleteReason::NoReplicaLeft),
                "its last replica was deleted",
            );
        }
    }
}

/// Whether a replica is CLOSED with the container's sequence id.
pub(super) fn has_closed_replica(container: &Container, copies: &Copies<'_>) -> bool {
    copies.iter().any(|copy| {
        copy.replica.state == ReplicaState::Closed && copy.replica.sequence == container.sequence
    })
}
