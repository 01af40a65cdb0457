//! Reconciles replicas that have diverged. Each may hold blocks that the others lack, so none can
//! be deleted or replaced.

use hdds_types::{ContainerId, ReplicationConfig};
use smallvec::SmallVec;

use super::examine::{AssessedReplica, Copies};
use super::manager::Outcome;
use super::{Health, Kind, PendingOp, Plan, Step};
use crate::ledger::Container;
use crate::node::{Command, NodeIndex};
use crate::{Core, Millis};

/// The maximum concurrent reconciliations per datanode, since each reads a whole replica.
const RECONCILIATIONS_PER_NODE_MAX: usize = 4;
/// The maximum number of times that the backoff between unsuccessful reconciliations doubles.
const DOUBLINGS_MAX: u32 = 7;

/// A planned reconciliation, in which replicas fetch their missing blocks from their peers.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Reconciliation {
    /// The datanodes whose replicas fetch missing blocks.
    pub targets: SmallVec<[NodeIndex; 3]>,
    /// The datanodes that the blocks are fetched from. A replica in doubt is never a peer, since
    /// its uncommitted blocks would be treated as committed.
    pub peers: SmallVec<[NodeIndex; 3]>,
    /// How the replicas differ, for the log.
    pub reason: &'static str,
}

/// The number of reconciliations of a container that still diverges, and the earliest time for the
/// next one.
#[derive(Clone, Copy, Default)]
pub(super) struct Attempts {
    count: u32,
    not_before: Millis,
}

impl AssessedReplica<'_> {
    /// Whether a longer replica contradicts this one. It never supersedes it, so this one catches up in place.
    pub(super) fn awaits_merge(&self, copies: &Copies<'_>) -> bool {
        copies.iter().any(|other| other.can_send() && other.replica.contradicts(self.replica))
    }
}

impl Core {
    /// Adds a reconciliation to the plan if the replicas need one.
    pub(super) fn plan_reconciliation(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        plan: &mut Plan,
    ) {
        if !matches!(container.replication, ReplicationConfig::Ratis(_))
            || planted!(self, StaleReplicasCount)
        {
            return;
        }
        let able = || copies.iter().filter(|copy| copy.can_send() && copy.replica.is_settled());
        let peers = || able().filter(|copy| !copy.replica.is_in_doubt());
        let any_pair = |is_so: &dyn Fn(&AssessedReplica<'_>, &AssessedReplica<'_>) -> bool| {
            able().any(|one| peers().any(|other| is_so(one, other)))
        };
        let is_twin = |one: &AssessedReplica<'_>, other: &AssessedReplica<'_>| {
            one.counts
                && other.counts
                && !one.replica.is_in_doubt()
                && one.replica.sequence == other.replica.sequence
        };
        let is_deleting = self.is_deletion_under_way(container);
        let has_more = |one: &AssessedReplica<'_>, other: &AssessedReplica<'_>| {
            is_twin(one, other)
                && one.replica.has_extra_blocks
                && !one.replica.has_pending_deletions
                && one.replica.keys > other.replica.keys
        };
        let is_unique = |copy: &AssessedReplica<'_>| {
            let mut better = able().filter(|it| it.good).peekable();
            !copy.good
                && better.peek().is_some()
                && !better.any(|it| it.replica.supersedes(copy.replica, container))
        };
        let is_undecided = self.is_undecided(container, copies);
        let cannot_be_ordered = |tail: &AssessedReplica<'_>, prefix: &AssessedReplica<'_>| {
            is_undecided
                && !tail.replica.covers(prefix.replica)
                && !(prefix.replica.is_sound() && prefix.replica.covers(tail.replica))
        };
        let (because, may_lack_blocks) = if any_pair(&|one, other| {
            is_twin(one, other) && one.replica.conflicts_with(other.replica)
        }) {
            ("replicas with the same sequence id have different checksums", true)
        } else if peers().any(is_unique) {
            ("a corrupt or stale replica may have blocks that the others lack", true)
        } else if any_pair(&cannot_be_ordered) {
            ("a replica in doubt may lack committed blocks", false)
        } else if !is_deleting && any_pair(&has_more) {
            let may_lack = any_pair(&|one, other| {
                has_more(one, other) && !one.replica.has_checksum_of(other.replica)
            });
            ("replicas with the same sequence id have different numbers of blocks", may_lack)
        } else if !is_deleting
            && any_pair(&|one, other| {
                is_twin(one, other) && one.replica.has_other_deletions_than(other.replica)
            })
        {
            ("a replica has missed deletions", false)
        } else {
            return;
        };
        if may_lack_blocks && matches!(plan.health, Health::Healthy | Health::OverReplicated) {
            plan.health = Health::Unhealthy;
        }
        let is_target = |copy: &&AssessedReplica<'_>| copy.counts || copy.awaits_merge(copies);
        let targets = able().filter(is_target).map(|copy| copy.replica.node).collect();
        let peers = peers().map(|copy| copy.replica.node).collect();
        plan.add(Step::Reconcile(Reconciliation { targets, peers, reason: because }), because);
    }

    /// Sends the reconcile commands, with exponential backoff. Datanodes do not report the end of a
    /// reconciliation, so it is pending until the replicas agree or it times out.
    pub(super) fn schedule_reconciliation(
        &mut self,
        id: ContainerId,
        Reconciliation { targets, peers, reason }: &Reconciliation,
        now: Millis,
    ) -> Outcome {
        let attempts = self.replication.reconciled.get(&id).copied().unwrap_or_default();
        if now < attempts.not_before {
            return Outcome::Done;
        }
        let pending = &self.replication.pending;
        if targets.iter().any(|node| pending.reconciling(*node) >= RECONCILIATIONS_PER_NODE_MAX) {
            return Outcome::Later;
        }
        let timeout = self.rules.command_timeout_ms;
        for target in targets {
            let others = peers.iter().filter(|peer| *peer != target);
            let others = others.filter_map(|peer| Some((*self.nodes.at(*peer)?.details).clone()));
            let peers: Vec<_> = others.collect();
            if !peers.is_empty() {
                let op = PendingOp::on(*target, Kind::Reconcile, now, now + timeout);
                let command = Command::ReconcileContainer { container: id, peers };
                self.send_command(id, op, *target, command, now);
            }
        }
        let not_before = now + timeout.saturating_mul(1 << attempts.count.min(DOUBLINGS_MAX));
        self.replication.reconciled.insert(id, Attempts { count: attempts.count + 1, not_before });
        self.note(format!("reconciling container {id}: {reason}"));
        Outcome::Done
    }

    /// Clears the backoff and the pending reconciliations of a container whose replicas no longer
    /// diverge.
    pub(super) fn end_reconciliation(&mut self, id: ContainerId) {
        if self.replication.reconciled.remove(&id).is_some() {
            self.replication.pending.end(id, |op| op.kind == Kind::Reconcile);
        }
    }
}
