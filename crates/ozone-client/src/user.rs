//! Determines the user that the client acts as, and looks up local users and groups.

use hadoop_auth::{Login, NameRules};
use hadoop_rpc::sasl::ClientSecurity;
use nix::unistd::{Group, User, geteuid};
use ozone_config::Configuration;

use crate::ClientError;

/// `HADOOP_USER_NAME` if set, else the name of the process's user, else its number.
pub fn current() -> String {
    match std::env::var("HADOOP_USER_NAME") {
        Ok(name) if !name.is_empty() => name,
        _ => process_user(),
    }
}

/// Returns the short name of the logged-in principal in a secure cluster, and otherwise
/// [`current`].
///
/// # Errors
/// There is no valid login.
pub fn of(conf: &Configuration) -> Result<String, ClientError> {
    if !hadoop_auth::is_proven(conf)? || is_job(conf)? {
        return Ok(current());
    }
    let failed = |error: hadoop_auth::AuthError| ClientError::Invalid(error.to_string());
    NameRules::read(conf)?.short(&full(conf)?).map_err(failed)
}

/// As [`of`], but the full name in a cluster with Kerberos: S3 secrets are kept under it.
///
/// # Errors
/// There is no valid login.
pub fn full(conf: &Configuration) -> Result<String, ClientError> {
    if !hadoop_auth::is_proven(conf)? || is_job(conf)? {
        return Ok(current());
    }
    let principal = Login::shared(conf)?.principal();
    principal.map_err(|error| ClientError::Invalid(error.to_string()))
}

/// Whether this process has tokens and no ticket, as those of a job.
fn is_job(conf: &Configuration) -> Result<bool, ClientError> {
    let has_tokens = ClientSecurity::read(conf)?.is_some_and(|security| security.has_tokens());
    Ok(has_tokens && Login::shared(conf)?.principal().is_err())
}

/// The name of the first group of a local user; `None` if the machine knows no such user.
pub fn primary_group(user: &str) -> Option<String> {
    group_name(User::from_name(user).ok()??.gid.as_raw())
}

/// The name of a local group.
pub fn group_name(gid: u32) -> Option<String> {
    Some(Group::from_gid(gid.into()).ok()??.name)
}

/// The name of a local user.
pub fn user_name(uid: u32) -> Option<String> {
    Some(User::from_uid(uid.into()).ok()??.name)
}

/// The name of the effective user of this process, or its number if it has none.
pub fn process_user() -> String {
    let uid = geteuid().as_raw();
    user_name(uid).unwrap_or_else(|| uid.to_string())
}
