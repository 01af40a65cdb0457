//! Writes snapshots out in Java Ozone's format: for each a database of its own, with the waiting rows that Java's services expect.
//!
//! Java Ozone frees the blocks of a deleted key unless the snapshot before has the same object with the same blocks. So a deleted key
//! goes, as it stands in the newest snapshot that has it, into the waiting table of the next one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use om_proto::{KeyInfo, RepeatedKeyInfo, SnapshotInfo, Status};
use ozone_db::{Batch, DbError, Durability, Store};
use prost::Message;

use super::checkpoints::rename_row;
use super::diff::{Comparison, Limits};
use super::{BucketState, Snapshot, View, epoch_of, is_active, of_bucket};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::history::{self, RowKey};
use crate::namespace::layout::Bucket;
use crate::rows::records::BlockReferences;
use crate::rows::tables;
use crate::rules::reclaim;
use crate::rules::snapshots::blocks::{self, Block};
use crate::rules::snapshots::paths::Directories;

/// Rows that are written to a checkpoint at once.
const BATCH_ROWS: usize = 10_000;

/// The export of one bucket. The tables must not change meanwhile.
pub struct Export<'a> {
    ns: &'a Namespace<'a>,
    bucket: Bucket,
    /// The bucket's snapshots, oldest first.
    pub snapshots: Vec<SnapshotInfo>,
}

impl<'a> Export<'a> {
    /// Prepares the export of a bucket's snapshots; `None` if the bucket no longer exists.
    ///
    /// # Errors
    /// Background work on its snapshots is pending, one is corrupt, or the store failed.
    pub fn new(ns: &'a Namespace<'a>, state: &BucketState) -> Result<Option<Self>, Failure> {
        let bucket = match ns.bucket(&state.volume, &state.bucket) {
            Err(Failure::Rejected(_)) => return Ok(None),
            bucket => bucket?,
        };
        if super::state_of(ns, &bucket)?.as_ref() != Some(state) {
            return Ok(None);
        }
        let snapshots = of_bucket(ns, &bucket)?;
        if state.has_boundary || !snapshots.iter().all(is_active) {
            let message = format!(
                "The snapshots of {}/{} are being purged or migrated. Start the Ozone Manager and let it finish",
                state.volume, state.bucket
            );
            return Err(Failure::new(Status::InvalidSnapshotError, message));
        }
        for info in &snapshots {
            Snapshot::open(ns, &bucket, info.name())?;
        }
        Ok(Some(Self { ns, bucket, snapshots }))
    }

    /// The keys and versions that have blocks from a restore, or have grown since a snapshot. If Java Ozone deletes one, it frees
    /// blocks that a snapshot or another key still has.
    ///
    /// # Errors
    /// The store failed.
    pub fn restored_keys(&self) -> Result<Vec<String>, DbError> {
        let (directories, mut names) = (Directories::all(self.ns, &self.bucket)?, BTreeSet::new());
        let path_of = |row: &RowKey, key: KeyInfo| {
            self.bucket
                .layout
                .is_tree()
                .then(|| directories.path_of(row))
                .flatten()
                .unwrap_or(key.key_name)
        };
        for table in [self.bucket.layout.keys(), &tables::VERSION] {
            let mut failed = Ok(());
            crate::namespace::each_row(self.ns, table, &self.bucket.rows(), b"", |row, key| {
                match self.references(&key) {
                    Ok(all)
                        if has_grown(&all)
                            || all.iter().any(|it| it.is_restored || it.keys > 1) =>
                    {
                        names.insert(path_of(&RowKey { slot: table.slot, row: row.into() }, key));
                    }
                    found => failed = failed.clone().and(found.map(drop)),
                }
                ControlFlow::Continue(())
            })?;
            failed?;
        }
        for snapshot in &self.snapshots {
            history::changes::<DbError>(
                self.ns,
                (&self.bucket.rows(), epoch_of(snapshot)),
                b"",
                |row, change| {
                    if let Some(key) = blocks::key_of(&row, row.old_value(self.ns, &change)?)? {
                        let all = self.references(&key)?;
                        if has_grown(&all) && all.iter().all(|it| it.keys == 0 && !it.is_restored) {
                            names.insert(format!(
                                ".snapshot/{}/{}",
                                snapshot.name(),
                                path_of(&row, key)
                            ));
                        }
                    }
                    Ok(ControlFlow::Continue(()))
                },
            )?;
        }
        Ok(names.into_iter().collect())
    }

    fn references(&self, key: &KeyInfo) -> Result<Vec<BlockReferences>, DbError> {
        let of = |block| Ok(blocks::get(self.ns, block)?.unwrap_or_else(BlockReferences::live));
        blocks::of_key(key).into_iter().map(of).collect()
    }

    /// Writes the volume, the bucket, and the keys and directories of a snapshot into an empty database.
    ///
    /// # Errors
    /// A store failed.
    pub fn write_rows(&self, snapshot: &SnapshotInfo, target: &dyn Store) -> Result<(), Failure> {
        let (volume, name) = self.bucket.names();
        let mut batch = Batch::default();
        batch.put(
            tables::VOLUME.def.name,
            tables::volume_key(volume),
            self.ns.volume(volume)?.encode_to_vec(),
        );
        batch.put(
            tables::BUCKET.def.name,
            tables::bucket_key(volume, name),
            self.bucket.info.encode_to_vec(),
        );
        let view = self.ns.with_view(View::History(epoch_of(snapshot)));
        for &slot in history::slots_of(&self.bucket) {
            let mut written = Ok(());
            view.scan_prefix(slot, &self.bucket.rows(), None, &mut |row, value| {
                batch.put(tables::ALL[slot], row.to_vec(), value.to_vec());
                if batch.edits.len() >= BATCH_ROWS {
                    written = target.write(std::mem::take(&mut batch), Durability::Memory);
                }
                if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            written?;
        }
        Ok(target.write(batch, Durability::Memory)?)
    }

    /// Builds the waiting rows for what follows the snapshot at `position`: the next snapshot, or
    /// the live tables. Call it for the newest snapshot first, and pass every call the same set of
    /// already `placed` blocks.
    ///
    /// # Errors
    /// The store failed.
    pub fn waiting_rows(
        &self,
        position: usize,
        placed: &mut BTreeSet<Block>,
    ) -> Result<Batch, Failure> {
        let epoch = epoch_of(&self.snapshots[position]);
        let next = self.snapshots.get(position + 1).map_or(u64::MAX, epoch_of);
        let (mut batch, mut deleted) =
            (Batch::default(), BTreeMap::<Vec<u8>, RepeatedKeyInfo>::new());
        history::changes::<DbError>(self.ns, (&self.bucket.rows(), epoch), b"", |row, change| {
            let Some(mut key) = blocks::key_of(&row, row.old_value(self.ns, &change)?)? else {
                return Ok(ControlFlow::Continue(()));
            };
            let mut is_deleted = !crate::rows::key::is_empty(&key);
            for block in blocks::of_key(&key) {
                // Java Ozone could free a restored block under an older snapshot; it is left to `fsck --reclaim`.
                let is_only_in_snapshots =
                    blocks::get(self.ns, block)?.is_some_and(|it| it.keys == 0 && !it.is_restored);
                is_deleted &= placed.insert(block) && is_only_in_snapshots;
            }
            if is_deleted {
                blocks::set_charged_length(self.ns, &mut key)?;
                reclaim::mark_for_deletion(&mut key);
                let name = tables::with_id(&self.bucket.flat_row(&key.key_name), key.object_id());
                let row = deleted.entry(name).or_default();
                row.bucket_id = Some(self.bucket.id());
                row.key_info.push(key);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        for (row, keys) in deleted {
            let existing =
                if next == u64::MAX { self.ns.get(&tables::DELETED, &row)? } else { None };
            batch.put(
                tables::DELETED.def.name,
                row,
                super::checkpoints::appended(existing, keys).encode_to_vec(),
            );
        }
        for (id, old_row) in self.moved(epoch, next)? {
            batch.put(
                tables::ALL[tables::SNAPSHOT_RENAMED_SLOT],
                rename_row(&self.bucket, id),
                old_row,
            );
        }
        Ok(batch)
    }

    /// The objects that have left their row between two epochs, with that row. Deleted ones count too: they may have been moved into a
    /// deleted directory, whose rows are still there.
    fn moved(&self, epoch: u64, next: u64) -> Result<Vec<(u64, Bytes)>, Failure> {
        let limits = Limits { changes_max: usize::MAX, is_cancelled: &|| false };
        let views = [View::History(epoch), View::History(next)];
        Comparison::new(self.ns, &self.bucket, views, limits)?.departures(limits)
    }

    /// Resets the deep-clean flags of all snapshots, so that Java Ozone's deleting services process
    /// them again.
    pub fn reset_properties(&self, batch: &mut Batch) {
        for info in &self.snapshots {
            let info = SnapshotInfo {
                deep_clean: Some(false),
                deep_cleaned_deleted_dir: Some(false),
                ..info.clone()
            };
            batch.put(
                tables::SNAPSHOT.def.name,
                self.bucket.flat_row(info.name()),
                info.encode_to_vec(),
            );
        }
    }
}

/// Adds to a batch the deletion of all rows in Ozonide's own snapshot tables.
pub fn clear(batch: &mut Batch) {
    let own = [
        tables::SNAPSHOT_ROW_SLOT,
        tables::SNAPSHOT_CHANGE.slot,
        tables::SNAPSHOT_BLOCK.slot,
        tables::SNAPSHOT_BUCKET.slot,
    ];
    for slot in own {
        // No key begins with the highest byte: container ids are positive.
        batch.delete_range(tables::ALL[slot], Vec::new(), vec![u8::MAX]);
    }
}

/// Whether a snapshot has only some blocks of a key. Java Ozone takes that for another key.
fn has_grown(blocks: &[BlockReferences]) -> bool {
    blocks.windows(2).any(|pair| pair[0].snapshots != pair[1].snapshots)
}
