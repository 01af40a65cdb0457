//! SCM's record of a pipeline.

use hdds_proto::hdds;
use hdds_types::{ContainerId, DatanodeId, PipelineId, PipelineState, ReplicationConfig};
use smallvec::SmallVec;

use super::degraded;
use crate::{Millis, convert};

/// SCM's record of a pipeline. Fields marked "Observed" are kept by each SCM itself and are not
/// replicated.
#[derive(Clone, Debug)]
pub struct Pipeline {
    /// The id of the pipeline and of its Raft group.
    pub id: PipelineId,
    /// The pipeline's replication config, such as RATIS/THREE.
    pub replication: ReplicationConfig,
    /// The pipeline's life cycle state.
    pub state: PipelineState,
    /// The pipeline's datanodes, in the order in which they were listed at creation.
    pub members: SmallVec<[DatanodeId; 3]>,
    /// When the pipeline was created, by the wall clock.
    pub created_ms: Millis,
    /// The pipeline's protobuf as it was replicated, with the members' addresses of that time.
    pub wire: Box<hdds::Pipeline>,
    /// Observed: the members that have reported the pipeline.
    pub reported: SmallVec<[DatanodeId; 3]>,
    /// Observed: when the first member reported the pipeline.
    pub first_reported_ms: Option<Millis>,
    /// Observed: the datanode that leads the pipeline's Raft group.
    pub leader: Option<DatanodeId>,
    /// Observed: when the pipeline entered its current state.
    pub state_entered_ms: Millis,
    /// Observed: when the create command was last sent to the pipeline's members.
    pub announced_ms: Millis,
    /// Observed: the container that got the last block.
    pub last_used: ContainerId,
    /// Observed: how long writes wait for the Raft log of each member, in milliseconds.
    pub delays: SmallVec<[u64; 3]>,
}

impl Pipeline {
    /// Decodes a pipeline from its wire or table form; `None` if a required field is missing or
    /// invalid.
    pub fn from_proto(wire: &hdds::Pipeline, now: Millis) -> Option<Self> {
        let replication = convert::replication(
            wire.r#type.unwrap_or(hdds::ReplicationType::StandAlone.into()),
            wire.factor,
            wire.ec_replication_config.as_ref(),
        )?;
        let state = wire.state.unwrap_or(hdds::PipelineState::PipelineAllocated.into());
        let id = convert::pipeline_id(&wire.id)?;
        let mut members: SmallVec<[_; 3]> =
            wire.members.iter().map(convert::datanode_id).collect::<Option<_>>()?;
        if degraded::is_marked(id) && members.last() == Some(&degraded::PLACEHOLDER) {
            members.pop();
        }
        Some(Self {
            id,
            replication,
            state: convert::pipeline_state(state)?,
            members,
            created_ms: wire.creation_time_stamp.unwrap_or(0),
            wire: Box::new(wire.clone()),
            reported: SmallVec::new(),
            first_reported_ms: None,
            leader: None,
            state_entered_ms: now,
            announced_ms: now,
            last_used: ContainerId(0),
            delays: SmallVec::new(),
        })
    }

    /// Encodes the pipeline with the members' addresses as of its creation, as its table stores it
    /// (`Pipeline.getProtobufMessage`).
    pub fn to_proto(&self) -> hdds::Pipeline {
        hdds::Pipeline { members: self.wire.members.clone(), ..self.without_members() }
    }

    /// Encodes the pipeline without its members, so that callers can add them with their current
    /// addresses.
    pub(crate) fn without_members(&self) -> hdds::Pipeline {
        let wire = &self.wire;
        hdds::Pipeline {
            members: Vec::new(),
            state: Some(convert::pipeline_state_proto(self.state).into()),
            r#type: wire.r#type,
            factor: wire.factor,
            id: wire.id.clone(),
            leader_id: Some(self.leader.map(|id| id.to_string()).unwrap_or_default()),
            member_orders: Vec::new(),
            creation_time_stamp: wire.creation_time_stamp,
            suggested_leader_id: wire.suggested_leader_id,
            member_replica_indexes: wire.member_replica_indexes.clone(),
            ec_replication_config: wire.ec_replication_config.clone(),
            leader_id128: None,
            leader_datanode_id: self.leader.map(convert::datanode_id_proto),
            suggested_leader_datanode_id: wire.suggested_leader_datanode_id,
        }
    }

    /// Returns the datanode that SCM chose as the preferred Raft leader when it created the
    /// pipeline.
    pub(crate) fn suggested_leader(&self) -> Option<DatanodeId> {
        let wire = &self.wire;
        let id = wire.suggested_leader_datanode_id.as_ref().map(|id| &id.uuid);
        id.or(wire.suggested_leader_id.as_ref()).map(|id| DatanodeId(convert::uuid(id)))
    }

    /// Whether the pipeline has several members and `member` is its suggested leader.
    pub(crate) fn is_led_by(&self, member: DatanodeId) -> bool {
        self.members.len() > 1 && self.suggested_leader() == Some(member)
    }

    /// How long a write waits for the slowest member's Raft log, in milliseconds.
    pub fn delay(&self) -> u64 {
        self.delays.iter().copied().max().unwrap_or(0)
    }

    /// Whether every member has reported the pipeline and its leader is known.
    pub fn is_healthy(&self) -> bool {
        self.leader.is_some() && self.members.iter().all(|member| self.reported.contains(member))
    }
}
