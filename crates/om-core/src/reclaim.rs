//! The one way into the deleted table, from which the key deleting service hands blocks to SCM.
//!
//! Every caller states why the blocks are [`ReclaimReason`]. A request that would delete a block of a key that stays is
//! rejected and changes nothing. Before the transaction ends, [`crate::snapshots`] takes out the blocks that a snapshot or a
//! restored key refers to.

use std::collections::HashSet;

use om_proto::{KeyInfo, RepeatedKeyInfo, Status};
use ozone_db::DbError;

use crate::error::Failure;
use crate::key::{self, RECLAIM_BLOCKS, block_of, mark};
use crate::layout::Bucket;
use crate::namespace::{At, Namespace};
use crate::tables;

/// Metadata of buckets under GDPR; dropped with the key so that its data can no longer be read.
const GDPR_METADATA: [&str; 3] = ["gdprEnabled", "algorithm", "secret"];

/// Why no key needs some blocks any more.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ReclaimReason<'a> {
    /// This transaction removes their key or version for good.
    Deleted,
    /// This key or part replaces theirs, or was committed without them.
    SupersededBy(&'a KeyInfo),
    /// This transaction removes their open key, so that no client can commit them. These keys of the same name stay.
    Uncommitted { visible: &'a [KeyInfo] },
    /// This transaction removes their part from its multipart upload.
    PartDiscarded,
    /// This transaction removes the last row of a snapshot that refers to them, and no key does.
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

/// Where keys stand in the deleted table: `<name>/<id>`, as a rule.
pub(crate) struct DeletedRow {
    /// `/<volume>/<bucket>/<full name>`.
    pub name: Vec<u8>,
    /// Object id of the bucket; 0 if it is gone and unknown.
    pub bucket_id: u64,
    /// The object id of the key, or one of this transaction.
    pub id: u64,
}

impl DeletedRow {
    /// In a bucket that exists.
    pub fn new(bucket: &Bucket, full_name: &str, id: u64) -> Self {
        Self { name: bucket.flat_row(full_name), bucket_id: bucket.id(), id }
    }

    /// A row that is not in use. A writer that opened a key over another has its object id; if that is deleted, and
    /// again what the writer commits, the row of the first is still there, and replacing it would leave its blocks
    /// on the datanodes for ever.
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
    }
    let deleted = RepeatedKeyInfo { key_info: keys, bucket_id: Some(row.bucket_id) };
    ns.put_new(&tables::DELETED, row.free(ns, at)?, &deleted);
    Ok(())
}

/// Says in the row of a deleted key whether the bucket's account has it until it is purged: Java Ozone
/// releases nothing else.
pub(crate) fn mark_for_deletion(key: &mut KeyInfo) {
    if key.object_id == Some(RECLAIM_BLOCKS) {
        key.metadata.retain(|pair| pair.key != mark::COUNTED);
    } else {
        key::set_metadata(key, mark::COUNTED, "true");
    }
}
