//! Users, groups and policies, as `ozone admin user`, `group` and `policy` manage them. Every request is the visitor's own.

use std::sync::Arc;

use ozone_client::OzoneClient;
use ozone_client::s3_secret::Identity;
use ozone_http::axum::body::Bytes;
use ozone_http::axum::extract::State;
use ozone_http::axum::routing::get;
use ozone_http::axum::{Extension, Router};
use s3_identities::Identities;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::access::Visitor;
use crate::cluster::Cluster;
use crate::manager::ask;
use crate::reply::{self, Failure, Reply};

#[derive(Deserialize)]
#[serde(tag = "change", rename_all = "camelCase")]
enum Change {
    AddUser {
        user: String,
    },
    RenewSecret {
        user: String,
    },
    RemoveUser {
        user: String,
    },
    JoinGroup {
        user: String,
        group: String,
    },
    LeaveGroup {
        user: String,
        group: String,
    },
    /// Without a document, it removes the policy.
    UserPolicy {
        user: String,
        name: String,
        document: Option<String>,
    },
    GroupPolicy {
        group: String,
        name: String,
        document: Option<String>,
    },
}

pub fn routes() -> Router<Arc<Cluster>> {
    Router::new().route("/users", get(list).put(change))
}

async fn list(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
) -> Reply {
    let client = cluster.manager.of(&visitor)?;
    let view = |all: Vec<Identity>| -> Value {
        let one =
            |it: Identity| json!({ "name": it.name, "policies": it.policies, "groups": it.groups });
        all.into_iter().map(one).collect()
    };
    let users = view(ask(client.all_s3_identities(false)).await?);
    let groups = view(ask(client.all_s3_identities(true)).await?);
    let are_verified = cluster.checks_access_keys();
    Ok(reply::json(&json!({ "users": users, "groups": groups, "areVerified": are_verified })))
}

async fn change(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    body: Bytes,
) -> Reply {
    let result = ask(apply(&cluster.manager.of(&visitor)?, reply::parse(&body)?)).await?;
    Ok(reply::json(&result))
}

async fn apply(client: &OzoneClient, change: Change) -> Result<Value, Failure> {
    let checked = |document: Option<String>| {
        let checked = document.map(|text| s3_policy::validate_user_policy(&text));
        checked.transpose().map_err(Failure::bad_request)
    };
    match change {
        Change::AddUser { user } => {
            om_proto::identity::check_user_name(&user).map_err(Failure::bad_request)?;
            return Ok(json!({ "secret": client.get_s3_secret(&user).await?.secret }));
        }
        Change::RenewSecret { user } => {
            return Ok(json!({ "secret": Identities(client).renew_secret(&user).await?.secret }));
        }
        Change::RemoveUser { user } => {
            let others = Identities(client).remove_user(&user).await?;
            return Ok(json!({ "others": others.join(", ") }));
        }
        Change::JoinGroup { user, group } => {
            client.set_s3_group_member(&group, &user, true).await?
        }
        Change::LeaveGroup { user, group } => {
            client.set_s3_group_member(&group, &user, false).await?;
        }
        Change::UserPolicy { user, name, document } => {
            client.set_s3_user_policy(&user, &name, checked(document)?).await?;
        }
        Change::GroupPolicy { group, name, document } => {
            client.set_s3_group_policy(&group, &name, checked(document)?).await?;
        }
    }
    Ok(json!({}))
}
