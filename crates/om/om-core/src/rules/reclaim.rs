//! The only code that adds keys to the deleted table, from which the key deleting service hands
//! blocks to SCM.
//!
//! Every caller states a [`ReclaimReason`]. A request that would delete a block of a remaining key
//! is rejected and changes nothing. Before the transaction ends, [`crate::rules::snapshots`] takes out the
//! blocks that a snapshot or a restored key refers to.

use std::collections::HashSet;

use om_proto::{KeyInfo, RepeatedKeyInfo, Status};
use ozone_db::DbError;

use crate::error::Failure;
use crate::namespace::layout::Bucket;
use crate::namespace::{At, Namespace};
use crate::rows::key::{self, RECLAIM_BLOCKS, block_of, mark};
use crate::rows::tables;
use crate::rules::quota::{self, Amount};

/// The GDPR metadata of a key, which is dropped on deletion so that the data can no longer be
/// decrypted.
const GDPR_METADATA: [&str; 3] = ["gdprEnabled", "algorithm", "secret"];

/// Why no key needs some blocks any more.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ReclaimReason<'a> {
    /// This transaction permanently removes the key or version that has the blocks.
    Deleted,
    /// The given key or part replaces the one that had the blocks, or was committed without them.
    SupersededBy(&'a KeyInfo),
    /// This transaction removes the blocks' open key, so no client can commit them. The `visible`
    /// keys of the same name remain.
    Uncommitted { visible: &'a [KeyInfo] },
    /// This transaction removes the blocks' part from its multipart upload.
    PartDiscarded,
    /// This transaction removes the last snapshot row that refers to the blocks, and no live key
    /// does.
    Unreferenced,
}

impl ReclaimReason<'_> {
    /// Rejects the deletion of a block that a remaining key refers to.
    fn check(self, keys: &[KeyInfo]) -> Result<(), Failure> {
        let remaining = match self {
            Self::Deleted | Self::PartDiscarded | Self::Unreferenced => return Ok(()),
            Self::SupersededBy(key) => std::slice::from_ref(key),
            Self::Uncommitted { visible } => visible,
        };
        let needed: HashSet<_> = remaining.iter().flat_map(key::blocks).map(block_of).collect();
        let mut blocks = keys.iter().flat_map(key::blocks).map(block_of);
        let Some((container, local)) = blocks.find(|block| needed.contains(block)) else {
            return Ok(());
        };
        let message = format!(
            "Failed to delete block {local} of container {container}: a key still refers to it"
        );
        Err(Failure::new(Status::InternalError, message))
    }
}

/// The row for keys in the deleted table, normally `<name>/<id>`.
pub(crate) struct DeletedRow {
    /// `/<volume>/<bucket>/<full name>`.
    pub name: Vec<u8>,
    /// Object id of the bucket; 0 if it is gone and unknown.
    pub bucket_id: u64,
    /// The object id of the key, or one of this transaction.
    pub id: u64,
}

impl DeletedRow {
    /// The row for a key of an existing bucket.
    pub fn new(bucket: &Bucket, full_name: &str, id: u64) -> Self {
        Self { name: bucket.flat_row(full_name), bucket_id: bucket.id(), id }
    }

    /// Returns a row key that is not in use. An overwriting key shares the object id of the key
    /// that it replaces, so both can map to one row when they are deleted. Replacing the first row
    /// would leak its blocks on the datanodes.
    fn free(&self, ns: &Namespace<'_>, at: At) -> Result<Vec<u8>, DbError> {
        let row = tables::with_id(&self.name, self.id);
        if self.id == at.object_id(0) || !ns.has(&tables::DELETED, &row)? {
            return Ok(row);
        }
        let mut n = 0;
        loop {
            let row = tables::with_id(&self.name, at.object_id(n));
            if !ns.has(&tables::DELETED, &row)? {
                return Ok(row);
            }
            n += 1;
        }
    }
}

/// Hands the blocks of keys, which must have their full names, to the key deleting service.
///
/// # Errors
/// INTERNAL_ERROR if `why` is not true of a block. The store failed.
pub(crate) fn retire(
    ns: &mut Namespace<'_>,
    row: &DeletedRow,
    mut keys: Vec<KeyInfo>,
    why: ReclaimReason<'_>,
    at: At,
) -> Result<(), Failure> {
    why.check(&keys)?;
    for key in &mut keys {
        if key::metadata(key, GDPR_METADATA[0]) == Some("true") {
            key.metadata.retain(|pair| !GDPR_METADATA.contains(&pair.key.as_str()));
            key.file_encryption_info = None;
        }
        key.update_id = Some(at.index);
        mark_for_deletion(key);
        if key.object_id != Some(RECLAIM_BLOCKS) {
            let is_own = |it: &Bucket| it.id() == row.bucket_id && it.has_flat_row(&row.name);
            quota::add_pending(ns, is_own, Amount::of_key(key));
        }
    }
    let deleted = RepeatedKeyInfo { key_info: keys, bucket_id: Some(row.bucket_id) };
    ns.put_new(&tables::DELETED, row.free(ns, at)?, &deleted);
    Ok(())
}

/// Unlinks the FSO directory in `row`, and leaves its contents to the directory deleting service.
pub(crate) fn retire_directory(ns: &mut Namespace<'_>, row: Vec<u8>, directory: &KeyInfo) {
    quota::add_pending(ns, |bucket| bucket.has_tree_row(&row), Amount::NAME);
    let deleted_row = tables::with_id(&row, directory.object_id());
    ns.remove(&tables::DIRECTORY, row);
    ns.put(&tables::DELETED_DIRECTORY, deleted_row, directory);
}

/// Records that deleted keys or directories of a bucket are no longer queued, nor held only by a snapshot.
pub(crate) fn dequeued(ns: &Namespace<'_>, bucket: &Bucket, amount: Amount) {
    quota::add_pending(ns, |it| it.names() == bucket.names(), -amount);
}

/// Records in a deleted key whether it counts in the bucket's usage until it is purged. Java Ozone
/// releases usage only for keys with this mark.
pub(crate) fn mark_for_deletion(key: &mut KeyInfo) {
    if key.object_id == Some(RECLAIM_BLOCKS) {
        key.metadata.retain(|pair| pair.key != mark::COUNTED);
    } else {
        key::set_metadata(key, mark::COUNTED, "true");
    }
}
