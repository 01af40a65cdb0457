//! Retries of commands about replicas that failed or timed out. A replication is retried with other datanodes where possible.

use hdds_proto::hdds::scm_command_proto::Type;
use hdds_types::{ContainerId, ContainerState, DatanodeId, ReplicationConfig};
use smallvec::SmallVec;

use super::{Copying, Kind, PendingOp};
use crate::node::NodeIndex;
use crate::placement::Candidate;
use crate::{Core, Millis, Rules};

/// The backoff after the second consecutive failed replication. It doubles with each further
/// failure, up to the command timeout.
const BACKOFF_MS: Millis = 5_000;
/// The pause after a rejected deletion. Meanwhile the datanode reports the replica again.
const DELETION_PAUSE_MS: Millis = 30_000;
/// The maximum datanodes remembered for one container as involved in failed replications.
const NODES_MAX: usize = 16;

/// The failed replications of a container that still needs one.
#[derive(Default)]
pub(super) struct Failures {
    count: u32,
    /// The sources and targets of the failed replications, the most recent last.
    nodes: SmallVec<[NodeIndex; 4]>,
    not_before: Millis,
}

/// Times how long a datanode reports none of its pending commands. Once that has lasted long enough for the effect of a finished command
/// to be reported, it returns the start of the period, and begins the next.
fn ended_idle_period(
    since: &mut Option<Millis>,
    is_idle: bool,
    rules: &Rules,
    now: Millis,
) -> Option<Millis> {
    *since = is_idle.then_some(since.unwrap_or(now));
    if now.saturating_sub((*since)?) < rules.silent_after_ms {
        return None;
    }
    since.replace(now)
}

impl Core {
    /// Handles a datanode's report that the replicate command with this id failed: sets the backoff
    /// and plans the container again.
    pub(crate) fn replication_failed(&mut self, command: i64, now: Millis) {
        let Some(id) = self.replication.pending.container_of(command) else { return };
        let is_failed = |op: &PendingOp| op.kind == Kind::Copy && op.command == command;
        for op in self.replication.pending.end(id, is_failed) {
            let timeout = self.rules.command_timeout_ms;
            let failures = self.note_failure(id, &op);
            if let Some(doublings) = failures.count.checked_sub(2) {
                failures.not_before = now + (BACKOFF_MS << doublings.min(16)).min(timeout);
            }
        }
        self.suspect(id, None);
    }

    /// Lets a delete command that its datanode has rejected time out early. A replication may be waiting for that datanode.
    pub(crate) fn deletion_rejected(&mut self, command: i64, now: Millis) {
        let pending = &mut self.replication.pending;
        let Some(id) = pending.container_of(command) else { return };
        for op in pending.end(id, |op| op.kind == Kind::Delete && op.command == command) {
            pending.add(id, PendingOp { until: op.until.min(now + DELETION_PAUSE_MS), ..op });
        }
    }

    /// Plans the replications and reconstructions again that involve a silent or stalled datanode. One that
    /// completes after all leaves a surplus replica.
    pub(crate) fn reassign_replications(&mut self, silent: NodeIndex) {
        for (id, command) in self.replication.pending.copies_with(silent) {
            let ops = self.replication.pending.end(id, |op| op.command == command);
            for node in ops.iter().flat_map(|op| op.source.into_iter().chain([op.node])) {
                if let Some(node) = self.nodes.at_mut(node) {
                    node.queue.drop_replication(command);
                }
            }
            self.suspect(id, None);
        }
    }

    /// Fails the pending replications of a datanode that keeps reporting that it has none. Their
    /// commands were lost with a heartbeat response or a restart, or failed without a status.
    pub(crate) fn retry_lost_replications(&mut self, id: DatanodeId, now: Millis) {
        let Some(node) = self.nodes.get_mut(id) else { return };
        let (index, pending) = (node.index, &self.replication.pending);
        let kinds = [Type::ReplicateContainerCommand, Type::ReconstructEcContainersCommand];
        let is_idle = (pending.sending(index) > 0 || pending.incoming_bytes(index) > 0)
            && kinds.into_iter().all(|kind| node.queue.total(kind) == 0);
        let period = ended_idle_period(&mut node.idle_since, is_idle, &self.rules, now);
        let Some(idle_since) = period else { return };
        for (container, command) in self.replication.pending.copies_with(index) {
            let is_lost = |op: &PendingOp| {
                op.command == command
                    && op.since < idle_since
                    && self.reporter_of(container, op) == Some(index)
            };
            if self.replication.pending.of(container).iter().any(is_lost) {
                self.replication_failed(command, now);
            }
        }
    }

    /// Plans the deletions of stale replicas again on a datanode that keeps reporting that it has none. With three datanodes, the
    /// replication waits for them.
    ///
    /// The deletion of a current replica stays pending until its timeout. It may yet be executed, so that replica must not count meanwhile.
    pub(crate) fn retry_lost_deletions(&mut self, id: DatanodeId, now: Millis) {
        let Some(node) = self.nodes.get_mut(id) else { return };
        let index = node.index;
        let is_idle = self.replication.pending.deleting(index) > 0
            && node.queue.total(Type::DeleteContainerCommand) == 0;
        let period = ended_idle_period(&mut node.not_deleting_since, is_idle, &self.rules, now);
        let Some(since) = period else { return };
        let is_lost =
            |op: &PendingOp| op.kind == Kind::Delete && op.node == index && op.since < since;
        for container in self.replication.pending.deletions_on(index) {
            if self.has_stale_replica(container, index, now)
                && !self.replication.pending.end(container, is_lost).is_empty()
            {
                self.suspect(container, None);
            }
        }
    }

    /// Whether a datanode's replica of a closed container is corrupt or behind, so that nothing relies on it. With erasure coding, a
    /// reconstruction may need the intact cells of such a replica.
    fn has_stale_replica(&self, id: ContainerId, node: NodeIndex, now: Millis) -> bool {
        let Some(container) = self.ledger.container(id) else { return false };
        container.state == ContainerState::Closed
            && !matches!(container.replication, ReplicationConfig::Ec(_))
            && self.copies_of(container, now).iter().any(|it| it.replica.node == node && !it.counts)
    }

    /// The datanode whose queue report counts a replication. None counts the balancer's moves.
    fn reporter_of(&self, id: ContainerId, op: &PendingOp) -> Option<NodeIndex> {
        let source = op.source.filter(|source| !self.replication.is_moved(id, *source))?;
        let is_reconstruction = self.ledger.container(id)?.replica(source).is_none();
        Some(if self.rules.push_copies || is_reconstruction { source } else { op.node })
    }

    pub(super) fn note_failure(&mut self, id: ContainerId, op: &PendingOp) -> &mut Failures {
        let failures = self.replication.failures.entry(id).or_default();
        failures.count += 1;
        for node in op.source.into_iter().chain([op.node]) {
            failures.nodes.retain(|other| *other != node);
            failures.nodes.push(node);
        }
        let excess = failures.nodes.len().saturating_sub(NODES_MAX);
        failures.nodes.drain(..excess);
        failures
    }

    pub(super) fn is_backing_off(&self, id: ContainerId, now: Millis) -> bool {
        self.replication.failures.get(&id).is_some_and(|failures| now < failures.not_before)
    }

    /// Returns how recently a datanode took part in a failed replication of the container (higher
    /// is more recent); `None` if it never did.
    pub(super) fn last_failure(&self, id: ContainerId, node: NodeIndex) -> Option<usize> {
        self.replication.failures.get(&id)?.nodes.iter().position(|other| *other == node)
    }

    /// Chooses a replication target that has not failed for this container, unless only a failed
    /// one adds another rack.
    pub(super) fn preferred_target(
        &self,
        id: ContainerId,
        copying: &Copying,
        candidates: &[Candidate],
    ) -> Option<NodeIndex> {
        let first_choice = self.choose_target(id, copying, candidates, false)?;
        if self.last_failure(id, first_choice).is_none() {
            return Some(first_choice);
        }
        let coming = self.coming_racks(self.ledger.container(id)?);
        let adds_rack = |node: NodeIndex| {
            self.nodes.at(node).is_some_and(|node| {
                !copying.beside.contains(&node.rack) && !coming.contains(&node.rack)
            })
        };
        let other = self.choose_target(id, copying, candidates, true);
        Some(
            other
                .filter(|other| adds_rack(*other) || !adds_rack(first_choice))
                .unwrap_or(first_choice),
        )
    }

    /// The responsive sources that have not failed, or else the one that failed longest ago.
    pub(super) fn preferred_sources(
        &self,
        id: ContainerId,
        sources: &[NodeIndex],
    ) -> SmallVec<[NodeIndex; 3]> {
        let responds = |node: &NodeIndex| self.nodes.at(*node).is_some_and(|node| !node.is_silent);
        let sources = sources.iter().copied().filter(responds);
        let least = sources.clone().map(|node| self.last_failure(id, node)).min();
        sources.filter(|node| Some(self.last_failure(id, *node)) == least).collect()
    }
}
