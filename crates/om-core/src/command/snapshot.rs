//! The handlers of snapshot requests. [`crate::snapshots`] describes how snapshots are stored.

mod create;
mod delete;
pub mod diff;
pub mod info;
pub mod inside;
pub mod list;
mod rename;
pub mod restore;

use om_proto::{InfoBucketRequest, ListKeysRequest, OmRequest, Status, Type};

use crate::command::Caller;
use crate::error::Failure;
use crate::layout::Bucket;
use crate::namespace::Namespace;
use crate::rights;

/// The permission that a snapshot request needs on its bucket.
#[derive(Clone, Copy)]
enum Access {
    Read,
    List,
}

/// Resolves a bucket, and checks that the caller may follow the links to it and has this access.
fn bucket_of(
    (volume, name): (&str, &str),
    access: Access,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Bucket, Failure> {
    let request = |access, (volume, name): (&str, &str)| {
        let (volume_name, bucket_name) = (volume.to_owned(), name.to_owned());
        match access {
            Access::Read => OmRequest {
                cmd_type: Type::InfoBucket.into(),
                info_bucket_request: Some(Box::new(InfoBucketRequest { volume_name, bucket_name })),
                ..OmRequest::default()
            },
            Access::List => OmRequest {
                cmd_type: Type::ListKeys.into(),
                list_keys_request: Some(Box::new(ListKeysRequest {
                    volume_name,
                    bucket_name,
                    ..ListKeysRequest::default()
                })),
                ..OmRequest::default()
            },
        }
    };
    let bucket = ns.resolve(volume, name)?;
    rights::check_links(&request(Access::List, (volume, name)), ns, caller)?;
    rights::check(&request(access, bucket.names()), ns, caller)?;
    Ok(bucket)
}

/// The bucket whose snapshots the caller wants to `verb`, in a request of the type `operation`.
///
/// # Errors
/// PERMISSION_DENIED unless the caller owns it or is an administrator. NOT_SUPPORTED_OPERATION if a member could not apply the entry.
fn bucket_to_change(
    names: (&str, &str),
    (operation, verb): (&str, &str),
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Bucket, Failure> {
    let bucket = ns.resolve(names.0, names.1)?;
    let is_owner = bucket.info.owner.as_deref() == Some(caller.user);
    if caller.rules.acls_enforced && !is_owner && !caller.rules.is_admin(caller)
        || rights::is_blacklisted(ns, caller)
    {
        let message = format!("Only bucket owners and Ozone admins can {verb} snapshots");
        return Err(Failure::new(Status::PermissionDenied, message));
    }
    super::extended::check_level(operation, ns)?;
    Ok(bucket)
}

/// The resolved volume and bucket names, for the log entry.
fn real_names(bucket: &Bucket) -> (Option<String>, Option<String>) {
    let (volume, name) = bucket.names();
    (Some(volume.to_owned()), Some(name.to_owned()))
}
