//! Containers, their health and their keys (`ContainerEndpoint`).

use std::collections::BTreeMap;
use std::sync::Arc;

use chrono::{DateTime, SecondsFormat};
use cluster_status::Storage;
use futures_util::future::{join, try_join};
use futures_util::{StreamExt, TryStreamExt, stream};
use hdds_proto::hdds::{LifeCycleState, ScmContainerReplicaProto};
use hdds_types::ContainerId;
use ozone_client::usage::CONTAINER_KEYS_MAX;
use ozone_http::axum::Extension;
use ozone_http::axum::extract::{Path, State};
use ozone_http::axum::http::Uri;
use serde_json::{Value, json};

use super::limit;
use crate::access::Visitor;
use crate::cluster::Cluster;
use crate::inventory::{self, Inventory, Replication, ask};
use crate::reply::{self, Failure, Reply, parameter};

const LOOKUPS_MAX: usize = 16;
/// Recon's states. Each is a part of the names of SCM's health states; the first that fits counts.
const UNHEALTHY: [&str; 4] = ["MISSING", "UNDER_REPLICATED", "OVER_REPLICATED", "MIS_REPLICATED"];
/// The upper bound of Recon's first bin.
const SMALLEST_BIN_BYTES: u64 = 512 << 20;

pub async fn list(State(cluster): State<Arc<Cluster>>, uri: Uri) -> Reply {
    let (mut last, limit) = (parameter(&uri, "prevKey")?.unwrap_or(0), limit(&uri)?);
    let (snapshot, mut found) = (cluster.snapshot().await?, Vec::new());
    let walk = snapshot.block_layer()?.1.walk_containers(None, last, |container| {
        if found.len() < limit && container.state() != LifeCycleState::Deleted {
            last = container.container_id.cast_unsigned();
            found.push(json!({ "ContainerID": last, "NumberOfKeys": container.number_of_keys }));
        }
        found.len() < limit
    });
    walk.await?;
    let data = json!({ "totalCount": found.len(), "prevKey": last, "containers": found });
    Ok(reply::json(&json!({ "data": data })))
}

pub async fn by_size(State(cluster): State<Arc<Cluster>>) -> Reply {
    let (snapshot, mut bins) = (cluster.snapshot().await?, BTreeMap::<u64, u64>::new());
    let walk = snapshot.block_layer()?.1.walk_containers(None, 0, |container| {
        if container.state() != LifeCycleState::Deleted {
            let bound = container.used_bytes.max(SMALLEST_BIN_BYTES).checked_next_power_of_two();
            *bins.entry(bound.unwrap_or(u64::MAX)).or_default() += 1;
        }
        true
    });
    walk.await?;
    let rows = bins.iter().map(|(size, count)| json!({ "containerSize": size, "count": count }));
    Ok(reply::json(&rows.collect()))
}

pub async fn keys(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    Path(id): Path<i64>,
    uri: Uri,
) -> Reply {
    let after = &parameter::<String>(&uri, "prevKey")?;
    let limit = (limit(&uri)? as u32).clamp(1, CONTAINER_KEYS_MAX);
    let page = cluster
        .manager
        .as_administrator(&visitor, |client| async move {
            client.container_keys(id, after.as_deref(), limit).await
        })
        .await?;
    let time = |ms: u64| {
        let time = DateTime::from_timestamp_millis(ms.cast_signed());
        time.map(|it| it.to_rfc3339_opts(SecondsFormat::Millis, true))
    };
    let keys = page.keys.iter().map(|key| {
        let blocks = key.blocks.iter().map(|block| json!({ "containerID": id, "localID": block }));
        json!({
            "Volume": key.volume,
            "Bucket": key.bucket,
            "Key": key.key,
            "CompletePath": format!("{}/{}/{}", key.volume, key.bucket, key.key),
            "DataSize": key.size,
            "Versions": [0],
            "Blocks": { "0": blocks.collect::<Value>() },
            "CreationTime": time(key.creation_time),
            "ModificationTime": time(key.modification_time),
        })
    });
    let (keys, last): (Vec<_>, _) = (keys.collect(), page.next.as_deref().unwrap_or_default());
    Ok(reply::json(&json!({ "totalCount": keys.len(), "keys": keys, "lastKey": last })))
}

pub async fn replicas(State(cluster): State<Arc<Cluster>>, Path(id): Path<u64>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    let replicas = snapshot.block_layer()?.1.scm.get_container_replicas(ContainerId(id));
    Ok(reply::json(&ask("list the replicas", replicas).await?.iter().map(of_replica).collect()))
}

fn of_replica(replica: &ScmContainerReplicaProto) -> Value {
    json!({
        "containerId": replica.container_id,
        "datanodeUuid": replica.datanode_details.uuid(),
        "datanodeHost": replica.datanode_details.host_name,
        "lastBcsId": replica.sequence_id,
        "state": replica.state,
        "dataChecksum": replica.data_checksum,
    })
}

pub async fn missing(State(cluster): State<Arc<Cluster>>, uri: Uri) -> Reply {
    let all = report(&cluster, Some("MISSING".to_owned()), &uri).await?;
    Ok(reply::json(&json!({ "totalCount": all["missingCount"], "containers": all["containers"] })))
}

pub async fn unhealthy(
    State(cluster): State<Arc<Cluster>>,
    wanted: Option<Path<String>>,
    uri: Uri,
) -> Reply {
    Ok(reply::json(&report(&cluster, wanted.map(|Path(state)| state), &uri).await?))
}

fn recon_state(health: &str) -> Option<&'static str> {
    UNHEALTHY.into_iter().find(|state| health.contains(state))
}

pub fn count_unhealthy(storage: &Storage, state: &str) -> u64 {
    let counts = storage.containers.iter().filter(|(health, _)| recon_state(health) == Some(state));
    counts.map(|(_, count)| count).sum()
}

/// The counts are complete; the list has the samples of SCM's report.
async fn report(
    cluster: &Arc<Cluster>,
    wanted: Option<String>,
    uri: &Uri,
) -> Result<Value, Failure> {
    if let Some(other) = wanted.as_deref().filter(|state| !UNHEALTHY.contains(state)) {
        let known = UNHEALTHY.join(", ");
        return Err(Failure::bad_request(format!("state must be one of {known}, got {other}")));
    }
    let limit = limit(uri)?;
    let after: u64 = parameter(uri, "minContainerId")?.unwrap_or(0);
    let before = parameter(uri, "maxContainerId")?.filter(|id| *id > 0).unwrap_or(u64::MAX);
    let snapshot = cluster.snapshot().await?;
    let (storage, inventory) = snapshot.block_layer()?;

    let mut found = BTreeMap::new();
    for (health, ids) in &storage.container_samples {
        let state =
            recon_state(health).filter(|state| wanted.as_deref().is_none_or(|w| w == *state));
        let ids = ids.iter().filter(|id| after < **id && **id < before);
        found.extend(ids.filter_map(|id| Some((*id, state?))));
    }
    let lookups = found.into_iter().take(limit);
    let lookups: Vec<_> = lookups.map(|(id, state)| look_up(inventory, id, state)).collect();
    let containers: Vec<Value> = stream::iter(lookups).buffered(LOOKUPS_MAX).try_collect().await?;
    let id_of = |container: Option<&Value>| {
        container.map_or(json!(0), |container| container["containerID"].clone())
    };
    Ok(json!({
        "missingCount": count_unhealthy(storage, "MISSING"),
        "underReplicatedCount": count_unhealthy(storage, "UNDER_REPLICATED"),
        "overReplicatedCount": count_unhealthy(storage, "OVER_REPLICATED"),
        "misReplicatedCount": count_unhealthy(storage, "MIS_REPLICATED"),
        "firstKey": id_of(containers.first()),
        "lastKey": id_of(containers.last()),
        "containers": containers,
    }))
}

async fn look_up(inventory: &Inventory, id: u64, state: &'static str) -> anyhow::Result<Value> {
    let (scm, subject) = (&inventory.scm, format!("container,id={id}"));
    let calls =
        try_join(scm.get_container(ContainerId(id)), scm.get_container_replicas(ContainerId(id)));
    let (found, reason) =
        join(ask("get an unhealthy container", calls), inventory.explain(&subject)).await;
    let (container, replicas) = found?;
    let expected = i64::from(Replication::of_container(&container).replicas);
    let actual = replicas.iter().filter(|replica| replica.state != "UNHEALTHY").count() as i64;
    Ok(json!({
        "containerID": id,
        "containerState": state,
        "expectedReplicaCount": expected,
        "actualReplicaCount": actual,
        "replicaDeltaCount": expected - actual,
        "keys": container.number_of_keys,
        "pipelineID": container.pipeline_id.as_ref().and_then(inventory::pipeline_id),
        "reason": reason.join("\n"),
        "replicas": replicas.iter().map(of_replica).collect::<Value>(),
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
