//! Committed, open and deleted keys (`OMDBInsightEndpoint`).

use std::sync::Arc;

use hdds_types::ReplicationConfig;
use om_proto::BucketLayoutProto;
use ozone_client::admin::OpenFile;
use ozone_client::{Bucket, OzoneClient};
use ozone_http::axum::Extension;
use ozone_http::axum::extract::State;
use ozone_http::axum::http::{StatusCode, Uri};
use ozone_http::axum::response::IntoResponse;
use serde_json::{Value, json};

use super::objects::of_replication;
use super::{LIMIT_MAX, flag, limit};
use crate::access::Visitor;
use crate::cluster::Cluster;
use crate::manager::{ask, split};
use crate::reply::{self, Failure, Reply, parameter, required};

fn entry(
    [volume, bucket, key]: [&str; 3],
    size: u64,
    replication: Option<ReplicationConfig>,
    [created, modified]: [i64; 2],
) -> Value {
    json!({
        "key": format!("/{volume}/{bucket}/{key}"),
        "path": format!("{volume}/{bucket}/{key}"),
        "volumeName": volume,
        "bucketName": bucket,
        "keyName": key,
        "size": size,
        "replicatedSize": replication.map_or(size, |it| it.replicated_size(size)),
        "replicationInfo": replication.map(of_replication),
        "creationTime": created,
        "modificationTime": modified,
        "isKey": true,
    })
}

fn of_open(file: &OpenFile) -> Value {
    let key = &file.key;
    let times = [key.creation_time, key.modification_time].map(u64::cast_signed);
    entry(
        [&key.volume_name, &key.bucket_name, &key.key_name],
        key.data_size,
        file.replication(),
        times,
    )
}

/// Without and with replicas.
fn sizes(entries: &[Value]) -> [u64; 2] {
    let sum = |name| entries.iter().filter_map(|it| it[name].as_u64()).fold(0, u64::saturating_add);
    ["size", "replicatedSize"].map(sum)
}

/// The filters apply to one page of the listing.
pub async fn list(State(cluster): State<Arc<Cluster>>, uri: Uri) -> Reply {
    let (client, path) = (cluster.manager.own()?, required(&uri, "startPrefix")?);
    let [volume, bucket, prefix] = split(&path);
    if bucket.is_empty() {
        return Err(Failure::bad_request(format!("startPrefix must name a bucket, got {path}")));
    }
    let (after, limit) = (parameter::<String>(&uri, "prevKey")?, limit(&uri)?.max(1) as u32);
    let kind: Option<String> = parameter(&uri, "replicationType")?;
    let size_min: u64 = parameter(&uri, "keySize")?.unwrap_or(0);
    let (page, has_more) = ask(async {
        let bucket = client.with_source_layout(client.bucket(volume, bucket).await?).await?;
        client.list_keys(&bucket, prefix, after.as_deref().map(|it| split(it)[2]), limit).await
    })
    .await?;
    let last = page.last().filter(|_| has_more).map(|it| format!("/{volume}/{bucket}/{}", it.name));
    let found = page.iter().filter(|key| {
        let own = key.replication.map(ReplicationConfig::type_name);
        key.is_file && key.data_size >= size_min && kind.as_deref().is_none_or(|it| own == Some(it))
    });
    let found = found.map(|key| {
        let times = [key.creation_time, key.modification_time];
        entry([volume, bucket, &key.name], key.data_size, key.replication, times)
    });
    let found: Vec<_> = found.collect();
    let [size, replicated] = sizes(&found);
    Ok(reply::json(&json!({
        "status": "OK",
        "path": path,
        "replicatedDataSize": replicated,
        "unReplicatedDataSize": size,
        "lastKey": last.unwrap_or_default(),
        "keys": found,
    })))
}

/// The filters apply to one page of the listing.
pub async fn open(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    uri: Uri,
) -> Reply {
    let wanted = [flag(&uri, "includeFso")?, flag(&uri, "includeNonFso")?];
    if wanted == [false; 2] {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    let path: String = parameter(&uri, "startPrefix")?.unwrap_or_else(|| "/".to_owned());
    let (after, limit) = (parameter::<String>(&uri, "prevKey")?.unwrap_or_default(), limit(&uri)?);
    let (path, after, catalog) = (&path, &after, cluster.manager.catalog().await?);
    let list = |client: OzoneClient| async move {
        client.open_files(path, limit.max(1) as u32, after).await
    };
    let page = cluster.manager.as_administrator(&visitor, list).await?;
    let mut found = [Vec::new(), Vec::new()];
    for file in &page.files {
        let is_its =
            |it: &&Bucket| it.volume == file.key.volume_name && it.name == file.key.bucket_name;
        let layout = catalog.buckets.iter().find(is_its).map(|it| it.layout);
        let list = usize::from(layout != Some(BucketLayoutProto::FileSystemOptimized));
        found[list].extend(wanted[list].then(|| of_open(file)));
    }
    let [size, replicated] = sizes(&found.concat());
    Ok(reply::json(&json!({
        "status": "OK",
        "lastKey": page.next.unwrap_or_default(),
        "replicatedDataSize": replicated,
        "unreplicatedDataSize": size,
        "fso": found[0],
        "nonFSO": found[1],
    })))
}

pub async fn open_summary(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
) -> Reply {
    let totals = cluster.manager.as_administrator(&visitor, |client| async move {
        let (mut totals, mut next) = ([0_u64; 3], Some(String::new()));
        while let Some(after) = next {
            let page = client.open_files("/", LIMIT_MAX as u32, &after).await?;
            let [size, replicated] = sizes(&page.files.iter().map(of_open).collect::<Vec<_>>());
            for (total, more) in totals.iter_mut().zip([page.files.len() as u64, size, replicated])
            {
                *total = total.saturating_add(more);
            }
            next = page.next;
        }
        Ok::<_, Failure>(totals)
    });
    let [count, size, replicated] = totals.await?;
    let summary = json!({ "totalOpenKeys": count, "totalUnreplicatedDataSize": size, "totalReplicatedDataSize": replicated });
    Ok(reply::json(&summary))
}

pub async fn deleted_summary(State(cluster): State<Arc<Cluster>>) -> Reply {
    let (keys, bytes) = cluster.manager.catalog().await?.pending_deletion();
    Ok(reply::json(&json!({ "totalDeletedKeys": keys, "totalReplicatedDataSize": bytes })))
}
