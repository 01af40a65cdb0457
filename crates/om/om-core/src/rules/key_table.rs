//! Commits, deletions and renames of keys, with their versioning.
//!
//! ```text
//!  put_key         commit, hsync, complete, rename ─► versioning ─► quota check ─► row ─► what it replaces is discarded
//!  remove_key      delete, expire, purge           ─► row ─► delete marker, or the key is discarded
//!  remove_version  delete or expire a version      ─► row ─► the next version is promoted ─► discarded
//! ```
//! Other code writes these tables too. Whatever must see every change belongs in [`crate::rules::settlement`].

use om_proto::open_file::{self, Event};
use om_proto::s3::{COMMIT_TIME, NULL_VERSION};
use om_proto::{KeyInfo, KeyVersion};
use prost::Message;

use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::layout::{Bucket, Versioning, key_as_folder};
use crate::namespace::{At, Namespace};
use crate::rows::{key, names, tables};
use crate::rules::object_model::ObjectOperation;
use crate::rules::quota::{self, Amount, Headroom, legacy};
use crate::rules::reclaim::{self, DeletedRow, ReclaimReason};
use crate::rules::versions::{self, Removal};
use crate::rules::{lease, snapshots};

/// The suffix under which Hadoop's shell writes a file before it renames it.
pub(crate) const COPYING: &str = "._COPYING_";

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

/// The source of a new key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin<'a> {
    /// A committed open key.
    Write,
    /// A key restored from a snapshot.
    Restore,
    /// The open key whose hsync made the existing key visible.
    Append,
    /// A multipart upload, with the replicated size of the parts that form the key. The caller has checked the quota.
    Upload { id: &'a str, part_bytes: u64 },
    /// A renamed key, or a directory marker for which the caller has checked the quota.
    Rename,
}

/// Makes a key the current version of its name. Returns the version id if the bucket has
/// versioning.
///
/// # Errors
/// QUOTA_EXCEEDED; the store failed.
pub(crate) fn put_key(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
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
        super::disks::unmark_copy(ns, &mut key);
    }
    if origin != Origin::Rename || is_versioned {
        let before = existing.as_ref().filter(|_| origin == Origin::Append);
        versions::stamp(ns, &mut key, (bucket, versioning), before, when);
    }
    if let Some(existing) = existing.as_ref().filter(|_| origin != Origin::Append) {
        lease::mark_writer(ns, bucket, existing, Event::Overwrite, at)?;
    }
    let mut deleted_row = None;
    let superseded = match origin {
        Origin::Append => check_growth(ns, bucket, &key, existing.as_ref()).map(|()| None)?,
        Origin::Write | Origin::Restore => {
            let headroom = Headroom::of(ns, &bucket.info)?;
            let replaced = versions::displace(ns, bucket, name, existing)?;
            check_write(ns, bucket, &headroom, &key, replaced)?
        }
        Origin::Upload { id, part_bytes } => {
            legacy::key_added(ns, bucket, &key, part_bytes);
            let replaced = versions::displace(ns, bucket, name, existing)?;
            let replaced = replaced.and_then(|old| supersede(ns, bucket, old));
            let object_id = replaced.as_ref().and_then(|old| old.object_id).unwrap_or(0);
            deleted_row = Some(DeletedRow::new(bucket, &format!("{name}/{id}"), object_id));
            replaced
        }
        // With versioning suspended, the renamed key replaces a noncurrent version `null`.
        Origin::Rename if ns.has_object_model() && versioning == Versioning::Suspended => {
            versions::displace(ns, bucket, name, existing)?
        }
        Origin::Rename => None,
    };
    let unwanted: Vec<KeyInfo> =
        superseded.filter(|old| !key::is_empty(old)).into_iter().chain(unused).collect();
    if !unwanted.is_empty() {
        let row = deleted_row.unwrap_or_else(|| DeletedRow::new(bucket, name, at.object_id(0)));
        reclaim::retire(ns, &row, unwanted, ReclaimReason::SupersededBy(&key), at)?;
    }
    if bucket.layout.is_tree() {
        names::leaf(name).clone_into(&mut key.key_name);
    }
    ns.put(bucket.layout.keys(), row, &key);
    Ok(is_versioned.then(|| versions::id(&key).to_owned()))
}

/// Writes the key that stands for a directory of a flat bucket, under a name that is free. The caller has checked the quota.
///
/// # Errors
/// The store failed.
pub(crate) fn put_directory_key(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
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

/// Checks the quota for what a key has grown by since its writer's last hsync.
fn check_growth(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    key: &KeyInfo,
    synced: Option<&KeyInfo>,
) -> Result<(), Failure> {
    let size = key::replicated_size(key);
    let more = Amount::new(size, 0) - Amount::new(synced.map_or(0, key::replicated_size), 0);
    quota::check(ns, &bucket.info, more, Amount::default())?;
    legacy::key_added(ns, bucket, key, size);
    synced.into_iter().for_each(|synced| legacy::hsync_replaced(ns, bucket, synced));
    Ok(())
}

/// Checks the quota for a key. Returns the key that it replaces, with only the blocks to reclaim.
fn check_write(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    headroom: &Headroom<'_>,
    key: &KeyInfo,
    mut replaced: Option<KeyInfo>,
) -> Result<Option<KeyInfo>, Failure> {
    let size = key::replicated_size(key);
    let (mut more, mut freed) = (Amount::new(size, 1), Amount::default());
    if let Some(old) = replaced.as_mut().filter(|_| !bucket.info.is_version_enabled) {
        // Blocks that live on in the new key are not reclaimed, and need no more space.
        let before = Amount::of_key(old);
        key::remove_shared_blocks(old, key);
        freed = Amount::of_key(old);
        more += freed - before;
    }
    headroom.check(more, freed)?;
    legacy::key_added(ns, bucket, key, size);
    Ok(replaced.and_then(|old| supersede(ns, bucket, old)))
}

/// Returns a replaced key, unless its successor lists its blocks, as with Ozone's block versioning.
fn supersede(ns: &Namespace<'_>, bucket: &Bucket, old: KeyInfo) -> Option<KeyInfo> {
    legacy::key_replaced(ns, bucket, &old);
    (!bucket.info.is_version_enabled).then_some(old)
}

/// Hands the blocks of a key that is in no table any more to the key deleting service.
fn discard(ns: &mut Namespace<'_>, bucket: &Bucket, key: KeyInfo, at: At) -> Result<(), Failure> {
    if key::is_empty(&key) {
        return Ok(());
    }
    let row = DeletedRow::new(bucket, &key.key_name, key.object_id.unwrap_or(0));
    reclaim::retire(ns, &row, vec![key], ReclaimReason::Deleted, at)
}

/// Removes the current version of a key, which must have its full name. With versioning it stays behind the delete
/// marker that is returned.
///
/// # Errors
/// The store failed.
pub(crate) fn remove_key(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    key: KeyInfo,
    when: (u64, At),
) -> Result<Option<KeyVersion>, Failure> {
    let row = bucket.row_of(&key);
    lease::mark_writer(ns, bucket, &key, Event::Delete, when.1)?;
    ns.remove(bucket.layout.keys(), row);
    let name = key.key_name.clone();
    // A disk deletes log keys all the time, and their delete markers would hide nothing.
    if ns.disk_request.is_some()
        && bucket.versioning == Versioning::Suspended
        && versions::id(&key) == NULL_VERSION
        && !versions::has_noncurrent(ns, bucket, &name)?
    {
        return discard(ns, bucket, key, when.1).map(|()| None);
    }
    hide(ns, bucket, &name, Some(key), when)
}

/// Puts a delete marker on a name that has no current version.
///
/// # Errors
/// INVALID_KEY_NAME; the store failed.
pub(crate) fn put_marker(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    name: &str,
    when: (u64, At),
) -> Result<Option<KeyVersion>, Failure> {
    versions::check_name(bucket, name)?;
    hide(ns, bucket, name, None, when)
}

fn hide(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    name: &str,
    removed: Option<KeyInfo>,
    when: (u64, At),
) -> Result<Option<KeyVersion>, Failure> {
    let (replaced, marker) = versions::mark_deleted(ns, bucket, name, removed, when)?;
    if let Some(replaced) = replaced {
        discard(ns, bucket, replaced, when.1)?;
    }
    Ok(marker)
}

/// Deletes one version permanently. Returns whether it was a delete marker; a version that does not exist is no error.
///
/// # Errors
/// PERMISSION_DENIED: it is locked. The store failed.
pub(crate) fn remove_version(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    version: &KeyVersion,
    removal: &mut Removal,
    at: At,
) -> Result<bool, Failure> {
    let Some(gone) = removal.remove(ns, bucket, version)? else { return Ok(false) };
    lease::mark_writer(ns, bucket, &gone, Event::Delete, at)?;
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
    bucket: &Bucket,
    mut key: KeyInfo,
    (from, to): (&str, &str),
    when: (u64, At),
) -> Result<(), Failure> {
    let ((now, at), from_row) = (when, bucket.flat_row(from));
    if bucket.versioning != Versioning::Off {
        versions::check_unlocked(&key, false, now)?;
    }
    if ns.has_level(FeatureLevel::INTEGRITY) && open_file::writer(&key).is_some() {
        lease::check_renamable(ns, bucket, from)?;
    }
    snapshots::checkpoints::note_rename(ns, bucket, &key, &from_row)?;
    ns.remove(&tables::KEY, from_row);
    to.clone_into(&mut key.key_name);
    key.update_id = Some(at.index);
    ObjectOperation::InPlace.strip_metadata(&mut key);
    if key.modification_time == now {
        key.metadata.retain(|pair| pair.key != COMMIT_TIME);
    } else if bucket.versioning != Versioning::Off {
        key::set_metadata(&mut key, COMMIT_TIME, &now.to_string());
    }
    if bucket.versioning != Versioning::Off {
        versions::check_name(bucket, to)?;
        // Temporary file system names get no delete marker, since such markers would accumulate.
        let is_temporary = from.ends_with(COPYING) || from.split('/').next() == Some(names::TRASH);
        if (ns.has_object_model() && !is_temporary) || versions::has_noncurrent(ns, bucket, from)? {
            hide(ns, bucket, from, None, when)?;
        }
    }
    let (row, origin) = (bucket.flat_row(to), Origin::Rename);
    let new = NewKey { name: to, row, key, existing: None, origin, unused: None };
    put_key(ns, bucket, new, when).map(drop)
}

/// Moves a file or directory of an FSO bucket from `old_row` to the free row that its parent id and name now give it.
pub(crate) fn move_entry(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    old_row: Vec<u8>,
    entry: &KeyInfo,
    is_directory: bool,
) -> Result<(), Failure> {
    let (slot, value) = match is_directory {
        true => (tables::DIRECTORY.slot, key_as_folder(entry).encode_to_vec()),
        false => (tables::FILE.slot, entry.encode_to_vec()),
    };
    let row = bucket.row_of(entry);
    ns.put_bytes(slot, old_row, None);
    legacy::row_dropped(ns, bucket, (slot, &row), Amount::default())?;
    ns.put_bytes(slot, row, Some(value.into()));
    Ok(())
}

/// Unlinks a directory, and leaves its contents to the directory deleting service.
///
/// # Errors
/// The store failed.
pub(crate) fn delete_folder(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    mut folder: KeyInfo,
    when: (u64, At),
) -> Result<Option<KeyVersion>, Failure> {
    if !bucket.layout.is_tree() {
        return remove_key(ns, bucket, folder, when);
    }
    folder.update_id = Some(when.1.index);
    reclaim::retire_directory(ns, bucket.row_of(&folder), &folder);
    Ok(None)
}

/// Queues an entry of a deleted directory for deletion. `slot` is its table, and `bucket` is `None` if that has been deleted too.
pub(crate) fn purge_entry(
    ns: &mut Namespace<'_>,
    bucket: Option<&Bucket>,
    (volume_id, bucket_id): (u64, u64),
    (slot, entry): (usize, KeyInfo),
    at: At,
) -> Result<(), Failure> {
    let row =
        tables::path_key(volume_id, bucket_id, entry.parent_id(), names::leaf(&entry.key_name));
    // After a timeout, the leader may have planned the same step again.
    if ns.has_level(FeatureLevel::INTEGRITY) && ns.get_bytes(slot, &row)?.is_none() {
        return Ok(());
    }
    if let Some(bucket) = bucket {
        legacy::row_dropped(ns, bucket, (slot, &row), Amount::of_key(&entry))?;
    }
    if slot == tables::DIRECTORY.slot {
        reclaim::retire_directory(ns, row, &entry);
        return Ok(());
    }
    if let Some(bucket) = bucket {
        return remove_key(ns, bucket, entry, (0, at)).map(drop);
    }
    ns.remove(&tables::FILE, row);
    if key::is_empty(&entry) {
        return Ok(());
    }
    let name = tables::flat_key(&entry.volume_name, &entry.bucket_name, &entry.key_name);
    let row = DeletedRow { name, bucket_id, id: entry.object_id() };
    reclaim::retire(ns, &row, vec![entry], ReclaimReason::Deleted, at)
}
