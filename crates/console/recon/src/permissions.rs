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
use s3_gateway::explain::{Attempt, Explainer, Explanation, Sender, Verdict};
use s3_identities::{Identities, is_unsupported};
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

async fn explained<T>(call: impl Future<Output = anyhow::Result<T>>) -> Result<T, Failure> {
    let failed = |error: anyhow::Error| {
        let message = format!("{error:#}");
        error
            .downcast::<ozone_client::ClientError>()
            .map_or_else(|_| Failure::bad_request(message), Failure::from)
    };
    ask(async { call.await.map_err(failed) }).await
}

fn view(found: &Explanation) -> Value {
    let is_allowed = [Verdict::Allowed, Verdict::Denied]
        .contains(&found.verdict)
        .then_some(found.verdict == Verdict::Allowed);
    json!({ "verdict": found.verdict.name(), "isAllowed": is_allowed, "reason": found.reason, "details": found.details })
}

/// As `ozone admin policy check --explain`.
async fn decision(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    uri: Uri,
) -> Reply {
    let (user, role) = (parameter::<String>(&uri, "user")?, parameter::<String>(&uri, "role")?);
    let (action, path) = (required(&uri, "action")?, required(&uri, "path")?);
    let mut conditions = Vec::new();
    for pair in parameter::<String>(&uri, "with")?.unwrap_or_default().split_whitespace() {
        let invalid = || Failure::bad_request(format!("a condition must be KEY=VALUE, got {pair}"));
        let (key, value) = pair.split_once('=').ok_or_else(invalid)?;
        conditions.push((key.to_owned(), value.to_owned()));
    }
    let path = path.trim_start_matches("s3://").trim_start_matches('/');
    let sender = match (&role, user.as_deref()) {
        (Some(role), _) => Sender::Role(role),
        (_, Some("*")) => Sender::Anonymous,
        (_, user) => {
            Sender::User(user.ok_or_else(|| Failure::bad_request("user or role is required"))?)
        }
    };
    let attempt = Attempt { sender, action: &action, path, conditions: &conditions };
    let explainer = Explainer::new(&cluster.conf, cluster.manager.of(&visitor)?)?;
    Ok(reply::json(&view(&explained(explainer.explain(&attempt)).await?)))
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
        .map(|it| json!({ "who": it.who, "verdict": "allowed", "isAllowed": true, "reason": it.reason }))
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
    if !cluster.checks_access_keys().await {
        return Ok(json!({ "isOpen": true }));
    }
    let users = ask(client.all_s3_identities(false)).await?;
    let roles = ask(async {
        match Identities(client).roles().await {
            Err(error) if is_unsupported(&error) => Ok(Vec::new()),
            roles => roles,
        }
    })
    .await?;
    let (explainer, path) =
        (&Explainer::new(&cluster.conf, client.clone())?, &format!("{bucket}/{key}"));
    let folder = &match key.is_empty() || key.ends_with('/') {
        true => Some(explained(explainer.folder(bucket, key)).await?),
        false => None,
    };
    let mut senders = vec![("anonymous", "*", Sender::Anonymous)];
    senders.extend(roles.iter().map(|it| ("role", &*it.name, Sender::Role(&it.name))));
    senders.extend(users.iter().map(|it| ("user", &*it.name, Sender::User(&it.name))));
    let mut decisions = Vec::new();
    for &(kind, who, sender) in senders.iter().take(USERS_EXAMINED_MAX) {
        decisions.push(async move {
            let found = match folder {
                Some(folder) => explained(explainer.explain_folder(sender, folder)).await,
                None => {
                    explained(explainer.explain(&Attempt {
                        sender,
                        action: "s3:GetObject",
                        path,
                        conditions: &[],
                    }))
                    .await
                }
            };
            let mut row = found.map_or_else(
                |it| json!({ "verdict": "undecided", "isAllowed": null, "reason": it.1 }),
                |it| view(&it),
            );
            (row["kind"], row["who"]) = (kind.into(), who.into());
            row
        });
    }
    let readers: Vec<_> = stream::iter(decisions).buffered(REQUESTS_AT_ONCE).collect().await;
    let is_sampled = folder.as_ref().is_some_and(|it| it.is_sampled);
    Ok(
        json!({ "path": path, "omitted": senders.len() - readers.len(), "isSampled": is_sampled, "readers": readers }),
    )
}
