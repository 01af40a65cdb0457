//! The handlers of key requests. The code that opens and commits keys is shared with
//! [`super::file`].

pub mod abort;
pub mod allocate_block;
mod close_version;
pub mod commit;
pub mod create;
pub mod delete;
pub mod delete_batch;
pub mod delete_open;
pub mod delete_versions;
mod grouped_scan;
pub mod info;
pub mod list;
pub mod list_open;
pub mod list_versions;
pub mod lookup;
pub mod new_blocks;
pub(crate) mod open;
pub mod purge;
pub mod recover_lease;
pub mod rename;
pub mod rename_batch;
mod replacement;
pub mod set_properties;
pub mod set_times;
pub(crate) mod stored;
pub mod tags;
pub(crate) mod written;

use om_proto::object::ETAG;
use om_proto::{KeyArgs, KeyInfo, Status};

use crate::command::Caller;
use crate::error::{Failure, OmError};
use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::rows::key;

/// Sets the resolved volume and bucket and the modification time in the arguments of a key write.
pub(crate) fn stamp(args: &mut KeyArgs, bucket: &Bucket, caller: &Caller<'_>) {
    let (volume, name) = bucket.names();
    volume.clone_into(&mut args.volume_name);
    name.clone_into(&mut args.bucket_name);
    args.modification_time = Some(caller.now);
}

/// Prepends the entries of the caller and their primary group to the ACLs of a new key.
pub(crate) fn stamp_new(args: &mut KeyArgs, caller: &Caller<'_>) {
    args.acls = caller.acls().chain(std::mem::take(&mut args.acls)).collect();
    args.owner_name.get_or_insert_default();
}

/// Resolves bucket links, normalizes the key name and sets the time in a request about an existing
/// key.
fn prepare_existing(
    args: &mut KeyArgs,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Bucket, Failure> {
    prepare_named(args, ns, caller, |bucket, name| Ok(bucket.key_name(name)))
}

/// Like [`prepare_existing`], but rejects invalid key names
/// (`OMClientRequest.validateAndNormalizeKey`).
fn prepare_existing_checked(
    args: &mut KeyArgs,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<Bucket, Failure> {
    prepare_named(args, ns, caller, Bucket::new_key_name)
}

fn prepare_named(
    args: &mut KeyArgs,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
    name: impl FnOnce(&Bucket, &str) -> Result<String, OmError>,
) -> Result<Bucket, Failure> {
    let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
    args.key_name = name(&bucket, &args.key_name)?;
    stamp(args, &bucket, caller);
    Ok(bucket)
}

/// Checks an If-Match condition against the ETag of the existing key.
pub(crate) fn check_etag(
    expected: Option<&str>,
    existing: Option<&KeyInfo>,
) -> Result<(), OmError> {
    let Some(expected) = expected else { return Ok(()) };
    let Some(existing) = existing else {
        return Err(OmError::new(Status::KeyNotFound, "Key not found for If-Match"));
    };
    match key::metadata(existing, ETAG) {
        None => Err(OmError::new(Status::EtagNotAvailable, "Key does not have an ETag")),
        Some(etag) if etag != expected => Err(OmError::new(Status::EtagMismatch, "ETag mismatch")),
        Some(_) => Ok(()),
    }
}

fn not_found(name: &str) -> Failure {
    Failure::new(Status::KeyNotFound, format!("Key:{name} not found"))
}
