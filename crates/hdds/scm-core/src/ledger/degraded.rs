//! The stored form of a degraded pipeline: RATIS/THREE with two members.
//!
//! Java Ozone rejects a record with fewer members than its replication factor, so the record ends
//! with a placeholder that datanodes and clients never see. The pipeline's id is a version 8 UUID.
//! Containers keep that id after the pipeline is removed, and so show how many origins they have.

use hdds_proto::hdds::{self, DatanodeDetailsProto};
use hdds_types::{DatanodeId, PipelineId};
use uuid::{Builder, Uuid, Version};

use super::{Container, Pipeline};
use crate::{convert, node};

/// The number of datanodes in a degraded pipeline. Its Raft quorum is both.
pub const MEMBERS: usize = 2;
/// The id of the member that stands for the missing datanode.
pub const PLACEHOLDER: DatanodeId = DatanodeId(Uuid::nil());
/// A name that never resolves (RFC 2606).
const PLACEHOLDER_HOST: &str = "absent.invalid";

/// Turns the record of a new pipeline with two members into its stored form. Returns its final id.
pub fn mark(wire: &mut hdds::Pipeline, random: PipelineId) -> PipelineId {
    let id = PipelineId(Builder::from_custom_bytes(random.0.into_bytes()).into_uuid());
    let placeholder = DatanodeDetailsProto {
        ip_address: PLACEHOLDER_HOST.to_owned(),
        host_name: PLACEHOLDER_HOST.to_owned(),
        ports: wire.members.first().map(|member| member.ports.clone()).unwrap_or_default(),
        ..DatanodeDetailsProto::default()
    };
    wire.id = convert::pipeline_id_proto(id);
    wire.members.push(node::complete(placeholder, PLACEHOLDER));
    wire.member_replica_indexes.push(0);
    id
}

/// Whether this is the id of a degraded pipeline.
pub fn is_marked(id: PipelineId) -> bool {
    id.0.get_version() == Some(Version::Custom)
}

impl Pipeline {
    /// Whether this RATIS/THREE pipeline has only two members.
    pub fn is_degraded(&self) -> bool {
        self.members.len() < self.wire.members.len()
    }
}

impl Container {
    /// The number of datanodes to which the container was written.
    pub fn origin_count(&self) -> usize {
        if self.pipeline.is_some_and(is_marked) {
            MEMBERS
        } else {
            self.replication.required_nodes()
        }
    }
}
