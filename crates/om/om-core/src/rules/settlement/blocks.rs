//! Checks that a transaction accounts for every block.

use std::collections::BTreeMap;

use ozone_db::DbError;
use rustc_hash::FxHashSet;

use super::{Intent, Violation, text};
use crate::namespace::Namespace;
use crate::namespace::journal::ChangedRow;
use crate::rows::summary::{Block, KeySummary, Role};
use crate::rows::{key, tables};
use crate::rules::lease;

/// How many keys of the changed rows list a block, before and after the transaction.
#[derive(Default)]
struct Holders {
    committed: [u32; 2],
    open: [u32; 2],
    queued: u32,
    /// The number of the key that was counted last, so that a key that lists a block twice counts once.
    last_key: usize,
}

pub(super) fn check(
    ns: &Namespace<'_>,
    changes: &[ChangedRow],
    intent: Intent,
) -> Result<(), Violation> {
    let mut dropped = Vec::new();
    for (block, Holders { committed, open, queued, .. }) in holders(changes) {
        if committed[1] + open[1] + queued == 0 {
            dropped.push((block, committed[0] > 0));
        }
        // A block that several rows share is withheld from the queue afterwards, by its reference count.
        if queued > 0
            && committed[1] + queued > committed[0].max(open[0])
            && !intent.reads_snapshots
        {
            return Err(Violation::BlockInUse(block));
        }
    }
    // As in Java Ozone, the blocks that were allocated for an empty key are dropped: nothing was written to them.
    if !dropped.is_empty() && commits_empty_key(changes) {
        dropped.retain(|(_, was_committed)| *was_committed);
    }
    if !dropped.is_empty() {
        let kept = blocks_of_other_halves(ns, changes)?;
        if let Some((block, _)) = dropped.iter().find(|(block, _)| !kept.contains(block)) {
            return Err(Violation::BlockLeaked(*block));
        }
    }
    // A snapshot may hold a key that was stored with a wrong size.
    if intent.reads_snapshots { Ok(()) } else { check_sizes(changes) }
}

fn holders(changes: &[ChangedRow]) -> BTreeMap<Block, Holders> {
    let (mut all, mut number) = (BTreeMap::<Block, Holders>::new(), 0);
    for change in changes {
        for (time, keys) in [&change.old_keys, &change.new_keys].into_iter().enumerate() {
            for key in keys {
                number += 1;
                let count = |block| {
                    let holders = all.entry(block).or_default();
                    let is_first = std::mem::replace(&mut holders.last_key, number) != number;
                    let counter = match change.role {
                        Role::Key | Role::Directory | Role::Parts => &mut holders.committed[time],
                        Role::OpenKey => &mut holders.open[time],
                        Role::Queued => &mut holders.queued,
                    };
                    *counter += u32::from(is_first);
                };
                match change.role {
                    // The earlier block lists of an open key are copies of those of the key that it will replace.
                    Role::OpenKey => key.latest_blocks().for_each(count),
                    _ => key.blocks().for_each(count),
                }
            }
        }
    }
    all
}

fn committed(changes: &[ChangedRow]) -> impl Iterator<Item = &ChangedRow> {
    changes.iter().filter(|change| matches!(change.role, Role::Key | Role::Parts))
}

fn commits_empty_key(changes: &[ChangedRow]) -> bool {
    committed(changes).flat_map(|change| &change.new_keys).any(|key| key.size == 0)
}

/// An hsynced file has its blocks in an open key and in a visible key. For each changed row that is one of the two, returns the blocks of the other.
fn blocks_of_other_halves(
    ns: &Namespace<'_>,
    changes: &[ChangedRow],
) -> Result<FxHashSet<Block>, DbError> {
    let mut halves = Vec::new();
    for change in changes.iter().filter(|it| matches!(it.role, Role::Key | Role::OpenKey)) {
        let Some(old) = change.old.clone() else { continue };
        let old = tables::KEY.decode(&change.row, old)?;
        let is_tree = [tables::FILE.slot, tables::OPEN_FILE.slot].contains(&change.slot);
        if change.role == Role::OpenKey {
            let open = lease::OpenKey { is_tree, row: &text(&change.row), info: &old };
            halves.extend(open.sharing_blocks(ns)?);
        } else if let Some(writer) = om_proto::open_file::writer(&old) {
            let open_keys = if is_tree { &tables::OPEN_FILE } else { &tables::OPEN_KEY };
            halves.extend(ns.get(open_keys, &tables::with_id(&change.row, writer))?);
        }
    }
    Ok(halves.iter().flat_map(key::blocks).map(key::block_of).collect())
}

/// Checks that the blocks of a closed key add up to its size. A key that was already stored with a mismatch may still be moved and edited.
fn check_sizes(changes: &[ChangedRow]) -> Result<(), Violation> {
    let mismatch = |key: &KeySummary| Some((key.size, key.length())).filter(|it| it.0 != it.1);
    let stored: FxHashSet<_> =
        committed(changes).flat_map(|it| &it.old_keys).filter_map(mismatch).collect();
    for change in committed(changes) {
        let mut mismatches = change.new_keys.iter().filter_map(mismatch);
        let Some((size, length)) = mismatches.find(|it| !stored.contains(it)) else { continue };
        let value = change.new.clone().filter(|_| change.role == Role::Key);
        let key = value.map(|value| tables::KEY.decode(&change.row, value)).transpose()?;
        if key.as_ref().and_then(om_proto::open_file::writer).is_none() {
            return Err(Violation::WrongSize { row: text(&change.row), size, length });
        }
    }
    Ok(())
}
