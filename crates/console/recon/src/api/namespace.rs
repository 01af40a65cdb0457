//! Sizes and counts (`NSSummaryEndpoint`, `UtilizationEndpoint`). Java's `ozone admin namespace` reads them.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use om_proto::ozone_obj::{ObjectType, StoreType};
use ozone_client::OzoneClient;
use ozone_client::acl::AclObject;
use ozone_client::usage::{CHILDREN_MAX, PathKind, Usage, UsageError, UsageQuery};
use ozone_http::axum::extract::State;
use ozone_http::axum::http::Uri;
use serde_json::{Value, json};

use super::flag;
use super::objects::{of_acls, of_bucket, of_replication, of_volume};
use crate::cluster::Cluster;
use crate::manager::{REQUESTS_AT_ONCE, ask, split};
use crate::reply::{self, Failure, Reply, parameter, required};

/// Recon's value for a number that does not apply.
const NONE: i64 = -1;
const NOT_APPLICABLE: &str = "TYPE_NOT_APPLICABLE";

fn query(uri: &Uri) -> Result<UsageQuery, Failure> {
    let path = required(uri, "path")?;
    Ok(UsageQuery::new(&format!("/{}", path.trim_matches('/'))))
}

/// The inner error is a status that Recon returns with HTTP status 200.
async fn look_up(
    client: &OzoneClient,
    query: &UsageQuery,
) -> Result<Result<Usage, &'static str>, Failure> {
    ask(async {
        match client.usage(query).await {
            Ok(usage) => Ok(Ok(usage)),
            Err(UsageError::Initializing) => Ok(Err("INITIALIZING")),
            Err(UsageError::NotFound) => Ok(Err("PATH_NOT_FOUND")),
            Err(error) => Err(Failure::from(error)),
        }
    })
    .await
}

fn only_if(applies: bool, number: u64) -> Value {
    if applies { number.into() } else { NONE.into() }
}

pub async fn summary(State(cluster): State<Arc<Cluster>>, uri: Uri) -> Reply {
    let (client, query) = (cluster.manager.own()?, query(&uri)?);
    let usage = match look_up(&client, &query).await? {
        Ok(usage) => usage,
        Err(status) => {
            let unknown = json!({ "path": "", "type": "UNKNOWN", "countStats": null, "objectInfo": null, "status": status });
            return Ok(reply::json(&unknown));
        }
    };
    let kind = usage.kind();
    Ok(reply::json(&json!({
        "path": "",
        "type": format!("{kind:?}").to_uppercase(),
        "countStats": {
            "numVolume": only_if(kind == PathKind::Root, usage.volumes),
            "numBucket": only_if(matches!(kind, PathKind::Root | PathKind::Volume), usage.buckets),
            "numDir": only_if(kind != PathKind::Key, usage.totals.directories),
            "numKey": if kind == PathKind::Key { 0 } else { usage.totals.files },
        },
        "objectInfo": ask(object_info(&client, &query.path, kind)).await?,
        "status": "OK",
    })))
}

async fn object_info(client: &OzoneClient, path: &str, kind: PathKind) -> Result<Value, Failure> {
    let [volume, bucket, key] = split(path);
    let (mut info, kind) = match kind {
        PathKind::Volume => return Ok(of_volume(&client.volume(volume).await?)),
        PathKind::Bucket => (of_bucket(&client.bucket(volume, bucket).await?), ObjectType::Bucket),
        PathKind::Key => {
            let found = client.key(volume, bucket, key, false).await?;
            let info = json!({
                "name": key,
                "volumeName": volume,
                "bucketName": bucket,
                "keyName": key,
                "file": true,
                "metadata": {},
                "dataSize": found.summary.data_size,
                "creationTime": found.summary.creation_time,
                "modificationTime": found.summary.modification_time,
                "replicationConfig": found.summary.replication.map(of_replication),
            });
            (info, ObjectType::Key)
        }
        _ => return Ok(json!({ "name": key.rsplit('/').next().filter(|name| !name.is_empty()) })),
    };
    let acls =
        client.acls(&AclObject { kind, store: StoreType::Ozone, path: path.to_owned() }).await;
    info["acls"] = acls.map_or(Value::Null, |acls| of_acls(&acls));
    Ok(info)
}

pub async fn usage(State(cluster): State<Arc<Cluster>>, uri: Uri) -> Reply {
    let (mut query, with_replicas) = (query(&uri)?, flag(&uri, "replica")?);
    (query.limit, query.files) = (CHILDREN_MAX, flag(&uri, "files")?);
    query.largest_first = parameter(&uri, "sortSubPaths")?.unwrap_or(true);
    let (status, usage) = match look_up(&cluster.manager.own()?, &query).await? {
        Ok(usage) => ("OK", usage),
        Err(status) => (status, Usage::default()),
    };
    let children = usage.children.iter().map(|child| {
        let is_key = child.kind() == PathKind::Key;
        json!({
            "path": format!("{}/{}", query.path.trim_end_matches('/'), child.name),
            "size": child.totals.bytes,
            "sizeWithReplica": only_if(with_replicas, child.totals.replicated_bytes),
            "key": is_key,
            "isKey": is_key,
        })
    });
    let has_keys = matches!(usage.kind(), PathKind::Bucket | PathKind::Directory);
    Ok(reply::json(&json!({
        "status": status,
        "path": query.path,
        "size": usage.totals.bytes,
        "sizeWithReplica": only_if(with_replicas, usage.totals.replicated_bytes),
        "subPathCount": usage.children.len(),
        "subPaths": children.collect::<Value>(),
        "sizeDirectKey": only_if(has_keys, usage.direct_bytes),
    })))
}

pub async fn quota(State(cluster): State<Arc<Cluster>>, uri: Uri) -> Reply {
    let (status, allowed, used) = match look_up(&cluster.manager.own()?, &query(&uri)?).await? {
        Ok(usage) if usage.kind() == PathKind::Root => {
            let capacity = cluster.snapshot().await?.block_layer()?.0.capacity_bytes;
            ("OK", capacity.into(), usage.totals.replicated_bytes)
        }
        Ok(Usage { quota: Some(quota), .. }) => {
            ("OK", quota.bytes.map_or(NONE.into(), Value::from), quota.used_bytes)
        }
        other => (other.err().unwrap_or(NOT_APPLICABLE), json!(0), 0),
    };
    Ok(reply::json(&json!({ "allowed": allowed, "used": used, "status": status })))
}

pub async fn distribution(State(cluster): State<Arc<Cluster>>, uri: Uri) -> Reply {
    let (status, bins) = match look_up(&cluster.manager.own()?, &query(&uri)?).await? {
        Ok(usage) if usage.kind() != PathKind::Key => ("OK", Some(usage.distribution)),
        other => (other.err().unwrap_or(NOT_APPLICABLE), None),
    };
    Ok(reply::json(&json!({ "dist": bins, "status": status })))
}

pub async fn file_counts(State(cluster): State<Arc<Cluster>>, uri: Uri) -> Reply {
    let [volume, name] = ["volume", "bucket"].map(|name| parameter::<String>(&uri, name));
    let (volume, name, size) = (volume?, name?, parameter::<u64>(&uri, "fileSize")?);
    let (client, catalog) = (&cluster.manager.own()?, cluster.manager.catalog().await?);
    let mut lookups = Vec::new();
    for bucket in catalog.buckets.iter().filter(|bucket| !bucket.is_link()) {
        if volume.as_ref().is_none_or(|it| *it == bucket.volume)
            && name.as_ref().is_none_or(|it| *it == bucket.name)
        {
            let query = UsageQuery::new(&format!("/{}/{}", bucket.volume, bucket.name));
            lookups.push(async move { (bucket, look_up(client, &query).await) });
        }
    }
    let (mut lookups, mut rows) = (stream::iter(lookups).buffered(REQUESTS_AT_ONCE), Vec::new());
    while let Some((bucket, found)) = lookups.next().await {
        let bins = match found? {
            Err("INITIALIZING") => return Err(UsageError::Initializing.into()),
            found => found.unwrap_or_default().distribution,
        };
        for (bound, count) in (10..64).map(|bits| 1_u64 << bits).zip(bins) {
            if count > 0 && size.is_none_or(|size| size == bound) {
                rows.push(json!({ "volume": bucket.volume, "bucket": bucket.name, "fileSize": bound, "count": count }));
            }
        }
    }
    Ok(reply::json(&rows.into()))
}
