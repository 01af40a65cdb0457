//! Who may read a path, and why a request is allowed or denied. The Ozone Manager decides whether the visitor may ask.

use std::sync::Arc;

use futures_util::future::join;
use futures_util::{StreamExt, stream};
use om_proto::ozone_obj::{ObjectType, StoreType};
use ozone_client::OzoneClient;
use ozone_client::acl::AclObject;
use ozone_http::axum::extract::State;
use ozone_http::axum::http::{StatusCode, Uri};
use ozone_http::axum::routing::get;
use ozone_http::axum::{Extension, Router};
use s3_gateway::explain::{Attempt, Explanation, explain};
use serde_json::{Value, json};

use crate::access::Visitor;
use crate::cluster::Cluster;
use crate::manager::{REQUESTS_AT_ONCE, ask, split};
use crate::reply::{self, Failure, Reply, parameter, required};

/// Each costs several requests to the Ozone Manager.
const USERS_EXAMINED_MAX: usize = 200;

pub fn routes() -> Router<Arc<Cluster>> {
    Router::new().route("/decision", get(decision)).route("/readers", get(readers))
}

async fn decide(
    cluster: &Cluster,
    client: &OzoneClient,
    attempt: Attempt<'_>,
) -> Result<Explanation, Failure> {
    let explained = async {
        explain(&cluster.conf, client.clone(), &attempt).await.map_err(|error| {
            let message = format!("{error:#}");
            let of_client = error.downcast::<ozone_client::ClientError>();
            of_client.map_or_else(|_| Failure::bad_request(message), Failure::from)
        })
    };
    ask(explained).await
}

/// As `ozone admin policy check --explain`.
async fn decision(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    uri: Uri,
) -> Reply {
    let [user, action, path] = ["user", "action", "path"].map(|name| required(&uri, name));
    let (user, action, path) = (user?, action?, path?);
    let mut conditions = Vec::new();
    for pair in parameter::<String>(&uri, "with")?.unwrap_or_default().split_whitespace() {
        let invalid = || Failure::bad_request(format!("a condition must be KEY=VALUE, got {pair}"));
        let (key, value) = pair.split_once('=').ok_or_else(invalid)?;
        conditions.push((key.to_owned(), value.to_owned()));
    }
    let path = path.trim_start_matches("s3://").trim_start_matches('/');
    let attempt = Attempt { access_id: &user, action: &action, path, conditions: &conditions };
    let Explanation { is_allowed, reason, details } =
        decide(&cluster, &cluster.manager.of(&visitor)?, attempt).await?;
    Ok(reply::json(&json!({ "isAllowed": is_allowed, "reason": reason, "details": details })))
}

async fn readers(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    uri: Uri,
) -> Reply {
    let (client, path) = (cluster.manager.of(&visitor)?, required(&uri, "path")?);
    let (native, s3) = join(by_acls(&client, &path), by_policies(&cluster, &client, &path)).await;
    let part = |found: Result<Value, Failure>| found.unwrap_or_else(|it| json!({ "error": it.1 }));
    Ok(reply::json(&json!({ "native": part(native), "s3": part(s3) })))
}

/// A folder of a flat bucket need not be a key; then the bucket is examined.
async fn by_acls(client: &OzoneClient, path: &str) -> Result<Value, Failure> {
    let [volume, bucket, key] = split(path);
    let object = |kind, path| AclObject { kind, store: StoreType::Ozone, path };
    let of_bucket = object(ObjectType::Bucket, format!("/{volume}/{bucket}"));
    let mut examined = match (bucket, key) {
        ("", _) => object(ObjectType::Volume, format!("/{volume}")),
        (_, "") => of_bucket.clone(),
        _ => object(ObjectType::Key, format!("/{volume}/{bucket}/{key}")),
    };
    let mut verdicts = ask(client.verdicts(&examined, None)).await;
    if !key.is_empty() && matches!(verdicts, Err(Failure(StatusCode::NOT_FOUND, _))) {
        examined = of_bucket;
        verdicts = ask(client.verdicts(&examined, None)).await;
    }
    let readers = verdicts?.into_iter().filter(|it| it.allowed && it.right == "READ");
    let readers: Value = readers
        .map(|it| json!({ "who": it.who, "isAllowed": true, "reason": it.reason }))
        .collect();
    Ok(json!({ "path": examined.path, "readers": readers }))
}

/// Null outside the buckets of the S3 volume.
async fn by_policies(
    cluster: &Cluster,
    client: &OzoneClient,
    path: &str,
) -> Result<Value, Failure> {
    let [volume, bucket, key] = split(path);
    if volume != cluster.s3_volume() || bucket.is_empty() {
        return Ok(Value::Null);
    }
    if !cluster.checks_access_keys() {
        return Ok(json!({ "isOpen": true }));
    }
    let users = ask(client.all_s3_identities(false)).await?;
    // Stands for any object in a folder.
    let any = if key.is_empty() || key.ends_with('/') { "*" } else { "" };
    let path = &format!("{bucket}/{key}{any}");
    let mut decisions = Vec::new();
    for user in users.iter().take(USERS_EXAMINED_MAX) {
        let attempt =
            Attempt { access_id: &user.name, action: "s3:GetObject", path, conditions: &[] };
        decisions.push(async move {
            let found = decide(cluster, client, attempt).await;
            let (is_allowed, reason) =
                found.map_or_else(|it| (None, it.1), |it| (it.is_allowed, it.reason));
            json!({ "who": user.name, "isAllowed": is_allowed, "reason": reason })
        });
    }
    let readers: Vec<_> = stream::iter(decisions).buffered(REQUESTS_AT_ONCE).collect().await;
    Ok(json!({ "path": path, "omitted": users.len() - readers.len(), "readers": readers }))
}
