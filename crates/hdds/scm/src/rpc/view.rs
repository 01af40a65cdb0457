//! Converts SCM's state to the messages of RPC responses.

use hdds_proto::container::{DatanodeUsageInfoRequestProto, ScmListContainerRequestProto};
use hdds_proto::hdds;
use hdds_types::{ContainerId, ContainerState};
use scm_core::ledger::Container;
use scm_core::node::Node;
use scm_core::replication::Health;
use scm_core::{Core, Millis, convert};

/// The maximum number of datanodes in a most-used or least-used listing.
const USAGE_MAX: usize = 10_000;

/// Converts a datanode, with its health and volume status, to its protobuf message.
pub fn node(node: &Node, now: Millis) -> hdds::Node {
    let is_full = |volume: &&hdds::StorageReportProto| {
        !volume.failed() && volume.remaining() <= volume.free_space_to_spare()
    };
    let failed_logs = node.metadata_storage.iter().filter(|volume| volume.failed());
    let failed = |volume: &&hdds::StorageReportProto| volume.failed == Some(true);
    let failed_volumes: Vec<String> =
        node.storage.iter().filter(failed).map(|v| v.storage_location.clone()).collect();
    hdds::Node {
        node_id: (*node.details).clone(),
        node_states: vec![convert::node_health_proto(node.health).into()],
        node_operational_states: vec![convert::operational_state_proto(node.operational).into()],
        total_volume_count: Some(node.storage.len() as i32),
        healthy_volume_count: Some(node.healthy_volumes() as i32),
        failed_volumes,
        millis_since_heartbeat: Some(now.saturating_sub(node.last_heartbeat)),
        full_volumes: node
            .storage
            .iter()
            .filter(is_full)
            .map(|v| v.storage_location.clone())
            .collect(),
        failed_log_volumes: failed_logs.map(|volume| volume.storage_location.clone()).collect(),
    }
}

/// Returns the datanodes in the given health and operational states. `None` matches any state.
pub fn nodes(
    core: &Core,
    health: Option<i32>,
    operational: Option<i32>,
    now: Millis,
) -> Vec<hdds::Node> {
    core.nodes
        .iter()
        .map(|it| node(it, now))
        .filter(|node| health.is_none_or(|state| node.node_states.contains(&state)))
        .filter(|node| operational.is_none_or(|s| node.node_operational_states.contains(&s)))
        .collect()
}

/// Returns the replicas of a container, or `None` if the container is unknown.
pub fn replicas(core: &Core, id: ContainerId) -> Option<Vec<hdds::ScmContainerReplicaProto>> {
    let container = core.ledger.container(id)?;
    let replicas = container.replicas.iter().filter_map(|replica| {
        let node = core.nodes.at(replica.node)?;
        let origin = replica.origin.and_then(|origin| core.nodes.id(origin));
        Some(hdds::ScmContainerReplicaProto {
            container_id: id.0.cast_signed(),
            state: replica.state.name().to_owned(),
            datanode_details: (*node.details).clone(),
            place_of_birth: origin.unwrap_or(node.id).to_string(),
            sequence_id: replica.sequence,
            key_count: replica.keys.cast_signed(),
            bytes_used: replica.used_bytes.cast_signed(),
            replica_index: Some(replica.index.into()),
            data_checksum: Some(replica.checksum),
        })
    });
    Some(replicas.collect())
}

/// Whether a container matches the filter of a list request.
pub fn matches(container: &Container, filter: &ScmListContainerRequestProto) -> bool {
    let (kind, factor, ec) = convert::replication_proto(container.replication);
    let state = i32::from(convert::container_state_proto(container.state));
    filter.state.is_none_or(|wanted| wanted == state)
        && filter.r#type.is_none_or(|wanted| wanted == i32::from(kind))
        && filter.factor.is_none_or(|wanted| Some(wanted) == factor)
        && (filter.ec_replication_config.is_none() || filter.ec_replication_config == ec)
        && filter.suppressed.is_none_or(|wanted| wanted == container.suppressed)
}

/// Returns the disk usage of the requested datanode, or of the most or least used datanodes.
pub fn usage(
    core: &Core,
    request: &DatanodeUsageInfoRequestProto,
) -> Vec<hdds::DatanodeUsageInfoProto> {
    let named = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
    if let Some(uuid) = named(&request.uuid) {
        let node = uuid.parse().ok().and_then(|id| core.nodes.get(id));
        return node.map(|node| usage_of(core, node)).into_iter().collect();
    }
    if let Some(address) = named(&request.ipaddress) {
        let at =
            |node: &&Node| node.details.ip_address == address || node.details.host_name == address;
        return core.nodes.iter().filter(at).map(|node| usage_of(core, node)).collect();
    }
    let mut all: Vec<_> = core.nodes.iter().map(|node| usage_of(core, node)).collect();
    all.sort_by(|a, b| used_share(a).total_cmp(&used_share(b)));
    if request.most_used.unwrap_or(false) {
        all.reverse();
    }
    all.truncate(request.count.map_or(USAGE_MAX, |count| (count as usize).min(USAGE_MAX)));
    all
}

/// Builds the replication manager's report: container counts by state and health, with samples. A
/// timestamp of 0 means that no pass has completed. As in Java Ozone, the health counts omit
/// healthy and suppressed containers.
pub fn replication_report(core: &Core, samples_max: usize) -> hdds::ReplicationManagerReportProto {
    use ContainerState::{Closed, Closing, Deleted, Deleting, Open, QuasiClosed};
    let line = |key: &str, value: u64| hdds::KeyIntValue {
        key: key.to_owned(),
        value: Some(value.cast_signed()),
    };
    let mut stat: Vec<_> = [Open, Closing, QuasiClosed, Closed, Deleting, Deleted]
        .map(|state| line(state.name(), core.ledger.container_count(state)))
        .into();
    stat.push(line("RECOVERING", 0));
    let is_shown = |id: &ContainerId| {
        core.ledger.container(*id).is_some_and(|container| !container.suppressed)
    };
    let mut stat_sample = Vec::new();
    for health in Health::ALL {
        let ids = core.replication.with_health(health);
        let hidden = ids.clone().filter(|id| !is_shown(id)).count();
        stat.push(line(health.name(), (ids.len() - hidden) as u64));
        let sample = ids.filter(is_shown).take(samples_max);
        let container: Vec<_> = sample.map(|id| hdds::ContainerId { id: id.0 }).collect();
        if !container.is_empty() {
            let key = health.name().to_owned();
            stat_sample.push(hdds::KeyContainerIdList { key, container });
        }
    }
    hdds::ReplicationManagerReportProto {
        timestamp: core.replication.passed_ms().unwrap_or(0).cast_signed(),
        stat,
        stat_sample,
        sample_limit: Some(i32::try_from(samples_max).unwrap_or(i32::MAX)),
    }
}

fn used_share(info: &hdds::DatanodeUsageInfoProto) -> f64 {
    let capacity = info.capacity.unwrap_or(0);
    let remaining = info.remaining.unwrap_or(0);
    if capacity == 0 { 0.0 } else { (capacity - remaining) as f64 / capacity as f64 }
}

fn usage_of(core: &Core, node: &Node) -> hdds::DatanodeUsageInfoProto {
    let sum = |field: fn(&hdds::StorageReportProto) -> Option<u64>| {
        let total: u64 = node.storage.iter().filter_map(field).sum();
        Some(total.cast_signed())
    };
    hdds::DatanodeUsageInfoProto {
        capacity: sum(|volume| volume.capacity),
        used: sum(|volume| volume.scm_used),
        remaining: sum(|volume| volume.remaining),
        node: Some((*node.details).clone()),
        container_count: Some(node.containers.len() as i64),
        committed: sum(|volume| volume.committed),
        free_space_to_spare: sum(|volume| volume.free_space_to_spare),
        pipeline_count: Some(core.ledger.pipelines_of(node.id).count() as i64),
        reserved: sum(|volume| volume.reserved),
        fs_capacity: sum(|volume| volume.fs_capacity),
        fs_available: sum(|volume| volume.fs_available),
    }
}
