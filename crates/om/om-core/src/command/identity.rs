//! `ChangeIdentity` and `ReadIdentity`: users, access keys, roles and OpenID Connect providers.
//!
//! Clients choose the secrets of access keys, so no response has one. The leader draws those of roles, which no user can read.

mod keys;
mod providers;
mod query;
mod roles;
mod users;

use om_proto::Status;
use om_proto::identity::{Action, Change};

use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::rules::identities;

pub(crate) use keys::authorize as authorize_own_key;
pub use query::read;
pub(crate) use users::check_unreserved;

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(Status::InvalidRequest, message.into())
}

fn limit_exceeded(message: String) -> Failure {
    Failure::new(Status::QuotaExceeded, message)
}

fn require(is_admin: bool, caller: &Caller<'_>, purpose: &str) -> Result<(), Failure> {
    if is_admin {
        return Ok(());
    }
    let message =
        format!("Only administrators may {purpose}; {} is not an administrator", caller.user);
    Err(Failure::new(Status::PermissionDenied, message))
}

pub(super) fn prepare(
    change: &mut Change,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    change.now = caller.now;
    let (is_admin, is_s3_admin) = (caller.rules.is_admin(caller), caller.rules.is_s3_admin(caller));
    let action =
        change.action.as_mut().ok_or_else(|| invalid("The request has no known action"))?;
    match action {
        Action::CreateKey(_) | Action::UpdateKey(_) | Action::DeleteKey(_) => {}
        Action::CreateUser(_) => require(is_s3_admin, caller, "create users")?,
        // Deleting a user removes their Deny statements too.
        Action::DeleteUser(_) => require(is_admin && is_s3_admin, caller, "delete users")?,
        _ => require(is_admin, caller, "change roles and providers")?,
    }
    match action {
        Action::CreateUser(user) => users::prepare(user),
        Action::CreateKey(key) => keys::prepare(key, change.updates, ns, caller),
        Action::UpdateKey(key) => keys::authorize("iam:UpdateAccessKey", &key.user, ns, caller),
        Action::DeleteKey(key) => keys::authorize("iam:DeleteAccessKey", &key.user, ns, caller),
        Action::CreateRole(role) => roles::prepare_new(role, caller),
        Action::UpdateRole(change) => roles::prepare_change(change, caller),
        Action::CreateProvider(provider) => providers::prepare_new(provider, caller),
        Action::UpdateProvider(change) => providers::check_client_ids(&change.client_ids),
        Action::DeleteUser(_) | Action::DeleteRole(_) | Action::DeleteProvider(_) => Ok(()),
    }
}

pub(super) fn apply(change: &Change, ns: &mut Namespace<'_>) -> Result<(), Failure> {
    let Change { now, updates, creates_user, action } = change.clone();
    match action.ok_or_else(|| invalid("The request has no known action"))? {
        Action::CreateUser(user) => users::create(user, updates, now, ns),
        Action::DeleteUser(name) => users::delete(&name, ns),
        Action::CreateKey(key) => {
            if !creates_user {
                identities::existing_user(ns, &key.user)?;
            }
            keys::create(key, updates, now, ns)
        }
        Action::UpdateKey(change) => keys::update(&change, ns),
        Action::DeleteKey(change) => keys::delete(&change, ns),
        Action::CreateRole(role) => roles::create(role, updates, now, ns),
        Action::UpdateRole(change) => roles::update(change, ns),
        Action::DeleteRole(name) => roles::delete(&name, now, ns),
        Action::CreateProvider(provider) => providers::create(provider, updates, now, ns),
        Action::UpdateProvider(change) => providers::update(change, ns),
        Action::DeleteProvider(name) => providers::delete(&name, ns),
    }
}
