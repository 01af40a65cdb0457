//! SCM's record of a container and its replicas.

use std::sync::Arc;

use hdds_proto::hdds::{ContainerInfoProto, container_replica_proto::State as WireState};
use hdds_types::{ContainerId, ContainerState, PipelineId, ReplicationConfig};
use smallvec::SmallVec;

use crate::node::NodeIndex;
use crate::{Ledger, Millis, convert};

/// SCM's record of a container. Fields marked "Observed" are kept by each SCM itself, mostly from
/// datanode reports.
#[derive(Clone, Debug)]
pub struct Container {
    /// The container's cluster-wide id.
    pub id: ContainerId,
    /// The container's life cycle state.
    pub state: ContainerState,
    /// The container's replication config, such as RATIS/THREE.
    pub replication: ReplicationConfig,
    /// The pipeline on which the container was written, which may have been removed since.
    pub pipeline: Option<PipelineId>,
    /// The service that writes to the container, usually an OM service id.
    pub owner: Arc<str>,
    /// When the container entered its current state, by the wall clock.
    pub state_entered_ms: Millis,
    /// The highest id of a block deletion transaction for this container.
    pub delete_transaction: i64,
    /// Highest block commit sequence id that is known to be committed.
    pub sequence: i64,
    /// Observed: the highest sequence id of a CLOSED replica. `sequence` is known to be final only
    /// if it equals this value.
    pub closed_sequence: Option<i64>,
    /// A datanode has reported a replica: see [`Self::was_reported`].
    pub(crate) reported: bool,
    /// Whether the container is left out of admin reports.
    pub suppressed: bool,
    /// Observed: the bytes that the container's blocks use.
    pub used_bytes: u64,
    /// Observed: the number of blocks in the container.
    pub keys: u64,
    /// Observed: the replicas that datanodes have reported.
    pub replicas: SmallVec<[Replica; 3]>,
    /// Observed: the container's reported blocks, plus those that this leader has allocated since.
    pub expected_blocks: u64,
}

/// The state of a container replica on a datanode (`ContainerReplicaProto.State`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplicaState {
    /// The replica accepts writes.
    Open,
    /// The replica accepts no new writes and is about to close.
    Closing,
    /// The replica was closed without a Raft quorum.
    QuasiClosed,
    /// The replica is closed and immutable.
    Closed,
    /// The replica is corrupt.
    Unhealthy,
    /// The replica's state is invalid or unknown to this version, and SCM ignores it.
    Invalid,
    /// The datanode has deleted the replica.
    Deleted,
}

impl ReplicaState {
    /// Converts a protobuf enum number to a replica state; `None` if the number is unknown.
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

    /// Returns the state's name in admin output.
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

/// One datanode's replica of a container, as last reported.
#[derive(Clone, Debug)]
pub struct Replica {
    /// The datanode that holds the replica.
    pub node: NodeIndex,
    /// The replica's state on its datanode.
    pub state: ReplicaState,
    /// The EC replica index, from 1; 0 if the container is not erasure-coded.
    pub index: u8,
    /// Whether the replica is closed and has no blocks.
    pub empty: bool,
    /// Highest block commit sequence id that is known to be committed.
    pub sequence: i64,
    /// The highest block commit sequence id among entries that are not known to be committed; 0 if
    /// the replica has none. A replica with such a tail is "in doubt".
    pub tail: i64,
    /// The term of the last entry in the Raft log of the replica's origin, if that whole log was
    /// applied; otherwise 0.
    pub log_term: u64,
    /// The highest block deletion transaction id that the replica has received.
    pub delete_transaction: i64,
    /// Whether the replica reported more blocks than another replica with its sequence id had
    /// reported before. Late reports do not explain that.
    pub has_extra_blocks: bool,
    /// Whether the replica has accepted block deletions that it has not executed yet, which
    /// explains extra blocks.
    pub has_pending_deletions: bool,
    /// The checksum over the ids of the replica's deleted blocks; 0 if it is not reported.
    pub deleted_checksum: u32,
    /// The number of blocks that the replica's last reconstruction or repair could not decode.
    pub undecodable: u32,
    /// The bytes that the replica's blocks use.
    pub used_bytes: u64,
    /// The number of blocks in the replica.
    pub keys: u64,
    /// The datanode on which the replica was first written, if reported.
    pub origin: Option<NodeIndex>,
    /// The data checksum over the replica's blocks; 0 if it is not reported.
    pub checksum: i64,
}

impl Replica {
    /// Whether two reports of a replica differ in a way that the replication manager may need to
    /// act on.
    pub(crate) fn differs_from(&self, other: &Self) -> bool {
        let facts = |replica: &Self| {
            let content = (
                replica.sequence,
                replica.tail,
                replica.log_term,
                replica.checksum,
                replica.has_extra_blocks,
            );
            (
                replica.state,
                replica.index,
                replica.empty,
                content,
                replica.has_extra_blocks && replica.has_pending_deletions,
            )
        };
        // Erasure-coded replicas have no sequence id, and are compared by their blocks.
        let blocks = |it: &Self| (it.keys, it.has_pending_deletions, it.undecodable);
        facts(self) != facts(other)
            || self.index > 0 && self.is_settled() && blocks(self) != blocks(other)
    }
}

impl Container {
    /// Returns the container id in a record; `None` if it is not positive.
    pub(crate) fn id_of(proto: &ContainerInfoProto) -> Option<ContainerId> {
        u64::try_from(proto.container_id).ok().filter(|id| *id > 0).map(ContainerId)
    }

    /// Whether this version supports the record, so that [`Self::from_proto`] succeeds.
    pub(crate) fn is_understood(proto: &ContainerInfoProto) -> bool {
        let ec = proto.ec_replication_config.as_ref();
        Self::id_of(proto).is_some()
            && convert::container_state(proto.state).is_some()
            && convert::replication(proto.replication_type, proto.replication_factor, ec).is_some()
    }

    /// Returns the number of blocks that the container holds, or will hold once the blocks that were
    /// allocated since its last report are written.
    pub(crate) fn blocks_max(&self) -> u64 {
        let reported = self.replicas.iter().map(|replica| replica.keys).max();
        self.expected_blocks.max(self.keys).max(reported.unwrap_or(0))
    }

    /// Decodes a container from its wire or table form; `None` if its id, state or replication
    /// config is not supported.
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

    /// Encodes the container for the wire and for its table (`ContainerInfo.getProtobuf`).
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

    /// Whether the archive of an OM service owns it.
    pub fn is_archive(&self) -> bool {
        hdds_types::archive::service_of(&self.owner).is_some()
    }

    /// Whether a datanode has ever had a replica. If so, a container without known replicas is
    /// missing, not empty. Zero counts of an open container prove nothing: they are as old as the
    /// last full report.
    pub fn was_reported(&self) -> bool {
        self.reported || self.sequence > 0 || self.keys > 0
    }

    /// Raises the container's sequence ids to those of its replicas. Uncommitted tails and corrupt
    /// replicas do not count.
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

    /// Records a reported replica. Returns true if the change may require action by the replication
    /// manager.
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
        if replica.used_bytes > 0 {
            // Many allocated blocks are never written, so they count only until the next report.
            self.expected_blocks = 0;
        }
        self.replicas.push(replica);
        self.reported = true;
        self.update_use();
        has_changed
    }

    /// Returns the container's replica on the given datanode, if any.
    pub fn replica(&self, node: NodeIndex) -> Option<&Replica> {
        self.replicas.iter().find(|replica| replica.node == node)
    }

    /// Recomputes the used bytes and block count from the replicas: their minimum while the
    /// container is OPEN, and their maximum afterwards
    /// (`AbstractContainerReportHandler.updateContainerStats`).
    pub(crate) fn update_use(&mut self) {
        let empty = self.replicas.iter().filter(|it| it.keys == 0).count();
        let counts = |replica: &&Replica| match self.replication {
            ReplicationConfig::Ec(ec) => {
                // Only the first replica and the parity replicas hold a part of every block.
                let has_all_blocks = replica.index <= 1 || u32::from(replica.index) > ec.data;
                // Without a sequence id, a replica that never had a block would make the container look empty while enough others to
                // read it are offline. The data checksum includes deleted blocks.
                let never_had_block = replica.keys == 0 && replica.checksum == 0;
                has_all_blocks && (!never_had_block || empty > ec.parity as usize)
            }
            _ => true,
        };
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
