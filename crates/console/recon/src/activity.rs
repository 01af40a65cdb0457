//! The cluster's background work: repair, datanodes that leave, deletion, scans and conversions.

use std::sync::Arc;

use cluster_status::Storage;
use futures_util::future::{join, join_all, join5};
use om_proto::conversion::{Job, PROPERTY};
use ozone_http::axum::Router;
use ozone_http::axum::extract::State;
use ozone_http::axum::routing::get;
use serde_json::{Value, json};

use crate::beans::{self, count};
use crate::cluster::{Cluster, Snapshot, leader};
use crate::inventory::Inventory;
use crate::reply::{self, Reply};

/// SCM explains so many containers, and so many datanodes.
const EXPLAINED_MAX: usize = 5;

pub fn routes() -> Router<Arc<Cluster>> {
    Router::new().route("/activity", get(activity))
}

/// The calls that name buckets.
pub fn catalog_routes() -> Router<Arc<Cluster>> {
    Router::new().route("/conversions", get(conversions))
}

async fn activity(State(cluster): State<Arc<Cluster>>) -> Reply {
    let snapshot = cluster.snapshot().await?;
    let (storage, inventory) = snapshot.block_layer()?;
    let (repair, decommissioning, sent, purged, scans) = join5(
        repair(storage, inventory),
        decommissioning(storage, inventory),
        inventory.bean("SCMBlockDeletingService"),
        purged_keys(&cluster, &snapshot),
        cluster.scans(&storage.datanodes),
    )
    .await;
    let pending = inventory.deletions.unwrap_or_default();
    Ok(reply::json(&json!({
        "repair": repair?,
        "leaving": decommissioning,
        "deletion": {
            "purgedKeys": purged,
            "pendingBlocks": pending.total_block_count(),
            "pendingBytes": pending.total_block_replicated_size(),
            "pendingTransactions": pending.total_transaction_count(),
            "completedTransactions": count(&sent?, "NumBlockDeletionTransactionCompleted"),
        },
        "scans": scans,
        "isInSafeMode": storage.safe_mode.is_some(),
    })))
}

async fn repair(storage: &Storage, inventory: &Inventory) -> anyhow::Result<Value> {
    let mut examples = Vec::new();
    for wanted in ["MISSING", "UNDER_REPLICATED", "UNHEALTHY", "_REPLICATED"] {
        for (health, ids) in storage.container_samples.iter().filter(|it| it.0.contains(wanted)) {
            for id in ids {
                if examples.len() < EXPLAINED_MAX && examples.iter().all(|(known, _)| known != id) {
                    examples.push((*id, health));
                }
            }
        }
    }
    let examples = examples.into_iter().map(|(id, health)| async move {
        let lines = inventory.explain(&format!("container,id={id}")).await;
        json!({ "id": id.to_string(), "health": health, "explanation": lines })
    });
    let examples = join_all(examples);
    let (bean, examples) = join(inventory.bean("ReplicationManagerMetrics"), examples).await;
    let bean = bean?;
    let with_ec = |name: &str, ec: &str| count(&bean, name).saturating_add(count(&bean, ec));
    Ok(json!({
        "isRunning": storage.replication_manager_running,
        "inFlight": with_ec("InflightReplication", "InflightEcReplication"),
        "created": with_ec("ReplicasCreatedTotal", "EcReplicasCreatedTotal"),
        "timedOut": with_ec("ReplicaCreateTimeoutTotal", "EcReplicaCreateTimeoutTotal"),
        "examples": examples,
    }))
}

async fn decommissioning(storage: &Storage, inventory: &Inventory) -> Vec<Value> {
    let mut explained = Vec::new();
    for node in &storage.datanodes {
        if matches!(node.operational_state, "DECOMMISSIONING" | "ENTERING_MAINTENANCE") {
            let is_explained = explained.len() < EXPLAINED_MAX;
            explained.push(async move {
                let lines = match is_explained {
                    true => inventory.explain(&format!("datanode,id={}", node.id)).await,
                    false => Vec::new(),
                };
                json!({ "id": node.id, "state": node.operational_state, "explanation": lines })
            });
        }
    }
    join_all(explained).await
}

/// Since the leader started.
async fn purged_keys(cluster: &Cluster, snapshot: &Snapshot) -> Option<u64> {
    let om = leader(&snapshot.report.members.ozone_managers)?;
    let pattern = "Hadoop:service=OzoneManager,name=DeletingServiceMetrics";
    let found = beans::fetch(&cluster.http, &om.http, pattern).await.ok()?;
    Some(count(found.first()?, "NumKeysPurged"))
}

async fn conversions(State(cluster): State<Arc<Cluster>>) -> Reply {
    let catalog = cluster.manager.catalog().await?;
    let jobs = catalog.buckets.iter().filter_map(|bucket| {
        let job = Job::parse(bucket.metadata.get(PROPERTY)?)?;
        Some(json!({ "path": format!("/{}/{}", bucket.volume, bucket.name), "job": job }))
    });
    Ok(reply::json(&jobs.collect()))
}
