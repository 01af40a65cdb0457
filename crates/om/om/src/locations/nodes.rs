//! The health and addresses of datanodes, and how they change the locations that readers get.

use std::collections::{BTreeSet, HashMap};
use std::time::Instant;

use hdds_proto::convert;
use hdds_proto::hdds::NodeOperationalState::{Decommissioned, InMaintenance};
use hdds_proto::hdds::{self, DatanodeDetailsProto, NodeState, Pipeline, Port};
use hdds_types::DatanodeId;

/// How promising a datanode is for a reader, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Health {
    Healthy,
    /// The datanode does not respond to this OM, or has not registered with SCM.
    Suspect,
    StaleOrDead,
}

/// A datanode as SCM lists it.
#[derive(PartialEq)]
pub(super) struct Listed {
    ip: String,
    host: String,
    ports: Vec<Port>,
    is_stale_or_dead: bool,
    /// Whether the datanode is decommissioned or in maintenance. SCM has then replaced its replicas, and it may be stopped.
    is_out_of_service: bool,
}

/// The datanodes of the cluster.
#[derive(Clone, Default)]
pub(crate) struct NodeTable {
    /// Increases with every change.
    pub(super) version: u64,
    pub(super) listed: std::sync::Arc<HashMap<DatanodeId, Listed>>,
    /// When the list was requested.
    pub(super) listed_at: Option<Instant>,
    pub(super) silent: BTreeSet<DatanodeId>,
}

pub(super) fn by_id(nodes: &[hdds::Node]) -> HashMap<DatanodeId, Listed> {
    let entry = |node: &hdds::Node| {
        let DatanodeDetailsProto { ip_address: ip, host_name: host, ports, .. } =
            node.node_id.clone();
        let is_out_of_service =
            node.node_operational_states().any(|it| matches!(it, Decommissioned | InMaintenance));
        let listed =
            Listed { ip, host, ports, is_stale_or_dead: is_stale_or_dead(node), is_out_of_service };
        Some((convert::datanode_id(&node.node_id)?, listed))
    };
    nodes.iter().filter_map(entry).collect()
}

pub(super) fn is_stale_or_dead(node: &hdds::Node) -> bool {
    node.node_states().any(|state| matches!(state, NodeState::Stale | NodeState::Dead))
}

impl NodeTable {
    pub(super) fn out_of_service(&self) -> BTreeSet<DatanodeId> {
        self.listed.iter().filter(|(_, it)| it.is_out_of_service).map(|(id, _)| *id).collect()
    }

    pub(super) fn health(&self, member: &DatanodeDetailsProto) -> Health {
        let Some(id) = convert::datanode_id(member) else { return Health::Healthy };
        match self.listed.get(&id) {
            Some(listed) if listed.is_stale_or_dead => Health::StaleOrDead,
            None if !self.listed.is_empty() => Health::Suspect,
            _ if self.silent.contains(&id) => Health::Suspect,
            _ => Health::Healthy,
        }
    }

    /// Returns a pipeline that SCM reported at `reported_at` with current addresses, and healthy members first. With `may_omit`, it has
    /// no stale or dead members, provided that the healthy ones suffice for a read.
    pub(super) fn revise(
        &self,
        reported: &Pipeline,
        reported_at: Instant,
        may_omit: bool,
    ) -> Pipeline {
        let mut pipeline = reported.clone();
        if self.listed_at > Some(reported_at) {
            pipeline.members.iter_mut().for_each(|member| self.update_address(member));
        }
        let health: Vec<Health> = pipeline.members.iter().map(|it| self.health(it)).collect();
        if health.iter().all(|it| *it == Health::Healthy) {
            return pipeline;
        }
        let mut order: Vec<usize> = (0..health.len()).collect();
        order.sort_by_key(|at| health[*at]);
        let index = |at: &usize| reported.member_replica_indexes.get(*at).copied();
        let healthy = order.iter().filter(|at| health[**at] == Health::Healthy);
        let needed = reported.ec_replication_config.as_ref().map_or(1, |ec| ec.data.max(1));
        if may_omit && healthy.map(index).collect::<BTreeSet<_>>().len() >= needed as usize {
            order.retain(|at| health[*at] != Health::StaleOrDead);
        }
        // Readers that do not sort by distance begin with the leader.
        let leader =
            hdds_client::Pipeline::from_wire(reported).and_then(|it| it.leader?.parse().ok());
        let leader = reported.members.iter().position(|it| convert::datanode_id(it) == leader);
        if leader.is_some_and(|at| health[at] != Health::Healthy) {
            (pipeline.leader_id, pipeline.leader_id128, pipeline.leader_datanode_id) =
                (None, None, None);
        }
        pipeline.members = order.iter().map(|at| pipeline.members[*at].clone()).collect();
        pipeline.member_replica_indexes = order.iter().filter_map(index).collect();
        pipeline.member_orders.clear();
        pipeline
    }

    fn update_address(&self, member: &mut DatanodeDetailsProto) {
        let Some(listed) = convert::datanode_id(member).and_then(|id| self.listed.get(&id)) else {
            return;
        };
        member.ip_address.clone_from(&listed.ip);
        member.host_name.clone_from(&listed.host);
        for port in &mut member.ports {
            let current = listed.ports.iter().find(|it| it.name == port.name);
            port.value = current.map_or(port.value, |it| it.value);
        }
    }
}
