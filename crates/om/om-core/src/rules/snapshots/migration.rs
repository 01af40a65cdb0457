//! Migrates the snapshots of a bucket from Java Ozone's checkpoints, through the log and while the bucket is in use.
//!
//! ```text
//!  begin ─► old rows: each checkpoint against the next, the last against the boundary ─► waiting rows ─► finish
//! ```
//! From the beginning on, changes are recorded in the *boundary*, an epoch that keeps the state of that moment. The leader reads its
//! own checkpoints; a new leader starts again. Blocks are matched by their ids, so the notes about renames, which may be wrong, are
//! dropped unread.
//!
//! Members may have the same deleted key under different rows: Java Ozone names an overwritten file's row after the file, and Ozonide
//! after its path. So steps carry the leader's rows with their values, and in the end each member clears its own.

use std::ops::ControlFlow;

use bytes::Bytes;
use om_proto::{KeyInfo, RepeatedKeyInfo, SnapshotInfo, Status};
use ozone_db::DbError;
use prost::Message;

use super::checkpoints::{self, CheckpointEffect};
use super::step::Action;
use super::{
    BucketState, OpenCheckpoint, Step, View, epoch_of, id_of, is_active, of_bucket, put_state,
    state_of,
};
use crate::error::Failure;
use crate::namespace::Namespace;
use crate::namespace::cache::Applied;
use crate::namespace::history::{self, RowKey};
use crate::namespace::layout::Bucket;
use crate::rows::key::{self, block_of};
use crate::rows::records::{BlockReferences, RowChange};
use crate::rows::schemas::om_log::MigratedRow as Row;
use crate::rows::schemas::om_log::{OldRows, WaitingRows};
use crate::rows::tables;
use crate::rules::snapshots::blocks;
use crate::rules::snapshots::paths::Directories;
use crate::rules::transaction::{Effect, Transaction};

/// A migration step takes no further row once it has this many bytes.
const STEP_BYTES_MAX: usize = 1 << 20;

/// Starts recording the changes of a bucket, and the migration if it has snapshots already. Returns its state.
pub(crate) fn begin(tx: &mut Transaction<'_, '_>, bucket: &Bucket) -> Result<BucketState, DbError> {
    if let Some(state) = state_of(tx.ns, bucket)? {
        return Ok(state);
    }
    let snapshots = of_bucket(tx.ns, bucket)?;
    let epochs: Vec<u64> =
        [0].into_iter().chain(snapshots.iter().map(epoch_of)).chain([tx.at.index]).collect();
    let is_migrating = !snapshots.is_empty();
    if !epochs.is_sorted_by(|a, b| a < b) {
        // Old releases did not store the index of the creation.
        for (index, mut info) in (1..).zip(in_chain_order(snapshots)) {
            info.create_transaction_info = Some(Applied { term: 0, index }.to_row().into());
            tx.ns.put(&tables::SNAPSHOT, bucket.flat_row(info.name()), &info);
        }
    }
    let (volume, name) = bucket.names();
    let state = BucketState {
        volume: volume.to_owned(),
        bucket: name.to_owned(),
        since: tx.at.index,
        is_migrating,
        has_boundary: is_migrating,
        shared_blocks: 0,
        pins: Vec::new(),
    };
    put_state(tx.ns, &bucket.rows(), &state, true);
    Ok(state)
}

/// Sorts snapshots so that each follows its predecessor, and by creation time where the chain is
/// broken.
fn in_chain_order(mut snapshots: Vec<SnapshotInfo>) -> Vec<SnapshotInfo> {
    snapshots.sort_by_key(SnapshotInfo::creation_time);
    // The next one is usually the first, which a deque removes without moving the others.
    let mut snapshots = std::collections::VecDeque::from(snapshots);
    let mut ordered: Vec<SnapshotInfo> = Vec::with_capacity(snapshots.len());
    while !snapshots.is_empty() {
        let last = ordered.last().and_then(|last| last.snapshot_id);
        let next = snapshots.iter().position(|it| it.path_previous_snapshot_id == last);
        ordered.extend(snapshots.remove(next.unwrap_or(0)));
    }
    ordered
}

pub(super) fn finish(
    tx: &mut Transaction<'_, '_>,
    bucket: &Bucket,
    mut state: BucketState,
) -> Result<(), DbError> {
    clear_local_rows(tx.ns, bucket)?;
    let snapshots = of_bucket(tx.ns, bucket)?;
    state.is_migrating = false;
    state.has_boundary = snapshots.iter().all(|info| epoch_of(info) != state.since);
    put_state(tx.ns, &bucket.rows(), &state, true);
    let ids = snapshots.iter().filter(|info| epoch_of(info) < state.since).map(id_of).collect();
    tx.effect = Some(Effect::Checkpoints(CheckpointEffect::Migrated(ids)));
    Ok(())
}

/// Removes referenced blocks from the rows of the deleted table that only this member has. The leader's rows have none left.
fn clear_local_rows(ns: &mut Namespace<'_>, bucket: &Bucket) -> Result<(), DbError> {
    let (mut rows, mut failure) = (Vec::new(), Ok(()));
    crate::namespace::each_row(ns, &tables::DELETED, &bucket.flat_row(""), b"", |row, deleted| {
        match blocks::any_referenced(ns, &deleted.key_info) {
            Ok(true) => rows.push((row, deleted)),
            Ok(false) => {}
            Err(error) => failure = Err(error),
        }
        if failure.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    failure?;
    for (row, mut deleted) in rows {
        for key in &mut deleted.key_info {
            blocks::remove_referenced(ns, key)?;
        }
        deleted.key_info.retain(|key| !key::is_empty(key));
        let value = (!deleted.key_info.is_empty()).then(|| deleted.encode_to_vec().into());
        ns.put_local(tables::DELETED.slot, row, value);
    }
    Ok(())
}

impl OldRows {
    pub(super) fn apply(self, ns: &mut Namespace<'_>, bucket: &Bucket) -> Result<(), DbError> {
        let rows = bucket.rows();
        let change = RowChange {
            stored_at: self.epoch,
            is_unlocated: bucket.layout.is_tree(),
            ..RowChange::default()
        };
        for Row { key, value } in self.rows {
            let row = RowKey::from_relative(&rows, &key)?;
            if row.change(ns, self.epoch)?.is_some() {
                continue;
            }
            // A block counts as live until a waiting row says that it is deleted.
            for block in blocks::of_row(&row, value.clone())? {
                let mut references = blocks::get(ns, block)?.unwrap_or_else(BlockReferences::live);
                references.snapshots += 1;
                blocks::put(ns, block, &references);
            }
            row.record(ns, &change, value);
        }
        Ok(())
    }
}

impl WaitingRows {
    pub(super) fn apply(self, ns: &mut Namespace<'_>) -> Result<(), DbError> {
        for Row { key: row, value } in self.deleted_keys {
            let existing = ns.get(&tables::DELETED, &row)?;
            let more = tables::DELETED.decode(&row, value.unwrap_or_default())?;
            let RepeatedKeyInfo { key_info: keys, bucket_id } =
                checkpoints::appended(existing, more);
            let mut key_info = Vec::new();
            for key in keys {
                key_info.extend(mark_deleted(ns, key)?);
            }
            // The end of the transaction takes out the blocks that snapshots refer to.
            let value = (!key_info.is_empty())
                .then(|| RepeatedKeyInfo { key_info, bucket_id }.encode_to_vec().into());
            ns.put_bytes(tables::DELETED.slot, row, value);
        }
        for Row { key, value } in self.deleted_directories {
            ns.put_bytes(tables::DELETED_DIRECTORY.slot, key, value);
        }
        for Row { key, .. } in self.renames {
            ns.put_bytes(tables::SNAPSHOT_RENAMED_SLOT, key, None);
        }
        Ok(())
    }
}

/// Records that no live row has the blocks of a deleted key. Returns it without those that an earlier attempt has taken over.
fn mark_deleted(ns: &mut Namespace<'_>, mut key: KeyInfo) -> Result<Option<KeyInfo>, DbError> {
    let mut taken_over = Vec::new();
    for block in blocks::of_key(&key) {
        match blocks::get(ns, block)? {
            Some(references) if references.is_charged() => taken_over.push(block),
            Some(mut references) => {
                references.keys = 0;
                blocks::put(ns, block, &references);
            }
            None => {}
        }
    }
    for list in &mut key.key_location_list {
        list.key_locations.retain(|block| taken_over.binary_search(&block_of(block)).is_err());
    }
    Ok((taken_over.is_empty() || !key::is_empty(&key)).then_some(key))
}

/// One remaining unit of migration work, which covers one table.
enum Task {
    Compare {
        slot: usize,
        epoch: u64,
        older: String,
        newer: Option<String>,
    },
    /// Migrates a waiting table of the checkpoint with this id, or of the live tables if there is
    /// no id.
    Waiting {
        slot: usize,
        prefix: Vec<u8>,
        id: Option<String>,
    },
}

/// The leader's plan for one bucket. If a step was not applied, a new plan is needed.
pub struct Migration {
    bucket: Bucket,
    boundary: u64,
    /// The remaining tasks, as a stack.
    tasks: Vec<Task>,
    /// The row at which the current task resumes.
    next_row: Vec<u8>,
    /// The directories of the two snapshots that the current task compares.
    directories: Option<[Directories; 2]>,
    is_finished: bool,
}

impl Migration {
    /// Plans the migration of a bucket; `None` unless the bucket is being migrated.
    ///
    /// # Errors
    /// The store failed.
    pub fn plan(ns: &Namespace<'_>, bucket: Bucket) -> Result<Option<Self>, DbError> {
        let Some(state) = state_of(ns, &bucket)?.filter(|state| state.is_migrating) else {
            return Ok(None);
        };
        let mut snapshots = of_bucket(ns, &bucket)?;
        snapshots.retain(|info| epoch_of(info) < state.since);
        let mut tasks = Vec::new();
        // Deleted snapshots are included, because an earlier leader may have compared their
        // predecessors with them.
        for (at, older) in snapshots.iter().enumerate() {
            let newer = snapshots.get(at + 1).map(id_of);
            let compare = |&slot| Task::Compare {
                slot,
                epoch: epoch_of(older),
                older: id_of(older),
                newer: newer.clone(),
            };
            if snapshots[..=at].iter().any(is_active) {
                tasks.extend(history::slots_of(&bucket).iter().map(compare));
            }
        }
        for id in snapshots.iter().map(|info| Some(id_of(info))).chain([None]) {
            let is_wanted = |slot: usize| match id {
                Some(_) => slot != tables::SNAPSHOT_RENAMED_SLOT,
                None => slot != tables::DELETED_DIRECTORY.slot,
            };
            let waiting = checkpoints::waiting_rows(&bucket).filter(|(slot, _)| is_wanted(*slot));
            tasks.extend(waiting.map(|(slot, prefix)| Task::Waiting {
                slot,
                prefix,
                id: id.clone(),
            }));
        }
        tasks.reverse();
        Ok(Some(Self {
            bucket,
            boundary: state.since,
            tasks,
            next_row: Vec::new(),
            directories: None,
            is_finished: false,
        }))
    }

    /// The next step, with at most `limit` rows; `None` after the last. Does blocking disk I/O.
    ///
    /// # Errors
    /// A checkpoint cannot be opened, or a store failed.
    pub fn next(
        &mut self,
        ns: &Namespace<'_>,
        open: OpenCheckpoint<'_>,
        limit: usize,
    ) -> Result<Option<Step>, Failure> {
        let open = |id: &str| open(id).map_err(|why| Failure::new(Status::InternalError, why));
        while let Some(task) = self.tasks.pop() {
            let mut page = Page { rows: Vec::new(), bytes: 0, limit, next_row: None };
            let action = match &task {
                Task::Compare { slot, epoch, older, newer } => {
                    let newer = newer
                        .as_deref()
                        .map(open)
                        .transpose()?
                        .map_or(View::History(self.boundary), View::Checkpoint);
                    let views =
                        [View::Checkpoint(open(older)?), newer].map(|view| ns.with_view(view));
                    self.compare(&views, *slot, &mut page)?;
                    Action::OldRows(OldRows { epoch: *epoch, rows: page.rows.clone() })
                }
                Task::Waiting { slot, prefix, id } => {
                    let checkpoint = id.as_deref().map(open).transpose()?;
                    let tables = checkpoint.as_deref().unwrap_or(ns.cache());
                    Namespace::new(tables, ns.agreed).scan_prefix(
                        *slot,
                        prefix,
                        Some(&self.next_row),
                        &mut |row, value| page.add(row, row.to_vec(), Some(value)),
                    )?;
                    if id.is_none() && *slot == tables::DELETED.slot {
                        page.keep_referenced(ns)?;
                    }
                    let rows = |of: usize| if *slot == of { page.rows.clone() } else { Vec::new() };
                    Action::WaitingRows(WaitingRows {
                        deleted_keys: rows(tables::DELETED.slot),
                        deleted_directories: rows(tables::DELETED_DIRECTORY.slot),
                        renames: rows(tables::SNAPSHOT_RENAMED_SLOT),
                    })
                }
            };
            match page.next_row {
                Some(_) => self.tasks.push(task),
                None => self.directories = None,
            }
            self.next_row = page.next_row.unwrap_or_default();
            if !page.rows.is_empty() {
                return Ok(Some(Step::new(&self.bucket, action)));
            }
        }
        let was_finished = std::mem::replace(&mut self.is_finished, true);
        Ok((!was_finished).then(|| Step::new(&self.bucket, Action::FinishMigration(()))))
    }

    /// Fills a page with the rows that differ between two snapshots. Rows below a deleted directory
    /// count as absent, since Java Ozone leaves them in the live tables while a snapshot needs
    /// them.
    fn compare(
        &mut self,
        [older, newer]: &[Namespace<'_>; 2],
        slot: usize,
        page: &mut Page,
    ) -> Result<(), DbError> {
        let directories = match self.directories.take() {
            Some(known) => known,
            None => {
                [Directories::all(older, &self.bucket)?, Directories::all(newer, &self.bucket)?]
            }
        };
        let directories = &*self.directories.insert(directories);
        history::merge(
            [older, newer],
            slot,
            (&self.bucket.rows(), &self.next_row),
            &mut |row, old, new| {
                let is_reached =
                    |side: usize| slot == tables::KEY.slot || directories[side].has_parent_of(row);
                // The older snapshot would see a later row in a directory that was deleted since.
                let shows_through = old.is_none() && new.is_some() && is_reached(0);
                let (old, new) = (old.filter(|_| is_reached(0)), new.filter(|_| is_reached(1)));
                if old == new && !shows_through {
                    return Ok(ControlFlow::Continue(()));
                }
                Ok(page.add(row, RowKey { slot, row: Bytes::copy_from_slice(row) }.relative(), old))
            },
        )
    }
}

/// The rows of one step.
struct Page {
    rows: Vec<Row>,
    bytes: usize,
    limit: usize,
    /// The first row that did not fit.
    next_row: Option<Vec<u8>>,
}

impl Page {
    /// Keeps the rows of the deleted table that have a referenced block.
    fn keep_referenced(&mut self, ns: &Namespace<'_>) -> Result<(), DbError> {
        for row in std::mem::take(&mut self.rows) {
            let deleted =
                tables::DELETED.decode(&row.key, row.value.clone().unwrap_or_default())?;
            if blocks::any_referenced(ns, &deleted.key_info)? {
                self.rows.push(row);
            }
        }
        Ok(())
    }

    fn add(&mut self, row: &[u8], key: Vec<u8>, value: Option<&[u8]>) -> ControlFlow<()> {
        if self.rows.len() >= self.limit || self.bytes >= STEP_BYTES_MAX {
            self.next_row = Some(row.to_vec());
            return ControlFlow::Break(());
        }
        self.bytes += key.len() + value.map_or(0, <[u8]>::len);
        self.rows.push(Row { key, value: value.map(Bytes::copy_from_slice) });
        ControlFlow::Continue(())
    }
}
