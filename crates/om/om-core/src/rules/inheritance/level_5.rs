//! How a file gets its mode in entries below [`FeatureLevel::ACCOUNT`]. These rules must not change.

use om_proto::inode::{Permission, property};
use om_proto::{KeyInfo, OmRequest, Type};

use super::{NewEntry, creator, inherit};
use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::Bucket;
use crate::rows::attributes;
use crate::rules::caller::Caller;
use crate::rules::rights;
use crate::rules::transaction::Transaction;

/// Marks a superuser's prepared S3 upload over a file with an enforced mode. S3 changes metadata or the storage class by copying an
/// object onto itself, and that must neither take the file from its owner nor publish it.
pub(crate) fn mark_kept_permission(
    request: &mut OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let is_relevant = request.s3_authentication.is_some()
        && ns.cache().has_inode_settings()
        && ns.has_level(FeatureLevel::INTEGRITY)
        && !ns.has_level(FeatureLevel::ACCOUNT);
    let args = match request.cmd_type() {
        Type::CreateKey => request
            .create_key_request
            .as_mut()
            .map(|it| &mut it.key_args)
            .filter(|it| !it.is_multipart_key()),
        Type::InitiateMultiPartUpload => {
            request.initiate_multi_part_upload_request.as_mut().map(|it| &mut it.key_args)
        }
        _ => None,
    };
    let Some(args) = args.filter(|_| is_relevant) else { return Ok(()) };
    let bucket = ns.resolve(&args.volume_name, &args.bucket_name)?;
    if attributes::is_enforced(&bucket.info)
        && rights::is_superuser(&bucket, ns, caller)?
        && bucket
            .file_row(ns, &args.key_name)?
            .is_some_and(|it| attributes::may_have(&it, property::PERMISSION))
    {
        attributes::set(&mut args.metadata, property::KEEPS_PERMISSION, Some(true.to_string()));
    }
    Ok(())
}

/// Sets the mode of a new file. An overwrite keeps the old mode only if the owner writes it, or if [`mark_kept_permission`] has marked it.
pub(super) fn complete_mode(
    tx: &Transaction<'_, '_>,
    bucket: &Bucket,
    parent: u64,
    key: &mut KeyInfo,
    replaced: Option<&KeyInfo>,
) -> Result<(), Failure> {
    let keeps = attributes::get(&key.metadata, property::KEEPS_PERMISSION).is_some();
    attributes::set(&mut key.metadata, property::KEEPS_PERMISSION, None);
    if !attributes::has_any(&key.metadata) {
        let mut owner = creator(bucket, tx.user, key.owner_name.as_deref().unwrap_or_default());
        match replaced.map(|it| attributes::get(&it.metadata, property::PERMISSION)) {
            Some(None) => {}
            Some(Some(kept)) if keeps || Permission::parse(kept).owner == owner => {
                owner = Permission::parse(kept).owner;
                attributes::set(&mut key.metadata, property::PERMISSION, Some(kept.to_owned()));
            }
            _ => inherit(tx.ns, bucket, (parent, owner), &mut key.metadata, NewEntry::File, None)?,
        }
        if keeps || attributes::has_any(&key.metadata) {
            // The key may have taken over the object id of the file that had its name. It gets a new one, because query engines cache data by
            // that id.
            (key.owner_name, key.object_id) = (Some(owner.to_owned()), Some(tx.at.object_id(0)));
        }
    }
    Ok(())
}
