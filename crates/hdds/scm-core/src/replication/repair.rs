//! Erasure-coded replicas that are corrupt or may lack blocks. Their datanodes repair them in place.
//!
//! Every replica index has a row for every block, also where it has no cell. A difference in the numbers of blocks means that a
//! replica is incomplete, has missed a deletion, or has an orphan of a failed write. Reports do not show which, so each datanode
//! compares its list of blocks with the others and rebuilds what it lacks. The result holds until the reports change.

use std::hash::{Hash, Hasher};

use hdds_types::{ContainerId, ContainerState, Ec};
use rustc_hash::FxHasher;

use super::examine::{AssessedReplica, Copies};
use super::manager::Outcome;
use super::reconstruction::Sources;
use super::{Kind, PendingOp, Plan, Step};
use crate::ledger::{Container, Replica, ReplicaState};
use crate::node::{Command, NodeIndex};
use crate::{Core, Millis};

/// The maximum concurrent repairs and reconciliations per datanode, since each may read a whole
/// replica.
const REPAIRS_PER_NODE_MAX: usize = 10;
/// The backoff after a failed repair. It doubles with each further failure, up to the command
/// timeout.
const BACKOFF_MS: Millis = 5_000;
/// The number of consecutive failed repairs after which the replica index is also reconstructed on
/// another datanode.
const FAILURES_MAX: u32 = 2;
/// The maximum number of times that the backoff doubles between repairs that leave blocks
/// undecodable.
const DOUBLINGS_MAX: u32 = 7;

/// A planned in-place repair, in which an EC replica rebuilds its missing or corrupt cells.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Repair {
    /// The datanode whose replica is repaired.
    pub node: NodeIndex,
    index: u8,
    sources: Sources,
    /// Whether the repair also reads and verifies all of the replica's cells.
    verifies_data: bool,
    fingerprint: u64,
}

/// The history of in-place repairs of one EC replica.
#[derive(Clone, Copy)]
pub(super) struct RepairAttempts {
    node: NodeIndex,
    /// The fingerprint of the replica reports for which the last repair was scheduled.
    fingerprint: u64,
    verifies_data: bool,
    /// Whether the last repair has finished and rebuilt everything that could be decoded.
    is_done: bool,
    /// The number of repairs scheduled since the last successful one.
    unfinished: u32,
    /// The number of successful repairs with the current fingerprint.
    rounds: u32,
    not_before: Millis,
    /// Whether this leader has scheduled a reconstruction to create the replica.
    is_reconstructed: bool,
}

/// Hashes the reports of the readable replicas. The hash changes when another repair might have a
/// different result.
fn fingerprint(copies: &Copies<'_>) -> u64 {
    let of = |AssessedReplica { replica, .. }: &AssessedReplica<'_>| {
        let mut hasher = FxHasher::default();
        (replica.node, replica.index, replica.is_sound(), replica.keys).hash(&mut hasher);
        // Mixed, since the sum of the hashes must not be linear in the numbers of blocks.
        let hash = hasher.finish();
        (hash ^ (hash >> 29)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    };
    copies.iter().filter(|copy| copy.is_readable()).map(of).fold(0, u64::wrapping_add)
}

impl AssessedReplica<'_> {
    /// Whether the replica accepts no more writes and its datanode can serve it.
    pub(super) fn is_readable(&self) -> bool {
        self.can_send() && self.replica.is_settled()
    }
}

impl Core {
    fn attempts(&self, id: ContainerId, node: NodeIndex) -> Option<&RepairAttempts> {
        self.replication.repairs.get(&id)?.iter().find(|it| it.node == node)
    }

    fn attempts_mut(&mut self, id: ContainerId, node: NodeIndex) -> &mut RepairAttempts {
        let all = self.replication.repairs.entry(id).or_default();
        let at = all.iter().position(|it| it.node == node).unwrap_or_else(|| {
            all.push(RepairAttempts {
                node,
                fingerprint: 0,
                verifies_data: false,
                is_done: false,
                unfinished: 0,
                rounds: 0,
                not_before: 0,
                is_reconstructed: false,
            });
            all.len() - 1
        });
        &mut all[at]
    }

    /// Ends the backoff after repairs that may have failed with a wrong replication config.
    pub(crate) fn forget_repairs(&mut self, id: ContainerId) {
        if self.replication.under_way(id) == 0 {
            self.replication.repairs.remove(&id);
        }
    }

    /// Whether the replica's datanode supports in-place repair.
    pub(super) fn is_repairable(&self, copy: &AssessedReplica<'_>) -> bool {
        copy.node.repairs_cells
            && !planted!(self, CorruptReplicaMakesRoom | CorruptReplicasAreNoSources)
    }

    /// Whether a repair in place can be expected to give this replica all that a reconstruction would.
    pub(super) fn awaits_repair(&self, container: &Container, copy: &AssessedReplica<'_>) -> bool {
        let is_running = self.is_pending(container.id, copy.replica.node, Kind::Repair);
        let unfinished =
            self.attempts(container.id, copy.replica.node).map_or(0, |it| it.unfinished);
        self.is_repairable(copy)
            && copy.is_readable()
            && (copy.serves() || copy.rests())
            && unfinished < FAILURES_MAX + u32::from(is_running)
    }

    /// Whether a repair has compared the replica with the others as they are now and, if `data` is
    /// set, also read all its cells.
    pub(super) fn is_verified(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        copy: &AssessedReplica<'_>,
        data: bool,
    ) -> bool {
        self.attempts(container.id, copy.replica.node).is_some_and(|attempts| {
            attempts.is_done
                && (attempts.verifies_data || !data)
                && attempts.fingerprint == fingerprint(copies)
        })
    }

    /// Whether `other` has more blocks than `own`, and deletions that are under way do not explain it.
    fn has_more_blocks(&self, container: &Container, other: &Replica, own: &Replica) -> bool {
        other.keys > own.keys
            && other.is_settled()
            && own.is_settled()
            && !other.has_pending_deletions
            && (other.delete_transaction >= own.delete_transaction
                || !self.is_deletion_under_way(container))
            && !planted!(self, IncompleteReplicasCount)
    }

    /// Whether a closed replica lacks a block that enough others have to decode it.
    pub(super) fn is_incomplete(
        &self,
        container: &Container,
        ec: Ec,
        copies: &Copies<'_>,
        copy: &AssessedReplica<'_>,
    ) -> bool {
        let own = copy.replica;
        let has_more = |other: &&AssessedReplica<'_>| {
            // Java datanodes report neither that deletions are pending nor, for up to an hour, that they are done.
            let is_current = other.node.repairs_cells || own.delete_transaction == 0;
            other.replica.index != own.index
                && self.has_more_blocks(container, other.replica, own)
                && is_current
        };
        let mut indexes: Vec<u8> =
            copies.iter().filter(has_more).map(|it| it.replica.index).collect();
        indexes.sort_unstable();
        indexes.dedup();
        if indexes.len() < ec.data as usize || container.state != ContainerState::Closed {
            return false;
        }
        // The other replicas may each have a different orphan block, so a finished repair or
        // reconstruction counts as proof of completeness.
        match self.is_repairable(copy) {
            true => !self.is_verified(container, copies, copy, false),
            false => !self.attempts(container.id, own.node).is_some_and(|it| it.is_reconstructed),
        }
    }

    /// Plans the repairs that are due. The replicas on `to_verify` read all their cells, because a deletion depends on them.
    pub(super) fn plan_repairs(
        &self,
        container: &Container,
        (ec, copies): (Ec, &Copies<'_>),
        to_verify: &[NodeIndex],
        now: Millis,
        plan: &mut Plan,
    ) {
        let readable = || copies.iter().filter(|copy| copy.is_readable());
        let has_less = |own: &AssessedReplica<'_>| {
            readable().any(|other| self.has_more_blocks(container, other.replica, own.replica))
        };
        let do_differ = readable().any(has_less);
        for copy in readable().filter(|copy| self.is_repairable(copy)) {
            let Replica { node, index, keys, .. } = *copy.replica;
            let is_replaced = readable().any(|other| {
                other.replica.index == index
                    && other.good
                    && other.serves()
                    && other.replica.keys >= keys
            });
            let (verifies_data, because) = match copy.replica.state {
                ReplicaState::Unhealthy if is_replaced => continue,
                ReplicaState::Unhealthy => (true, "it is corrupt or incomplete"),
                _ if to_verify.contains(&node) => {
                    (true, "the deletion of another replica depends on it")
                }
                _ if do_differ => (false, "the replicas have different numbers of blocks"),
                _ => continue,
            };
            // Further cells of a replica that stays UNHEALTHY may become corrupt, and the scanner skips it.
            let is_due_again = !copy.replica.is_sound()
                && self.attempts(container.id, node).is_some_and(|it| now >= it.not_before);
            if self.is_pending(container.id, node, Kind::Repair)
                || self.is_verified(container, copies, copy, verifies_data) && !is_due_again
            {
                continue;
            }
            let (sources, fingerprint) =
                (self.sources(ec, copies, Some(node)), fingerprint(copies));
            plan.add(
                Step::Repair(Repair { node, index, sources, verifies_data, fingerprint }),
                because,
            );
        }
    }

    pub(super) fn schedule_repair(
        &mut self,
        id: ContainerId,
        repair: &Repair,
        now: Millis,
    ) -> Outcome {
        let (node, pending) = (repair.node, &self.replication.pending);
        let is_backing_off =
            self.attempts(id, node).is_some_and(|it| !it.is_done && now < it.not_before);
        // Two replicas with each other's cells must not overwrite them at the same time.
        let is_corrupt = |node| {
            let replica = self.ledger.container(id).and_then(|it| it.replica(node));
            replica.is_some_and(|it| !it.is_sound())
        };
        let must_wait = is_corrupt(node)
            && pending.of(id).iter().any(|it| it.kind == Kind::Repair && is_corrupt(it.node));
        if is_backing_off || must_wait || pending.reconciling(node) >= REPAIRS_PER_NODE_MAX {
            return Outcome::Later;
        }
        let Some(mut command) =
            self.reconstruct_command(id, &repair.sources, &[node], &[repair.index])
        else {
            return Outcome::Later;
        };
        (command.in_place, command.verify_data) = (Some(true), Some(repair.verifies_data));
        let op = PendingOp::on(node, Kind::Repair, now, now + self.rules.command_timeout_ms);
        let outcome = self.send_command(id, op, node, Command::ReconstructContainer(command), now);
        if outcome == Outcome::Done {
            let attempts = self.attempts_mut(id, node);
            if attempts.fingerprint != repair.fingerprint {
                attempts.rounds = 0;
            }
            (attempts.fingerprint, attempts.verifies_data) =
                (repair.fingerprint, repair.verifies_data);
            (attempts.is_done, attempts.not_before) = (false, now);
            attempts.unfinished = attempts.unfinished.saturating_add(1);
        }
        outcome
    }

    /// Handles a datanode's report that the reconstruct command with this id has ended. If it was a
    /// repair, records the result and sets the backoff.
    pub(crate) fn repair_ended(&mut self, command: i64, has_succeeded: bool, now: Millis) {
        let Some(id) = self.replication.pending.container_of(command) else { return };
        let timeout = self.rules.command_timeout_ms;
        let has_ended = |op: &PendingOp| op.kind == Kind::Repair && op.command == command;
        for op in self.replication.pending.end(id, has_ended) {
            let attempts = self.attempts_mut(id, op.node);
            let wait = if has_succeeded {
                (attempts.is_done, attempts.unfinished) = (true, 0);
                attempts.rounds = (attempts.rounds + 1).min(DOUBLINGS_MAX + 1);
                timeout.saturating_mul(1 << (attempts.rounds - 1))
            } else {
                (BACKOFF_MS << attempts.unfinished.saturating_sub(1).min(16)).min(timeout)
            };
            attempts.not_before = now.saturating_add(wait);
        }
        self.suspect(id, None);
    }

    /// Records that `target` is being reconstructed. It then has every block that can be decoded,
    /// even if other replicas have more.
    pub(super) fn note_reconstruction(&mut self, id: ContainerId, target: NodeIndex) {
        self.forget_repair(id, target);
        self.attempts_mut(id, target).is_reconstructed = true;
    }

    /// Clears the repair history of a replica that has become corrupt or is gone.
    pub(crate) fn forget_repair(&mut self, id: ContainerId, node: NodeIndex) {
        self.replication.repairs.entry(id).and_modify(|all| all.retain(|it| it.node != node));
    }

    /// Clears the repair history of a container that has each replica index once, closed and with
    /// the same number of blocks.
    pub(super) fn forget_needless_repairs(&mut self, id: ContainerId) {
        if !self.replication.repairs.contains_key(&id) || self.replication.under_way(id) > 0 {
            return;
        }
        let is_uniform = |container: &Container| {
            let replicas = &container.replicas;
            let is_alike = |(at, replica): (usize, &Replica)| {
                replica.is_sound()
                    && replica.keys == replicas[0].keys
                    && replicas[..at].iter().all(|other| other.index != replica.index)
            };
            replicas.iter().enumerate().all(is_alike)
        };
        if self.ledger.container(id).is_none_or(is_uniform) {
            self.replication.repairs.remove(&id);
        }
    }
}
