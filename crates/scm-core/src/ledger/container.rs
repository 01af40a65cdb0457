//! A container and its replicas.

use std::sync::Arc;

use hdds_proto::hdds::{ContainerInfoProto, container_replica_proto::State as WireState};
use hdds_types::{ContainerId, ContainerState, PipelineId, ReplicationConfig};
use smallvec::SmallVec;

use crate::node::NodeIndex;
use crate::{Ledger, Millis, convert};

/// A container as SCM knows it.
#[derive(Clone, Debug)]
pub struct Container {
    /// Id.
    pub id: ContainerId,
    /// Where it stands in its life.
    pub state: ContainerState,
    /// How it is made redundant.
    pub replication: ReplicationConfig,
    /// Where it was written; the pipeline may be gone.
    pub pipeline: Option<PipelineId>,
    /// Who writes to it, usually an OM service id.
    pub owner: Arc<str>,
    /// When it came to its state.
    pub state_entered_ms: Millis,
    /// Highest deletion sent to datanodes.
    pub delete_transaction: i64,
    /// Highest block commit sequence id that is known to be committed.
    pub sequence: i64,
    /// Observed: the highest sequence id of a CLOSED replica. The container is complete with `sequence` only if that is the same.
    pub closed_sequence: Option<i64>,
    /// A datanode has reported a replica: see [`Self::was_reported`].
    pub(crate) reported: bool,
    /// Left out of admin reports.
    pub suppressed: bool,
    /// Observed: bytes in use.
    pub used_bytes: u64,
    /// Observed: blocks.
    pub keys: u64,
    /// Observed: who holds a copy.
    pub replicas: SmallVec<[Replica; 3]>,
    /// Observed: blocks that it has at most, as far as this leader gave them out itself. Reports come late.
    pub expected_blocks: u64,
}

/// State of a copy on a datanode (`ContainerReplicaProto.State`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplicaState {
    /// Takes writes.
    Open,
    /// Takes no new writes.
    Closing,
    /// Closed without a quorum.
    QuasiClosed,
    /// Immutable.
    Closed,
    /// Damaged.
    Unhealthy,
    /// To be ignored.
    Invalid,
    /// Removed.
    Deleted,
}

impl ReplicaState {
    /// From the wire.
    pub fn from_wire(number: i32) -> Option<Self> {
        Some(match WireState::try_from(number).ok()? {
            WireState::Open => Self::Open,
            WireState::Closing => Self::Closing,
            WireState::QuasiClosed => Self::QuasiClosed,
            WireState::Closed => Self::Closed,
            WireState::Unhealthy => Self::Unhealthy,
            WireState::Invalid => Self::Invalid,
            WireState::Deleted => Self::Deleted,
        })
    }

    /// The name in admin output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Open => "OPEN",
            Self::Closing => "CLOSING",
            Self::QuasiClosed => "QUASI_CLOSED",
            Self::Closed => "CLOSED",
            Self::Unhealthy => "UNHEALTHY",
            Self::Invalid => "INVALID",
            Self::Deleted => "DELETED",
        }
    }
}

/// A copy of a container on a datanode.
#[derive(Clone, Debug)]
pub struct Replica {
    /// The datanode.
    pub node: NodeIndex,
    /// Its state there.
    pub state: ReplicaState,
    /// Position in an EC group, from 1; 0 for full copies.
    pub index: u8,
    /// Closed and without blocks.
    pub empty: bool,
    /// Highest block commit sequence id that is known to be committed.
    pub sequence: i64,
    /// Highest block commit sequence id of entries that are not known to be committed; 0 if it is not in doubt.
    pub tail: i64,
    /// Term of the last entry of its origin's Raft log, if all of that log was applied; otherwise 0.
    pub log_term: u64,
    /// Highest delete transaction that it has received.
    pub delete_transaction: i64,
    /// It reported more blocks than another replica with its sequence id had reported before. Late reports do not explain that.
    pub has_extra_blocks: bool,
    /// It has accepted deletions that it has not executed yet, which explains extra blocks.
    pub has_pending_deletions: bool,
    /// Checksum over the ids of its deleted blocks; 0 if it is not reported.
    pub deleted_checksum: u32,
    /// Blocks that its last reconstruction or repair could not decode.
    pub undecodable: u32,
    /// Bytes in use.
    pub used_bytes: u64,
    /// Blocks.
    pub keys: u64,
    /// The datanode that first created it, if reported.
    pub origin: Option<NodeIndex>,
    /// Checksum over its blocks.
    pub checksum: i64,
}

impl Replica {
    /// Something has changed that may call for action.
    pub(crate) fn differs_from(&self, other: &Self) -> bool {
        let facts = |it: &Self| {
            let content = (it.sequence, it.tail, it.log_term, it.checksum, it.has_extra_blocks);
            (it.state, it.index, it.empty, content, it.has_extra_blocks && it.has_pending_deletions)
        };
        // Erasure-coded replicas have no sequence id, and are compared by their blocks.
        let blocks = |it: &Self| (it.keys, it.has_pending_deletions, it.undecodable);
        facts(self) != facts(other)
            || self.index > 0 && self.is_settled() && blocks(self) != blocks(other)
    }
}

impl Container {
    /// The id in a record; `None` where it cannot be one.
    pub(crate) fn id_of(proto: &ContainerInfoProto) -> Option<ContainerId> {
        u64::try_from(proto.container_id).ok().filter(|id| *id > 0).map(ContainerId)
    }

    /// Whether [`Self::from_proto`] makes something of a record.
    pub(crate) fn is_understood(proto: &ContainerInfoProto) -> bool {
        let ec = proto.ec_replication_config.as_ref();
        Self::id_of(proto).is_some()
            && convert::container_state(proto.state).is_some()
            && convert::replication(proto.replication_type, proto.replication_factor, ec).is_some()
    }

    /// Blocks that it holds, or will once all that were given out are written.
    pub(crate) fn blocks_max(&self) -> u64 {
        let reported = self.replicas.iter().map(|replica| replica.keys).max();
        self.expected_blocks.max(self.keys).max(reported.unwrap_or(0))
    }

    /// From the wire or table.
    pub fn from_proto(proto: &ContainerInfoProto, ledger: &mut Ledger) -> Option<Self> {
        let replication = convert::replication(
            proto.replication_type,
            proto.replication_factor,
            proto.ec_replication_config.as_ref(),
        )?;
        Some(Self {
            id: Self::id_of(proto)?,
            state: convert::container_state(proto.state)?,
            replication,
            pipeline: proto.pipeline_id.as_ref().and_then(convert::pipeline_id),
            owner: ledger.owner(&proto.owner),
            state_entered_ms: proto.state_enter_time.unwrap_or(0).max(0).cast_unsigned(),
            delete_transaction: proto.delete_transaction_id.unwrap_or(0),
            sequence: proto.sequence_id.unwrap_or(0),
            closed_sequence: None,
            reported: proto.reported(),
            suppressed: proto.suppressed.unwrap_or(false),
            used_bytes: proto.used_bytes,
            keys: proto.number_of_keys,
            replicas: SmallVec::new(),
            expected_blocks: 0,
        })
    }

    /// For the wire and table (`ContainerInfo.getProtobuf`).
    pub fn to_proto(&self) -> ContainerInfoProto {
        let (kind, factor, ec) = convert::replication_proto(self.replication);
        ContainerInfoProto {
            container_id: self.id.0.cast_signed(),
            state: convert::container_state_proto(self.state).into(),
            pipeline_id: self.pipeline.map(convert::pipeline_id_proto),
            used_bytes: self.used_bytes,
            number_of_keys: self.keys,
            state_enter_time: Some(self.state_entered_ms.cast_signed()),
            owner: self.owner.to_string(),
            delete_transaction_id: Some(self.delete_transaction),
            sequence_id: Some(self.sequence),
            replication_factor: factor,
            replication_type: kind.into(),
            ec_replication_config: ec,
            suppressed: self.suppressed.then_some(true),
            reported: (self.reported && self.sequence == 0 && self.keys == 0).then_some(true),
        }
    }

    /// A datanode has had a replica, so the container is missing, not empty, while none is known. The counts of an open container
    /// prove nothing: they are as old as the last full report.
    pub fn was_reported(&self) -> bool {
        self.reported || self.sequence > 0 || self.keys > 0
    }

    /// Raises the sequence ids to those of the replicas. A tail does not count, nor does a corrupt replica.
    pub(crate) fn update_sequence(&mut self) {
        for replica in &self.replicas {
            if !matches!(replica.state, ReplicaState::Unhealthy | ReplicaState::Invalid) {
                self.sequence = self.sequence.max(replica.sequence);
            }
            if replica.state == ReplicaState::Closed {
                self.closed_sequence = self.closed_sequence.max(Some(replica.sequence));
            }
        }
    }

    /// Takes a report in. True if it may call for action.
    pub(crate) fn put_replica(&mut self, mut replica: Replica) -> bool {
        let at = self.replicas.iter().position(|other| other.node == replica.node);
        let before = at.map(|at| self.replicas.remove(at));
        if let Some(before) = &before
            && replica.state == ReplicaState::Closed
            && replica.sequence == before.last_sequence()
        {
            // A forced close leaves the content as it is, and other replicas with this term are recognized by it.
            replica.log_term = replica.log_term.max(before.log_term);
        }
        let (is_sound, sequence) = (replica.is_sound(), replica.sequence);
        let is_twin =
            |other: &&mut Replica| is_sound && other.is_sound() && other.sequence == sequence;
        for other in self.replicas.iter_mut().filter(is_twin) {
            replica.has_extra_blocks |= replica.keys > other.keys;
            // After a restart of SCM, the replica with more blocks may have reported first.
            other.has_extra_blocks |= before.is_none() && other.keys > replica.keys;
        }
        let has_changed = before.is_none_or(|before| before.differs_from(&replica));
        self.replicas.push(replica);
        self.reported = true;
        self.update_use();
        has_changed
    }

    /// The copy on a datanode.
    pub fn replica(&self, node: NodeIndex) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.node == node)
    }

    /// Recomputes use from the copies: while OPEN what every copy has, later what any copy has
    /// (`AbstractContainerReportHandler.updateContainerStats`).
    pub(crate) fn update_use(&mut self) {
        let data = match self.replication {
            ReplicationConfig::Ec(ec) => ec.data,
            _ => 0,
        };
        // Of an EC group only the first and the parity copies hold something of every block.
        let counts = |r: &&Replica| r.index <= 1 || u32::from(r.index) > data;
        let copies = || self.replicas.iter().filter(counts);
        let (used, keys) = if self.state == ContainerState::Open {
            (copies().map(|r| r.used_bytes).min(), copies().map(|r| r.keys).min())
        } else {
            (copies().map(|r| r.used_bytes).max(), copies().map(|r| r.keys).max())
        };
        if let (Some(used), Some(keys)) = (used, keys) {
            (self.used_bytes, self.keys) = (used, keys);
        }
    }
}
