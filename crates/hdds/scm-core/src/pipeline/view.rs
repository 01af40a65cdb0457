//! Builds the pipeline messages that SCM returns to clients.

use hdds_proto::hdds::{self, DatanodeDetailsProto};
use hdds_types::{PipelineId, ReplicationConfig};

use crate::ledger::{Container, Pipeline};
use crate::{Core, Millis, convert};

/// The datanode ports that readers and writers need. The others are omitted to keep responses
/// small.
const IO_PORTS: [&str; 3] = ["STANDALONE", "RATIS", "RATIS_DATASTREAM"];

impl Core {
    /// Encodes a pipeline for clients, with its members' current addresses.
    pub fn pipeline_view(&self, pipeline: &Pipeline) -> hdds::Pipeline {
        self.view_with(pipeline, DatanodeDetailsProto::clone)
    }

    /// Encodes a pipeline for readers and writers, with its members' current addresses and only
    /// their data ports.
    pub fn pipeline_view_for_io(&self, pipeline: &Pipeline) -> hdds::Pipeline {
        self.view_with(pipeline, |details| {
            let is_io = |port: &&hdds::Port| IO_PORTS.contains(&port.name.as_str());
            let ports = details.ports.iter().filter(is_io).cloned().collect();
            DatanodeDetailsProto {
                ports,
                uuid: details.uuid.clone(),
                ip_address: details.ip_address.clone(),
                host_name: details.host_name.clone(),
                cert_serial_id: details.cert_serial_id.clone(),
                network_name: details.network_name.clone(),
                network_location: details.network_location.clone(),
                ..*details
            }
        })
    }

    fn view_with(
        &self,
        pipeline: &Pipeline,
        copy: fn(&DatanodeDetailsProto) -> DatanodeDetailsProto,
    ) -> hdds::Pipeline {
        let mut view = pipeline.without_members();
        view.member_replica_indexes.truncate(pipeline.members.len());
        let known = pipeline.members.iter().zip(&pipeline.wire.members);
        view.members = known
            .map(|(id, then)| copy(self.nodes.details(*id).map_or(then, |details| &**details)))
            .collect();
        view
    }

    /// Builds a temporary pipeline over a container's replicas, for reading the container
    /// (`RatisPipelineProvider.createForRead`).
    pub fn read_pipeline(&mut self, container: &Container, now: Millis) -> hdds::Pipeline {
        let id = PipelineId(self.rng.uuid());
        let mut copies: Vec<_> = container
            .replicas
            .iter()
            .filter_map(|replica| Some((replica, self.nodes.at(replica.node)?)))
            .collect();
        if matches!(container.replication, ReplicationConfig::Ec(_)) {
            copies.retain(|(_, node)| node.health != hdds_types::NodeHealth::Dead);
        }
        // Replicas that are behind or in doubt stay listed, since one may hold the last instance of
        // a block.
        copies.sort_by_key(|(replica, node)| {
            let is_behind = replica.is_settled() && replica.last_sequence() < container.sequence;
            (node.health, is_behind, node.operational, replica.index)
        });
        let (kind, factor, ec) = convert::replication_proto(container.replication);
        hdds::Pipeline {
            members: copies.iter().map(|(_, node)| (*node.details).clone()).collect(),
            state: Some(hdds::PipelineState::PipelineAllocated.into()),
            r#type: Some(kind.into()),
            factor,
            id: convert::pipeline_id_proto(id),
            leader_id: Some(String::new()),
            creation_time_stamp: Some(self.ledger.wall(now)),
            member_replica_indexes: copies.iter().map(|(r, _)| u32::from(r.index)).collect(),
            ec_replication_config: ec,
            ..hdds::Pipeline::default()
        }
    }
}
