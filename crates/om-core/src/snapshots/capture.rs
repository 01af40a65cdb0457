//! The end of every transaction: records the old values of the rows that it changed, and counts references to blocks.
//!
//! Capture looks only at the edits, so no handler can bypass it. It is on the write path of buckets
//! with snapshots.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use ozone_db::DbError;
use rustc_hash::FxHashMap;

use super::blocks::{self, Deltas};
use super::history::{RowChange, RowKey, bucket_rows};
use super::paths::parent_of;
use super::{View, put_state};
use crate::namespace::Namespace;
use crate::tables;

/// Hints that a transaction collects so that its changes can be recorded for snapshots.
#[derive(Default)]
pub(crate) struct Notes {
    /// The row keys of the directories that the transaction has looked up, by object id.
    directories: RefCell<FxHashMap<u64, Bytes>>,
    /// Rows below deleted directories, with the log index of that deletion.
    orphans: FxHashMap<Bytes, u64>,
    /// The key row that the transaction read last, which is usually the one that it then replaces.
    last_read: RefCell<Option<(RowKey, Bytes)>>,
}

impl Notes {
    pub fn visited(&self, id: u64, row: &[u8]) {
        self.directories.borrow_mut().entry(id).or_insert_with(|| Bytes::copy_from_slice(row));
    }

    /// Keeps a row as it was before the transaction, so that recording it takes no second read.
    pub fn read(&self, slot: usize, row: &[u8], value: &Bytes) {
        if [tables::KEY.slot, tables::FILE.slot].contains(&slot) {
            let key = RowKey { slot, row: Bytes::copy_from_slice(row) };
            self.last_read.replace(Some((key, value.clone())));
        }
    }

    fn old_value(&self, ns: &Namespace<'_>, key: &RowKey) -> Result<Option<Bytes>, DbError> {
        match &*self.last_read.borrow() {
            Some((read, value)) if read == key => Ok(Some(value.clone())),
            _ => ns.cache().get(key.slot, &key.row),
        }
    }

    /// Dates the removal of a row to the log index `deleted`, when its directory was deleted. Later
    /// snapshots cannot reach the row, and must not retain its blocks.
    pub fn orphan(&mut self, row: Bytes, deleted: u64) {
        self.orphans.insert(row, deleted);
    }

    /// The rows of the directories above `row`, without the prefix of their bucket.
    fn ancestors(&self, row: &[u8]) -> Option<Vec<Vec<u8>>> {
        let (directories, mut ancestors) = (self.directories.borrow(), Vec::new());
        let mut row = row;
        loop {
            let [_, bucket, parent] = parent_of(row)?;
            if parent == bucket {
                return Some(ancestors);
            }
            row = directories.get(&parent).filter(|_| ancestors.len() < directories.len())?;
            ancestors.push(row[bucket_rows(row)?.len()..].to_vec());
        }
    }
}

/// Records old rows and updates block references. Must be called after the last edit of a
/// transaction.
pub(crate) fn finish(ns: &mut Namespace<'_>) -> Result<(), DbError> {
    let Some(notes) = ns.notes.take() else { return Ok(()) };
    let mut touched = Vec::new();
    for (rows, edits) in recorded_edits(ns, &notes)? {
        let mut deltas = Deltas::default();
        for (key, new) in edits {
            capture(ns, &notes, (&rows, &key), new, &mut deltas)?;
        }
        let shared = deltas.apply(ns, &mut touched)?;
        if shared != 0
            && let Some(mut state) = ns.get(&tables::SNAPSHOT_BUCKET, &rows)?
        {
            state.shared_blocks = state.shared_blocks.saturating_add_signed(shared);
            let has_snapshots = ns.cache().snapshots.read()?.has_snapshots(&rows);
            put_state(ns, &rows, &state, has_snapshots);
        }
    }
    blocks::withhold_referenced(ns)?;
    for block in touched {
        blocks::remove_if_trivial(ns, block)?;
    }
    Ok(())
}

type Edits = BTreeMap<RowKey, Option<Bytes>>;

/// The last edit of each row of a bucket whose changes are recorded, by bucket.
fn recorded_edits(ns: &Namespace<'_>, notes: &Notes) -> Result<BTreeMap<Bytes, Edits>, DbError> {
    let mut found: BTreeMap<Bytes, Edits> = BTreeMap::new();
    for edit in ns.edits().iter().filter(|edit| View::covers(edit.slot)) {
        let Some(rows) = bucket_rows(&edit.key) else { continue };
        if ns.cache().snapshots.read()?.state(rows).is_none() {
            continue;
        }
        if let Some(value) = edit.value.clone().filter(|_| edit.slot == tables::DIRECTORY.slot) {
            // A directory that the transaction creates is the parent of its other rows.
            notes.visited(tables::DIRECTORY.decode(&edit.key, value)?.object_id, &edit.key);
        }
        let key = RowKey { slot: edit.slot, row: edit.key.clone() };
        found.entry(edit.key.slice(..rows.len())).or_default().insert(key, edit.value.clone());
    }
    Ok(found)
}

fn capture(
    ns: &mut Namespace<'_>,
    notes: &Notes,
    (rows, key): (&[u8], &RowKey),
    new: Option<Bytes>,
    deltas: &mut Deltas,
) -> Result<(), DbError> {
    let old = notes.old_value(ns, key)?;
    if old == new {
        return Ok(());
    }
    let deleted = notes.orphans.get(&key.row).copied();
    let span = {
        let catalog = ns.cache().snapshots.read()?;
        // What was deleted before the changes were recorded is in no later snapshot, and migrated ones have their own rows.
        let is_early = deleted.zip(catalog.state(rows)).is_some_and(|(at, state)| at < state.since);
        let is_wanted = !is_early && key.slot != tables::VERSION.slot;
        is_wanted.then(|| catalog.span(rows, deleted.unwrap_or(u64::MAX))).flatten()
    };
    let mut is_recorded = false;
    if let Some(span) = span
        && !key.is_recorded(ns, &span)?
    {
        let is_located = key.slot != tables::KEY.slot && deleted.is_none();
        let ancestors = if is_located { notes.ancestors(&key.row) } else { Some(Vec::new()) };
        let change = RowChange {
            stored_at: span.active,
            is_unlocated: ancestors.is_none(),
            ancestors: ancestors.unwrap_or_default(),
            is_orphan: deleted.is_some(),
        };
        key.record(ns, &change, old.clone());
        is_recorded = true;
    }
    deltas.add(blocks::of_row(key, old)?, -1, i32::from(is_recorded));
    deltas.add(blocks::of_row(key, new)?, 1, 0);
    Ok(())
}
