//! Commits, deletions and flat renames of keys, with their versioning and quota.
//!
//! ```text
//!  put_key         commit, hsync, complete, rename ─► versioning ─► quota ─► row ─► what it replaces is discarded
//!  remove_key      delete, expire, purge           ─► row ─► delete marker, or the key is discarded
//!  remove_version  delete or expire a version      ─► row ─► the next version is promoted ─► discarded
//! ```
//! Other code writes the key, file, directory and version tables too, and some of it charges the quota itself: changes of
//! properties, renames in a tree, new and purged directories, and conversions, among others. Whatever must see every
//! change belongs at the end of [`crate::command::apply`], which has all edits of a transaction
//! ([`Namespace::edits`]), as the capture for snapshots does.

use std::collections::HashSet;

use om_proto::s3::{COMMIT_TIME, NULL_VERSION};
use om_proto::{KeyInfo, KeyVersion};

use crate::error::Failure;
use crate::key::{self, block_of, mark};
use crate::layout::Bucket;
use crate::namespace::{At, Namespace};
use crate::object_model::Operation;
use crate::quota::{self, Amount};
use crate::reclaim::{self, DeletedRow, ReclaimReason};
use crate::versions::{self, Removal, Versioning};
use crate::{FeatureLevel, lease, names, replication, snapshots, tables, trash};

/// The suffix under which Hadoop's shell writes a file before it renames it.
const COPYING: &str = "._COPYING_";

/// A key that is about to become visible.
pub(crate) struct NewKey<'a> {
    /// The full name of the key.
    pub name: &'a str,
    /// The key's row in the key table.
    pub row: Vec<u8>,
    pub key: KeyInfo,
    /// The key that has this row now.
    pub existing: Option<KeyInfo>,
    pub origin: Origin<'a>,
    /// Blocks that were allocated for it and not used, as a pseudo key.
    pub unused: Option<KeyInfo>,
}

/// The source of a new key, which determines what the bucket has already been charged for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin<'a> {
    /// A committed open key. Nothing has been charged yet.
    Write,
    /// A key restored from a snapshot. Nothing has been charged yet.
    Restore,
    /// The open key whose hsync made the existing key visible. Its name and hsynced bytes are
    /// already charged.
    Append,
    /// The multipart upload with this id. Its bytes are already charged, and the caller has checked
    /// the namespace quota.
    Upload(&'a str),
    /// A renamed key, or a directory marker that the caller charges. Nothing more is charged.
    Rename,
}

/// Makes a key the current version of its name, and writes the bucket back. Returns the version id if the bucket has
/// versioning.
///
/// # Errors
/// QUOTA_EXCEEDED; the store failed.
pub(crate) fn put_key(
    ns: &mut Namespace<'_>,
    bucket: &mut Bucket,
    new: NewKey<'_>,
    when: (u64, At),
) -> Result<Option<String>, Failure> {
    let NewKey { name, row, mut key, existing, origin, unused } = new;
    let (at, is_versioned) = (when.1, bucket.versioning != Versioning::Off);
    let versioning = match bucket.versioning {
        // The key gets a real version id: as the version `null`, it could be destroyed without the
        // permission to delete versions.
        Versioning::Suspended
            if origin == Origin::Rename
                && ns.has_object_model()
                && versions::id(&key) != NULL_VERSION =>
        {
            Versioning::On
        }
        versioning => versioning,
    };
    if !matches!(origin, Origin::Rename | Origin::Restore) {
        key.metadata.retain(|pair| pair.key != COMMIT_TIME);
    }
    if origin != Origin::Rename || is_versioned {
        let before = existing.as_ref().filter(|_| origin == Origin::Append);
        versions::stamp(ns, &mut key, (bucket, versioning), before, when);
    }
    if let Some(existing) = existing.as_ref().filter(|_| origin != Origin::Append) {
        key::mark_writer(ns, bucket, &row, existing, mark::OVERWRITTEN, at)?;
    }
    let mut deleted_row = None;
    let superseded = match origin {
        Origin::Append => charge_growth(ns, bucket, &key, existing.as_ref()).map(|()| None)?,
        Origin::Write | Origin::Restore => {
            let replaced = versions::displace(ns, bucket, name, existing)?;
            charge_write(ns, bucket, &key, replaced)?
        }
        Origin::Upload(id) => {
            let replaced = versions::displace(ns, bucket, name, existing)?;
            let replaced = replaced.filter(|_| !bucket.info.is_version_enabled);
            let replaced = replaced.and_then(|old| release(bucket, old));
            quota::charge(bucket.info_mut(), 0, 1);
            let object_id = replaced.as_ref().and_then(|old| old.object_id).unwrap_or(0);
            deleted_row = Some(DeletedRow::new(bucket, &format!("{name}/{id}"), object_id));
            replaced
        }
        // With versioning suspended, the renamed key replaces a noncurrent version `null`.
        Origin::Rename if ns.has_object_model() && versioning == Versioning::Suspended => {
            versions::displace(ns, bucket, name, existing)?.and_then(|old| release(bucket, old))
        }
        Origin::Rename => None,
    };
    let unwanted: Vec<KeyInfo> = superseded.into_iter().chain(unused).collect();
    if !unwanted.is_empty() {
        let row = deleted_row.unwrap_or_else(|| DeletedRow::new(bucket, name, at.object_id(0)));
        reclaim::retire(ns, &row, unwanted, ReclaimReason::SupersededBy(&key), at)?;
    }
    if bucket.layout.is_tree() {
        names::leaf(name).clone_into(&mut key.key_name);
    }
    ns.put(bucket.layout.keys(), row, &key);
    if origin != Origin::Rename || is_versioned {
        ns.keep_bucket(&bucket.info);
    }
    Ok(is_versioned.then(|| versions::id(&key).to_owned()))
}

/// Writes the key that stands for a directory of a flat bucket, under a name that is free. The caller charges the
/// quota and writes the bucket back.
///
/// # Errors
/// The store failed.
pub(crate) fn put_directory_key(
    ns: &mut Namespace<'_>,
    bucket: &mut Bucket,
    key: KeyInfo,
    at: At,
) -> Result<(), Failure> {
    let (name, when) = (key.key_name.clone(), (key.modification_time, at));
    let row = bucket.flat_row(&name);
    if bucket.versioning == Versioning::Off || !ns.has_object_model() {
        ns.put(&tables::KEY, row, &key);
        return Ok(());
    }
    // A directory marker is versioned like any object. Without its own version id it would replace
    // an older version `null`.
    let new =
        NewKey { name: &name, row, key, existing: None, origin: Origin::Rename, unused: None };
    put_key(ns, bucket, new, when).map(drop)
}

/// Charges what a key has grown by since its writer's last hsync.
fn charge_growth(
    ns: &Namespace<'_>,
    bucket: &mut Bucket,
    key: &KeyInfo,
    existing: Option<&KeyInfo>,
) -> Result<(), Failure> {
    let before = existing.map_or(0, key::replicated_size).cast_signed();
    let space = key::replicated_size(key).cast_signed() - before;
    let more = Amount { bytes: space, ..Amount::default() };
    quota::check(ns, &bucket.info, more, Amount::default())?;
    quota::charge(bucket.info_mut(), space, 0);
    Ok(())
}

/// Charges the bucket for a key and releases the key that it replaces. Returns the replaced key if
/// it has blocks to reclaim.
fn charge_write(
    ns: &Namespace<'_>,
    bucket: &mut Bucket,
    key: &KeyInfo,
    replaced: Option<KeyInfo>,
) -> Result<Option<KeyInfo>, Failure> {
    let mut space = key::replicated_size(key).cast_signed();
    let mut replaced = replaced.filter(|_| !bucket.info.is_version_enabled);
    let mut freed = Amount::default();
    if let Some(old) = &mut replaced {
        // Blocks that live on in the new key must not be reclaimed, nor charged twice.
        let kept: HashSet<(i64, i64)> = key::blocks(key).map(block_of).collect();
        let replication = replication::of_stored(old);
        for list in &mut old.key_location_list {
            list.key_locations.retain(|block| {
                let is_shared = kept.contains(&block_of(block));
                if is_shared {
                    space -= replication.replicated_size(block.length).cast_signed();
                }
                !is_shared
            });
        }
        freed = Amount { bytes: key::replicated_blocks(old).cast_signed(), names: 1 };
    }
    quota::check(ns, &bucket.info, Amount { bytes: space, names: 1 }, freed)?;
    let replaced = replaced.and_then(|old| release(bucket, old));
    quota::charge(bucket.info_mut(), space, 1);
    Ok(replaced)
}

/// Takes a key off the bucket's usage. Returns it if it has blocks to reclaim.
fn release(bucket: &mut Bucket, key: KeyInfo) -> Option<KeyInfo> {
    let has_blocks = !key::is_empty(&key);
    quota::release(bucket.info_mut(), key::replicated_blocks(&key), 1, has_blocks);
    has_blocks.then_some(key)
}

/// Releases a key that is in no table any more, and hands its blocks to the key deleting service.
fn discard(
    ns: &mut Namespace<'_>,
    bucket: &mut Bucket,
    key: KeyInfo,
    at: At,
) -> Result<(), Failure> {
    let Some(key) = release(bucket, key) else { return Ok(()) };
    let row = DeletedRow::new(bucket, &key.key_name, key.object_id.unwrap_or(0));
    reclaim::retire(ns, &row, vec![key], ReclaimReason::Deleted, at)
}

/// Removes the current version of a key, which must have its full name. With versioning it stays behind the delete
/// marker that is returned. The caller writes the bucket back.
///
/// # Errors
/// The store failed.
pub(crate) fn remove_key(
    ns: &mut Namespace<'_>,
    bucket: &mut Bucket,
    key: KeyInfo,
    when: (u64, At),
) -> Result<Option<KeyVersion>, Failure> {
    let row = bucket.row_of(&key);
    key::mark_writer(ns, bucket, &row, &key, mark::DELETED, when.1)?;
    ns.remove(bucket.layout.keys(), row);
    let name = key.key_name.clone();
    hide(ns, bucket, &name, Some(key), when)
}

/// Puts a delete marker on a name that has no current version. The caller writes the bucket back.
///
/// # Errors
/// INVALID_KEY_NAME; the store failed.
pub(crate) fn put_marker(
    ns: &mut Namespace<'_>,
    bucket: &mut Bucket,
    name: &str,
    when: (u64, At),
) -> Result<Option<KeyVersion>, Failure> {
    versions::check_name(bucket, name)?;
    hide(ns, bucket, name, None, when)
}

fn hide(
    ns: &mut Namespace<'_>,
    bucket: &mut Bucket,
    name: &str,
    removed: Option<KeyInfo>,
    when: (u64, At),
) -> Result<Option<KeyVersion>, Failure> {
    let (replaced, marker) = versions::mark_deleted(ns, bucket, name, removed, when)?;
    if marker.is_some() {
        quota::charge(bucket.info_mut(), 0, 1);
    }
    if let Some(replaced) = replaced {
        discard(ns, bucket, replaced, when.1)?;
    }
    Ok(marker)
}

/// Deletes one version permanently. Returns whether it was a delete marker; a version that does not exist is no error.
/// The caller writes the bucket back.
///
/// # Errors
/// PERMISSION_DENIED: it is locked. The store failed.
pub(crate) fn remove_version(
    ns: &mut Namespace<'_>,
    bucket: &mut Bucket,
    version: &KeyVersion,
    removal: &mut Removal,
    at: At,
) -> Result<bool, Failure> {
    let Some(gone) = removal.remove(ns, bucket, version)? else { return Ok(false) };
    key::mark_writer(ns, bucket, &bucket.flat_row(&version.key), &gone, mark::DELETED, at)?;
    let is_marker = versions::is_marker(&gone);
    discard(ns, bucket, gone, at)?;
    Ok(is_marker)
}

/// Moves a key of a flat bucket to a free name. With versioning it becomes a new version there, and the old name gets
/// a delete marker.
///
/// # Errors
/// PERMISSION_DENIED: it is locked. RENAME_OPEN_FILE, INVALID_KEY_NAME; the store failed.
pub(crate) fn move_key(
    ns: &mut Namespace<'_>,
    bucket: &mut Bucket,
    mut key: KeyInfo,
    (from, to): (&str, &str),
    when: (u64, At),
) -> Result<(), Failure> {
    let ((now, at), from_row) = (when, bucket.flat_row(from));
    if bucket.versioning != Versioning::Off {
        versions::check_unlocked(&key, false, now)?;
    }
    if ns.has_level(FeatureLevel::INTEGRITY) && key::hsync_client(&key).is_some() {
        lease::check_renamable(ns, bucket, from)?;
    }
    snapshots::checkpoints::note_rename(ns, bucket, &key, &from_row)?;
    ns.remove(&tables::KEY, from_row);
    to.clone_into(&mut key.key_name);
    key.update_id = Some(at.index);
    Operation::InPlace.strip_metadata(&mut key);
    if key.modification_time == now {
        key.metadata.retain(|pair| pair.key != COMMIT_TIME);
    } else if bucket.versioning != Versioning::Off {
        key::set_metadata(&mut key, COMMIT_TIME, &now.to_string());
    }
    if bucket.versioning != Versioning::Off {
        versions::check_name(bucket, to)?;
        // Temporary file system names get no delete marker, since such markers would accumulate.
        let is_temporary = from.ends_with(COPYING) || from.split('/').next() == Some(trash::TRASH);
        if (ns.has_object_model() && !is_temporary) || versions::has_noncurrent(ns, bucket, from)? {
            hide(ns, bucket, from, None, when)?;
        }
    }
    let (row, origin) = (bucket.flat_row(to), Origin::Rename);
    let new = NewKey { name: to, row, key, existing: None, origin, unused: None };
    put_key(ns, bucket, new, when).map(drop)
}
