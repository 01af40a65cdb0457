//! Removes deleted snapshots, change by change, and frees the blocks that only they refer to.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use hdds_proto::hdds::Uuid;
use om_proto::{KeyInfo, SnapshotInfo, SnapshotSize};
use ozone_db::DbError;

use super::step::Action;
use super::{BucketState, Step, put_state};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::catalog::Span;
use crate::namespace::history::{self, RowKey};
use crate::namespace::layout::Bucket;
use crate::rows::key::{self, RECLAIM_BLOCKS, block_of, location_list};
use crate::rows::records::{Converted, RowChange};
use crate::rows::schemas::om_log::Purge;
use crate::rows::{replication, tables};
use crate::rules::reclaim::{self, DeletedRow, ReclaimReason};
use crate::rules::snapshots::blocks::{self, Block};
use crate::rules::transaction::Transaction;

/// The progress of purging a bucket's deleted snapshots.
#[derive(Clone, Default, Debug)]
pub struct Cursor {
    epoch: u64,
    /// The change at which the next step resumes. A scan from the start of the epoch would step
    /// over the tombstones of purged changes.
    next: Vec<u8>,
}

impl Cursor {
    /// The next step, with at most `limit` changes; `None` if no snapshot is deleted. If a step was not applied, a new cursor is needed.
    ///
    /// # Errors
    /// The store failed.
    pub fn next(
        &mut self,
        ns: &Namespace<'_>,
        bucket: &Bucket,
        limit: usize,
    ) -> Result<Option<Step>, DbError> {
        let rows = bucket.rows();
        let epoch = {
            let catalog = ns.cache().snapshots.read()?;
            let is_ready = catalog.state(&rows).is_some_and(|state| !state.is_migrating);
            // Purge the oldest snapshot first, so that each change is passed on at most once.
            let deleted = catalog.epochs(&rows, u64::MAX).filter(|(_, is_active)| !is_active);
            deleted.last().filter(|_| is_ready)
        };
        let Some((epoch, _)) = epoch else { return Ok(None) };
        let start = std::mem::replace(self, Self { epoch, next: Vec::new() });
        let start = if start.epoch == epoch { start.next } else { Vec::new() };
        let mut purge = Purge { epoch, rows: Vec::new(), is_last: true };
        history::changes::<DbError>(ns, (&rows, epoch), &start, |row, _| {
            if purge.rows.len() >= limit {
                (self.next, purge.is_last) = (row.relative(), false);
                return Ok(ControlFlow::Break(()));
            }
            purge.rows.push(row.relative());
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(Some(Step::new(bucket, Action::Purge(purge))))
    }
}

/// The epoch of the previous active snapshot, if it still needs the old value of a row once the
/// purged epoch is gone.
fn heir(ns: &Namespace<'_>, row: &RowKey, before: Option<&Span>) -> Result<Option<u64>, DbError> {
    match before {
        Some(span) if !row.is_recorded(ns, span)? => Ok(Some(span.active)),
        _ => Ok(None),
    }
}

fn old_key(
    ns: &Namespace<'_>,
    row: &RowKey,
    change: &RowChange,
) -> Result<Option<KeyInfo>, DbError> {
    blocks::key_of(row, row.old_value(ns, change)?)
}

impl Purge {
    pub(super) fn apply(
        self,
        tx: &mut Transaction<'_, '_>,
        bucket: Bucket,
        mut state: BucketState,
    ) -> Result<(), Failure> {
        let (rows, epoch) = (bucket.rows(), self.epoch);
        let catalog = tx.ns.cache().snapshots.read()?;
        if catalog.epochs(&rows, epoch.saturating_add(1)).next() != Some((epoch, false)) {
            return Ok(());
        }
        let before = catalog.span(&rows, epoch);
        let name = bucket.flat_row("");
        let snapshot =
            catalog.chain(&name).find(|entry| entry.epoch == epoch).map(|entry| entry.id);
        let has_others = catalog.chain(&name).any(|entry| entry.epoch != epoch);
        drop(catalog);

        let mut freed = Vec::new();
        for relative in &self.rows {
            let row = RowKey::from_relative(&rows, relative)?;
            let Some(change) = row.change(tx.ns, epoch)? else { continue };
            let heir = heir(tx.ns, &row, before.as_ref())?;
            if heir.is_none()
                && let Some(key) = old_key(tx.ns, &row, &change)?
            {
                freed.extend(release(tx.ns, &bucket, &key)?);
            }
            row.pass_on(tx.ns, &change, epoch, heir);
        }
        // A row is purged as a whole, so the blocks that wait for a backup get one of their own.
        let converted: Vec<_> = freed.extract_if(.., |key| Converted::of(key).is_some()).collect();
        for (n, keys) in (0..).zip([freed, converted]).filter(|(_, keys)| !keys.is_empty()) {
            let row = DeletedRow::new(&bucket, om_proto::snapshot::DIRECTORY, tx.at.object_id(n));
            reclaim::retire(tx.ns, &row, keys, ReclaimReason::Unreferenced, tx.at)?;
        }
        if self.is_last {
            unlink(tx.ns, snapshot.as_slice())?;
            state.has_boundary &= state.since != epoch;
            put_state(tx.ns, &rows, &state, has_others);
        }
        Ok(())
    }
}

/// Takes back the references of an old row. Returns the blocks that have none left, as a pseudo key.
fn release(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    key: &KeyInfo,
) -> Result<Option<KeyInfo>, DbError> {
    let (mut freed, mut converted) = (Vec::new(), None);
    let distinct: BTreeMap<Block, _> = key::blocks(key).map(|it| (block_of(it), it)).collect();
    for (block, location) in distinct {
        let Some(mut references) = blocks::get(ns, block)? else { continue };
        references.snapshots = references.snapshots.saturating_sub(1);
        if references.snapshots == 0 && references.keys == 0 {
            references.refund(ns, bucket);
            freed.push(location.clone());
            converted = converted.max(references.converted);
        }
        blocks::put(ns, block, &references);
        blocks::remove_if_trivial(ns, block)?;
    }
    let mut pseudo = KeyInfo {
        volume_name: key.volume_name.clone(),
        bucket_name: key.bucket_name.clone(),
        key_name: key.key_name.clone(),
        object_id: Some(RECLAIM_BLOCKS),
        key_location_list: vec![location_list(0, freed)],
        ..KeyInfo::default()
    };
    replication::write_to(replication::of_stored(key), &mut pseudo);
    if let Some(converted) = converted {
        converted.write_to(&mut pseudo);
    }
    Ok((!key::is_empty(&pseudo)).then_some(pseudo))
}

/// Removes the rows of snapshots; their successors in both of Java Ozone's chains take over their predecessors.
pub(crate) fn unlink(ns: &mut Namespace<'_>, ids: &[Uuid]) -> Result<(), DbError> {
    let catalog = ns.cache().snapshots.read()?;
    let is_gone = |id: &Uuid| ids.contains(id);
    let gone: Vec<_> = ids.iter().filter_map(|id| catalog.by_id(*id)).cloned().collect();
    let follows = |entry: &&std::sync::Arc<crate::namespace::catalog::Entry>| {
        !is_gone(&entry.id) && entry.previous.iter().chain(&entry.global_previous).any(is_gone)
    };
    let mut successors: Vec<_> =
        catalog.entries().filter(follows).map(|it| it.row.clone()).collect();
    drop(catalog);
    successors.sort();
    for row in successors {
        let Some(mut info): Option<SnapshotInfo> = ns.get(&tables::SNAPSHOT, &row)? else {
            continue;
        };
        for _ in &gone {
            let of = |id: Option<Uuid>| gone.iter().find(|entry| Some(entry.id) == id);
            if let Some(entry) = of(info.path_previous_snapshot_id) {
                info.path_previous_snapshot_id = entry.previous;
            }
            if let Some(entry) = of(info.global_previous_snapshot_id) {
                info.global_previous_snapshot_id = entry.global_previous;
            }
        }
        ns.put(&tables::SNAPSHOT, row, &info);
    }
    for entry in gone {
        ns.remove(&tables::SNAPSHOT, entry.row.clone());
        crate::namespace::snapshot_roots::remove(ns, entry.id)?;
    }
    Ok(())
}

/// What deleting the snapshot of this epoch would free; `None` if it has more than `changes_max` changes.
///
/// # Errors
/// The store failed.
pub fn exclusive_size(
    ns: &Namespace<'_>,
    bucket: &Bucket,
    epoch: u64,
    changes_max: usize,
) -> Result<Option<SnapshotSize>, DbError> {
    let rows = bucket.rows();
    let before = ns.cache().snapshots.read()?.span(&rows, epoch);
    // For each block: the number of old rows that would be removed, its length, and its replicated
    // size.
    let (mut dropped, mut changes) = (BTreeMap::<Block, (u32, u64, u64)>::new(), 0);
    history::changes::<DbError>(ns, (&rows, epoch), b"", |row, change| {
        changes += 1;
        if heir(ns, &row, before.as_ref())?.is_none()
            && let Some(key) = old_key(ns, &row, &change)?
        {
            let replication = replication::of_stored(&key);
            let lengths: BTreeMap<Block, u64> =
                key::blocks(&key).map(|it| (block_of(it), it.length)).collect();
            for (block, length) in lengths {
                let (count, longest, on_disks) = dropped.entry(block).or_default();
                (*count, *longest) = (*count + 1, length.max(*longest));
                *on_disks = replication.replicated_size(*longest);
            }
        }
        Ok(if changes > changes_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    if changes > changes_max {
        return Ok(None);
    }
    let (mut size, mut replicated) = (0, 0);
    for (block, (count, length, on_disks)) in dropped {
        if blocks::get(ns, block)?.is_some_and(|it| it.keys == 0 && it.snapshots == count) {
            (size, replicated) = (size + length, replicated + on_disks);
        }
    }
    Ok(Some(SnapshotSize {
        exclusive_size: Some(size),
        exclusive_replicated_size: Some(replicated),
    }))
}
