//! Datanodes report their copies of containers (`AbstractContainerReportHandler` and its heirs).

use hdds_proto::hdds::{ContainerReplicaProto, ContainerReportsProto};
use hdds_types::{ContainerEvent, ContainerId, ContainerState, DatanodeId, ReplicationConfig};
use rustc_hash::FxHashSet;

use crate::ledger::{Container, Replica, ReplicaState};
use crate::node::{Command, NodeIndex};
use crate::rules::UnknownContainer;
use crate::{Call, Core, Millis};

/// Replicas of a full report taken in under one lock, so that allocations get their turn in between.
pub const REPLICAS_PER_STEP: usize = 64;
/// Containers that are not in the tables and were spoken of in the log.
const STRANGERS_MAX: usize = 10_000;

/// What a report means for the container, beyond the copy itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Consequence {
    /// Nothing.
    None,
    /// Move the container on.
    Event(ContainerEvent),
    /// The container was being deleted but still holds data.
    Restore(ContainerState),
    /// The copy contradicts what is known; it is not taken in.
    Mismatch,
}

impl Core {
    /// All copies of a datanode are about to be reported: those that are not `named` are gone. Follow
    /// with [`Self::take_replicas`], in pieces if there are many.
    pub fn drop_unnamed_replicas(&mut self, id: DatanodeId, named: &FxHashSet<ContainerId>) {
        let Some(node) = self.nodes.get(id) else { return };
        let index = node.index;
        let missing: Vec<ContainerId> =
            node.containers.iter().filter(|id| !named.contains(id)).copied().collect();
        for container in missing {
            self.drop_replica(container, index);
        }
    }

    /// Copies of a datanode, some or all.
    pub fn take_replicas(&mut self, id: DatanodeId, report: &[ContainerReplicaProto], now: Millis) {
        let Some(index) = self.nodes.get(id).map(|node| node.index) else { return };
        for replica in report {
            self.take_replica(id, index, replica, now);
        }
        self.evaluate_safe_mode(now);
    }

    /// Forgets a copy.
    pub(crate) fn drop_replica(&mut self, container: ContainerId, node: NodeIndex) {
        if let Some(container) = self.ledger.container_mut(container) {
            container.replicas.retain(|replica| replica.node != node);
        }
        if let Some(node) = self.nodes.at_mut(node) {
            node.containers.remove(&container);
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
            self.take_stranger(node, container, report, now);
            return;
        }
        // A state that only newer datanodes know: the copy is there, and nothing follows from it.
        let known_state = ReplicaState::from_wire(report.state);
        let state = known_state.unwrap_or(ReplicaState::Invalid);
        if state == ReplicaState::Deleted {
            self.drop_replica(container, index);
            return;
        }
        let replica = self.read_replica(index, state, report);
        let Some(known) = self.ledger.container_mut(container) else { return };
        if !matches!(state, ReplicaState::Unhealthy | ReplicaState::Invalid) {
            known.sequence = known.sequence.max(replica.sequence);
        }
        let consequence = match known_state {
            Some(_) => judge(known, &replica),
            None => Consequence::None,
        };
        if consequence == Consequence::Mismatch {
            return;
        }
        let has_changed = known.replica(index).is_none_or(|before| before.differs_from(&replica));
        let is_at_rest = known.state == ContainerState::Open
            || known.state == ContainerState::Closed && replica.state == ReplicaState::Closed;
        let is_damage = state == ReplicaState::Unhealthy
            && known.replica(index).is_some_and(|before| before.state != state);
        known.replicas.retain(|other| other.node != index);
        known.replicas.push(replica);
        known.update_use();
        let sequence = known.sequence;
        if let Some(node) = self.nodes.at_mut(index) {
            node.containers.insert(container);
            node.pending.remove(&container);
        }
        self.safe_mode_container_reported(container);
        match consequence {
            Consequence::None | Consequence::Mismatch => {}
            Consequence::Event(ContainerEvent::Finalize) => self.close_container(container, now),
            Consequence::Event(event) => {
                self.propose(Call::UpdateContainerState { id: container, event, sequence });
            }
            Consequence::Restore(to) => {
                self.propose(Call::RestoreContainer { id: container, to });
            }
        }
        self.copy_is_there(container, index, has_changed, now);
        if is_damage {
            self.cannot_send(container, index);
        }
        // Until everybody has reported, a sound copy says nothing about the container: all are looked at then.
        let is_news = has_changed && !self.safe_mode.is_active();
        if is_news || !is_at_rest {
            self.suspect(container, Some(index));
        }
    }

    /// A copy of a container that the tables do not know. Its id is in use, whatever the tables say: they may
    /// be lost, or older than the datanodes. So it is not given out again, and the copy stays unless the
    /// operator wants such copies deleted and this cluster has older containers on record.
    fn take_stranger(
        &mut self,
        node: DatanodeId,
        container: ContainerId,
        report: &ContainerReplicaProto,
        now: Millis,
    ) {
        if self.ledger.kept.containers.contains(&container) {
            return;
        }
        let is_new = self.is_new_container(container);
        self.ids.pass_container(container);
        if self.leader_term.is_none() {
            self.early.insert(node);
            return;
        }
        let is_later = self.ledger.first_container().is_some_and(|first| first < container);
        if self.rules.unknown_container == UnknownContainer::Delete && is_later && !is_new {
            let index = replica_index(report);
            let delete = Command::DeleteContainer { container, force: true, index };
            self.send_timely(node, delete, now);
        } else if self.strangers.len() < STRANGERS_MAX && self.strangers.insert(container) {
            self.note(format!(
                "datanode {node} holds container {container}, which is not in scm.db; it is left alone. If there \
                 are many, scm.db may be lost or older than the data: restore it from a copy"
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
        Replica {
            node,
            state,
            index: replica_index(report),
            empty: report.is_empty.unwrap_or(false),
            sequence: report.block_commit_sequence_id.unwrap_or(0).cast_signed(),
            used_bytes: report.used.unwrap_or(0).max(0).cast_unsigned(),
            keys: report.key_count.unwrap_or(0).max(0).cast_unsigned(),
            origin: origin.map(|id| self.nodes.intern(id)),
            checksum: report.data_checksum.unwrap_or(0),
        }
    }
}

/// What a copy's state means for the container (`updateContainerState`).
pub(crate) fn judge(container: &Container, replica: &Replica) -> Consequence {
    use ContainerState as S;
    let ec = match container.replication {
        ReplicationConfig::Ec(ec) => Some(ec),
        _ => None,
    };
    let fresh = replica.sequence == container.sequence;
    match (container.state, replica.state) {
        (S::Open, ReplicaState::Open) => Consequence::None,
        (S::Open, _) => Consequence::Event(ContainerEvent::Finalize),
        (S::Closing, ReplicaState::QuasiClosed) => Consequence::Event(ContainerEvent::QuasiClose),
        (S::Closing, ReplicaState::Closed) => {
            let partial = |data| replica.index != 1 && u32::from(replica.index) <= data;
            if ec.is_some_and(|ec| partial(ec.data)) {
                Consequence::None
            } else if fresh {
                Consequence::Event(ContainerEvent::Close)
            } else {
                Consequence::Mismatch
            }
        }
        (S::QuasiClosed, ReplicaState::Closed) if fresh => {
            Consequence::Event(ContainerEvent::ForceClose)
        }
        (S::QuasiClosed, ReplicaState::Closed) => Consequence::Mismatch,
        (S::Closing | S::QuasiClosed | S::Closed, _) => Consequence::None,
        (S::Deleted, _) if replica.empty => Consequence::None,
        // Nobody here can tell yet whether the other parts of an erasure-coded group still need this one.
        (S::Deleting | S::Deleted, _) if ec.is_some() => Consequence::None,
        (S::Deleting | S::Deleted, _) => judge_deleted(container, replica),
    }
}

fn judge_deleted(container: &Container, replica: &Replica) -> Consequence {
    let closed = matches!(replica.state, ReplicaState::Closed | ReplicaState::QuasiClosed);
    let is_ratis = matches!(container.replication, ReplicationConfig::Ratis(_));
    if closed && is_ratis && replica.sequence <= container.sequence {
        // It will be removed: see `replication`.
        return Consequence::None;
    }
    match replica.state {
        ReplicaState::Invalid | ReplicaState::Deleted => Consequence::None,
        _ if replica.empty => Consequence::None,
        ReplicaState::Closed => Consequence::Restore(ContainerState::Closed),
        _ => Consequence::Restore(ContainerState::QuasiClosed),
    }
}

/// The containers that a full report names.
pub fn named_containers(report: &ContainerReportsProto) -> FxHashSet<ContainerId> {
    report.reports.iter().filter_map(container_id).collect()
}

fn container_id(report: &ContainerReplicaProto) -> Option<ContainerId> {
    u64::try_from(report.container_id).ok().filter(|id| *id > 0).map(ContainerId)
}

fn replica_index(report: &ContainerReplicaProto) -> u8 {
    u8::try_from(report.replica_index.unwrap_or(0)).unwrap_or(0)
}
