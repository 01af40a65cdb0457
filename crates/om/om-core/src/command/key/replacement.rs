//! A `SetKeyProperties` that stands for a copy of an object onto itself: an overwrite with the same data.
//!
//! The client names the generation that it expects and removes `Version-Id`, which a leader of an earlier version
//! rejects. The log entry names a version that cannot exist, so a follower of an earlier version changes nothing.

use om_proto::s3::{COMMIT_TIME, VERSION_ID};
use om_proto::{KeyArgs, KeyInfo, SetKeyPropertiesRequest, Status};

use crate::FeatureLevel;
use crate::error::{Failure, OmError};
use crate::namespace::Namespace;
use crate::namespace::layout::{Bucket, Versioning};
use crate::rules::object_model;

/// The version id of a replacement in the log.
pub(super) const IN_LOG: &str = "replacement";

/// Whether a client's request is a replacement; removes the property that marks it.
///
/// # Errors
/// The request names the reserved version [`IN_LOG`].
pub(super) fn take_mark(request: &mut SetKeyPropertiesRequest) -> Result<bool, OmError> {
    let (args, properties) = (&request.key_args, &mut request.properties);
    if args.version_id() == IN_LOG {
        return Err(OmError::new(Status::KeyNotFound, format!("there is no version {IN_LOG}")));
    }
    let mark = properties.iter().position(|pair| pair.key == VERSION_ID && pair.value.is_none());
    let may_replace = args.expected_data_generation.is_some() && args.version_id().is_empty();
    Ok(mark.filter(|_| may_replace).map(|at| properties.remove(at)).is_some())
}

/// Checks that a replacement can keep the key's Ozone ACL. An overwrite would set a new ACL, but
/// changing it in place would grant access to the old data.
///
/// # Errors
/// The key's ACL is not the one that a new key of `user` would get.
pub(super) fn check_acl(
    args: &KeyArgs,
    ns: &Namespace<'_>,
    bucket: &Bucket,
    user: &str,
    key: &KeyInfo,
) -> Result<(), Failure> {
    let new =
        object_model::new_acls(ns, bucket, &bucket.walk(ns, &args.key_name, false)?, user, args)?;
    if new.len() == key.acls.len() && new.iter().all(|entry| key.acls.contains(entry)) {
        return Ok(());
    }
    let message = format!("Failed to replace key {} in place: its ACL would change", args.key_name);
    Err(Failure::new(Status::NotSupportedOperation, message))
}

/// Gives the key the times of a new object.
///
/// # Errors
/// An older member could not apply the entry, the bucket has versioning, or the key has changed
/// since its lookup.
pub(super) fn renew(
    args: &KeyArgs,
    ns: &Namespace<'_>,
    bucket: &Bucket,
    key: &mut KeyInfo,
) -> Result<(), OmError> {
    let failed = |status, cause: &str| {
        Err(OmError::new(
            status,
            format!("Failed to replace key {} in place: {cause}", args.key_name),
        ))
    };
    if ns.agreed.level < FeatureLevel::OBJECT_MODEL {
        return failed(Status::NotSupportedOperation, "an Ozone Manager runs an older version");
    }
    if bucket.versioning != Versioning::Off {
        return failed(Status::NotSupportedOperation, "the bucket has versioning");
    }
    if args.expected_data_generation != key.update_id {
        return failed(Status::AtomicWriteConflict, "it was modified concurrently");
    }
    let now = args.modification_time.unwrap_or(key.modification_time);
    (key.creation_time, key.modification_time) = (now, now);
    key.metadata.retain(|pair| pair.key != COMMIT_TIME);
    Ok(())
}
