//! The access keys of a user, as `ozone admin access-key` manages them. The Ozone Manager authorizes the visitor.

use std::sync::Arc;

use om_proto::Status;
use om_proto::identity::{self, AccessKey, Action, KeyChange};
use ozone_http::axum::body::Bytes;
use ozone_http::axum::extract::State;
use ozone_http::axum::http::Uri;
use ozone_http::axum::routing::get;
use ozone_http::axum::{Extension, Router};
use s3_identities::{Identities, new_key, times};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::access::{Own, Visitor};
use crate::cluster::Cluster;
use crate::manager::ask;
use crate::reply::{self, Failure, Reply, required};

#[derive(Deserialize)]
#[serde(tag = "change", rename_all = "camelCase")]
enum Change {
    /// An empty `expires` or `policy` means that the key has none.
    Add {
        description: String,
        expires: String,
        policy: String,
    },
    Enable {
        id: String,
    },
    Disable {
        id: String,
    },
    Remove {
        id: String,
    },
}

pub fn routes() -> Router<Arc<Cluster>> {
    Router::new().route("/keys", get(list).put(change))
}

pub fn own_routes() -> Router<Arc<Cluster>> {
    Router::new().route("/own-keys", get(list).put(change))
}

fn whose(Visitor(principal): &Visitor, is_own: bool, uri: &Uri) -> Result<String, Failure> {
    if is_own {
        Ok(principal.clone().unwrap_or_else(ozone_client::user::current))
    } else {
        required(uri, "user")
    }
}

async fn list(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    own: Option<Extension<Own>>,
    uri: Uri,
) -> Reply {
    let client = cluster.manager.of(&visitor)?;
    let user = whose(&visitor, own.is_some(), &uri)?;
    let keys = ask(async {
        match Identities(&client).user(&user).await {
            Err(error) if error.status() == Some(Status::AccessIdNotFound) => Ok(Vec::new()),
            found => found.map(|(_, keys)| keys),
        }
    });
    let view = |key: &AccessKey| {
        json!({
            "id": key.id,
            "description": key.description,
            "createdMs": key.created,
            "expiresMs": key.expires,
            "lastUsedMs": key.last_used,
            "isExpired": key.expires.is_some_and(|end| end <= times::now()),
            "isDisabled": key.is_disabled,
            "policy": key.policy.as_deref().map(s3_policy::document),
        })
    };
    Ok(reply::json(&keys.await?.iter().map(view).collect::<Value>()))
}

async fn change(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    own: Option<Extension<Own>>,
    uri: Uri,
    body: Bytes,
) -> Reply {
    let client = cluster.manager.of(&visitor)?;
    let (user, mut created) = (whose(&visitor, own.is_some(), &uri)?, json!({}));
    let of = |id, is_disabled| KeyChange { user: user.clone(), id, is_disabled };
    let action = match reply::parse(&body)? {
        Change::Add { description, expires, policy } => {
            let [expires, policy] =
                [expires, policy].map(|text| Some(text).filter(|text| !text.trim().is_empty()));
            let expires =
                expires.as_deref().map(times::expiry).transpose().map_err(Failure::bad_request)?;
            let key = AccessKey { description, expires, policy, ..new_key(&user)? };
            created = json!({ "id": key.id, "secret": key.secret });
            Action::CreateKey(key)
        }
        Change::Enable { id } => Action::UpdateKey(of(id, false)),
        Change::Disable { id } => Action::UpdateKey(of(id, true)),
        Change::Remove { id } => Action::DeleteKey(of(id, false)),
    };
    // A Kerberos user becomes an S3 user with their first key. A login by access key must not recreate its user, who may just have been removed.
    let creates_user = own.is_some_and(|own| !own.is_by_key);
    ask(Identities(&client).submit(identity::Change {
        action: Some(action),
        creates_user,
        ..identity::Change::default()
    }))
    .await?;
    Ok(reply::json(&created))
}
