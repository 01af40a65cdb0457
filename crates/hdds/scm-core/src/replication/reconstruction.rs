//! Commands that reconstruct lost replicas of an erasure-coded container (`ECUnderReplicationHandler`).

use hdds_proto::hdds::{DatanodeDetailsAndReplicaIndexProto, ReconstructEcContainersCommandProto};
use hdds_types::ContainerId;
use smallvec::SmallVec;

use super::manager::Outcome;
use super::{Copying, DeleteReason, Kind, PendingOp};
use crate::node::{Command, NodeIndex, Rack};
use crate::placement::Candidate;
use crate::{Core, Millis, convert};

/// The replicas that are read, each with its replica index.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Sources {
    /// One closed replica for each index that has one.
    pub healthy: Vec<(u8, NodeIndex)>,
    /// Corrupt, incomplete and duplicate replicas. Only datanodes that repair cells read them.
    pub others: Vec<(u8, NodeIndex)>,
}

/// A planned reconstruction of lost EC replicas from the remaining ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reconstruction {
    /// The replicas that the missing ones are decoded from.
    pub sources: Sources,
    /// Whether the healthy sources are too few, so that the targets must be datanodes that can also
    /// read corrupt replicas.
    pub needs_other_sources: bool,
    /// The replica indexes to reconstruct.
    pub missing: SmallVec<[u8; 4]>,
    /// Racks of the replicas that stay.
    pub beside: SmallVec<[Rack; 4]>,
    /// A corrupt replica that may be deleted first if no other datanode can take a new one.
    pub spare: Option<NodeIndex>,
}

impl Core {
    /// Sends one command that reconstructs all replicas for which there are targets, so that the
    /// sources are read once. The least busy target runs it.
    pub(super) fn schedule_reconstruction(
        &mut self,
        id: ContainerId,
        wanted: &Reconstruction,
        candidates: &[Candidate],
        now: Millis,
    ) -> Outcome {
        if self.is_backing_off(id, now) {
            return Outcome::Later;
        }
        if self.is_cluster_at_limit() {
            return Outcome::Full;
        }
        let targets = self.choose_targets(id, wanted, candidates);
        if targets.is_empty() {
            if let Some(node) = wanted.spare.filter(|_| !self.is_being_copied(id)) {
                self.delete(id, DeleteReason::MakesRoom(node), now);
            }
            return Outcome::Later;
        }
        let mut able = targets.clone();
        able.retain(|node| self.repairs_cells(*node));
        let Some(coordinator) = self.choose_source(if able.is_empty() { &targets } else { &able })
        else {
            self.replication.totals.replications_deferred += 1;
            return Outcome::Later;
        };
        let command = self.reconstruct_command(id, &wanted.sources, &targets, &wanted.missing);
        let command = command.map(Command::ReconstructContainer);
        let Some((to, command)) = self.nodes.id(coordinator).zip(command) else {
            return Outcome::Later;
        };
        if !self.send_timely(to, command, now) {
            return Outcome::Later;
        }
        let (bytes, until) = (self.space_needed_for(id), now + self.rules.command_timeout_ms);
        for (target, index) in targets.iter().zip(wanted.missing.iter().copied()) {
            let (source, command) = (Some(coordinator), self.next_command);
            let op = PendingOp::on(*target, Kind::Copy, now, until);
            self.replication.pending.add(id, PendingOp { source, index, bytes, command, ..op });
            self.replication.totals.replications_sent += 1;
            self.note_reconstruction(id, *target);
        }
        if targets.len() == wanted.missing.len() {
            return Outcome::Done;
        }
        self.replication.totals.partial_replications += 1;
        Outcome::Later
    }

    /// Chooses a target datanode for each missing replica index, in order, until no target is left.
    fn choose_targets(
        &self,
        id: ContainerId,
        wanted: &Reconstruction,
        candidates: &[Candidate],
    ) -> Vec<NodeIndex> {
        let (mut candidates, mut targets) = (candidates.to_vec(), Vec::new());
        candidates.retain(|it| !wanted.needs_other_sources || self.repairs_cells(it.node));
        let (sources, beside) = (SmallVec::new(), wanted.beside.clone());
        let mut next = Copying { sources, index: 0, count: 1, beside, spare: None };
        for index in &wanted.missing {
            next.index = *index;
            let Some(target) = self.preferred_target(id, &next, &candidates) else { break };
            candidates.retain(|candidate| candidate.node != target);
            next.beside.extend(self.nodes.at(target).map(|node| node.rack));
            targets.push(target);
        }
        targets
    }

    fn repairs_cells(&self, node: NodeIndex) -> bool {
        self.nodes.at(node).is_some_and(|node| node.repairs_cells)
    }

    pub(super) fn reconstruct_command(
        &self,
        id: ContainerId,
        sources: &Sources,
        targets: &[NodeIndex],
        indexes: &[u8],
    ) -> Option<Box<ReconstructEcContainersCommandProto>> {
        let details = |node: &NodeIndex| Some((*self.nodes.at(*node)?.details).clone());
        let source = |(index, node): &(u8, NodeIndex)| {
            let (datanode_details, replica_index) = (details(node)?, i32::from(*index));
            Some(DatanodeDetailsAndReplicaIndexProto { datanode_details, replica_index })
        };
        let (.., ec) = convert::replication_proto(self.ledger.container(id)?.replication);
        Some(Box::new(ReconstructEcContainersCommandProto {
            container_id: id.0.cast_signed(),
            sources: sources.healthy.iter().map(source).collect::<Option<_>>()?,
            other_sources: sources.others.iter().map(source).collect::<Option<_>>()?,
            targets: targets.iter().map(details).collect::<Option<_>>()?,
            missing_container_indexes: indexes.iter().copied().take(targets.len()).collect(),
            ec_replication_config: ec?,
            ..Default::default()
        }))
    }
}
