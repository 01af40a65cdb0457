//! How much a restore, or one of its batches, adds to the usage that counts against a bucket's quotas.
//!
//! A block is charged once for each live key that has it, and once if only snapshots have it. The name of a key with blocks is charged
//! in the same way. So bringing back a deleted key adds nothing, and neither does undoing a rename if the new name is deleted.

use bytes::Bytes;
use om_proto::s3::NULL_VERSION;
use om_proto::{BucketInfo, KeyInfo};
use rustc_hash::FxHashMap;

use super::{Difference, Node, try_scan};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::layout::{Bucket, Versioning};
use crate::rows::key::{self, block_of};
use crate::rows::records::BlockReferences;
use crate::rows::{replication, tables};
use crate::rules::quota::{self, Amount, UNLIMITED};
use crate::rules::snapshots::blocks::{self, Block};
use crate::rules::versions;

/// The change in a count.
#[derive(Clone, Copy, Default)]
struct Change {
    net: i64,
    /// The increase before anything is removed.
    peak: i64,
}

impl Change {
    fn add(&mut self, more: i64) {
        self.net += more;
        self.peak += more.max(0);
    }
}

/// What a restore does to one block.
#[derive(Default)]
struct BlockChange {
    /// The change in the number of live keys that have the block.
    keys: Change,
    /// The amount that each of those keys is charged for the block.
    charge: Amount,
    /// A snapshot has the block, although it may have no old row yet.
    is_in_snapshot: bool,
}

/// The sum of a restore's changes.
pub(crate) struct Growth<'a> {
    ns: &'a Namespace<'a>,
    bucket: &'a Bucket,
    newest_epoch: u64,
    blocks: FxHashMap<Block, BlockChange>,
    /// The change in the number of directories, empty keys and delete markers.
    names: Change,
    /// The ids of deleted directories whose content is not subtracted yet.
    deleted: Vec<u64>,
}

impl<'a> Growth<'a> {
    /// An empty sum; `None` if the bucket has no quota.
    pub fn new(ns: &'a Namespace<'a>, bucket: &'a Bucket) -> Result<Option<Self>, Failure> {
        let quotas = [bucket.info.quota_in_bytes, bucket.info.quota_in_namespace];
        let newest = ns.cache().snapshots.read()?.span(&bucket.rows(), u64::MAX);
        Ok(quotas.into_iter().flatten().any(|quota| quota > UNLIMITED).then(|| Self {
            ns,
            bucket,
            newest_epoch: newest.map_or(0, |span| span.active),
            blocks: FxHashMap::default(),
            names: Change::default(),
            deleted: Vec::new(),
        }))
    }

    /// Adds the restore or deletion of one name.
    pub fn add(&mut self, difference: &Difference) {
        let versioning = self.bucket.versioning;
        match &difference.old {
            Some(old) => self.count(&old.info, 1),
            None => self.names.add(i64::from(versioning != Versioning::Off)),
        }
        let Some(live) = &difference.live else { return };
        if versioning == Versioning::Off
            || versioning == Versioning::Suspended && versions::id(&live.info) == NULL_VERSION
        {
            self.count(&live.info, -1);
        }
        self.deleted.extend(difference.extraneous().and_then(Node::directory_id));
    }

    fn count(&mut self, key: &KeyInfo, keys: i64) {
        if key::is_empty(key) {
            self.names.add(keys);
        }
        let replication = replication::of_stored(key);
        for (position, block) in key::blocks(key).enumerate() {
            let change = self.blocks.entry(block_of(block)).or_default();
            let bytes = replication.replicated_size(block.length).cast_signed();
            change.keys.add(keys);
            change.charge = Amount { bytes, names: i64::from(position == 0) };
            change.is_in_snapshot |= key.update_id() < self.newest_epoch;
        }
    }

    /// Rejects a batch that takes the bucket above a quota, and above what a plan has allowed.
    pub fn check_batch(&self) -> Result<(), Failure> {
        let mut info = BucketInfo::clone(&self.bucket.info);
        let quotas = (info.quota_in_bytes, info.quota_in_namespace);
        (info.quota_in_bytes, info.quota_in_namespace) =
            self.ns.cache().restore_peaks.limits(self.bucket.id(), None, quotas);
        self.check_net(&info)
    }

    /// Rejects a restore that leaves the bucket above a quota, and with more usage than it has now. Returns the highest usage on its way.
    pub fn check(mut self) -> Result<Amount, Failure> {
        let peak = quota::used(self.ns, &self.bucket.info)? + self.sum(|it| it.peak)?;
        if self.check_net(&self.bucket.info).is_ok() {
            return Ok(peak);
        }
        // What is below a deleted directory stays charged until it is purged.
        let (ns, deleted) = (self.ns, &tables::DELETED_DIRECTORY);
        try_scan(ns, deleted.slot, &self.bucket.rows(), |row, value| {
            self.deleted.push(deleted.decode(row, Bytes::copy_from_slice(value))?.object_id());
            self.names.add(-1);
            Ok(())
        })?;
        while let Some(id) = self.deleted.pop() {
            let below = self.bucket.rows_below(id);
            try_scan(ns, tables::DIRECTORY.slot, &below, |row, value| {
                let directory = tables::DIRECTORY.decode(row, Bytes::copy_from_slice(value))?;
                self.deleted.push(directory.object_id);
                self.names.add(-1);
                Ok(())
            })?;
            try_scan(ns, tables::FILE.slot, &below, |row, value| {
                self.count(&tables::FILE.decode(row, Bytes::copy_from_slice(value))?, -1);
                Ok(())
            })?;
        }
        self.check_net(&self.bucket.info).map(|()| peak)
    }

    fn check_net(&self, limited: &BucketInfo) -> Result<(), Failure> {
        quota::check(self.ns, limited, self.sum(|it| it.net)?, Amount::default())
    }

    fn sum(&self, part: fn(Change) -> i64) -> Result<Amount, Failure> {
        let mut sum = Amount { bytes: 0, names: part(self.names) };
        for (block, change) in &self.blocks {
            let references = blocks::get(self.ns, *block)?.unwrap_or_else(BlockReferences::live);
            let least = i64::from(change.is_in_snapshot || references.snapshots > 0);
            let before = i64::from(references.keys);
            let more = (before + part(change.keys)).max(least) - before.max(least);
            sum.bytes = sum.bytes.saturating_add(more.saturating_mul(change.charge.bytes));
            sum.names += more * change.charge.names;
        }
        Ok(sum)
    }
}
