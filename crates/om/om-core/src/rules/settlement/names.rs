//! Checks that a transaction replaces no name by accident, and leaves every entry of a tree reachable.

use bytes::Bytes;
use ozone_db::DbError;
use rustc_hash::{FxHashMap, FxHashSet};

use super::{Intent, Violation, text};
use crate::namespace::Namespace;
use crate::namespace::journal::ChangedRow;
use crate::rows::summary::Role;
use crate::rows::tables::{self, parent_of};
use crate::rules::lease;

/// Where a directory is after the transaction has changed its row.
enum Location<'a> {
    Row(&'a Bytes),
    Queued,
}

type Directories<'a> = FxHashMap<u64, Location<'a>>;

pub(super) fn check(
    ns: &Namespace<'_>,
    changes: &[ChangedRow],
    intent: Intent,
) -> Result<(), Violation> {
    let directories = changed_directories(changes);
    for change in changes.iter().filter(|it| matches!(it.role, Role::Key | Role::Directory)) {
        let [old, new] = [&change.old_keys, &change.new_keys].map(|it| Some(it.first()?.object_id));
        if old == new {
            continue;
        }
        let is_directory = change.role == Role::Directory;
        if old.is_some() && !change.was_removed && (is_directory || !intent.overwrites) {
            return Err(Violation::NameReplaced(text(&change.row)));
        }
        if is_directory && old.is_some_and(|id| !directories.contains_key(&id)) {
            return Err(Violation::CutOff(text(&change.row)));
        }
        if new.is_none() || !change.is_in_tree() {
            continue;
        }
        let other = if is_directory { tables::FILE.slot } else { tables::DIRECTORY.slot };
        if old.is_none() && ns.get_bytes(other, &change.row)?.is_some() {
            return Err(Violation::NameShared(text(&change.row)));
        }
        if !is_reachable(ns, &directories, change.row.clone()) {
            return Err(Violation::CutOff(text(&change.row)));
        }
    }
    Ok(())
}

fn changed_directories(changes: &[ChangedRow]) -> Directories<'_> {
    let located = changes.iter().filter_map(|change| {
        let id = change.new_keys.first()?.object_id;
        match change.role {
            Role::Directory => Some((id, Location::Row(&change.row))),
            _ => (change.slot == tables::DELETED_DIRECTORY.slot).then_some((id, Location::Queued)),
        }
    });
    located.collect()
}

/// Whether the parents of a row lead to its bucket, or to a directory that this transaction queues with all below it.
fn is_reachable(ns: &Namespace<'_>, changed: &Directories<'_>, mut row: Bytes) -> bool {
    let mut passed = FxHashSet::default();
    loop {
        let Some([_, bucket, parent]) = parent_of(&row) else { return false };
        row = match changed.get(&parent) {
            _ if parent == bucket => return true,
            Some(Location::Queued) => return true,
            Some(Location::Row(row)) => Bytes::clone(row),
            None => match ns.journal.as_ref().and_then(|journal| journal.directory_row(parent)) {
                // The parent was found by its path, and no directory has moved since.
                Some(_) if changed.is_empty() => return true,
                Some(row) => row,
                None => return false,
            },
        };
        if !passed.insert(parent) {
            return false;
        }
    }
}

/// Whether a directory leaves the deletion queue while it has entries, which nothing would find any more.
pub(super) fn purges_too_early(
    ns: &Namespace<'_>,
    changes: &[ChangedRow],
) -> Result<bool, DbError> {
    for change in
        changes.iter().filter(|it| it.slot == tables::DELETED_DIRECTORY.slot && it.new.is_none())
    {
        let id = lease::split_row(&text(&change.row)).map(|(_, id)| id);
        let Some(([volume, bucket, _], id)) = parent_of(&change.row).zip(id) else { continue };
        let below = tables::path_key(volume, bucket, id, "");
        if ns.has_row_below(tables::FILE.slot, &below)?
            || ns.has_row_below(tables::DIRECTORY.slot, &below)?
        {
            return Ok(true);
        }
    }
    Ok(false)
}
