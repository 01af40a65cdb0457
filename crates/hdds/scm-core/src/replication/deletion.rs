//! The only place where SCM deletes a replica or marks a container as deleted. The caller states a reason, and the reason is checked
//! against the replicas as they are known now. Plans use the same check, so a check that fails here is a bug: the data stay.

use hdds_types::{ContainerEvent, ContainerId, ContainerState, ReplicationConfig};

use super::examine::{AssessedReplica, Copies, matches_state};
use super::manager::Outcome;
use super::{Kind, PendingOp};
use crate::ledger::{Container, Replica};
use crate::node::{Command, NodeIndex};
use crate::rules::UnknownContainer;
use crate::{Core, Millis, ReplicatedCall};

/// The minimum in-service replicas that remain when one is deleted to free its datanode for a
/// better replica.
const KEPT_WHILE_MAKING_ROOM: usize = 2;

/// What is deleted, and why its data are safe elsewhere or unwanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeleteReason {
    /// The replica on this datanode is surplus: enough others are in service, and one of them has
    /// all its blocks.
    Surplus(NodeIndex),
    /// The replica on this datanode is to be replaced by a better one, and another replica in
    /// service has all its blocks.
    MakesRoom(NodeIndex),
    /// The replica on this datanode belongs to a deleted container, and is empty or holds only
    /// blocks whose deletion it missed.
    ContainerDeleted(NodeIndex),
    /// The replica on this datanode, with this replica index, belongs to an unknown container, and
    /// the operator wants such replicas deleted.
    ContainerUnknown(NodeIndex, u8),
    /// The container becomes DELETING: its replicas are complete and empty.
    Empty,
    /// The container becomes DELETED: it was DELETING and has no replica left.
    NoReplicaLeft,
}

/// The deletion that a successful safety check permits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Permit {
    /// A replica may be deleted. Its datanode checks that it is not ahead of the sequence id `kept`
    /// and, without `force`, that it is empty.
    Replica { node: NodeIndex, index: u8, force: bool, kept: Option<i64> },
    /// The container may become DELETING or DELETED through this event.
    Event(ContainerEvent),
}

type Checked = Result<Permit, &'static str>;

impl Core {
    /// Verifies `reason`, then sends the delete command or proposes the container's state change.
    /// If the check fails, the data is kept and an error is logged.
    pub(crate) fn delete(&mut self, id: ContainerId, reason: DeleteReason, now: Millis) -> Outcome {
        let checked = match (self.ledger.container(id), reason) {
            (Some(container), _) => {
                self.check_deletion(container, &self.copies_of(container, now), reason)
            }
            (None, DeleteReason::ContainerUnknown(node, index)) if self.deletes_unknown(id) => {
                Ok(Permit::Replica { node, index, force: true, kept: None })
            }
            (None, _) => Err("the container is not in scm.db"),
        };
        let relies_on_reports = matches!(
            reason,
            DeleteReason::Surplus(_) | DeleteReason::MakesRoom(_) | DeleteReason::Empty
        );
        match checked {
            Ok(_) if relies_on_reports && now < self.discards_due() => Outcome::Later,
            Ok(Permit::Event(event)) => {
                let sequence = self.ledger.container(id).map_or(0, |container| container.sequence);
                if event == ContainerEvent::Delete {
                    self.note(format!("deleting container {id}: it is empty"));
                }
                self.propose(ReplicatedCall::UpdateContainerState { id, event, sequence });
                Outcome::Done
            }
            Ok(Permit::Replica { node, .. })
                if reason == DeleteReason::MakesRoom(node) && self.may_be_alone(id, node) =>
            {
                Outcome::Later
            }
            Ok(Permit::Replica { node, index, force, kept }) => {
                let command = Command::DeleteContainer { container: id, force, index, kept };
                self.send_deletion(id, (node, index), command, now)
            }
            Err(violation) => {
                self.error(format!(
                    "rejected a deletion in container {id} ({reason:?}): {violation}; the data are kept"
                ));
                Outcome::Done
            }
        }
    }

    /// Whether no other datanode with a replica has been heard since this one returned. They count as healthy for minutes after
    /// they have failed.
    fn may_be_alone(&self, id: ContainerId, node: NodeIndex) -> bool {
        let returned_at = self.nodes.at(node).map_or(0, |it| it.returned_at);
        let replicas = self.ledger.container(id).into_iter().flat_map(|it| &it.replicas);
        let mut others =
            replicas.filter(|it| it.node != node).filter_map(|it| self.nodes.at(it.node));
        others.all(|other| other.is_silent || other.last_heartbeat < returned_at)
    }

    fn send_deletion(
        &mut self,
        id: ContainerId,
        (node, index): (NodeIndex, u8),
        command: Command,
        now: Millis,
    ) -> Outcome {
        if self.ledger.container(id).is_none() {
            // The command is not tracked as pending, since no report of an unknown container would
            // complete it.
            let is_sent = self.nodes.id(node).is_some_and(|to| self.send_timely(to, command, now));
            return if is_sent { Outcome::Done } else { Outcome::Later };
        }
        if self.is_pending(id, node, Kind::Delete) {
            return Outcome::Done;
        }
        if self.replication.pending.deleting(node) >= self.rules.deletions_per_node_max {
            self.replication.totals.deletions_deferred += 1;
            return Outcome::Later;
        }
        let until = now + self.rules.command_timeout_ms;
        let op = PendingOp { index, ..PendingOp::on(node, Kind::Delete, now, until) };
        let outcome = self.send_command(id, op, node, command, now);
        self.replication.totals.deletions_sent += u64::from(outcome == Outcome::Done);
        outcome
    }

    /// Whether replicas of this unknown container may be deleted: the operator wants that, and the
    /// container is neither older than the tables, nor still in the Raft log, nor in an unsupported
    /// row.
    pub(crate) fn deletes_unknown(&self, id: ContainerId) -> bool {
        self.rules.unknown_container == UnknownContainer::Delete
            && self.ledger.first_container().is_some_and(|first| first < id)
            && !self.is_new_container(id)
            && !self.ledger.kept.containers.contains(&id)
    }

    /// Checks that the reason for a deletion holds. The error names the condition that is violated.
    pub(super) fn check_deletion(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        reason: DeleteReason,
    ) -> Checked {
        let find = |node| {
            copies.iter().find(|copy| copy.replica.node == node).ok_or("there is no such replica")
        };
        let required = container.replication.required_nodes();
        if let ReplicationConfig::Ec(ec) = container.replication
            && let DeleteReason::Surplus(node) | DeleteReason::MakesRoom(node) = reason
        {
            let makes_room = reason == DeleteReason::MakesRoom(node);
            return self.check_index_redundant(container, ec, copies, find(node)?, makes_room);
        }
        match reason {
            DeleteReason::Surplus(node) if self.is_undecided(container, copies) => {
                let least = self.rules.stuck_best_copies.min(self.rules.stuck_other_copies);
                self.check_redundant(container, copies, find(node)?, least.min(required), false)
            }
            DeleteReason::Surplus(node) => {
                self.check_redundant(container, copies, find(node)?, required, false)
            }
            DeleteReason::MakesRoom(node) => {
                self.check_redundant(container, copies, find(node)?, KEPT_WHILE_MAKING_ROOM, true)
            }
            DeleteReason::ContainerDeleted(node) => {
                self.check_unwanted(container, find(node)?.replica)
            }
            DeleteReason::ContainerUnknown(..) => Err("the container is known"),
            DeleteReason::Empty => self.check_empty(container, copies),
            DeleteReason::NoReplicaLeft
                if container.state == ContainerState::Deleting && container.replicas.is_empty() =>
            {
                Ok(Permit::Event(ContainerEvent::Cleanup))
            }
            DeleteReason::NoReplicaLeft => Err("the container is not DELETING, or has replicas"),
        }
    }

    /// Checks that at least `least` replicas remain without `victim`, and that one has all its
    /// blocks. Only healthy, in-service datanodes count, since the others may be shut down at any
    /// moment.
    fn check_redundant(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        victim: &AssessedReplica<'_>,
        least: usize,
        needs_good: bool,
    ) -> Checked {
        let Replica { node, index, sequence, .. } = *victim.replica;
        if planted!(
            self,
            StaleReplicasCount | DoomedCopiesCount | SilentCopiesCount | OneTooManyGoes
        ) {
            return Ok(Permit::Replica { node, index, force: true, kept: None });
        }
        if !matches!(container.state, ContainerState::Closed | ContainerState::QuasiClosed) {
            return Err("the container is not closed");
        }
        let staying = || {
            let others = copies.iter().filter(|copy| copy.replica.node != node);
            others.filter(|copy| copy.can_go() && copy.replica.is_settled())
        };
        // The good replica may be on a draining datanode, which cannot finish until a stale replica
        // is deleted to free a target.
        if needs_good
            && !copies.iter().any(|copy| copy.good && copy.can_send() && copy.replica.node != node)
        {
            return Err("no healthy replica can replace it");
        }
        let supersedes = |copy: &AssessedReplica<'_>| {
            let may_vouch = copy.good || copy.replica.is_sound() || !needs_good;
            may_vouch && copy.replica.supersedes(victim.replica, container)
        };
        let kept = staying().map(|copy| copy.replica.sequence).max();
        if !staying().any(supersedes) || kept < Some(sequence) {
            return Err("no replica in service is known to have all its blocks");
        }
        if staying().filter(|copy| copy.good || !victim.good || needs_good).count() < least {
            return Err("too few replicas would stay in service");
        }
        Ok(Permit::Replica { node, index, force: true, kept })
    }

    /// Checks that a replica of a deleted container may be deleted. The container was deleted
    /// because a replica with its sequence id was empty. That covers a non-empty replica only if it
    /// is not ahead and missed a deletion: earlier versions and Java Ozone also delete containers
    /// whose replicas were merely offline.
    fn check_unwanted(&self, container: &Container, replica: &Replica) -> Checked {
        let Replica { node, index, .. } = *replica;
        if !matches!(container.state, ContainerState::Deleting | ContainerState::Deleted) {
            Err("the container is not deleted")
        } else if replica.empty {
            Ok(Permit::Replica { node, index, force: false, kept: None })
        } else if planted!(self, StaleReplicasCount) && replica.is_sound() {
            Ok(Permit::Replica { node, index, force: true, kept: None })
        } else if replica.is_settled() && holds_only_deleted_blocks(container, replica) {
            Ok(Permit::Replica { node, index, force: true, kept: Some(container.sequence) })
        } else {
            Err("the replica holds blocks that are not known to be deleted")
        }
    }

    fn check_empty(&self, container: &Container, copies: &Copies<'_>) -> Checked {
        let is_coded = matches!(container.replication, ReplicationConfig::Ec(_));
        // The container was empty when it was deleted, and SCM restored it for a replica that has
        // become empty since.
        let was_restored = container.state == ContainerState::QuasiClosed
            && container.closed_sequence == Some(container.sequence);
        let is_empty = |copy: &AssessedReplica<'_>| {
            let is_stale = container.state == ContainerState::Closed
                && copy.replica.is_settled()
                && copy.replica.sequence <= container.sequence;
            // An uncommitted tail may still raise the sequence id by which offline replicas will be
            // judged.
            let is_final = was_restored || !copy.replica.is_in_doubt();
            copy.replica.empty
                && (is_stale || is_final && matches_state(container.state, copy.replica.state))
                && copy.node.is_alive()
        };
        let is_complete = |AssessedReplica { replica, .. }: &AssessedReplica<'_>| {
            let sequence = if was_restored { replica.last_sequence() } else { replica.sequence };
            matches_state(container.state, replica.state)
                && (sequence == container.sequence || is_coded)
        };
        if !matches!(container.state, ContainerState::Closed | ContainerState::QuasiClosed) {
            Err("the container is not closed")
        } else if container.keys > 0 || !copies.iter().all(is_empty) {
            Err("a replica is not known to be empty")
        } else if !copies.iter().any(is_complete) {
            Err("no replica has the container's sequence id")
        } else if self.is_undecided(container, copies)
            && !has_majority_of_origins(container, copies)
            && !was_restored
            && !planted!(self, StaleReplicasCount)
        {
            Err("most origins are missing, and may have blocks")
        } else {
            Ok(Permit::Event(ContainerEvent::Delete))
        }
    }
}

/// Whether a replica of a deleted container has blocks only because it missed the last deletion
/// transactions.
pub(super) fn holds_only_deleted_blocks(container: &Container, replica: &Replica) -> bool {
    !matches!(container.replication, ReplicationConfig::StandAlone(_))
        && replica.sequence <= container.sequence
        && replica.delete_transaction < container.delete_transaction
}

fn has_majority_of_origins(container: &Container, copies: &Copies<'_>) -> bool {
    let origins = super::force_close::origins(copies.iter().map(|copy| copy.replica));
    2 * origins > container.replication.required_nodes()
}
