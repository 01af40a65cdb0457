//! Volumes and buckets (`VolumeEndpoint`, `BucketEndpoint`), and Recon's form of them.

use std::sync::Arc;

use hdds_types::{EcCodec, ReplicationConfig};
use ozone_client::{Acl, Bucket, Volume};
use ozone_http::axum::extract::State;
use ozone_http::axum::http::Uri;
use serde_json::{Value, json};

use super::limit;
use crate::cluster::Cluster;
use crate::reply::{self, Reply, parameter};

pub async fn volumes(State(cluster): State<Arc<Cluster>>, uri: Uri) -> Reply {
    let (after, limit) = (parameter::<String>(&uri, "prevKey")?.unwrap_or_default(), limit(&uri)?);
    let catalog = cluster.manager.catalog().await?;
    let found = catalog.volumes.iter().filter(|it| it.name > after).take(limit);
    let found: Vec<_> = found.map(of_volume).collect();
    Ok(reply::json(&json!({ "totalCount": found.len(), "volumes": found })))
}

pub async fn buckets(State(cluster): State<Arc<Cluster>>, uri: Uri) -> Reply {
    let (after, limit) = (parameter::<String>(&uri, "prevKey")?.unwrap_or_default(), limit(&uri)?);
    let volume: Option<String> = parameter(&uri, "volume")?;
    let catalog = cluster.manager.catalog().await?;
    let is_wanted = |bucket: &&Bucket| {
        volume.as_ref().is_none_or(|name| bucket.volume == *name && bucket.name > after)
    };
    let found: Vec<_> =
        catalog.buckets.iter().filter(is_wanted).take(limit).map(of_bucket).collect();
    Ok(reply::json(&json!({ "totalCount": found.len(), "buckets": found })))
}

pub fn of_volume(volume: &Volume) -> Value {
    json!({
        "name": volume.name,
        "volume": volume.name,
        "admin": volume.admin,
        "owner": volume.owner,
        "metadata": volume.metadata,
        "quotaInBytes": volume.quota_in_bytes,
        "quotaInNamespace": volume.quota_in_namespace,
        "usedNamespace": volume.used_namespace,
        "creationTime": volume.creation_time,
        "modificationTime": volume.modification_time,
        "acls": of_acls(&volume.acls),
    })
}

pub fn of_bucket(bucket: &Bucket) -> Value {
    let replication = |it: ReplicationConfig| json!({ "type": it.type_name(), "replicationConfig": of_replication(it) });
    json!({
        "name": bucket.name,
        "volumeName": bucket.volume,
        "owner": bucket.owner,
        "metadata": bucket.metadata,
        "quotaInBytes": bucket.quota_in_bytes,
        "quotaInNamespace": bucket.quota_in_namespace,
        "usedNamespace": bucket.used_namespace.saturating_sub(bucket.pending_delete_namespace),
        "usedBytes": bucket.used_bytes.saturating_sub(bucket.pending_delete_bytes),
        "snapshotUsedBytes": bucket.pending_delete_bytes,
        "creationTime": bucket.creation_time,
        "modificationTime": bucket.modification_time,
        "storageType": bucket.storage_type.as_str_name(),
        "versioning": bucket.versioning,
        "versioningEnabled": bucket.versioning,
        "replicationConfigInfo": bucket.replication.map(replication),
        "sourceVolume": bucket.source.as_ref().map(|(volume, _)| volume),
        "sourceBucket": bucket.source.as_ref().map(|(_, bucket)| bucket),
        "bucketLayout": bucket.layout.as_str_name(),
    })
}

pub fn of_acls(acls: &[Acl]) -> Value {
    let one = |it: &Acl| json!({ "type": it.kind.as_str_name(), "name": it.name, "scope": it.scope.as_str_name(), "aclList": it.right_names() });
    acls.iter().map(one).collect()
}

pub fn of_replication(config: ReplicationConfig) -> Value {
    let mut value = match config {
        ReplicationConfig::Ratis(factor) | ReplicationConfig::StandAlone(factor) => {
            json!({ "replicationFactor": factor.name(), "minimumNodes": 1 })
        }
        ReplicationConfig::Ec(ec) => json!({
            "codec": if ec.codec == EcCodec::Rs { "RS" } else { "XOR" },
            "data": ec.data,
            "parity": ec.parity,
            "ecChunkSize": ec.chunk_bytes,
            "minimumNodes": ec.data,
        }),
    };
    value["replicationType"] = config.type_name().into();
    value["requiredNodes"] = config.required_nodes().into();
    value
}
