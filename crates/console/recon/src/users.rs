//! Users, groups and policies, as `ozone admin user`, `group` and `policy` manage them. Every request is sent in the visitor's name.

use std::collections::BTreeMap;
use std::sync::Arc;

use om_proto::identity::{Group, Holder, NamedPolicy};
use ozone_client::OzoneClient;
use ozone_client::s3_secret::Identity;
use ozone_http::axum::body::Bytes;
use ozone_http::axum::extract::State;
use ozone_http::axum::routing::get;
use ozone_http::axum::{Extension, Router};
use s3_identities::{Identities, is_unsupported};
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
    DisableUser {
        user: String,
    },
    EnableUser {
        user: String,
    },
    Attach(Attachment),
    Detach(Attachment),
    JoinGroup {
        user: String,
        group: String,
    },
    LeaveGroup {
        user: String,
        group: String,
    },
    /// Sets an inline policy of a user, or removes it if there is no document.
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

/// A named policy, and the user, group or role that has it.
#[derive(Deserialize)]
struct Attachment {
    policy: String,
    user: Option<String>,
    group: Option<String>,
    role: Option<String>,
}

impl Attachment {
    fn holder(&self) -> Result<Holder, Failure> {
        match (&self.user, &self.group, &self.role) {
            (Some(user), None, None) => Ok(Holder::user(user)),
            (None, Some(group), None) => Ok(Holder::group(group)),
            (None, None, Some(role)) => Ok(Holder::role(role)),
            _ => Err(Failure::bad_request("exactly one of user, group and role is required")),
        }
    }
}

pub fn routes() -> Router<Arc<Cluster>> {
    Router::new().route("/users", get(list).put(change))
}

async fn list(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
) -> Reply {
    let client = cluster.manager.of(&visitor)?;
    let identities = Identities(&client);
    let records = ask(async {
        match identities.users().await {
            Err(error) if is_unsupported(&error) => Ok(Vec::new()),
            found => found,
        }
    });
    let mut records: BTreeMap<_, _> =
        records.await?.into_iter().map(|it| (it.name.clone(), it)).collect();
    let users = ask(client.all_s3_identities(false)).await?;
    let of_user = |user: Identity| {
        let record = records.remove(&user.name).unwrap_or_default();
        json!({
            "name": user.name,
            "policies": user.policies,
            "groups": user.groups,
            "attachedPolicies": record.attached_policies,
            "isDisabled": record.is_disabled,
            "isAdministrator": record.is_administrator,
        })
    };
    let of_group = |group: &Group| {
        let policies: BTreeMap<_, _> =
            group.policies.iter().map(|it| (&it.name, s3_policy::document(&it.value))).collect();
        json!({ "name": group.name, "policies": policies, "groups": [], "attachedPolicies": group.attached_policies })
    };
    let of_policy = |policy: &NamedPolicy| json!({ "name": policy.name, "document": s3_policy::document(policy.document()) });
    let users: Value = users.into_iter().map(of_user).collect();
    let groups: Value = ask(identities.groups()).await?.iter().map(of_group).collect();
    let named: Value = ask(identities.policies()).await?.iter().map(of_policy).collect();
    Ok(reply::json(&json!({
        "users": users,
        "groups": groups,
        "namedPolicies": named,
        "areVerified": cluster.checks_access_keys().await,
    })))
}

async fn change(
    State(cluster): State<Arc<Cluster>>,
    Extension(visitor): Extension<Visitor>,
    body: Bytes,
) -> Reply {
    let (client, volume) = (cluster.manager.of(&visitor)?, cluster.s3_volume());
    let result = ask(apply(&client, &volume, reply::parse(&body)?)).await?;
    Ok(reply::json(&result))
}

async fn apply(client: &OzoneClient, volume: &str, change: Change) -> Result<Value, Failure> {
    let checked = |document: Option<String>| {
        let checked = document.map(|text| s3_policy::validate_user_policy(&text));
        checked.transpose().map_err(Failure::bad_request)
    };
    match change {
        Change::AddUser { user } => {
            om_proto::identity::check_user_name(&user).map_err(Failure::bad_request)?;
            return Ok(
                json!({ "secret": Identities(client).add_user(&user, false).await?.secret }),
            );
        }
        Change::RenewSecret { user } => {
            return Ok(json!({ "secret": Identities(client).renew_secret(&user).await?.secret }));
        }
        Change::RemoveUser { user } => {
            let others = Identities(client).remove_user(&user).await?.others;
            // The user is already removed, so a visitor who may not list the buckets gets no error.
            let buckets =
                Identities(client).buckets_naming(volume, &user).await.unwrap_or_default();
            return Ok(json!({ "others": others.join(", "), "buckets": buckets.join(", ") }));
        }
        Change::DisableUser { user } => Identities(client).set_disabled(&user, true).await?,
        Change::EnableUser { user } => Identities(client).set_disabled(&user, false).await?,
        Change::Attach(it) => Identities(client).attach(&it.policy, it.holder()?).await?,
        Change::Detach(it) => Identities(client).detach(&it.policy, it.holder()?).await?,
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
