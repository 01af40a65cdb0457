//! Processes the container replica reports of datanodes (`AbstractContainerReportHandler` and its
//! subclasses).

use hdds_proto::hdds::{ContainerReplicaProto, ContainerReportsProto};
use hdds_types::{
    ContainerEvent, ContainerId, ContainerState, DatanodeId, PipelineState, ReplicationConfig,
};
use rustc_hash::FxHashSet;

use crate::ledger::{Container, Replica, ReplicaState};
use crate::node::NodeIndex;
use crate::replication::DeleteReason;
use crate::{Core, Millis, ReplicatedCall};

/// The number of replicas of a full report that are processed while SCM's lock is held, so that
/// block allocations can run in between.
pub const REPLICAS_PER_STEP: usize = 64;

impl Core {
    /// Begins processing a datanode's full container report by removing its replicas that are not
    /// in `named`. Follow with [`Self::take_replicas`], in batches if there are many.
    pub fn drop_unnamed_replicas(&mut self, id: DatanodeId, named: &FxHashSet<ContainerId>) {
        let Some(node) = self.nodes.get(id) else { return };
        let index = node.index;
        self.adoption.retain_replicas(id, |container| named.contains(&container));
        let missing: Vec<ContainerId> =
            node.containers.iter().filter(|id| !named.contains(id)).copied().collect();
        for container in missing {
            self.drop_replica(container, index);
            self.close_after_replica_loss(container);
        }
        for container in self.lost_while_down(id, named) {
            self.close_after_replica_loss(container);
            self.suspect(container, None);
        }
    }

    /// Open containers that a datanode lost before this SCM started, so that no known replica is missing from its report. A
    /// member may also just lag behind its pipeline, so it takes a failed volume, or no replica on any member.
    fn lost_while_down(&self, id: DatanodeId, named: &FxHashSet<ContainerId>) -> Vec<ContainerId> {
        let has_failed_volume =
            self.nodes.get(id).is_some_and(|node| node.healthy_volumes() < node.storage.len());
        let mut lost = Vec::new();
        for pipeline in self.ledger.pipelines_of(id) {
            let is_replicated = matches!(pipeline.replication, ReplicationConfig::Ratis(_));
            let all_registered = pipeline.members.iter().all(|id| self.nodes.get(*id).is_some());
            let open = self.ledger.open_containers(pipeline.id).filter(|id| !named.contains(id));
            lost.extend(open.filter(|id| {
                self.ledger.container(*id).is_some_and(|container| {
                    container.was_reported()
                        && (is_replicated && has_failed_volume
                            || all_registered && container.replicas.is_empty())
                })
            }));
        }
        lost
    }

    /// Closes an open container that has lost a replica. Only a closed container is re-replicated,
    /// and an idle pipeline does not notice the loss. The pipeline closes too: if the affected
    /// member leads it, the close would never be submitted.
    fn close_after_replica_loss(&mut self, id: ContainerId) {
        let Some(container) = self.ledger.container(id) else { return };
        if container.state == ContainerState::Open && self.leader_term.is_some() {
            let (event, sequence) = (ContainerEvent::Finalize, container.sequence);
            let pipeline = container.pipeline.filter(|id| self.ledger.pipeline(*id).is_some());
            self.propose(ReplicatedCall::UpdateContainerState { id, event, sequence });
            if let Some(id) = pipeline {
                self.propose(ReplicatedCall::UpdatePipelineState {
                    id,
                    state: PipelineState::Closed,
                });
            }
        }
    }

    /// Processes replicas from a datanode's incremental or full container report.
    pub fn take_replicas(&mut self, id: DatanodeId, report: &[ContainerReplicaProto], now: Millis) {
        let Some(index) = self.nodes.get(id).map(|node| node.index) else { return };
        for replica in report {
            self.take_replica(id, index, replica, now);
        }
        self.evaluate_safe_mode(now);
    }

    /// Removes the record of a container's replica on a datanode.
    pub(crate) fn drop_replica(&mut self, container: ContainerId, node: NodeIndex) {
        if let Some(container) = self.ledger.container_mut(container) {
            container.replicas.retain(|replica| replica.node != node);
        }
        if let Some(node) = self.nodes.at_mut(node) {
            node.containers.remove(&container);
            self.deletion.forget_replica(container, node.id);
        }
        self.copy_is_gone(container, node);
    }

    fn take_replica(
        &mut self,
        node: DatanodeId,
        index: NodeIndex,
        report: &ContainerReplicaProto,
        now: Millis,
    ) {
        let Some(container) = container_id(report) else { return };
        if self.ledger.container(container).is_none() {
            self.take_unknown_container((node, index), container, report, now);
            return;
        }
        // A state that only newer datanodes know is recorded as INVALID: the replica exists, but
        // triggers no container event.
        let known_state = ReplicaState::from_wire(report.state);
        let state = known_state.unwrap_or(ReplicaState::Invalid);
        if state == ReplicaState::Deleted {
            self.drop_replica(container, index);
            return;
        }
        let replica = self.read_replica(index, state, report);
        let raises_deleted = planted!(self, StaleReplicasCount);
        let Some(known) = self.ledger.container_mut(container) else { return };
        let is_at_rest = known.state == ContainerState::Open
            || known.state == ContainerState::Closed && replica.state == ReplicaState::Closed;
        let is_corruption = state == ReplicaState::Unhealthy
            && known.replica(index).is_some_and(|before| before.state != state);
        // The replica may have deleted blocks again if it was reconciled, or if its datanode now
        // serves another replica in its place.
        let may_have_deleted_blocks = known.replica(index).is_some_and(|before| {
            replica.keys > before.keys || replica.delete_transaction < before.delete_transaction
        });
        if may_have_deleted_blocks {
            self.deletion.forget_replica(container, node);
        }
        let (was_reported, sequence_before) = (known.was_reported(), known.sequence);
        let has_changed = known.put_replica(replica.clone());
        // A deleted container keeps the sequence id at which it was empty: replicas are judged by it.
        if raises_deleted
            || !matches!(known.state, ContainerState::Deleting | ContainerState::Deleted)
        {
            known.update_sequence();
        }
        let (event, sequence) =
            (known_state.and_then(|_| event_for(known, &replica)), known.sequence);
        // The next leader must know that a replica was reported, and the sequence id, even if these
        // datanodes never report to it.
        let must_persist = match known.state {
            ContainerState::Open | ContainerState::Closing => !was_reported,
            _ => sequence > sequence_before,
        };
        let record = (must_persist && event.is_none()).then(|| Box::new(known.to_proto()));
        if let Some(node) = self.nodes.at_mut(index) {
            node.containers.insert(container);
            node.pending.remove(&container);
        }
        self.safe_mode_container_reported(container);
        if event == Some(ContainerEvent::QuasiClose) {
            self.prompt_open_replicas(container);
        }
        match (event, record) {
            (Some(ContainerEvent::Finalize), _) => self.close_container(container, now),
            (Some(event), _) => {
                self.propose(ReplicatedCall::UpdateContainerState {
                    id: container,
                    event,
                    sequence,
                });
            }
            (None, Some(record)) => self.propose(ReplicatedCall::UpdateContainerInfo(record)),
            (None, None) => {}
        }
        if state == ReplicaState::Open {
            self.hasten_close(container, !was_reported, now);
        }
        self.copy_is_there(container, index, has_changed, now);
        if is_corruption {
            self.cannot_send(container, index);
            self.forget_repair(container, index);
        }
        // In safe mode not all datanodes have reported, so a healthy replica triggers no check. All
        // containers are checked afterwards.
        let is_news = has_changed && !self.safe_mode.is_active();
        if is_news || !is_at_rest {
            self.suspect(container, Some(index));
        }
    }

    /// Handles a replica of a container that is not in `scm.db`. The database may be lost or older
    /// than the datanodes, so the id is never assigned again. The replica is kept, unless the
    /// operator wants such replicas deleted and the database has older containers.
    fn take_unknown_container(
        &mut self,
        (node, index): (DatanodeId, NodeIndex),
        container: ContainerId,
        report: &ContainerReplicaProto,
        now: Millis,
    ) {
        if self.ledger.kept.containers.contains(&container) {
            return;
        }
        self.ids.pass_container(container);
        if ReplicaState::from_wire(report.state) == Some(ReplicaState::Deleted) {
            self.adoption.retain_replicas(node, |other| other != container);
            return;
        }
        if self.leader_term.is_none() {
            self.early.insert(node);
            return;
        }
        if self.adopt(node, container, report, now) {
            return;
        }
        if self.deletes_unknown(container) {
            self.delete(
                container,
                DeleteReason::ContainerUnknown(index, replica_index(report)),
                now,
            );
        } else if self.note_unknown(node, container, replica_index(report)) {
            self.note(format!(
                "datanode {node} reported unknown container {container}, which is not in scm.db; the replica is kept, and adopted if a key refers to it"
            ));
        }
    }

    fn read_replica(
        &mut self,
        node: NodeIndex,
        state: ReplicaState,
        report: &ContainerReplicaProto,
    ) -> Replica {
        let origin = report.origin_node_id.as_deref().and_then(|text| text.parse().ok());
        let tail = match state {
            ReplicaState::Closed => 0,
            _ => i64::try_from(report.tail_sequence_id()).unwrap_or(i64::MAX),
        };
        Replica {
            node,
            state,
            index: replica_index(report),
            empty: report.is_empty(),
            tail,
            log_term: report.last_log_term(),
            delete_transaction: report.delete_transaction_id(),
            has_extra_blocks: false,
            has_pending_deletions: report.has_pending_deletions(),
            deleted_checksum: report.deleted_blocks_checksum(),
            undecodable: u32::try_from(report.undecodable_blocks()).unwrap_or(u32::MAX),
            sequence: report.block_commit_sequence_id.unwrap_or(0).cast_signed(),
            used_bytes: report.used.unwrap_or(0).max(0).cast_unsigned(),
            keys: report.key_count.unwrap_or(0).max(0).cast_unsigned(),
            origin: origin.map(|id| self.nodes.intern(id)),
            checksum: report.data_checksum.unwrap_or(0),
        }
    }
}

/// Returns the life cycle event that a replica's state implies for its container
/// (`updateContainerState`). A replica that is behind does not make the container CLOSED.
fn event_for(container: &Container, replica: &Replica) -> Option<ContainerEvent> {
    use ContainerState as S;
    let is_partial = match container.replication {
        ReplicationConfig::Ec(ec) => replica.index != 1 && u32::from(replica.index) <= ec.data,
        _ => false,
    };
    let is_complete = replica.sequence == container.sequence && !is_partial;
    match (container.state, replica.state) {
        (S::Open, ReplicaState::Open) => None,
        (S::Open, _) => Some(ContainerEvent::Finalize),
        (S::Closing, ReplicaState::QuasiClosed) => Some(ContainerEvent::QuasiClose),
        (S::Closing, ReplicaState::Closed) if is_complete => Some(ContainerEvent::Close),
        (S::QuasiClosed, ReplicaState::Closed) if is_complete => Some(ContainerEvent::ForceClose),
        _ => None,
    }
}

/// Returns the ids of the containers in a full container report.
pub fn named_containers(report: &ContainerReportsProto) -> FxHashSet<ContainerId> {
    report.reports.iter().filter_map(container_id).collect()
}

fn container_id(report: &ContainerReplicaProto) -> Option<ContainerId> {
    u64::try_from(report.container_id).ok().filter(|id| *id > 0).map(ContainerId)
}

fn replica_index(report: &ContainerReplicaProto) -> u8 {
    u8::try_from(report.replica_index.unwrap_or(0)).unwrap_or(0)
}
