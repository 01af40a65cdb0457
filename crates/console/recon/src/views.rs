//! The JSON that the pages read, below `/console`. It changes with them; `assets/types.d.ts` has its types.

use std::sync::Arc;

use cluster_status::{Datanode, Storage};
use futures_util::future::{join, join3};
use hdds_client::scm::location::ContainerFilter;
use hdds_proto::hdds::{ContainerInfoProto, LifeCycleState, Pipeline};
use hdds_types::ContainerId;
use ozone_daemon::now_ms;
use ozone_http::axum::Router;
use ozone_http::axum::extract::{Path, State};
use ozone_http::axum::http::{StatusCode, Uri};
use ozone_http::axum::routing::get;
use serde_json::{Value, json};

use crate::beans::Disk;
use crate::cluster::Cluster;
use crate::inventory::{self, Inventory, Replication, ask};
use crate::local::LocalDatanodes;
use crate::reply::{self, Failure, Reply, parameter};

const CONTAINERS_PER_PAGE: u32 = 50;

pub fn routes() -> Router<Arc<Cluster>> {
    Router::new()
        .route("/cluster", get(cluster))
        .route("/traffic", get(traffic))
        .route("/datanodes/{id}", get(datanode))
        .route("/disks", get(disks))
        .route("/pipelines", get(pipelines))
        .route("/containers", get(containers))
        .route("/containers/{id}", get(container))
}

async fn cluster(State(cluster): State<Arc<Cluster>>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    let report = &snapshot.report;
    let storage = snapshot
        .block_layer()
        .map(|(storage, inventory)| of_storage(storage, inventory, &cluster.local));
    Ok(reply::json(&json!({
        "timeMs": snapshot.time_ms,
        "version": env!("CARGO_PKG_VERSION"),
        "status": report.status,
        "problems": report.problems,
        "notDiagnosed": report.not_diagnosed.len(),
        "ozoneManagers": report.members.ozone_managers,
        "scms": report.members.scms,
        "archive": report.archive,
        "recoveryPoints": report.recovery_points,
        "gateways": report.gateways,
        "keys": snapshot.om_metrics.as_ref().map(|it| it.keys),
        "forecast": cluster.growth.lock().forecast(),
        "storage": storage.as_ref().ok(),
        "storageError": storage.as_ref().err().map(|failure| &failure.1),
    })))
}

fn of_storage(storage: &Storage, inventory: &Inventory, local: &LocalDatanodes) -> Value {
    let datanodes: Vec<_> =
        storage.datanodes.iter().map(|it| of_datanode(it, inventory, local)).collect();
    let (mut containers, mut samples) =
        (storage.containers.clone(), storage.container_samples.clone());
    if let Some(found) = storage.availability.as_ref().filter(|it| it.unreadable_containers > 0) {
        containers.insert("UNREADABLE".to_owned(), found.unreadable_containers);
        samples.insert("UNREADABLE".to_owned(), found.unreadable_samples.clone());
    }
    json!({
        "datanodes": datanodes,
        "capacityBytes": local.total(inventory.usage.values().map(|it| it.capacity())),
        "usedBytes": storage.used_bytes,
        "remainingBytes": local.total(inventory.usage.values().map(|it| it.remaining())),
        "pendingDeletionBytes": inventory.deletions.as_ref().map(|it| it.total_block_replicated_size()),
        "containers": containers,
        "containerSamples": samples,
        "recovery": storage.recovery,
    })
}

fn of_datanode(node: &Datanode, inventory: &Inventory, local: &LocalDatanodes) -> Value {
    let usage = inventory.usage.get(&node.id);
    json!({
        "id": node.id,
        "name": local.name(node),
        "host": node.host,
        "address": node.http.as_ref().map(ToString::to_string),
        "rack": node.rack,
        "health": node.health,
        "operationalState": node.operational_state,
        "isSilent": node.is_silent,
        "secondsSinceHeartbeat": node.seconds_since_heartbeat,
        "failedVolumes": node.failed_volumes,
        "capacityBytes": usage.map_or(0, |it| it.capacity()),
        "usedBytes": usage.map_or(0, |it| it.used()),
        "remainingBytes": usage.map_or(0, |it| it.remaining()),
        "containers": usage.and_then(|it| it.container_count),
    })
}

async fn traffic(State(cluster): State<Arc<Cluster>>, uri: Uri) -> Reply {
    let minutes: u16 = parameter(&uri, "minutes")?.unwrap_or(15);
    let now_ms = now_ms();
    let [points, s3_points] = [&cluster.traffic, &cluster.s3_traffic]
        .map(|history| history.lock().points(now_ms, u64::from(minutes) * 60_000));
    Ok(reply::json(&json!({ "timeMs": now_ms, "points": points, "s3Points": s3_points })))
}

async fn datanode(State(cluster): State<Arc<Cluster>>, Path(id): Path<String>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    let (storage, inventory) = snapshot.block_layer()?;
    let Some(node) = storage.datanodes.iter().find(|node| node.id == id) else {
        return Err(Failure(StatusCode::NOT_FOUND, format!("datanode {id} not found")));
    };
    let subject = format!("datanode,id={}", node.id);
    let (disks, explanation) =
        join(Disk::fetch(&cluster.http, node), inventory.explain(&subject)).await;
    let own = inventory.memberships().remove(id.as_str()).unwrap_or_default();
    Ok(reply::json(&json!({
        "datanode": of_datanode(node, inventory, &cluster.local),
        "disks": disks.as_ref().ok(),
        "disksError": disks.as_ref().err().map(|error| format!("{error:#}")),
        "pipelines": own.into_iter().map(of_pipeline).collect::<Vec<_>>(),
        "explanation": explanation,
    })))
}

async fn disks(State(cluster): State<Arc<Cluster>>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    let (storage, _) = snapshot.block_layer()?;
    Ok(reply::json(&json!(cluster.disks(&storage.datanodes).await)))
}

async fn pipelines(State(cluster): State<Arc<Cluster>>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    let (_, inventory) = snapshot.block_layer()?;
    let explanation = inventory.explain("pipelines").await;
    let pipelines: Vec<_> = inventory.pipelines.iter().map(of_pipeline).collect();
    Ok(reply::json(&json!({ "pipelines": pipelines, "explanation": explanation })))
}

fn of_pipeline(pipeline: &Pipeline) -> Value {
    json!({
        "id": inventory::pipeline_id(&pipeline.id).unwrap_or_default(),
        "state": inventory::pipeline_state(pipeline),
        "replication": Replication::of_pipeline(pipeline).to_string(),
        "members": pipeline.members.iter().map(|member| member.uuid()).collect::<Vec<_>>(),
        "leader": inventory::leader(pipeline),
        "createdMs": pipeline.creation_time_stamp,
    })
}

async fn containers(State(cluster): State<Arc<Cluster>>, uri: Uri) -> Reply {
    let start = ContainerId(parameter(&uri, "start")?.unwrap_or(0));
    let state = parameter::<String>(&uri, "state")?.map(|name| {
        let invalid = || Failure::bad_request(format!("invalid value of state: {name}"));
        LifeCycleState::from_str_name(&name).ok_or_else(invalid)
    });
    let filter = ContainerFilter { state: state.transpose()?, ..ContainerFilter::default() };
    let snapshot = cluster.snapshot().await?;
    let (_, Inventory { scm, .. }) = snapshot.block_layer()?;
    let listing = scm.list_containers(start, CONTAINERS_PER_PAGE + 1, &filter);
    let (mut found, _) = ask("list containers", listing).await?;
    let next = found.get(CONTAINERS_PER_PAGE as usize).map(|it| it.container_id.to_string());
    found.truncate(CONTAINERS_PER_PAGE as usize);
    let found: Vec<_> = found.iter().map(of_container).collect();
    Ok(reply::json(&json!({ "containers": found, "next": next })))
}

/// Ids are strings, because JavaScript's numbers have 53 bits.
fn of_container(container: &ContainerInfoProto) -> Value {
    let replication = Replication::of_container(container);
    json!({
        "id": container.container_id.to_string(),
        "state": container.state().as_str_name(),
        "replication": replication.to_string(),
        "expectedReplicas": replication.replicas,
        "usedBytes": container.used_bytes,
        "blocks": container.number_of_keys,
        "stateSinceMs": container.state_enter_time,
    })
}

async fn container(State(cluster): State<Arc<Cluster>>, Path(id): Path<u64>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    let (_, inventory) = snapshot.block_layer()?;
    let subject = format!("container,id={id}");
    let (container, replicas, explanation) = join3(
        ask("get the container", inventory.scm.get_container(ContainerId(id))),
        ask("list the replicas", inventory.scm.get_container_replicas(ContainerId(id))),
        inventory.explain(&subject),
    )
    .await;
    let container = of_container(&container?);
    let replicas = replicas?.into_iter().map(|replica| {
        json!({
            "datanode": replica.datanode_details.uuid(),
            "state": replica.state,
            "index": replica.replica_index.filter(|index| *index > 0),
            "usedBytes": replica.bytes_used,
            "blocks": replica.key_count,
            "sequenceId": replica.sequence_id.to_string(),
        })
    });
    let replicas: Vec<_> = replicas.collect();
    let view = json!({ "container": container, "replicas": replicas, "explanation": explanation });
    Ok(reply::json(&view))
}
