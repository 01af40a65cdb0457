//! The cluster, its datanodes and its pipelines (`ClusterStateEndpoint`, `NodeEndpoint`, `PipelineEndpoint`, `TaskStatusService`).

use std::collections::HashMap;
use std::sync::Arc;

use hdds_client::addresses::{om_services, scm_service};
use hdds_proto::hdds::{DatanodeDetailsProto, DatanodeUsageInfoProto, LifeCycleState, Pipeline};
use ozone_client::usage::UsageQuery;
use ozone_http::axum::extract::State;
use ozone_http::axum::http::Uri;
use serde_json::{Value, json};

use super::containers::count_unhealthy;
use crate::cluster::{Cluster, leader};
use crate::inventory::{self, Inventory, Replication};
use crate::manager;
use crate::reply::{self, Failure, Reply, required};

pub async fn state(State(cluster): State<Arc<Cluster>>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    let (storage, inventory) = snapshot.block_layer()?;
    let count = |state: &str| storage.containers.get(state).copied().unwrap_or_default();
    let existing = ["OPEN", "CLOSING", "QUASI_CLOSED", "CLOSED", "DELETING"].map(count);
    let healthy = storage.datanodes.iter().filter(|node| node.health.starts_with("HEALTHY"));
    let (om, conf) = (snapshot.om_metrics.as_ref(), &cluster.conf);
    let (mut catalog, mut usage) = (None, None);
    if leader(&snapshot.report.members.ozone_managers).is_some() {
        catalog = cluster.manager.catalog().await.ok();
        usage = manager::ask(cluster.manager.own()?.usage(&UsageQuery::new("/"))).await.ok();
    }
    let keys = usage.filter(|it| !it.is_partial).map(|it| it.totals.files);
    let om_service = conf.get("ozone.om.internal.service.id").ok().flatten();
    Ok(reply::json(&json!({
        "pipelines": inventory.pipelines.len(),
        "totalDatanodes": storage.datanodes.len(),
        "healthyDatanodes": healthy.count(),
        "storageReport": storage_report(&inventory.usage.values().collect::<Vec<_>>()),
        "containers": existing.iter().sum::<u64>(),
        "missingContainers": count_unhealthy(storage, "MISSING"),
        "openContainers": count("OPEN"),
        "deletedContainers": count("DELETED"),
        "volumes": catalog.as_ref().map(|it| it.volumes.len()),
        "buckets": catalog.as_ref().map(|it| it.buckets.len()),
        "keys": keys.or(om.map(|it| it.keys)),
        "omServiceId": om_service.or_else(|| om_services(conf).ok()?.into_iter().next()),
        "scmServiceId": scm_service(conf).ok().flatten(),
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

pub async fn datanodes(State(cluster): State<Arc<Cluster>>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    let (storage, inventory) = snapshot.block_layer()?;
    let open_in = open_containers(inventory).await?;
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
            "openContainers": own.iter().map(|it| open_in(it)).sum::<u64>(),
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

pub async fn pipelines(State(cluster): State<Arc<Cluster>>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    let (_, inventory) = snapshot.block_layer()?;
    let open_in = open_containers(inventory).await?;
    let pipelines = inventory.pipelines.iter().map(|pipeline| {
        let mut value = brief(pipeline, "pipelineId");
        let age = pipeline.creation_time_stamp.map(|it| snapshot.time_ms.saturating_sub(it));
        value["status"] = inventory::pipeline_state(pipeline).into();
        value["containers"] = open_in(pipeline).into();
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

pub async fn pending_deletion(State(cluster): State<Arc<Cluster>>, uri: Uri) -> Reply {
    Ok(reply::json(&match required(&uri, "component")?.as_str() {
        "om" => json!({ "totalSize": cluster.manager.catalog().await?.pending_deletion().1 }),
        "scm" => {
            let pending = cluster.snapshot().await?.block_layer()?.1.deletions.unwrap_or_default();
            json!({
                "totalBlocksize": pending.total_block_size(),
                "totalReplicatedBlockSize": pending.total_block_replicated_size(),
                "totalBlocksCount": pending.total_block_count(),
            })
        }
        other => {
            return Err(Failure::bad_request(format!("component must be om or scm, got {other}")));
        }
    }))
}

/// The console runs no tasks. It reports, under the names of those that monitors watch, whether their results are available.
pub async fn tasks(State(cluster): State<Arc<Cluster>>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    let om = leader(&snapshot.report.members.ozone_managers);
    let (has_om, applied) = (om.is_some(), om.and_then(|om| om.readiness.as_ref()?.applied_index));
    let (client, root) = (cluster.manager.own()?, UsageQuery::new("/"));
    let has_sizes = has_om && manager::ask(client.usage(&root)).await.is_ok();
    let tasks = [
        ("OmDeltaRequest", has_om),
        ("NSSummaryTask", has_sizes),
        ("ContainerKeyMapperTaskFSO", has_sizes),
        ("ContainerKeyMapperTaskOBS", has_sizes),
        ("ContainerHealthTask", snapshot.block_layer().is_ok()),
    ];
    let tasks = tasks.into_iter().map(|(name, is_available)| {
        json!({
            "taskName": name,
            "lastUpdatedTimestamp": if is_available { snapshot.time_ms } else { 0 },
            "lastUpdatedSeqNumber": applied.filter(|_| is_available).unwrap_or(0),
            "lastTaskRunStatus": if is_available { 0 } else { -1 },
            "isCurrentTaskRunning": 0,
        })
    });
    Ok(reply::json(&tasks.collect()))
}

pub async fn is_synchronized(State(cluster): State<Arc<Cluster>>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    Ok(reply::json(&leader(&snapshot.report.members.ozone_managers).is_some().into()))
}

/// The number of open containers in a pipeline.
async fn open_containers(
    inventory: &Inventory,
) -> anyhow::Result<impl Fn(&Pipeline) -> u64 + use<>> {
    let mut counts = HashMap::<_, u64>::new();
    let walk = inventory.walk_containers(Some(LifeCycleState::Open), 0, |container| {
        *counts
            .entry(container.pipeline_id.as_ref().and_then(inventory::pipeline_id))
            .or_default() += 1;
        true
    });
    walk.await?;
    Ok(move |pipeline: &Pipeline| {
        counts.get(&inventory::pipeline_id(&pipeline.id)).copied().unwrap_or_default()
    })
}
