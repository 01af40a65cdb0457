//! How inodes get their attributes, whichever API writes them: a new one from its directory, a replacement from what it replaces.

pub(crate) mod level_5;

use std::sync::Arc;

use hdds_proto::hdds::KeyValue;
use om_proto::inode::{Creation, Permission, Umask, property};
use om_proto::{KeyInfo, OmRequest};

use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::inodes::{Inode, InodePath};
use crate::namespace::layout::Bucket;
use crate::rows::permissions::Permissions;
use crate::rows::{attributes, names, tables};
use crate::rules::key_table::COPYING;
use crate::rules::permissions::{self, Derivation};
use crate::rules::transaction::Transaction;

/// HDFS's default of `dfs.permissions.superusergroup`.
pub const SUPERGROUP: &str = "supergroup";

/// Removes the inode attributes from the metadata that a client sends, since a copy of a key carries those of its original. A file system
/// client's umask stays in the requests that use it.
pub(crate) fn strip(request: &mut OmRequest, ns: &Namespace<'_>) {
    let r = request;
    let is_part = r.create_key_request.as_ref().is_some_and(|it| it.key_args.is_multipart_key());
    let has_umask =
        ns.has_level(FeatureLevel::ACCOUNT) && r.s3_authentication.is_none() && !is_part;
    let creations = [
        r.create_key_request.as_mut().map(|it| &mut it.key_args.metadata),
        r.create_file_request.as_mut().map(|it| &mut it.key_args.metadata),
        r.create_directory_request.as_mut().map(|it| &mut it.key_args.metadata),
    ];
    for list in creations.into_iter().flatten() {
        list.retain(|it| !property::is_reserved(&it.key) || has_umask && it.key == property::UMASK);
    }
    let lists = [
        r.commit_key_request.as_mut().map(|it| &mut it.key_args.metadata),
        r.initiate_multi_part_upload_request.as_mut().map(|it| &mut it.key_args.metadata),
        r.set_key_properties_request.as_mut().map(|it| &mut it.properties),
        r.create_bucket_request.as_mut().map(|it| &mut it.bucket_info.metadata),
        r.set_bucket_property_request
            .as_mut()
            .and_then(|it| Some(&mut it.bucket_args.as_mut()?.metadata)),
    ];
    lists
        .into_iter()
        .flatten()
        .for_each(|list| list.retain(|pair| !property::is_reserved(&pair.key)));
}

/// The permission from which new entries of a directory inherit. A directory without one counts as mode 755 with the group of the bucket's root.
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

/// Looks up a directory by its id, which works only if this transaction has already found it by its path.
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

/// Sets the modification time of a directory that gains or loses an entry. As in Java Ozone, the time is kept if neither has inode attributes.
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
    /// A directory in a user's trash. It is private, because it replaces the directories that protected the deleted files.
    Trash,
}

/// Gives a new entry of a directory a mode, if it has none and the directory has one. The client's `umask` replaces the OM's.
pub(crate) fn inherit(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    (parent, owner): (u64, &str),
    metadata: &mut Vec<KeyValue>,
    entry: NewEntry,
    umask: Option<Umask>,
) -> Result<(), Failure> {
    // The keys of a disk have several writers, who share them through the bucket's ACL.
    if attributes::get(metadata, property::PERMISSION).is_none()
        && ns.disk_request.is_none()
        && let Some(parent) = directory(ns, bucket, parent)?
        && (parent.permission().is_some()
            || entry == NewEntry::Trash && attributes::is_enforced(&bucket.info))
    {
        let umask = match ns.has_level(FeatureLevel::ACCOUNT) {
            true => umask.unwrap_or(ns.agreed.umask),
            false => Umask::default(),
        };
        let creation = match entry {
            NewEntry::Trash => Creation { mode: 0o700, ..Creation::default() },
            NewEntry::Directory => umask.creation(true).of_parents(),
            NewEntry::File => umask.creation(false),
        };
        let permission = model(&parent, bucket).of_child(owner, creation, entry != NewEntry::File);
        attributes::set(metadata, property::PERMISSION, Some(permission));
    }
    Ok(())
}

/// The user whose trash must become private for a rename, because it replaces directories with a mode. In a bucket that enforces modes, every
/// trash is created private.
pub(crate) fn trash_to_close<'a>(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    from: &str,
    to: &'a str,
) -> Result<Option<&'a str>, Failure> {
    let user = names::trash_user(to).filter(|user| names::trash_user(from) != Some(user));
    if user.is_none()
        || attributes::is_enforced(&bucket.info)
        || !ns.has_level(FeatureLevel::REVOCATIONS)
        // A directory that becomes the trash keeps its owner.
        || InodePath::resolve(ns, bucket, to)?.inodes.len() <= 2
    {
        return Ok(None);
    }
    let source = InodePath::resolve(ns, bucket, from)?;
    Ok(user.filter(|_| source.ancestors().iter().skip(1).any(|it| it.permission().is_some())))
}

/// Gives a trash to its user, with mode 700, whoever has created it.
pub(crate) fn close_trash(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    user: &str,
) -> Result<(), Failure> {
    let path = InodePath::resolve(ns, bucket, &format!("{}/{user}", names::TRASH))?;
    if let Some(mut trash) = path.leaf().filter(|it| it.is_directory()).cloned() {
        let parent = Permission { group: model(&trash, bucket).group, ..Permission::default() };
        let permission =
            parent.of_child(user, Creation { mode: 0o700, ..Creation::default() }, true);
        attributes::set(trash.metadata_mut(), property::PERMISSION, Some(permission));
        if let Inode::Directory(it) = &mut trash {
            Arc::make_mut(it).owner_name = Some(user.to_owned());
        }
        permissions::declare(ns, Permissions::MODE | Permissions::OWNER);
        trash.put(ns, bucket);
    }
    Ok(())
}

/// Removes the umask from an open key, and returns it.
pub(crate) fn take_umask(ns: &Namespace<'_>, open: &mut KeyInfo) -> Option<Umask> {
    let umask = attributes::get(&open.metadata, property::UMASK);
    let umask = Umask::parse(umask.filter(|_| ns.has_level(FeatureLevel::ACCOUNT))?);
    attributes::set(&mut open.metadata, property::UMASK, None);
    umask
}

/// A key that is about to become visible.
#[derive(Clone, Copy)]
pub(crate) struct NewFile<'a> {
    /// The full name of the key.
    pub name: &'a str,
    /// The id of its directory, or of the last one above it that exists.
    pub directory: u64,
    /// The umask of the client that wrote the key.
    pub umask: Option<Umask>,
}

/// Gives a key that is about to become visible the permissions that its writer has not specified.
pub(crate) fn complete_file(
    tx: &mut Transaction<'_, '_>,
    bucket: &Bucket,
    file: NewFile<'_>,
    key: &mut KeyInfo,
    replaced: Option<&KeyInfo>,
) -> Result<(), Failure> {
    if !bucket.layout.is_tree() || !tx.ns.has_level(FeatureLevel::INTEGRITY) {
        permissions::declare(tx.ns, Permissions::OF_OBJECT);
        return Ok(());
    }
    if tx.ns.has_level(FeatureLevel::ACCOUNT) {
        let widened = complete_mode(tx, bucket, file, key, replaced)?;
        permissions::declare(tx.ns, widened);
    } else {
        level_5::complete_mode(tx, bucket, file.directory, key, replaced)?;
    }
    touch(tx.ns, bucket, file.directory, &key.metadata, key.modification_time)
}

/// Sets the mode and owner of a new file, and returns the permissions that it may have gained over the file that it replaces.
fn complete_mode(
    tx: &Transaction<'_, '_>,
    bucket: &Bucket,
    file: NewFile<'_>,
    key: &mut KeyInfo,
    replaced: Option<&KeyInfo>,
) -> Result<Permissions, Failure> {
    // The key may have been opened at a lower level.
    attributes::set(&mut key.metadata, property::KEEPS_PERMISSION, None);
    // A file that an interrupted copy has left under a temporary name passes on no permissions, since any user may have put it there. For S3 it
    // is an ordinary object.
    let overwritten = replaced.filter(|_| tx.is_s3 || !file.name.ends_with(COPYING));
    let target = match overwritten {
        Some(_) => None,
        None => copy_target(tx.ns, bucket, file.name)?,
    };
    let is_named = attributes::has_any(&key.metadata);
    let writer = &creator(bucket, tx.user, key.owner_name()).to_owned();
    let is_own = |it: &KeyInfo| it.owner_name() == writer;
    let widened = match (&target, overwritten) {
        // An HDFS client has named the mode, or a rewrite has the attributes of the generation that it replaces.
        _ if is_named => Permissions::ALL,
        // The writers of a disk share its keys through their Ozone ACLs.
        _ if tx.ns.disk_request.is_some() && !replaced.is_some_and(is_own) => Permissions::ALL,
        (Some(target), _) => {
            permissions::derive(bucket, key, target, Derivation::TemporaryCopy { writer })
        }
        (None, Some(overwritten)) => {
            permissions::derive(bucket, key, overwritten, Derivation::Overwrite { writer })
        }
        (None, None) => {
            let place = (file.directory, writer.as_str());
            inherit(tx.ns, bucket, place, &mut key.metadata, NewEntry::File, file.umask)?;
            if attributes::has_any(&key.metadata) {
                key.owner_name = Some(writer.clone());
            }
            if replaced.is_some() { Permissions::ALL } else { Permissions::NONE }
        }
    };
    if !is_named && attributes::has_any(&key.metadata) {
        // The key may have taken over the object id of the file that had its name. It gets a new one, because query engines cache data by that id.
        key.object_id = Some(tx.at.object_id(0));
    }
    if let Some(former) = target.as_ref().or(overwritten) {
        permissions::note_origin(key, former);
    }
    Ok(widened)
}

/// The file that Hadoop's `-put -f` or `-cp -f` will replace with the temporary file `name`, if it has a mode or its bucket enforces modes.
fn copy_target(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    name: &str,
) -> Result<Option<KeyInfo>, Failure> {
    let Some(name) = name.strip_suffix(COPYING) else { return Ok(None) };
    let Some(row) = bucket.file_row(ns, name)? else { return Ok(None) };
    let file = tables::FILE.decode(name.as_bytes(), row)?;
    let has_mode = attributes::get(&file.metadata, property::PERMISSION).is_some();
    Ok((has_mode || attributes::is_enforced(&bucket.info)).then_some(file))
}
