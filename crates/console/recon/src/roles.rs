//! Roles, as `ozone admin role` manages them, and the providers that they can trust. Every request is sent in the visitor's name.

use std::collections::BTreeMap;
use std::sync::Arc;

use om_proto::identity::{Action, Entry, Role, RoleChange};
use ozone_http::axum::body::Bytes;
use ozone_http::axum::extract::State;
use ozone_http::axum::routing::get;
use ozone_http::axum::{Extension, Router};
use s3_identities::Identities;
use s3_policy::{document, roles};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::access::Visitor;
use crate::cluster::Cluster;
use crate::manager::ask;
use crate::reply::{self, Reply};

#[derive(Deserialize)]
#[serde(tag = "change", rename_all = "camelCase")]
enum Change {
    Add {
        role: String,
        document: String,
    },
    Trust {
        role: String,
        document: String,
    },
    /// Sets an inline policy of a role, or removes it if there is no document.
    RolePolicy {
        role: String,
        name: String,
        document: Option<String>,
    },
    Revoke {
        role: String,
    },
    Remove {
        role: String,
    },
}

pub fn routes() -> Router<Arc<Cluster>> {
    Router::new().route("/roles", get(list).put(change))
}

async fn list(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
) -> Reply {
    let client = cluster.manager.of(&visitor)?;
    let (all, providers) =
        (ask(Identities(&client).roles()).await?, ask(Identities(&client).providers()).await?);
    let view = |role: &Role| {
        let policies: BTreeMap<_, _> =
            role.policies.iter().map(|it| (&it.name, document(&it.value))).collect();
        json!({ "name": role.name, "arn": roles::arn(&role.path, &role.name), "trust": role.trust_policy, "policies": policies, "attachedPolicies": role.attached_policies })
    };
    let providers =
        providers.iter().map(|it| json!({ "issuer": it.url, "audiences": it.client_ids }));
    Ok(reply::json(
        &json!({ "roles": all.iter().map(view).collect::<Value>(), "providers": providers.collect::<Value>() }),
    ))
}

async fn change(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    body: Bytes,
) -> Reply {
    let of = |name| RoleChange { name, ..RoleChange::default() };
    let action = match reply::parse(&body)? {
        Change::Add { role, document } => {
            Action::CreateRole(Role { name: role, trust_policy: document, ..Role::default() })
        }
        Change::Trust { role, document } => {
            Action::UpdateRole(RoleChange { trust_policy: Some(document), ..of(role) })
        }
        Change::RolePolicy { role, name, document: Some(value) } => {
            Action::UpdateRole(RoleChange { policies: vec![Entry { name, value }], ..of(role) })
        }
        Change::RolePolicy { role, name, document: None } => {
            Action::UpdateRole(RoleChange { removed_policies: vec![name], ..of(role) })
        }
        Change::Revoke { role } => {
            Action::UpdateRole(RoleChange { secret: Some(String::new()), ..of(role) })
        }
        Change::Remove { role } => Action::DeleteRole(role),
    };
    ask(Identities(&cluster.manager.of(&visitor)?).change(action)).await?;
    Ok(reply::json(&json!({})))
}
