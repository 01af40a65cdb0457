//! Snapshots in Java Ozone's format: a RocksDB checkpoint each, beside `om.db`.
//!
//! A checkpoint also has the three *waiting tables*: the keys and directories that were deleted, and the objects that were renamed,
//! between the snapshot before it and itself. As a follower of a Java leader, this Ozone Manager maintains them as Java Ozone does.
//! As the leader, it reclaims nothing that a checkpoint may refer to.

use std::collections::HashMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use hdds_proto::hdds::Uuid;
use om_proto::{
    KeyInfo, NullableUuid, RepeatedKeyInfo, SnapshotInfo, SnapshotMoveTableKeysRequest,
    SnapshotPurgeRequest, Status,
};
use ozone_db::{Batch, DbError, Store};
use prost::Message;

use super::{blocks, id_of, is_active, purge, state_of, text};
use crate::error::Failure;
use crate::namespace::cache::{Applied, Change};
use crate::namespace::layout::Bucket;
use crate::namespace::{At, Namespace};
use crate::rows::{key, tables};
use crate::rules::transaction::{Effect, Transaction};

const WAITING: [usize; 3] =
    [tables::DELETED.slot, tables::DELETED_DIRECTORY.slot, tables::SNAPSHOT_RENAMED_SLOT];

/// What a log entry does to the snapshot checkpoints of a member. Snapshot ids are given as text.
#[derive(Clone, Debug)]
pub enum CheckpointEffect {
    /// Creates a checkpoint of the tables as they were before the entry.
    Create {
        /// The id of the new snapshot.
        id: String,
        /// The id of the bucket's previous snapshot.
        previous: Option<String>,
    },
    /// Edits the waiting tables of checkpoints, before the rows of the entry are stored.
    Edit(Vec<CheckpointEdit>),
    /// Removes the checkpoints of purged snapshots, after the rows of the entry are stored. Other
    /// checkpoints may still name their YAML files.
    Purge(Vec<String>),
    /// Removes all checkpoints of a migrated bucket, after the rows of the entry are stored.
    Migrated(Vec<String>),
}

/// Edits of one checkpoint's waiting tables. They are idempotent.
#[derive(Clone, Debug)]
pub struct CheckpointEdit {
    /// The id of the snapshot whose checkpoint is edited.
    pub id: String,
    changes: Vec<Change>,
    /// Whether deleted keys are appended to an existing row instead of replacing it.
    appends: bool,
}

impl CheckpointEdit {
    /// The edits for the checkpoint's `store`.
    ///
    /// # Errors
    /// The store failed.
    pub fn batch(&self, store: &dyn Store) -> Result<Batch, DbError> {
        let mut batch = Batch::default();
        for Change { slot, key, value, .. } in &self.changes {
            let table = tables::ALL[*slot];
            match value.clone() {
                Some(value) if self.appends && *slot == tables::DELETED.slot => {
                    let existing = tables::DELETED.def.get(store, &key.to_vec())?;
                    let row = appended(existing, tables::DELETED.decode(key, value)?);
                    batch.put(table, key.clone(), row.encode_to_vec());
                }
                Some(value) => batch.put(table, key.clone(), value),
                None => batch.delete(table, key.clone()),
            }
        }
        Ok(batch)
    }
}

/// Appends keys to a row of the deleted table, skipping those that it already has.
pub(super) fn appended(
    existing: Option<RepeatedKeyInfo>,
    more: RepeatedKeyInfo,
) -> RepeatedKeyInfo {
    let Some(mut row) = existing else { return more };
    for key in more.key_info {
        if !row.key_info.contains(&key) {
            row.key_info.push(key);
        }
    }
    row
}

/// Which deleted keys and directories checkpoints may refer to.
///
/// A key that was created after the newest checkpoint is in no snapshot. All other keys count as
/// needed, even those deleted before the checkpoint, because the checkpoints are not opened for
/// this check.
#[derive(Clone, Default, Debug)]
pub struct Needed {
    /// By volume and bucket: the log index of its newest checkpoint, if it has any.
    newest: HashMap<(String, String), Option<u64>>,
}

impl Needed {
    /// Whether a snapshot may need the blocks of a deleted key, or what is below a deleted directory.
    ///
    /// # Errors
    /// The store failed.
    pub fn has(&mut self, ns: &Namespace<'_>, deleted: &KeyInfo) -> Result<bool, DbError> {
        if !ns.has_snapshots() {
            return Ok(false);
        }
        // Outside a migration, the deleted table has no referenced block. This is the last check
        // before data would be lost.
        if blocks::any_referenced(ns, std::slice::from_ref(deleted))? {
            return Ok(true);
        }
        // A pseudo key's blocks were never part of a committed key, so no snapshot has them.
        if deleted.object_id == Some(key::RECLAIM_BLOCKS) {
            return Ok(false);
        }
        let bucket = (deleted.volume_name.clone(), deleted.bucket_name.clone());
        let newest = match self.newest.get(&bucket) {
            Some(newest) => *newest,
            None => {
                let newest = newest_checkpoint(ns, &bucket.0, &bucket.1)?;
                self.newest.insert(bucket, newest);
                newest
            }
        };
        let created = deleted.object_id.and_then(At::index_of);
        Ok(newest.is_some_and(|made| created.is_none_or(|created| created <= made)))
    }
}

/// The log index of a bucket's newest checkpoint; `u64::MAX` if a snapshot's row does not record
/// its index.
fn newest_checkpoint(ns: &Namespace<'_>, volume: &str, name: &str) -> Result<Option<u64>, DbError> {
    let state = match ns.bucket(volume, name) {
        Ok(bucket) => state_of(ns, &bucket)?,
        Err(Failure::Rejected(_)) => None,
        Err(Failure::Store(error)) => return Err(error),
    };
    if let Some(state) = state {
        return Ok(state.is_migrating.then_some(state.since));
    }
    let mut newest = None;
    crate::namespace::each_row(
        ns,
        &tables::SNAPSHOT,
        &tables::flat_key(volume, name, ""),
        b"",
        |_, info| {
            newest = newest.max(Some(
                Some(super::epoch_of(&info)).filter(|epoch| *epoch > 0).unwrap_or(u64::MAX),
            ));
            ControlFlow::Continue(())
        },
    )?;
    Ok(newest)
}

/// Records the current row of an object before a rename, if its bucket has checkpoints. An existing
/// record is kept, since it names the row in the newest checkpoint.
pub(crate) fn note_rename(
    ns: &mut Namespace<'_>,
    bucket: &Bucket,
    renamed: &KeyInfo,
    row: &[u8],
) -> Result<(), DbError> {
    let has_checkpoints = ns.has_snapshots()
        && state_of(ns, bucket)?.is_none()
        && ns.cache().snapshots.read()?.chain(&bucket.flat_row("")).next().is_some();
    let note = rename_row(bucket, renamed.object_id());
    if has_checkpoints && ns.get_bytes(tables::SNAPSHOT_RENAMED_SLOT, &note)?.is_none() {
        ns.put_bytes(tables::SNAPSHOT_RENAMED_SLOT, note, Some(Bytes::copy_from_slice(row)));
    }
    Ok(())
}

/// The row of an object in `snapshotRenamedTable`.
pub(super) fn rename_row(bucket: &Bucket, object_id: u64) -> Vec<u8> {
    bucket.flat_row(itoa::Buffer::new().format(object_id.cast_signed()))
}

/// The waiting tables of a bucket, each with the bucket's row prefix in it.
pub(super) fn waiting_rows(bucket: &Bucket) -> impl Iterator<Item = (usize, Vec<u8>)> {
    let has_table =
        |slot: &usize| *slot != tables::DELETED_DIRECTORY.slot || bucket.layout.is_tree();
    WAITING.into_iter().filter(has_table).map(|slot| match slot == tables::DELETED_DIRECTORY.slot {
        true => (slot, bucket.rows()),
        false => (slot, bucket.flat_row("")),
    })
}

/// Applies a snapshot creation from a Java Ozone leader: the bucket's waiting rows move from the
/// live tables to the new checkpoint.
pub(crate) fn create(
    tx: &mut Transaction<'_, '_>,
    bucket: &Bucket,
    info: &SnapshotInfo,
) -> Result<(), DbError> {
    for (slot, prefix) in waiting_rows(bucket) {
        let mut rows = Vec::new();
        tx.ns.scan_prefix(slot, &prefix, None, &mut |row, _| {
            rows.push(row.to_vec());
            ControlFlow::Continue(())
        })?;
        rows.into_iter().for_each(|row| tx.ns.put_bytes(slot, row, None));
    }
    let (id, previous) = (id_of(info), info.path_previous_snapshot_id.map(text));
    tx.effect = Some(Effect::Checkpoints(CheckpointEffect::Create { id, previous }));
    Ok(())
}

/// The snapshot in a row, unless its bucket's snapshots have been migrated.
fn checkpoint_at(ns: &Namespace<'_>, row: &[u8]) -> Result<Option<SnapshotInfo>, Failure> {
    let Some(info) = ns.get(&tables::SNAPSHOT, row)? else { return Ok(None) };
    let bucket = ns.bucket(info.volume_name(), info.bucket_name())?;
    Ok(state_of(ns, &bucket)?.is_none().then_some(info))
}

/// Records that a transaction has changed the checkpoint of a snapshot.
fn touch(tx: &mut Transaction<'_, '_>, row: &[u8], mut info: SnapshotInfo) {
    info.last_transaction_info =
        Some(Applied { term: tx.at.term, index: tx.at.index }.to_row().into());
    tx.ns.put(&tables::SNAPSHOT, row.to_vec(), &info);
}

/// Rejects a purge if the previous snapshot has changed since it was planned
/// (`SnapshotUtils.validatePreviousSnapshotId`). That is the predecessor of the snapshot in the row
/// `inside` or, for the live tables, the newest snapshot of all.
///
/// # Errors
/// INVALID_REQUEST.
pub(crate) fn check_previous(
    ns: &Namespace<'_>,
    inside: Option<&str>,
    expected: Option<&NullableUuid>,
) -> Result<(), Failure> {
    let Some(expected) = expected else { return Ok(()) };
    let previous = match inside {
        Some(row) => ns
            .get(&tables::SNAPSHOT, row.as_bytes())?
            .and_then(|info| info.path_previous_snapshot_id),
        None => ns.cache().snapshots.read()?.newest(),
    };
    if previous == expected.uuid {
        return Ok(());
    }
    let text = |id: Option<Uuid>| id.map_or_else(|| "null".to_owned(), text);
    let message = format!(
        "Snapshot validation failed. Expected previous snapshotId : {} but was {}",
        text(expected.uuid),
        text(previous)
    );
    Err(Failure::new(Status::InvalidRequest, message))
}

/// Rejects a purge inside a snapshot, which only a Java Ozone leader performs.
pub(crate) fn reject_inside(snapshot: Option<&str>) -> Result<(), Failure> {
    let Some(snapshot) = snapshot else { return Ok(()) };
    let message = format!("Modifying snapshot {snapshot} is not supported by this Ozone Manager");
    Err(Failure::new(Status::NotSupportedOperation, message))
}

/// Redirects a purge's edits of the waiting tables to the checkpoint of the snapshot in the row
/// `inside`, if one is named.
pub(crate) fn redirect(tx: &mut Transaction<'_, '_>, inside: Option<&str>) -> Result<(), Failure> {
    let Some(row) = inside else { return Ok(()) };
    if !tx.ns.has(&tables::SNAPSHOT, row.as_bytes())? {
        return Err(Failure::new(Status::FileNotFound, format!("Snapshot '{row}' is not found.")));
    }
    let Some(info) = checkpoint_at(tx.ns, row.as_bytes())? else { return Ok(()) };
    let edit =
        CheckpointEdit { id: id_of(&info), changes: tx.ns.take_edits(&WAITING), appends: false };
    tx.effect = Some(Effect::Checkpoints(CheckpointEffect::Edit(vec![edit])));
    touch(tx, row.as_bytes(), info);
    Ok(())
}

/// The row of the snapshot after `id` in its bucket.
fn successor(ns: &Namespace<'_>, id: Option<Uuid>) -> Result<Option<Bytes>, DbError> {
    let catalog = ns.cache().snapshots.read()?;
    Ok(catalog
        .entries()
        .filter(|entry| id.is_some() && entry.previous == id)
        .map(|it| it.row.clone())
        .min())
}

/// `SnapshotMoveTableKeys`: the waiting rows of a deleted snapshot pass to the next one, or to the live tables.
pub(crate) fn move_rows(
    request: SnapshotMoveTableKeysRequest,
    tx: &mut Transaction<'_, '_>,
) -> Result<(), Failure> {
    let id = request.from_snapshot_id;
    let row = id.and_then(|id| Some(tx.ns.cache().snapshots.read().ok()?.by_id(id)?.row.clone()));
    let row =
        row.ok_or_else(|| Failure::new(Status::FileNotFound, "The snapshot does not exist"))?;
    let Some(from) = checkpoint_at(tx.ns, &row)? else { return Ok(()) };
    let bucket_id = Some(tx.ns.bucket(from.volume_name(), from.bucket_name())?.id());

    let mut moved = Vec::new();
    let mut add =
        |slot, row: String, value: Vec<u8>| moved.push(Change::new(slot, row, Some(value.into())));
    for keys in request.deleted_keys {
        let value = RepeatedKeyInfo { key_info: keys.key_infos, bucket_id }.encode_to_vec();
        add(tables::DELETED.slot, keys.key.unwrap_or_default(), value);
    }
    for directory in request.deleted_dirs {
        if let Some(info) = directory.key_infos.first() {
            add(tables::DELETED_DIRECTORY.slot, directory.key().to_owned(), info.encode_to_vec());
        }
    }
    for note in request.renamed_keys {
        add(tables::SNAPSHOT_RENAMED_SLOT, note.key, note.value.unwrap_or_default().into_bytes());
    }
    let removed = moved.iter().map(|it| Change::new(it.slot, it.key.clone(), None)).collect();
    let mut edits = vec![CheckpointEdit { id: id_of(&from), changes: removed, appends: false }];

    if let Some(next_row) = successor(tx.ns, id)?
        && let Some(next) = tx.ns.get(&tables::SNAPSHOT, &next_row)?
    {
        if !is_active(&next) {
            let message = format!("Next snapshot : {} in chain is not active.", next.name());
            return Err(Failure::new(Status::InvalidSnapshotError, message));
        }
        edits.insert(0, CheckpointEdit { id: id_of(&next), changes: moved, appends: true });
        touch(tx, &next_row, next);
    } else {
        for Change { slot, key, value, .. } in moved {
            match value {
                Some(value) if slot == tables::DELETED.slot => {
                    let row = appended(
                        tx.ns.get(&tables::DELETED, &key)?,
                        tables::DELETED.decode(&key, value)?,
                    );
                    tx.ns.put(&tables::DELETED, key, &row);
                }
                value => tx.ns.put_bytes(slot, key, value),
            }
        }
    }
    touch(tx, &row, from);
    tx.effect = Some(Effect::Checkpoints(CheckpointEffect::Edit(edits)));
    Ok(())
}

/// `SnapshotPurge`: removes deleted snapshots without waiting rows, and resets the deep-clean flags
/// of the next two snapshots after each.
pub(crate) fn purge(
    request: &SnapshotPurgeRequest,
    tx: &mut Transaction<'_, '_>,
) -> Result<(), Failure> {
    let mut ids = Vec::new();
    for row in &request.snapshot_db_keys {
        let Some(info) = checkpoint_at(tx.ns, row.as_bytes())? else { continue };
        ids.extend(info.snapshot_id);
        let mut id = info.snapshot_id;
        for _ in 0..2 {
            let Some(row) = successor(tx.ns, id)? else { break };
            let Some(mut next) = tx.ns.get(&tables::SNAPSHOT, &row)? else { break };
            (next.deep_clean, next.deep_cleaned_deleted_dir, id) =
                (Some(false), Some(false), next.snapshot_id);
            touch(tx, &row, next);
        }
    }
    purge::unlink(tx.ns, &ids)?;
    tx.effect =
        Some(Effect::Checkpoints(CheckpointEffect::Purge(ids.into_iter().map(text).collect())));
    Ok(())
}
