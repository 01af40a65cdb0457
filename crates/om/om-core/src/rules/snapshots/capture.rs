//! The end of every transaction: records the old values of the rows that it changed, and counts references to blocks.
//!
//! Capture looks only at the changed rows, so no handler can bypass it. It is on the write path of buckets
//! with snapshots.

use std::collections::BTreeMap;

use ozone_db::DbError;

use super::{View, put_state};
use crate::namespace::Namespace;
use crate::namespace::history::{RowKey, bucket_rows};
use crate::namespace::journal::{ChangedRow, Journal};
use crate::rows::records::RowChange;
use crate::rows::summary::{KeySummary, Role};
use crate::rows::tables::{self, parent_of};
use crate::rules::snapshots::blocks::{self, Deltas};

/// The rows of the directories above `row`, without the prefix of their bucket.
fn ancestors(journal: &Journal, row: &[u8]) -> Option<Vec<Vec<u8>>> {
    let ([_, bucket, mut parent], mut ancestors) = (parent_of(row)?, Vec::new());
    while parent != bucket {
        let row = journal
            .directory_row(parent)
            .filter(|_| ancestors.len() < journal.directory_count())?;
        ancestors.push(row[bucket_rows(&row)?.len()..].to_vec());
        [_, _, parent] = parent_of(&row)?;
    }
    Some(ancestors)
}

/// Records the old values of changed rows, and updates block references.
pub(crate) fn finish(ns: &mut Namespace<'_>, changes: &[ChangedRow]) -> Result<(), DbError> {
    if !ns.has_snapshots() {
        return Ok(());
    }
    let mut touched = Vec::new();
    for (rows, changes) in recorded(ns, changes)? {
        let mut deltas = Deltas::default();
        for change in changes {
            capture(ns, rows, change, &mut deltas)?;
        }
        let shared = deltas.apply(ns, &mut touched)?;
        if shared != 0
            && let Some(mut state) = ns.get(&tables::SNAPSHOT_BUCKET, rows)?
        {
            state.shared_blocks = state.shared_blocks.saturating_add_signed(shared);
            let has_snapshots = ns.cache().snapshots.read()?.has_snapshots(rows);
            put_state(ns, rows, &state, has_snapshots);
        }
    }
    blocks::withhold_referenced(ns)?;
    for block in touched {
        blocks::remove_if_trivial(ns, block)?;
    }
    Ok(())
}

/// The changed rows of each bucket whose changes are recorded.
fn recorded<'c>(
    ns: &Namespace<'_>,
    changes: &'c [ChangedRow],
) -> Result<BTreeMap<&'c [u8], Vec<&'c ChangedRow>>, DbError> {
    let mut found: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for change in changes.iter().filter(|it| View::covers(it.slot) && it.old != it.new) {
        let Some(rows) = bucket_rows(&change.row) else { continue };
        if ns.cache().snapshots.read()?.state(rows).is_none() {
            continue;
        }
        if let (Role::Directory, [directory], Some(journal)) =
            (change.role, &*change.new_keys, &ns.journal)
        {
            // A directory that the transaction creates is the parent of its other rows.
            journal.note_directory(directory.object_id, &change.row);
        }
        found.entry(rows).or_default().push(change);
    }
    Ok(found)
}

fn capture(
    ns: &mut Namespace<'_>,
    rows: &[u8],
    changed: &ChangedRow,
    deltas: &mut Deltas,
) -> Result<(), DbError> {
    let key = RowKey { slot: changed.slot, row: changed.row.clone() };
    let deleted = ns.journal.as_ref().and_then(|journal| journal.orphans.get(&key.row).copied());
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
        let ancestors = if is_located {
            ns.journal.as_ref().and_then(|journal| ancestors(journal, &key.row))
        } else {
            Some(Vec::new())
        };
        let change = RowChange {
            stored_at: span.active,
            is_unlocated: ancestors.is_none(),
            ancestors: ancestors.unwrap_or_default(),
            is_orphan: deleted.is_some(),
        };
        key.record(ns, &change, changed.old.clone());
        is_recorded = true;
    }
    let blocks = |keys: &[KeySummary]| keys.iter().flat_map(KeySummary::blocks).collect();
    deltas.add(blocks(&changed.old_keys), -1, i32::from(is_recorded));
    deltas.add(blocks(&changed.new_keys), 1, 0);
    Ok(())
}
