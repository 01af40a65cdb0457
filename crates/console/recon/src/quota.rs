//! Sets the quota of a bucket, for which S3's API has no call. The Ozone Manager authorizes the visitor.

use std::sync::Arc;

use ozone_client::QUOTA_RESET;
use ozone_http::axum::body::Bytes;
use ozone_http::axum::extract::State;
use ozone_http::axum::http::Uri;
use ozone_http::axum::http::request::Parts;
use ozone_http::axum::routing::{get, put};
use ozone_http::axum::{Extension, Router};
use serde::Deserialize;
use serde_json::json;

use crate::access::{Access, Scope, Visitor};
use crate::cluster::Cluster;
use crate::manager::{ask, split};
use crate::reply::{self, Reply, required};

/// The limits of a bucket. `None` removes a limit.
#[derive(Deserialize)]
struct Quota {
    bytes: Option<i64>,
    names: Option<i64>,
}

pub fn routes() -> Router<Arc<Cluster>> {
    Router::new().route("/quota", put(set))
}

/// The route that returns the volume of the S3 buckets to the data pages, if the visitor may send requests to the Ozone Manager.
pub fn volume_route(access: Arc<Access>, cluster: Arc<Cluster>) -> Router {
    let volume = move |request: Parts| async move {
        let is_admitted = access.admit(Scope::Delegated, &request).await.is_ok();
        reply::json(&json!({ "volume": is_admitted.then(|| cluster.s3_volume()) }))
    };
    Router::new().route("/console/s3-volume", get(volume))
}

async fn set(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    uri: Uri,
    body: Bytes,
) -> Reply {
    let (client, path) = (cluster.manager.of(&visitor)?, required(&uri, "path")?);
    let ([volume, bucket, _], quota) = (split(&path), reply::parse::<Quota>(&body)?);
    let [bytes, names] = [quota.bytes, quota.names].map(|limit| limit.unwrap_or(QUOTA_RESET));
    ask(client.set_bucket_quota(volume, bucket, bytes, names)).await?;
    Ok(reply::json(&json!({})))
}
