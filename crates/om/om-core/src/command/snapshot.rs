//! The handlers of snapshot requests. [`crate::rules::snapshots`] describes how snapshots are stored.

mod create;
mod delete;
pub mod diff;
pub mod info;
pub mod inside;
pub mod list;
mod rename;
pub mod restore;

use om_proto::inode::CallOrigin;
use om_proto::{OmRequest, Status};

use crate::command::Caller;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::inodes::Inode;
use crate::namespace::layout::Bucket;
use crate::rows::{attributes, names};
use crate::rules::rights::{self, Right, needs};

/// Resolves a bucket, and checks that the caller may follow the links to it and has this right on it.
fn bucket_of(
    (volume, name): (&str, &str),
    right: Right,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Bucket, Failure> {
    let bucket = ns.resolve(volume, name)?;
    rights::require_links(&[needs::to_list(volume, name, "")], ns, caller)?;
    let (volume, name) = bucket.names();
    let need = match right {
        Right::List => needs::to_list(volume, name, ""),
        right => needs::on_bucket(volume, name, right),
    };
    rights::require(&[need], ns, caller)?;
    Ok(bucket)
}

/// As [`bucket_to_change`], for requests that leave the keys alone. As in HDFS, modes also admit the owner of the root directory.
fn bucket_to_manage(
    names: (&str, &str),
    verb: &str,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Bucket, Failure> {
    let bucket = ns.resolve(names.0, names.1)?;
    let owns_root = attributes::is_enforced(&bucket.info)
        && Inode::Root(bucket.info.clone()).permission().is_some_and(|it| it.owner == caller.user);
    if owns_root && !rights::is_blacklisted(ns, caller) {
        rights::check_enabled(bucket.names().0, ns, caller)?;
        return Ok(bucket);
    }
    bucket_to_change(names, verb, ns, caller)
}

/// The bucket whose snapshots the caller wants to `verb`.
///
/// # Errors
/// PERMISSION_DENIED unless the caller owns it or is an administrator.
fn bucket_to_change(
    names: (&str, &str),
    verb: &str,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Bucket, Failure> {
    let bucket = ns.resolve(names.0, names.1)?;
    let is_owner = bucket.info.owner.as_deref() == Some(caller.user);
    let is_allowed = match attributes::is_enforced(&bucket.info) {
        true => rights::is_superuser(&bucket, ns, caller)?,
        false => is_owner || caller.rules.has_admin_rights(caller),
    };
    if !is_allowed || rights::is_blacklisted(ns, caller) {
        let message = format!("Only bucket owners and Ozone admins can {verb} snapshots");
        return Err(Failure::new(Status::PermissionDenied, message));
    }
    rights::check_enabled(bucket.names().0, ns, caller)?;
    Ok(bucket)
}

/// Checks the name that a request gives to a snapshot: by HDFS's rules if an HDFS client has chosen it, and otherwise by Ozone's.
pub(super) fn check_new_name(request: &OmRequest) -> Result<(), Failure> {
    let created = request
        .create_snapshot_request
        .as_ref()
        .map(|it| it.snapshot_name())
        .filter(|it| !it.trim().is_empty());
    let renamed = request.rename_snapshot_request.as_ref().map(|it| it.snapshot_new_name());
    let is_for_hdfs =
        |name: &str| CallOrigin::of(&request.client_id).is_some() && names::is_component(name);
    Ok(created
        .into_iter()
        .chain(renamed)
        .filter(|it| !is_for_hdfs(it))
        .try_for_each(names::check_snapshot)?)
}

/// The resolved volume and bucket names, for the log entry.
fn real_names(bucket: &Bucket) -> (Option<String>, Option<String>) {
    let (volume, name) = bucket.names();
    (Some(volume.to_owned()), Some(name.to_owned()))
}
