//! Carries revocations over into a restored state, which would otherwise admit the users who have lost access since.
//!
//! ```text
//!  later batches ─► the last value of each row in each epoch ─► restricted: the restored row without what was revoked
//! ```
//! Each epoch is compared with the restored state separately: a permission that an epoch never had does not count as revoked by it. A deleted
//! object keeps its last permissions.

mod guards;
mod identities;
mod objects;
pub(super) mod policies;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use ozone_db::{Batch, DbError, Edit, Range, Store};

use crate::namespace::journal::{ChangedRow, Journal};
use crate::rules::snapshots::capture;
use crate::{Agreed, Failure, Namespace, TableCache, tables};

/// The later values of the rows that may have lost a credential or a permission.
#[derive(Debug, Default)]
pub struct Revocations {
    /// The later values, by epoch, table and row of the restored state, and by the id or creation time of a key that has overwritten that row.
    /// `None` is a deletion.
    later: BTreeMap<(u64, usize, Bytes, Option<u64>), Option<Bytes>>,
    /// The restored tables and rows of the objects that were renamed, or have become or ceased to be noncurrent versions.
    moved: BTreeMap<objects::Id, (usize, Bytes)>,
    /// The last overwrite that got an ACL of its own, by epoch, table and row.
    renewed: BTreeMap<(u64, usize, Bytes), objects::RenewedAcl>,
}

fn slot_of(table: &str) -> Option<usize> {
    tables::ALL.iter().position(|name| *name == table)
}

impl Revocations {
    /// Notes a batch that has followed the state in `restored`.
    ///
    /// # Errors
    /// The store failed, or a row is corrupt.
    pub fn observe(
        &mut self,
        restored: &dyn Store,
        epoch: u64,
        batch: Batch,
    ) -> Result<(), DbError> {
        let rows = batch.edits.into_iter().filter_map(|edit| match edit {
            Edit::Put { table, key, value } => Some((slot_of(table)?, key, Some(value))),
            Edit::Delete { table, key } => Some((slot_of(table)?, key, None)),
            Edit::DeleteRange { .. } => None,
        });
        let (mut deleted, mut arrived, mut left) = (Vec::new(), Vec::new(), BTreeMap::new());
        for (slot, row, value) in rows {
            if identities::covers(slot, &row) || slot == tables::PREFIX.slot {
                self.later.insert((epoch, slot, row, None), value);
                continue;
            } else if !objects::covers(slot) {
                deleted.extend(objects::deleted(slot, &row, value)?);
                continue;
            }
            let old = get(restored, slot, &row)?;
            let id = |value: &Option<Bytes>| objects::movable_id(slot, &row, value.clone());
            let (old_id, new_id) = (id(&old)?, id(&value)?);
            if old_id != new_id {
                // Another object may take the row in the batch in which the restored one leaves it.
                left.extend(old_id.map(|id| (id, (slot, row))));
                arrived.extend(new_id.zip(value));
            } else if let Some((old, value)) = old.zip(value) {
                self.compare((epoch, slot, row), old, value)?;
            }
        }
        for (id, value) in deleted.into_iter().chain(arrived) {
            self.moved.extend(left.remove_entry(&id));
            if let Some((slot, row)) = self.moved.get(&id).cloned()
                && let Some(old) = get(restored, slot, &row)?
            {
                self.compare((epoch, slot, row), old, value)?;
            }
        }
        Ok(())
    }

    /// Notes a later value of the object that the restored state has as `old`.
    fn compare(
        &mut self,
        place: (u64, usize, Bytes),
        old: Bytes,
        mut later: Bytes,
    ) -> Result<(), DbError> {
        let (epoch, slot, row) = place.clone();
        let mut renewed = self.renewed.remove(&place);
        later = objects::with_uninherited_acl(slot, &row, (old.clone(), later), &mut renewed)?;
        self.renewed.extend(renewed.map(|it| (place, it)));
        // Most writes restrict nothing, and must not keep their value in memory.
        match objects::compare(slot, &row, old, later.clone(), epoch)? {
            objects::Comparison::Unrelated => {}
            objects::Comparison::Unrestricted { overwrite } => {
                self.later.remove(&(epoch, slot, row, overwrite));
            }
            objects::Comparison::Restricted { overwrite, .. } => {
                self.later.insert((epoch, slot, row, overwrite), Some(later));
            }
        }
        Ok(())
    }

    /// Notes a later state whose batches are not available.
    ///
    /// # Errors
    /// A store failed, or a row is corrupt.
    pub fn observe_state(
        &mut self,
        restored: &dyn Store,
        epoch: u64,
        later: &dyn Store,
    ) -> Result<(), DbError> {
        for (slot, table) in tables::ALL.into_iter().enumerate() {
            let stores = match identities::covers_table(slot) || slot == tables::PREFIX.slot {
                true => vec![restored, later],
                false => Vec::from_iter(objects::covers(slot).then_some(restored)),
            };
            for store in stores {
                let mut observe = |row: &[u8]| {
                    let mut batch = Batch::default();
                    match get(later, slot, row)? {
                        Some(value) => batch.put(table, row.to_vec(), value),
                        None => batch.delete(table, row.to_vec()),
                    }
                    self.observe(restored, epoch, batch)
                };
                let mut outcome = Ok(());
                let visited = store.visit(table, Range::ALL, &mut |row, _| {
                    outcome = observe(row);
                    if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
                });
                if !matches!(visited, Err(DbError::NoTable(_))) {
                    visited.and(outcome)?;
                }
            }
        }
        Ok(())
    }

    /// Returns a line for each revocation that the restored state lacks, and the batch that adds them all. Snapshots keep their rows.
    ///
    /// # Errors
    /// The store failed, or a row is corrupt.
    pub fn plan(&self, restored: &TableCache) -> Result<(BTreeSet<String>, Batch), Failure> {
        let agreed = Agreed { volumes_per_user_max: usize::MAX, ..Agreed::default() };
        let (mut ns, mut lines) = (Namespace::new(restored, &agreed), BTreeSet::new());
        ns.journal = Some(Journal::default());
        let mut rows: Vec<_> = self.later.iter().collect();
        rows.sort_by_key(|((epoch, slot, row, _), _)| (epoch, identities::stage(*slot, row)));
        for ((epoch, slot, row, _), later) in rows {
            lines.extend(match identities::covers(*slot, row) {
                true => identities::restrict(&mut ns, *slot, row, later.clone())?,
                false => objects::restrict(&mut ns, *slot, row, later.clone(), *epoch)?,
            });
        }
        let changes = ChangedRow::all(&ns, 0)?;
        capture::finish(&mut ns, &changes)?;
        let mut batch = Batch::default();
        for change in ns.into_edits() {
            match change.value {
                Some(value) => batch.put(tables::ALL[change.slot], change.key, value),
                None => batch.delete(tables::ALL[change.slot], change.key),
            }
        }
        Ok((lines, batch))
    }
}

/// Reads a row. A missing table counts as empty, since the state of an earlier release may lack it.
fn get(store: &dyn Store, slot: usize, row: &[u8]) -> Result<Option<Bytes>, DbError> {
    match store.get(tables::ALL[slot], row) {
        Err(DbError::NoTable(_)) => Ok(None),
        found => found,
    }
}
