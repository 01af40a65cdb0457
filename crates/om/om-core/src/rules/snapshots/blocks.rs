//! Reference counts of blocks, which decide whether a block may be deleted, independently of key
//! names and renames.
//!
//! A block has an entry while an old row refers to it, or more than one live row does, as after a restore. While only old rows do,
//! it is charged to the bucket's `snapshotUsedBytes`. If a conversion replaces a block that another row refers to, the entry
//! remembers that until the block reaches the deleted table.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use om_proto::{KeyInfo, RepeatedKeyInfo};
use ozone_db::DbError;

use super::BucketState;
use crate::FeatureLevel;
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::history::RowKey;
use crate::namespace::layout::Bucket;
use crate::rows::key::{self, RECLAIM_BLOCKS, block_of};
use crate::rows::records::{BlockReferences, Converted};
pub(crate) use crate::rows::summary::Block;
use crate::rows::summary::KeySummary;
use crate::rows::{replication, tables};
use crate::rules::quota::Amount;
use crate::rules::reclaim;

impl BlockReferences {
    /// The counts implied for a block without an entry: one live row refers to it.
    pub(crate) fn live() -> Self {
        Self { keys: 1, ..Self::default() }
    }

    fn is_referenced(&self) -> bool {
        self.keys > 0 || self.snapshots > 0
    }

    /// Whether the entry is needed even without an old row: a live row shares the block with another one, or with a key as it was
    /// before its conversion.
    fn is_shared(&self) -> bool {
        self.keys > 1 || self.keys == 1 && self.converted.is_some()
    }

    pub(crate) fn is_charged(&self) -> bool {
        self.charged_bytes > 0 || self.charged_names > 0
    }

    /// Removes the block's charge from the bucket's snapshot usage.
    pub(crate) fn refund(&mut self, ns: &Namespace<'_>, bucket: &Bucket) {
        if self.is_charged() {
            reclaim::dequeued(ns, bucket, Amount::new(self.charged_bytes, self.charged_names));
            (self.charged_bytes, self.charged_names) = (0, 0);
        }
    }
}

fn row_of((container, local): Block) -> Vec<u8> {
    [container.to_be_bytes(), local.to_be_bytes()].concat()
}

pub(crate) fn get(ns: &Namespace<'_>, block: Block) -> Result<Option<BlockReferences>, DbError> {
    ns.get(&tables::SNAPSHOT_BLOCK, &row_of(block))
}

pub(crate) fn put(ns: &mut Namespace<'_>, block: Block, references: &BlockReferences) {
    ns.put(&tables::SNAPSHOT_BLOCK, row_of(block), references);
}

/// The entry of a block that a live or an old row refers to.
fn references_of(ns: &Namespace<'_>, block: Block) -> Result<Option<BlockReferences>, DbError> {
    Ok(get(ns, block)?.filter(BlockReferences::is_referenced))
}

/// Whether a live or an old row refers to a block of these deleted keys.
pub(crate) fn any_referenced(ns: &Namespace<'_>, keys: &[KeyInfo]) -> Result<bool, DbError> {
    for block in keys.iter().flat_map(key::blocks) {
        if references_of(ns, block_of(block))?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Removes the referenced blocks from a deleted key that the bucket is not charged for.
pub(crate) fn remove_referenced(ns: &Namespace<'_>, key: &mut KeyInfo) -> Result<(), DbError> {
    for list in &mut key.key_location_list {
        for block in std::mem::take(&mut list.key_locations) {
            if references_of(ns, block_of(&block))?.is_none() {
                list.key_locations.push(block);
            }
        }
    }
    Ok(())
}

/// Removes a block's entry if it is redundant: no old row refers to the block, and it is not shared.
pub(crate) fn remove_if_trivial(ns: &mut Namespace<'_>, block: Block) -> Result<(), DbError> {
    if get(ns, block)?.is_some_and(|it| it.snapshots == 0 && !it.is_shared()) {
        ns.remove(&tables::SNAPSHOT_BLOCK, row_of(block));
    }
    Ok(())
}

/// The number of deleted keys whose blocks only snapshots refer to, among the first `blocks_max` blocks with an entry.
///
/// # Errors
/// The store failed.
pub fn retained_keys(ns: &Namespace<'_>, blocks_max: usize) -> Result<u64, DbError> {
    let (mut keys, mut blocks) = (0, 0);
    if ns.has_snapshots() {
        crate::namespace::each_row(ns, &tables::SNAPSHOT_BLOCK, b"", b"", |_, references| {
            (keys, blocks) = (keys + references.charged_names, blocks + 1);
            if blocks < blocks_max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
    }
    Ok(keys)
}

/// Gives the last block of a snapshot's key the length that the bucket is charged for. They differ if the key was open in the snapshot.
pub(crate) fn set_charged_length(ns: &Namespace<'_>, key: &mut KeyInfo) -> Result<(), DbError> {
    let replication = replication::of_stored(key);
    if let Some(last) = key.last_block_mut()
        && let Some(BlockReferences { charged_bytes: charged @ 1.., .. }) = get(ns, block_of(last))?
        && charged != replication.replicated_size(last.length)
    {
        // An erasure-coded key is never open in a snapshot.
        last.length = charged / replication.required_nodes() as u64;
    }
    Ok(())
}

/// The key in a row; `None` for a directory.
pub(crate) fn key_of(row: &RowKey, value: Option<Bytes>) -> Result<Option<KeyInfo>, DbError> {
    let value = value.filter(|_| row.slot != tables::DIRECTORY.slot);
    value.map(|value| tables::KEY.decode(&row.row, value)).transpose()
}

/// The blocks of a key, each once.
pub(crate) fn of_key(key: &KeyInfo) -> BTreeSet<Block> {
    key::blocks(key).map(block_of).collect()
}

/// The blocks of the key in a row, each once; none for a directory.
pub(crate) fn of_row(row: &RowKey, value: Option<Bytes>) -> Result<BTreeSet<Block>, DbError> {
    Ok(KeySummary::of_row(row.slot, &row.row, value.as_deref())?
        .iter()
        .flat_map(KeySummary::blocks)
        .collect())
}

/// How a transaction changes the numbers of live and old rows that refer to blocks.
#[derive(Default)]
pub(crate) struct Deltas(BTreeMap<Block, (i32, i32)>);

impl Deltas {
    pub fn add(&mut self, blocks: BTreeSet<Block>, keys: i32, snapshots: i32) {
        for block in blocks {
            let delta = self.0.entry(block).or_default();
            *delta = (delta.0 + keys, delta.1 + snapshots);
        }
    }

    /// Writes the changed counts and adds their blocks to `touched`. Returns the change in the
    /// number of shared blocks.
    pub fn apply(self, ns: &mut Namespace<'_>, touched: &mut Vec<Block>) -> Result<i64, DbError> {
        let mut shared = 0;
        for (block, (keys, snapshots)) in self.0 {
            let Some(before) = get(ns, block)?.or((snapshots > 0).then(BlockReferences::live))
            else {
                continue;
            };
            let after = BlockReferences {
                keys: before.keys.saturating_add_signed(keys),
                snapshots: before.snapshots.saturating_add_signed(snapshots),
                ..before
            };
            shared += i64::from(after.is_shared()) - i64::from(before.is_shared());
            if after != before {
                put(ns, block, &after);
            }
            touched.push(block);
        }
        Ok(shared)
    }
}

/// Prepares the blocks of a snapshot's key for another live row, which replaces `existing`.
pub(crate) fn share(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    key: &KeyInfo,
    existing: Option<&KeyInfo>,
) -> Result<(), DbError> {
    let kept = existing.filter(|it| it.object_id == key.object_id).map(of_key).unwrap_or_default();
    for block in of_key(key) {
        // A block without an entry is in no old row, so the snapshot reads it from a live row.
        let mut references = get(ns, block)?.unwrap_or_else(BlockReferences::live);
        references.refund(ns, bucket);
        references.is_restored |= !kept.contains(&block);
        put(ns, block, &references);
    }
    Ok(())
}

/// Takes the blocks that are still referred to out of the rows that this transaction puts into the deleted table.
pub(crate) fn withhold_referenced(ns: &mut Namespace<'_>) -> Result<(), DbError> {
    let edits = ns.edits().iter().filter(|edit| edit.slot == tables::DELETED.slot);
    let rows: BTreeMap<Bytes, Option<Bytes>> =
        edits.map(|edit| (edit.key.clone(), edit.value.clone())).collect();
    for (row, value) in rows {
        let Some(value) = value else { continue };
        let RepeatedKeyInfo { key_info: keys, bucket_id } = tables::DELETED.decode(&row, value)?;
        let (mut left, mut is_changed) = (Vec::new(), false);
        for mut key in keys {
            let mut entries = BTreeMap::new();
            for block in of_key(&key) {
                entries.extend(get(ns, block)?.map(|references| (block, references)));
            }
            if ns.has_level(FeatureLevel::INTEGRITY) {
                is_changed |= pass_on_conversion(ns, &mut key, &mut entries)?;
            }
            entries.retain(|_, references| references.is_referenced());
            let has_withheld = withhold(ns, &mut key, bucket_id, entries)?;
            is_changed |= has_withheld;
            if !has_withheld || !key::is_empty(&key) {
                left.push(key);
            }
        }
        if is_changed && left.is_empty() {
            ns.remove(&tables::DELETED, row);
        } else if is_changed {
            ns.put(&tables::DELETED, row, &RepeatedKeyInfo { key_info: left, bucket_id });
        }
    }
    Ok(())
}

/// Passes the conversion of a deleted key to the `entries` of its blocks that stay referenced, and that of the others to the key.
/// Returns whether the key has changed.
fn pass_on_conversion(
    ns: &mut Namespace<'_>,
    key: &mut KeyInfo,
    entries: &mut BTreeMap<Block, BlockReferences>,
) -> Result<bool, DbError> {
    let (own, mut inherited, mut shared) = (Converted::of(key), None, 0);
    for (block, references) in entries {
        if !references.is_referenced() {
            inherited = inherited.max(references.converted);
        } else if own > references.converted {
            shared += u64::from(references.keys > 0 && !references.is_shared());
            references.converted = own;
            put(ns, *block, references);
        }
    }
    if shared > 0 {
        count_shared(ns, key, shared)?;
    }
    Ok(inherited.filter(|_| inherited > own).inspect(|converted| converted.write_to(key)).is_some())
}

/// Adds to the shared blocks of a key's bucket. This transaction may have removed its state with the last shared block.
fn count_shared(ns: &mut Namespace<'_>, key: &KeyInfo, more: u64) -> Result<(), DbError> {
    let rows = match ns.bucket(&key.volume_name, &key.bucket_name) {
        Ok(bucket) => bucket.rows(),
        Err(Failure::Rejected(_)) => return Ok(()),
        Err(Failure::Store(error)) => return Err(error),
    };
    let before = ns.cache().snapshots.read()?.state(&rows).cloned();
    let removed = before.map(|state| BucketState { shared_blocks: 0, ..state });
    if let Some(mut state) = ns.get(&tables::SNAPSHOT_BUCKET, &rows)?.or(removed) {
        state.shared_blocks += more;
        ns.put(&tables::SNAPSHOT_BUCKET, rows, &state);
    }
    Ok(())
}

/// Removes the referenced blocks from a deleted key, and returns whether it had any. What the bucket was charged for them until the
/// key's purge passes to their entries, or is refunded if a live key has them.
fn withhold(
    ns: &mut Namespace<'_>,
    key: &mut KeyInfo,
    bucket_id: Option<u64>,
    referenced: BTreeMap<Block, BlockReferences>,
) -> Result<bool, DbError> {
    if referenced.is_empty() {
        return Ok(false);
    }
    let replication = replication::of_stored(key);
    let mut bytes: BTreeMap<Block, u64> = BTreeMap::new();
    for list in &mut key.key_location_list {
        for block in list.key_locations.extract_if(.., |it| referenced.contains_key(&block_of(it)))
        {
            *bytes.entry(block_of(&block)).or_default() +=
                replication.replicated_size(block.length);
        }
    }
    // The bucket was not charged for what a merge, split or trim has replaced.
    let is_charged = key.object_id != Some(RECLAIM_BLOCKS);
    let is_replaced = Converted::of(key).is_some() && ns.has_level(FeatureLevel::ACCOUNT);
    if !is_charged && !is_replaced {
        return Ok(true);
    }
    let (mut names, mut passed) = (u64::from(is_charged && key::is_empty(key)), Amount::default());
    let before = Amount::new(if is_charged { bytes.values().sum() } else { 0 }, names);
    for ((block, mut references), bytes) in referenced.into_iter().zip(bytes.into_values()) {
        if references.keys == 0 && !references.is_charged() {
            (references.charged_bytes, references.charged_names) =
                (bytes, std::mem::take(&mut names));
            passed += Amount::new(bytes, references.charged_names);
            put(ns, block, &references);
        }
    }
    if passed != before {
        match ns.bucket(&key.volume_name, &key.bucket_name) {
            Ok(bucket) if bucket_id.is_none_or(|id| id == bucket.id()) => {
                reclaim::dequeued(ns, &bucket, before - passed);
            }
            Ok(_) | Err(Failure::Rejected(_)) => {}
            Err(Failure::Store(error)) => return Err(error),
        }
    }
    Ok(true)
}
