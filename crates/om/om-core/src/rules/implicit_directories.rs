//! Implicit directories: those that a write created only because its key needed a parent.
//!
//! ```text
//!  write of a/b/key ─► implicit ─┬─ mkdir, PUT a/b/, an ACL edit ─► explicit, as every directory without the mark
//!                                └─ S3 removes its last child    ─► deleted in the same transaction
//! ```
//! A file system keeps them like any directory. S3 does not see them: an implicit directory is no object, and it is a
//! common prefix only while something other than implicit directories is below it. An open key or a multipart upload
//! keeps its parent. All of this begins with [`FeatureLevel::SNAPSHOTS`].

use std::ops::ControlFlow;

use bytes::Bytes;
use hdds_proto::hdds::KeyValue;
use om_proto::s3::NULL_VERSION;
use om_proto::{KeyInfo, KeyVersion};
use ozone_db::DbError;
use prost::Message;

use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::layout::{Bucket, Leaf, Versioning, Walk};
use crate::namespace::{At, Namespace};
use crate::rows::key::mark::IMPLICIT;
use crate::rows::{key, names, tables};
use crate::rules::key_table::{self, delete_folder};
use crate::rules::transaction::Transaction;
use crate::rules::versions::{self, Removal};

const BY_S3: &str = "s3";
const BY_OZONE: &str = "ozone";
/// The most implicit subdirectories searched, since the search runs in apply. A directory with more
/// counts as in use.
const SEARCHED_MAX: usize = 10_000;

/// Which implicit directories [`prune`] may delete.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    All,
    /// Only directories that S3 created. Used for requests that may come from a file system client.
    CreatedByS3,
}

/// Whether all members know implicit directories, and the bucket has directories.
pub(crate) fn apply_to(ns: &Namespace<'_>, bucket: &Bucket) -> bool {
    bucket.layout.normalizes() && ns.has_level(FeatureLevel::SNAPSHOTS)
}

/// The metadata of the parents that a write creates. In a flat bucket, the markers of other APIs are objects.
pub(crate) fn mark(tx: &Transaction<'_, '_>, bucket: &Bucket) -> Vec<KeyValue> {
    let is_implicit = apply_to(tx.ns, bucket) && (tx.is_s3 || bucket.layout.is_tree());
    let creator = if tx.is_s3 { BY_S3 } else { BY_OZONE };
    let mark = || KeyValue { key: IMPLICIT.to_owned(), value: Some(creator.to_owned()) };
    is_implicit.then(mark).into_iter().collect()
}

/// Whether a directory with this metadata is implicit.
pub(crate) fn is_marked(metadata: &[KeyValue]) -> bool {
    metadata.iter().any(|pair| pair.key == IMPLICIT)
}

/// Makes a directory explicit, or keeps the mark out of a request or response.
pub(crate) fn unmark(metadata: &mut Vec<KeyValue>) {
    metadata.retain(|pair| pair.key != IMPLICIT);
}

/// Whether a row of the key table is the marker of an implicit directory.
pub(crate) fn is_marker(name: &[u8], value: &[u8]) -> bool {
    name.ends_with(b"/") && KeyInfo::decode(value).is_ok_and(|key| is_marked(&key.metadata))
}

/// The first row with this prefix from `start` on.
fn first_row(
    ns: &Namespace<'_>,
    slot: usize,
    prefix: &[u8],
    start: &[u8],
) -> Result<Option<(Vec<u8>, Bytes)>, DbError> {
    let mut first = None;
    ns.scan_prefix(slot, prefix, Some(start), &mut |row, value| {
        first = Some((row.to_vec(), Bytes::copy_from_slice(value)));
        ControlFlow::Break(())
    })?;
    Ok(first)
}

/// Whether an FSO directory has only implicit directories below it, and no rows of the tables
/// `files`. Edits of the current transaction are not seen.
fn has_only_implicit(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    id: u64,
    files: &[usize],
) -> Result<bool, DbError> {
    // For each level, the prefix of its rows and the row at which its next subdirectory is looked for.
    let mut levels: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
    let mut next = id;
    for _ in 0..SEARCHED_MAX {
        let below = bucket.rows_below(next);
        for slot in files {
            if first_row(ns, *slot, &below, &[])?.is_some() {
                return Ok(false);
            }
        }
        levels.push((below, Vec::new()));
        let child = loop {
            let Some((below, start)) = levels.last_mut() else { return Ok(true) };
            if let Some((row, value)) = first_row(ns, tables::DIRECTORY.slot, below, start)? {
                *start = [&row[..], &[0]].concat();
                break tables::DIRECTORY.decode(&row, value)?;
            }
            levels.pop();
        };
        if !is_marked(&child.metadata) {
            return Ok(false);
        }
        next = child.object_id;
    }
    Ok(false)
}

/// Whether S3's listings omit this row of the directory table.
pub(crate) fn is_hidden(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    row: &[u8],
    value: &[u8],
) -> Result<bool, DbError> {
    let directory = tables::DIRECTORY.decode(row, Bytes::copy_from_slice(value))?;
    Ok(is_marked(&directory.metadata)
        && has_only_implicit(ns, bucket, directory.object_id, &[tables::FILE.slot])?)
}

/// Deletes a directory if only implicit directories are below it and nothing is being written there. Returns whether
/// it did. To be called before other edits of keys.
///
/// # Errors
/// PERMISSION_DENIED: a marker is locked. The store failed.
pub(crate) fn delete_if_unused(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    directory: KeyInfo,
    when: (u64, At),
) -> Result<bool, Failure> {
    if bucket.layout.is_tree() {
        let files = [tables::FILE.slot, tables::OPEN_FILE.slot];
        let is_unused = has_only_implicit(ns, bucket, directory.object_id.unwrap_or(0), &files)?;
        if is_unused {
            delete_folder(ns, bucket, directory, when)?;
        }
        return Ok(is_unused);
    }
    let (below, mut markers, mut is_unused) = (bucket.row_of(&directory), Vec::new(), true);
    ns.scan_prefix(tables::KEY.slot, &below, None, &mut |row, value| {
        is_unused = markers.len() < SEARCHED_MAX && is_marker(row, value);
        markers.push((row.to_vec(), Bytes::copy_from_slice(value)));
        if is_unused { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    if !is_unused || ns.has_row_below(tables::OPEN_KEY.slot, &below)? {
        return Ok(false);
    }
    for (row, value) in markers {
        delete(ns, bucket, tables::KEY.decode(&row, value)?, when)?;
    }
    Ok(true)
}

/// Deletes an empty implicit directory. It was never an S3 object, so it leaves no version.
fn delete(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    directory: KeyInfo,
    when: (u64, At),
) -> Result<(), Failure> {
    delete_noncurrent(ns, bucket, &directory.key_name, when)?;
    // As the version `null` it may have replaced a delete marker, which has to hide the older versions again.
    let may_have_replaced =
        versions::id(&directory) == NULL_VERSION || !ns.has_level(FeatureLevel::INTEGRITY);
    if bucket.versioning == Versioning::Off
        || bucket.versioning == Versioning::Suspended
            && may_have_replaced
            && versions::has_noncurrent(ns, bucket, &directory.key_name)?
    {
        return delete_folder(ns, bucket, directory, when).map(drop);
    }
    let version_id = versions::id(&directory).to_owned();
    let version = KeyVersion { key: directory.key_name, version_id };
    let mut removal = Removal::new(false, when.0);
    key_table::remove_version(ns, bucket, &version, &mut removal, when.1).map(drop)
}

/// Deletes the noncurrent versions of a name that are implicit directories. A file system leaves them behind its delete markers, and
/// S3 does not list them, so no client could delete them.
///
/// # Errors
/// The store failed.
pub(crate) fn delete_noncurrent(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    name: &str,
    (now, at): (u64, At),
) -> Result<(), Failure> {
    let may_have_any = name.ends_with('/') && bucket.versioning != Versioning::Off;
    if !may_have_any || !apply_to(ns, bucket) || !ns.has_level(FeatureLevel::INTEGRITY) {
        return Ok(());
    }
    let (mut rows, mut searched) = (Vec::new(), 0);
    ns.scan_prefix(
        tables::VERSION.slot,
        &versions::rows_of(bucket, name),
        None,
        &mut |row, value| {
            rows.extend(is_marker(name.as_bytes(), value).then(|| row.to_vec()));
            searched += 1;
            if searched < SEARCHED_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        },
    )?;
    let mut removal = Removal::new(false, now);
    for row in rows {
        // The scan does not see what this transaction has changed.
        if let Some(found) = ns.get(&tables::VERSION, &row)?
            && is_marked(&found.metadata)
            && versions::check_unlocked(&found, false, now).is_ok()
        {
            let version =
                KeyVersion { key: name.to_owned(), version_id: versions::id(&found).to_owned() };
            key_table::remove_version(ns, bucket, &version, &mut removal, at)?;
        }
    }
    Ok(())
}

/// Resolves the path of a new key. For S3, an unused implicit directory of that name is deleted
/// first.
///
/// # Errors
/// See [`delete_if_unused`].
pub(crate) fn walk_to_new_key(
    tx: &mut Transaction<'_, '_>,
    bucket: &Bucket,
    name: &str,
    now: u64,
) -> Result<Walk, Failure> {
    let walk = bucket.walk(tx.ns, name, false)?;
    if let Leaf::Folder(directory) = &walk.leaf
        && tx.is_s3
        && apply_to(tx.ns, bucket)
        && is_marked(&directory.metadata)
        && delete_if_unused(tx.ns, bucket, directory.clone(), (now, tx.at))?
    {
        return bucket.walk(tx.ns, name, false);
    }
    Ok(walk)
}

fn is_empty(ns: &Namespace<'_>, bucket: &Bucket, directory: &KeyInfo) -> Result<bool, DbError> {
    let (below, slots): (_, &[usize]) = if bucket.layout.is_tree() {
        let below = bucket.rows_below(directory.object_id.unwrap_or(0));
        (below, &[tables::FILE.slot, tables::DIRECTORY.slot, tables::OPEN_FILE.slot])
    } else {
        (bucket.row_of(directory), &[tables::KEY.slot, tables::OPEN_KEY.slot])
    };
    for slot in slots {
        if ns.has_row_below(*slot, &below)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Deletes the implicit directories above `name` that are empty now.
///
/// # Errors
/// The store failed.
pub(crate) fn prune(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    name: &str,
    scope: Scope,
    when: (u64, At),
) -> Result<(), Failure> {
    if !apply_to(ns, bucket) {
        return Ok(());
    }
    let mut path = name.trim_end_matches('/');
    while let Some(parent) = names::parent(path).filter(|parent| !parent.is_empty()) {
        path = parent;
        let directory = match bucket.leaf(ns, parent)? {
            Leaf::Folder(directory) => directory,
            // A multipart upload creates no markers.
            Leaf::Free if !bucket.layout.is_tree() => continue,
            Leaf::Free | Leaf::File(_) | Leaf::BelowFile(_) => break,
        };
        let creator = key::metadata(&directory, IMPLICIT);
        if !creator.is_some_and(|creator| scope == Scope::All || creator == BY_S3)
            || versions::check_unlocked(&directory, false, when.0).is_err()
            || !is_empty(ns, bucket, &directory)?
        {
            break;
        }
        delete(ns, bucket, directory, when)?;
    }
    Ok(())
}
