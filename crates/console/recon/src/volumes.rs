//! Volumes, buckets and folders with their sizes, snapshots and block volumes. Every request is the visitor's own.

use std::collections::HashMap;
use std::sync::Arc;

use block_volume::{BucketStore, DiskError, Disks};
use futures_util::future::join;
use futures_util::{StreamExt, stream};
use ozone_client::key::listing::Query;
use ozone_client::snapshot::Extraneous;
use ozone_client::usage::{PathKind, Totals, Usage, UsageError, UsageQuery};
use ozone_client::volume::VolumeScope;
use ozone_client::{Bucket, OzoneClient, Volume};
use ozone_http::axum::body::Bytes;
use ozone_http::axum::extract::{Path, State};
use ozone_http::axum::http::Uri;
use ozone_http::axum::routing::get;
use ozone_http::axum::{Extension, Router};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::access::Visitor;
use crate::cluster::Cluster;
use crate::manager::{REQUESTS_AT_ONCE, ask, split};
use crate::reply::{self, Failure, Reply, parameter, required};

const ENTRIES_PER_PAGE: u32 = 50;
/// Further volumes or buckets are shown without owner and quota.
const DESCRIBED_MAX: usize = 10_000;
const SNAPSHOTS_MAX: usize = 10_000;
const BLOCK_VOLUMES_MAX: usize = 200;

#[derive(Deserialize)]
#[serde(tag = "change", rename_all = "camelCase")]
enum Change {
    Create {
        name: String,
    },
    Delete {
        name: String,
    },
    /// Lists what [`Self::Restore`] would put back.
    Preview {
        name: String,
        folder: String,
    },
    /// `folder` is a folder or a file, or empty for the whole bucket.
    Restore {
        name: String,
        folder: String,
    },
}

pub fn routes() -> Router<Arc<Cluster>> {
    Router::new()
        .route("/volumes", get(folder))
        .route("/snapshots", get(snapshots).put(change_snapshot))
        .route("/block-volumes", get(block_volumes))
        .route("/container-keys/{id}", get(container_keys))
}

async fn folder(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    uri: Uri,
) -> Reply {
    let client = cluster.manager.of(&visitor)?;
    let path: String = parameter(&uri, "path")?.unwrap_or_default();
    let mut query = UsageQuery::new(if path.is_empty() { "/" } else { &path });
    (query.limit, query.files) = (ENTRIES_PER_PAGE, true);
    query.largest_first = parameter::<String>(&uri, "order")?.is_none_or(|it| it != "name");
    query.start_after = parameter(&uri, "page")?;
    let mut view = ask(async {
        let (usage, described) = join(client.usage(&query), describe(&client, &path)).await;
        match usage {
            Ok(usage) => Ok(with_sizes(usage, described.unwrap_or_default())),
            Err(why @ (UsageError::Initializing | UsageError::Unsupported(_))) => {
                let mut view = without_sizes(&client, &query, described?).await?;
                view["sizesError"] = why.to_string().into();
                Ok(view)
            }
            Err(error) => Err(Failure::from(error)),
        }
    })
    .await?;
    (view["user"], view["s3Volume"]) = (client.user().into(), cluster.s3_volume().into());
    Ok(reply::json(&view))
}

/// The properties of the bucket that a path is in, or of the volumes or buckets below it.
#[derive(Default)]
struct Described {
    bucket: Option<Bucket>,
    children: Vec<(String, Value)>,
}

async fn describe(client: &OzoneClient, path: &str) -> Result<Described, Failure> {
    let mut found = Described::default();
    match split(path) {
        ["", ..] => {
            let all = client.all_volumes(&VolumeScope::Cluster, None, None, DESCRIBED_MAX).await?;
            found.children = all.iter().map(|it| (it.name.clone(), of_volume(it))).collect();
        }
        [volume, "", _] => {
            let all = client.all_buckets(volume, None, None, DESCRIBED_MAX, false).await?;
            found.children = all.iter().map(|it| (it.name.clone(), of_bucket(it))).collect();
        }
        [volume, bucket, _] => found.bucket = Some(client.bucket(volume, bucket).await?),
    }
    Ok(found)
}

fn of_volume(volume: &Volume) -> Value {
    json!({ "owner": volume.owner, "quotaBytes": u64::try_from(volume.quota_in_bytes).ok() })
}

fn of_bucket(bucket: &Bucket) -> Value {
    json!({
        "owner": bucket.owner,
        "quotaBytes": u64::try_from(bucket.quota_in_bytes).ok(),
        "chargedBytes": bucket.used_bytes,
        "pendingDeletionBytes": bucket.pending_delete_bytes,
        "layout": bucket.layout.as_str_name(),
        "replication": bucket.replication.map(|it| it.to_string()),
        "source": bucket.source.as_ref().map(|(volume, bucket)| format!("/{volume}/{bucket}")),
    })
}

fn of_totals(totals: &Totals) -> Value {
    json!({
        "bytes": totals.bytes,
        "replicatedBytes": totals.replicated_bytes,
        "files": totals.files,
        "directories": totals.directories,
    })
}

fn with_sizes(usage: Usage, described: Described) -> Value {
    let properties: HashMap<_, _> = described.children.into_iter().collect();
    let entries = usage.children.iter().map(|child| {
        json!({
            "name": child.name,
            "isFile": child.kind() == PathKind::Key,
            "totals": of_totals(&child.totals),
            "properties": properties.get(&child.name),
        })
    });
    let quota = usage.quota.map(|quota| {
        json!({ "bytes": quota.bytes, "usedBytes": quota.used_bytes, "names": quota.names, "usedNames": quota.used_names })
    });
    json!({
        "totals": of_totals(&usage.totals),
        "isPartial": usage.is_partial,
        "quota": quota,
        "bucket": described.bucket.as_ref().map(of_bucket),
        "entries": entries.collect::<Value>(),
        "next": usage.next,
    })
}

/// For snapshots, for an Ozone Manager of Java Ozone, and while the sizes are rebuilt.
async fn without_sizes(
    client: &OzoneClient,
    query: &UsageQuery,
    described: Described,
) -> Result<Value, Failure> {
    let after = query.start_after.as_deref().unwrap_or_default();
    let Some(bucket) = described.bucket else {
        let rest: Vec<_> = described.children.iter().filter(|(name, _)| **name > *after).collect();
        let (page, more) = rest.split_at(rest.len().min(ENTRIES_PER_PAGE as usize));
        let entries = page.iter().map(|(name, it)| json!({ "name": name, "properties": it }));
        let next = page.last().filter(|_| !more.is_empty()).map(|(name, _)| name);
        return Ok(json!({ "entries": entries.collect::<Value>(), "next": next }));
    };
    let ([.., prefix], properties) = (split(&query.path), of_bucket(&bucket));
    let listed = Query::new(prefix, "/", ENTRIES_PER_PAGE).after(after, "");
    let page = client.object_listing(&client.with_source_layout(bucket).await?, listed).await?;
    let folders = page
        .common_prefixes
        .iter()
        .filter_map(|name| Some(json!({ "name": name.strip_prefix(prefix)?.strip_suffix('/')? })));
    let files = page.items.iter().filter_map(|key| {
        let name = key.summary.name.strip_prefix(prefix).filter(|name| !name.is_empty())?;
        Some(json!({ "name": name, "isFile": true, "totals": { "bytes": key.summary.data_size } }))
    });
    let entries: Value = folders.chain(files).collect();
    Ok(json!({ "bucket": properties, "entries": entries, "next": page.next_marker }))
}

async fn snapshots(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    uri: Uri,
) -> Reply {
    let (client, path) = (cluster.manager.of(&visitor)?, required(&uri, "path")?);
    let [volume, bucket, _] = split(&path);
    let found = ask(client.list_snapshots(volume, bucket, "", None, SNAPSHOTS_MAX)).await?;
    let found = found.iter().filter(|it| it.is_active).map(|snapshot| {
        json!({
            "name": snapshot.name,
            "createdMs": snapshot.creation_time,
            "bytes": snapshot.referenced_size,
            "exclusiveBytes": snapshot.exclusive_replicated_size,
        })
    });
    Ok(reply::json(&found.collect()))
}

async fn change_snapshot(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    uri: Uri,
    body: Bytes,
) -> Reply {
    let (client, path) = (cluster.manager.of(&visitor)?, required(&uri, "path")?);
    let [volume, bucket, _] = split(&path);
    let result = match reply::parse(&body)? {
        Change::Create { name } => {
            let name = Some(name.as_str()).filter(|name| !name.is_empty());
            json!({ "name": ask(client.create_snapshot(volume, bucket, name)).await?.name })
        }
        Change::Delete { name } => {
            ask(client.delete_snapshot(volume, bucket, &name)).await?;
            json!({})
        }
        Change::Preview { name, folder } => {
            let (names, has_more) =
                Box::pin(client.preview_snapshot_restore(volume, bucket, &name, &folder)).await?;
            json!({ "names": names, "hasMore": has_more })
        }
        // Its duration depends on the number of keys, so it has no timeout.
        Change::Restore { name, folder } => {
            let restore =
                client.restore_snapshot_literal(volume, bucket, &name, &folder, Extraneous::Keep);
            json!({ "restored": Box::pin(restore).await?.restored })
        }
    };
    Ok(reply::json(&result))
}

async fn block_volumes(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    uri: Uri,
) -> Reply {
    let (client, path) = (cluster.manager.of(&visitor)?, required(&uri, "path")?);
    let [volume, bucket, _] = split(&path);
    let failed = |error: DiskError| Failure::unavailable(error.to_string());
    let found = ask(async {
        let store = BucketStore::open(client, volume, bucket).await.map_err(failed)?;
        let disks = Disks::new(Arc::new(store));
        let names = disks.list().await.map_err(failed)?;
        let mut shown = Vec::new();
        for name in names.iter().take(BLOCK_VOLUMES_MAX) {
            shown.push(block_volume(&disks, name));
        }
        let shown: Vec<_> = stream::iter(shown).buffered(REQUESTS_AT_ONCE).collect().await;
        Ok::<_, Failure>(json!({ "omitted": names.len() - shown.len(), "disks": shown }))
    });
    Ok(reply::json(&found.await?))
}

async fn block_volume(disks: &Disks, name: &str) -> Value {
    match disks.info(name).await {
        Ok(it) => json!({
            "name": name,
            "bytes": it.size,
            "allocatedBytes": it.allocated_bytes,
            "storedBytes": it.stored_bytes,
            "isInUse": it.is_in_use,
            "parent": it.parent,
            "snapshots": it.snapshots.iter().map(|it| &it.name).collect::<Vec<_>>(),
        }),
        Err(error) => json!({ "name": name, "error": error.to_string() }),
    }
}

async fn container_keys(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    Path(id): Path<i64>,
    uri: Uri,
) -> Reply {
    let (client, after) = (cluster.manager.of(&visitor)?, parameter::<String>(&uri, "page")?);
    let page = ask(client.container_keys(id, after.as_deref(), ENTRIES_PER_PAGE)).await?;
    let keys = page.keys.iter().map(|key| {
        json!({
            "path": format!("/{}/{}/{}", key.volume, key.bucket, key.key),
            "bytes": key.size,
            "blocks": key.blocks.len(),
            "version": key.noncurrent_version,
        })
    });
    Ok(reply::json(&json!({ "keys": keys.collect::<Value>(), "next": page.next })))
}
