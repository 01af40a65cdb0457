//! Calls of Java Ozone's Recon below `/api/v1`, from live state (`ClusterStateEndpoint`, `NodeEndpoint`, `PipelineEndpoint`,
//! `ContainerEndpoint`). A field that only Recon's own database could fill is left out.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_status::Storage;
use futures_util::future::try_join;
use futures_util::{StreamExt, TryStreamExt, stream};
use hdds_client::scm::ScmClient;
use hdds_proto::hdds::{DatanodeDetailsProto, DatanodeUsageInfoProto, Pipeline};
use hdds_types::ContainerId;
use ozone_http::axum::Router;
use ozone_http::axum::extract::{Path, State};
use ozone_http::axum::http::Uri;
use ozone_http::axum::routing::get;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::inventory::{self, Replication, ask};
use crate::reply::{self, Failure, Reply, parameter};

const DEFAULT_LIMIT: usize = 1_000;
const LOOKUPS_MAX: usize = 16;
/// Recon's states. Each is a part of the names of SCM's health states; the first that fits counts.
const UNHEALTHY: [&str; 4] = ["MISSING", "UNDER_REPLICATED", "OVER_REPLICATED", "MIS_REPLICATED"];

pub fn routes() -> Router<Arc<Cluster>> {
    Router::new()
        .route("/clusterState", get(cluster_state))
        .route("/datanodes", get(datanodes))
        .route("/pipelines", get(pipelines))
        .route("/containers/unhealthy", get(unhealthy))
        .route("/containers/unhealthy/{state}", get(unhealthy))
}

async fn cluster_state(State(cluster): State<Arc<Cluster>>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    let (storage, inventory) = snapshot.block_layer()?;
    let count = |state: &str| storage.containers.get(state).copied().unwrap_or_default();
    let existing = ["OPEN", "CLOSING", "QUASI_CLOSED", "CLOSED", "DELETING"].map(count);
    let healthy = storage.datanodes.iter().filter(|node| node.health.starts_with("HEALTHY"));
    let om = snapshot.om_metrics.as_ref();
    Ok(reply::json(&json!({
        "pipelines": inventory.pipelines.len(),
        "totalDatanodes": storage.datanodes.len(),
        "healthyDatanodes": healthy.count(),
        "storageReport": storage_report(&inventory.usage.values().collect::<Vec<_>>()),
        "containers": existing.iter().sum::<u64>(),
        "missingContainers": count_unhealthy(storage, "MISSING"),
        "openContainers": count("OPEN"),
        "deletedContainers": count("DELETED"),
        "keys": om.map(|it| it.keys),
    })))
}

fn storage_report(nodes: &[&DatanodeUsageInfoProto]) -> Value {
    let sum = |of: fn(&DatanodeUsageInfoProto) -> i64| {
        nodes.iter().map(|node| of(node)).fold(0, i64::saturating_add)
    };
    json!({
        "capacity": sum(|it| it.capacity()),
        "used": sum(|it| it.used()),
        "remaining": sum(|it| it.remaining()),
        "committed": sum(|it| it.committed()),
        "minimumFreeSpace": sum(|it| it.free_space_to_spare()),
        "reserved": sum(|it| it.reserved()),
        "filesystemCapacity": sum(|it| it.fs_capacity()),
        "filesystemUsed": sum(|it| it.fs_capacity().saturating_sub(it.fs_available())),
        "filesystemAvailable": sum(|it| it.fs_available()),
    })
}

async fn datanodes(State(cluster): State<Arc<Cluster>>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    let (storage, inventory) = snapshot.block_layer()?;
    let mut memberships = inventory.memberships();
    let datanodes = storage.datanodes.iter().map(|node| {
        let usage = inventory.usage.get(&node.id);
        let own = memberships.remove(node.id.as_str()).unwrap_or_default();
        let led = own.iter().filter(|it| inventory::leader(it) == Some(&node.id));
        let silence_ms = node.seconds_since_heartbeat.map(|it| it.saturating_mul(1_000));
        json!({
            "uuid": node.id,
            "hostname": node.host,
            "state": node.health,
            "opState": node.operational_state,
            "lastHeartbeat": silence_ms.map(|it| snapshot.time_ms.saturating_sub(it)),
            "storageReport": storage_report(usage.as_slice()),
            "pipelines": own.iter().map(|it| brief(it, "pipelineID")).collect::<Vec<_>>(),
            "containers": usage.and_then(|it| it.container_count),
            "leaderCount": led.count(),
            "networkLocation": node.rack,
        })
    });
    let datanodes: Vec<_> = datanodes.collect();
    Ok(reply::json(&json!({ "totalCount": datanodes.len(), "datanodes": datanodes })))
}

/// Recon spells the name of the id in two ways.
fn brief(pipeline: &Pipeline, id_name: &str) -> Value {
    let replication = Replication::of_pipeline(pipeline);
    let leader = pipeline.members.iter().find(|it| inventory::leader(pipeline) == Some(it.uuid()));
    json!({
        id_name: inventory::pipeline_id(&pipeline.id),
        "replicationType": replication.kind,
        "replicationFactor": replication.factor,
        "leaderNode": leader.map(|node| &node.host_name),
    })
}

async fn pipelines(State(cluster): State<Arc<Cluster>>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    let (_, inventory) = snapshot.block_layer()?;
    let pipelines = inventory.pipelines.iter().map(|pipeline| {
        let mut value = brief(pipeline, "pipelineId");
        let age = pipeline.creation_time_stamp.map(|it| snapshot.time_ms.saturating_sub(it));
        value["status"] = inventory::pipeline_state(pipeline).into();
        value["duration"] = age.into();
        value["datanodes"] = pipeline.members.iter().map(details).collect();
        value
    });
    let pipelines: Vec<_> = pipelines.collect();
    Ok(reply::json(&json!({ "totalCount": pipelines.len(), "pipelines": pipelines })))
}

fn details(node: &DatanodeDetailsProto) -> Value {
    let ports = node.ports.iter().map(|port| json!({ "name": port.name, "value": port.value }));
    json!({
        "uuidString": node.uuid(),
        "hostName": node.host_name,
        "ipAddress": node.ip_address,
        "ports": ports.collect::<Vec<_>>(),
        "persistedOpState": node.persisted_op_state().as_str_name(),
        "networkLocation": node.network_location,
    })
}

fn recon_state(health: &str) -> Option<&'static str> {
    UNHEALTHY.into_iter().find(|state| health.contains(state))
}

fn count_unhealthy(storage: &Storage, state: &str) -> u64 {
    let counts = storage.containers.iter().filter(|(health, _)| recon_state(health) == Some(state));
    counts.map(|(_, count)| count).sum()
}

/// The counts are complete; the list has the samples of SCM's report.
async fn unhealthy(
    State(cluster): State<Arc<Cluster>>,
    wanted: Option<Path<String>>,
    uri: Uri,
) -> Reply {
    let wanted = wanted.map(|Path(state)| state);
    if let Some(other) = wanted.as_deref().filter(|state| !UNHEALTHY.contains(state)) {
        let known = UNHEALTHY.join(", ");
        return Err(Failure::bad_request(format!("state must be one of {known}, got {other}")));
    }
    let limit = parameter(&uri, "limit")?.unwrap_or(DEFAULT_LIMIT);
    let after: u64 = parameter(&uri, "minContainerId")?.unwrap_or(0);
    let before = parameter(&uri, "maxContainerId")?.filter(|id| *id > 0).unwrap_or(u64::MAX);
    let snapshot = cluster.snapshot().await?;
    let (storage, inventory) = snapshot.block_layer()?;

    let mut found = BTreeMap::new();
    for (health, ids) in &storage.container_samples {
        let state = recon_state(health).filter(|it| wanted.as_deref().is_none_or(|w| w == *it));
        let ids = ids.iter().filter(|id| after < **id && **id < before);
        found.extend(ids.filter_map(|id| Some((*id, state?))));
    }
    let lookups = found.into_iter().take(limit);
    let lookups: Vec<_> = lookups.map(|(id, state)| look_up(&inventory.scm, id, state)).collect();
    let containers: Vec<Value> = stream::iter(lookups).buffered(LOOKUPS_MAX).try_collect().await?;
    let id_of = |it: Option<&Value>| it.map_or(json!(0), |it| it["containerID"].clone());
    Ok(reply::json(&json!({
        "missingCount": count_unhealthy(storage, "MISSING"),
        "underReplicatedCount": count_unhealthy(storage, "UNDER_REPLICATED"),
        "overReplicatedCount": count_unhealthy(storage, "OVER_REPLICATED"),
        "misReplicatedCount": count_unhealthy(storage, "MIS_REPLICATED"),
        "firstKey": id_of(containers.first()),
        "lastKey": id_of(containers.last()),
        "containers": containers,
    })))
}

async fn look_up(scm: &ScmClient, id: u64, state: &'static str) -> anyhow::Result<Value> {
    let calls =
        try_join(scm.get_container(ContainerId(id)), scm.get_container_replicas(ContainerId(id)));
    let (container, replicas) = ask("get an unhealthy container", calls).await?;
    let expected = i64::from(Replication::of_container(&container).replicas);
    let actual = replicas.iter().filter(|replica| replica.state != "UNHEALTHY").count() as i64;
    let replicas = replicas.iter().map(|replica| {
        json!({
            "containerId": id,
            "datanodeUuid": replica.datanode_details.uuid(),
            "datanodeHost": replica.datanode_details.host_name,
            "lastBcsId": replica.sequence_id,
            "state": replica.state,
            "dataChecksum": replica.data_checksum,
        })
    });
    Ok(json!({
        "containerID": id,
        "containerState": state,
        "expectedReplicaCount": expected,
        "actualReplicaCount": actual,
        "replicaDeltaCount": expected - actual,
        "keys": container.number_of_keys,
        "pipelineID": container.pipeline_id.as_ref().and_then(inventory::pipeline_id),
        "replicas": replicas.collect::<Vec<_>>(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_combined_health_state_counts_once_as_its_worst_part() {
        for (health, state) in [
            ("MISSING_UNDER_REPLICATED", Some("MISSING")),
            ("QUASI_CLOSED_STUCK_UNDER_REPLICATED", Some("UNDER_REPLICATED")),
            ("MIS_REPLICATED", Some("MIS_REPLICATED")),
            ("CLOSED", None),
        ] {
            assert_eq!(recon_state(health), state, "{health}");
        }
    }
}
