//! How inodes get their attributes, whichever API writes them: a new one from its directory, a replacement from what it replaces.

use hdds_proto::hdds::KeyValue;
use om_proto::inode::{Creation, Permission, property};
use om_proto::{KeyInfo, OmRequest, Type};

use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::inodes::Inode;
use crate::namespace::layout::Bucket;
use crate::rows::attributes;
use crate::rules::caller::Caller;
use crate::rules::rights;
use crate::rules::transaction::Transaction;

/// HDFS's default of `dfs.permissions.superusergroup`.
pub const SUPERGROUP: &str = "supergroup";

/// Removes the attributes from the metadata that a client sends. A copy of a key brings those of its original.
pub(crate) fn strip(request: &mut OmRequest) {
    let r = request;
    let lists = [
        r.create_key_request.as_mut().map(|it| &mut it.key_args.metadata),
        r.create_file_request.as_mut().map(|it| &mut it.key_args.metadata),
        r.commit_key_request.as_mut().map(|it| &mut it.key_args.metadata),
        r.create_directory_request.as_mut().map(|it| &mut it.key_args.metadata),
        r.initiate_multi_part_upload_request.as_mut().map(|it| &mut it.key_args.metadata),
        r.set_key_properties_request.as_mut().map(|it| &mut it.properties),
        r.create_bucket_request.as_mut().map(|it| &mut it.bucket_info.metadata),
        r.set_bucket_property_request
            .as_mut()
            .and_then(|it| Some(&mut it.bucket_args.as_mut()?.metadata)),
    ];
    lists.into_iter().flatten().for_each(|it| it.retain(|pair| !property::is_reserved(&pair.key)));
}

/// Marks a superuser's prepared S3 upload over a file with an enforced mode. S3 changes metadata or the storage class by copying an
/// object onto itself, and that must neither take the file from its owner nor publish it.
pub(crate) fn mark_kept_permission(
    request: &mut OmRequest,
    ns: &Namespace<'_>,
    caller: &Caller<'_>,
) -> Result<(), Failure> {
    let is_relevant = request.s3_authentication.is_some()
        && ns.cache().has_inode_settings()
        && ns.has_level(FeatureLevel::INTEGRITY);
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

/// What the entries of a directory inherit from, also if it has no permission of its own.
pub(crate) fn model<'a>(directory: &'a Inode, bucket: &'a Bucket) -> Permission<'a> {
    directory.permission().unwrap_or_else(|| {
        let root =
            attributes::get(&bucket.info.metadata, property::PERMISSION).map(Permission::parse);
        Permission {
            mode: 0o755,
            group: root.map_or(SUPERGROUP, |it| it.group),
            ..Permission::default()
        }
    })
}

/// A directory that this transaction has found by its path.
fn directory(ns: &Namespace<'_>, bucket: &Bucket, id: u64) -> Result<Option<Inode>, Failure> {
    if !bucket.layout.is_tree() || !ns.has_level(FeatureLevel::INTEGRITY) {
        return Ok(None);
    }
    if id == bucket.id() {
        return Ok(Some(Inode::Root(bucket.info.clone())));
    }
    let Some(row) = ns.journal.as_ref().and_then(|it| it.directory_row(id)) else {
        return Ok(None);
    };
    Ok(ns.directory(&row)?.filter(|it| it.object_id == id).map(Inode::Directory))
}

/// Sets the modification time of a directory that gains or loses an entry. As in Java Ozone it stays if neither has a mode.
pub(crate) fn touch(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    id: u64,
    entry: &[KeyValue],
    now: u64,
) -> Result<(), Failure> {
    if let Some(mut directory) = directory(ns, bucket, id)?
        && [directory.metadata(), entry].into_iter().any(attributes::has_any)
    {
        directory.set_modification_time(now);
        directory.put(ns, bucket);
    }
    Ok(())
}

/// The owner of what a request creates. The S3 gateway acts as the bucket's owner for a user whom a policy admits.
pub(crate) fn creator<'a>(bucket: &Bucket, user: &'a str, named: &'a str) -> &'a str {
    if user == bucket.info.owner() && !named.is_empty() { named } else { user }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NewEntry {
    File,
    Directory,
    /// A directory in a user's trash. It is private, because it stands in for those that guarded the deleted files.
    Trash,
}

/// Gives a new entry of a directory the standard mode, if it has none and the directory has one.
pub(crate) fn inherit(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    (parent, owner): (u64, &str),
    metadata: &mut Vec<KeyValue>,
    entry: NewEntry,
) -> Result<(), Failure> {
    // The keys of a disk have several writers, who share them through the bucket's ACL.
    if attributes::get(metadata, property::PERMISSION).is_none()
        && ns.disk_request.is_none()
        && let Some(parent) = directory(ns, bucket, parent)?
        && (parent.permission().is_some()
            || entry == NewEntry::Trash && attributes::is_enforced(&bucket.info))
    {
        let creation = match entry {
            NewEntry::Trash => Creation { mode: 0o700, ..Creation::default() },
            _ => Creation::standard(entry == NewEntry::Directory),
        };
        let permission = model(&parent, bucket).of_child(owner, creation, entry != NewEntry::File);
        attributes::set(metadata, property::PERMISSION, Some(permission));
    }
    Ok(())
}

/// Completes a file that is about to appear in the directory `parent`, or in new directories below it. An owner who replaces their
/// file through an API without modes must not make it more widely readable.
pub(crate) fn complete_file(
    tx: &mut Transaction<'_, '_>,
    bucket: &Bucket,
    parent: u64,
    key: &mut KeyInfo,
    replaced: Option<&KeyInfo>,
) -> Result<(), Failure> {
    if !bucket.layout.is_tree() || !tx.ns.has_level(FeatureLevel::INTEGRITY) {
        return Ok(());
    }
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
            _ => inherit(tx.ns, bucket, (parent, owner), &mut key.metadata, NewEntry::File)?,
        }
        if keeps || attributes::has_any(&key.metadata) {
            // It may have the id of a file that had its name. Engines cache data by that id.
            (key.owner_name, key.object_id) = (Some(owner.to_owned()), Some(tx.at.object_id(0)));
        }
    }
    touch(tx.ns, bucket, parent, &key.metadata, key.modification_time)
}
