//! The client's types for the location of a block: its pipeline and the pipeline's datanodes.

use std::sync::Arc;

use hdds_proto::common::TokenProto;
use hdds_proto::{convert, hdds};
use hdds_types::{BlockId, ContainerId, LocalId, PipelineId};

use super::token;

/// A datanode of a pipeline.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Node {
    /// The datanode's UUID, as text.
    pub uuid: String,
    /// The datanode's IP address.
    pub ip: String,
    /// The datanode's host name.
    pub host: String,
    /// The datanode's gRPC command port (default 9859), if the location includes it.
    pub standalone_port: Option<u16>,
    /// The datanode's Ratis client port (default 9858), if the location includes it.
    pub ratis_port: Option<u16>,
    /// The `DatanodeVersion`. From version 2, a datanode accepts a PutBlock inside a WriteChunk.
    pub version: i32,
    /// Whether the datanode is IN_SERVICE, rather than in decommissioning or maintenance.
    pub in_service: bool,
}

/// The datanodes that hold a block.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pipeline {
    /// The pipeline id, which for RATIS is also the Raft group id.
    pub id: PipelineId,
    /// RATIS, STAND_ALONE or EC.
    pub kind: hdds::ReplicationType,
    /// The datanodes of the pipeline, in the order in which the server listed them.
    pub nodes: Vec<Node>,
    /// Indices into `nodes`, nearest first; empty if unknown.
    pub order: Vec<usize>,
    /// UUID of the leader, if known.
    pub leader: Option<String>,
    /// For erasure coding, the replica index of each entry of `nodes`, starting at 1.
    pub replica_indexes: Vec<u32>,
}

/// A block of a key, with the pipeline and token needed to access it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BlockLocation {
    /// The block's container id, local id and BCSID.
    pub block: BlockId,
    /// Where the data begins in the block.
    pub offset: u64,
    /// The data length in bytes, or the capacity of a block that is yet to be written.
    pub length: u64,
    /// The encoded block token that authorizes access to the block.
    pub token: Option<String>,
    /// The datanodes that hold the block; `None` if the response had no pipeline.
    pub pipeline: Option<Arc<Pipeline>>,
}

impl BlockLocation {
    /// Builds a location from the fields of a protobuf `KeyLocation`.
    pub fn from_wire(
        block: &hdds::BlockId,
        offset: u64,
        length: u64,
        token: Option<&TokenProto>,
        pipeline: Option<&hdds::Pipeline>,
    ) -> Self {
        let container = ContainerId(block.container_block_id.container_id.cast_unsigned());
        let local = LocalId(block.container_block_id.local_id.cast_unsigned());
        let bcsid = block.block_commit_sequence_id.unwrap_or(0);
        Self {
            block: BlockId { container, local, bcsid },
            offset,
            length,
            token: token.map(token::encode),
            pipeline: pipeline.and_then(Pipeline::from_wire).map(Arc::new),
        }
    }
}

impl Pipeline {
    /// Converts a protobuf pipeline. Returns `None` if it has no id.
    pub fn from_wire(wire: &hdds::Pipeline) -> Option<Self> {
        let id = convert::pipeline_id(&wire.id)?;
        let nodes: Vec<Node> = wire.members.iter().filter_map(Node::from_wire).collect();
        let order = wire.member_orders.iter().map(|index| *index as usize).collect::<Vec<_>>();
        let sane = order.len() == nodes.len() && order.iter().all(|index| *index < nodes.len());
        let leader = wire
            .leader_datanode_id
            .as_ref()
            .map(|id| convert::uuid(&id.uuid).to_string())
            .or_else(|| wire.leader_id128.as_ref().map(|id| convert::uuid(id).to_string()))
            .or_else(|| wire.leader_id.clone().filter(|id| !id.is_empty()));
        Some(Self {
            id,
            kind: wire.r#type(),
            order: if sane { order } else { Vec::new() },
            nodes,
            leader,
            replica_indexes: wire.member_replica_indexes.clone(),
        })
    }

    /// Returns the datanodes in the order in which a reader should try them: nearest first if
    /// known, otherwise the leader and then the others from a random start. Datanodes that are not
    /// in service come last.
    pub fn read_order(&self) -> Vec<&Node> {
        let mut nodes: Vec<&Node> = if self.order.is_empty() {
            let mut nodes: Vec<&Node> = self.nodes.iter().collect();
            if !nodes.is_empty() {
                let first = rand::random_range(0..nodes.len());
                nodes.rotate_left(first);
            }
            nodes.sort_by_key(|node| Some(&node.uuid) != self.leader.as_ref());
            nodes
        } else {
            self.order.iter().filter_map(|index| self.nodes.get(*index)).collect()
        };
        nodes.sort_by_key(|node| !node.in_service);
        nodes
    }
}

impl Node {
    /// Converts protobuf datanode details. Returns `None` if they have no id.
    pub fn from_wire(wire: &hdds::DatanodeDetailsProto) -> Option<Self> {
        let uuid = convert::datanode_id(wire)?.to_string();
        let port = |name: &str| {
            let found = wire.ports.iter().find(|port| port.name == name)?;
            u16::try_from(found.value).ok().filter(|port| *port != 0)
        };
        let in_service = wire
            .persisted_op_state
            .is_none_or(|state| state == i32::from(hdds::NodeOperationalState::InService));
        Some(Self {
            uuid,
            ip: wire.ip_address.clone(),
            host: wire.host_name.clone(),
            standalone_port: port("STANDALONE"),
            ratis_port: port("RATIS"),
            version: wire.current_version.unwrap_or(1),
            in_service,
        })
    }
}
