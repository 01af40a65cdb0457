//! The row of `om.db` with the feature level of the Raft group.
//!
//! The leader stamps its [`GroupLevel`] on every entry, and each member copies it from there. A change therefore needs no new kind
//! of entry, and a member that ran another program has the row again after one entry.

use ozone_db::{Batch, Store};

use super::tables::{self, FEATURE_LEVEL_KEY};
use crate::FeatureLevel;

const TABLE: &str = tables::ALL[tables::META_SLOT];

/// How a leader has set the feature level. The default stands for Java Ozone and for the releases without the row.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Decision {
    /// Grows with each change, so that an entry that was stamped before a change cannot undo it.
    pub serial: u64,
    /// Whether the level waits for `FinalizeUpgrade` before it rises.
    pub is_held: bool,
}

/// The feature level of the Raft group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupLevel {
    /// The level at which the leader writes entries.
    pub level: FeatureLevel,
    /// How the level was set.
    pub decision: Decision,
    /// The Raft term of the last entry that carried the level.
    pub term: u64,
}

impl GroupLevel {
    /// Whether the level comes from a leader that maintains the row.
    pub fn is_decided(&self) -> bool {
        self.decision.serial > 0
    }

    /// The row after an entry with the level `stamped`. `finalizes` says whether that entry finalizes an upgrade.
    pub(crate) fn after(row: Option<Self>, stamped: Self, finalizes: bool) -> Self {
        let is_newer = |row: &Self| {
            row.is_decided()
                && row.term == stamped.term
                && row.decision.serial >= stamped.decision.serial
        };
        let mut row = row.filter(is_newer).unwrap_or(stamped);
        if finalizes && row.decision.is_held {
            row.decision =
                Decision { serial: row.decision.serial.saturating_add(1), is_held: false };
        }
        row
    }

    /// Reads the row of a store that is flushed up to `index`. Returns `None` if a program that does not maintain the row has applied entries
    /// since it was written.
    pub fn read(store: &dyn Store, index: u64) -> Option<Self> {
        let row = store.get(TABLE, FEATURE_LEVEL_KEY).ok()??;
        let mut words = std::str::from_utf8(&row).ok()?.split(' ');
        let level = FeatureLevel::from_number(words.next()?.parse().ok()?);
        let is_held = words.next()?.parse().ok()?;
        let mut number = || words.next()?.parse::<u64>().ok();
        let (serial, term, up_to) = (number()?, number()?, number()?);
        (up_to == index).then_some(Self { level, decision: Decision { serial, is_held }, term })
    }

    /// Keeps the row valid while a repair moves the log index of `store`.
    pub fn keep_valid(store: &dyn Store, from: u64, to: u64, batch: &mut Batch) {
        if let Some(row) = Self::read(store, from) {
            row.put(to, batch);
        }
    }

    /// Adds the row to a batch that takes the store to `index`.
    pub(crate) fn put(&self, index: u64, batch: &mut Batch) {
        let Self { level, decision: Decision { serial, is_held }, term } = self;
        batch.put(TABLE, FEATURE_LEVEL_KEY, format!("{level} {is_held} {serial} {term} {index}"));
    }
}

#[cfg(test)]
mod tests {
    use ozone_db::{Durability, MemoryStore};

    use super::*;

    fn row(level: u32, is_held: bool, serial: u64, term: u64) -> GroupLevel {
        let decision = Decision { serial, is_held };
        GroupLevel { level: FeatureLevel::from_number(level), decision, term }
    }

    #[test]
    fn an_entry_that_was_stamped_before_a_change_does_not_undo_it() {
        let (before, lowered) = (row(5, false, 1, 7), row(3, true, 2, 7));
        assert_eq!(GroupLevel::after(Some(before), lowered, false), lowered);
        assert_eq!(GroupLevel::after(Some(lowered), before, false), lowered);

        let finalized = GroupLevel::after(Some(lowered), lowered, true);
        assert_eq!(finalized, row(3, false, 3, 7));
        assert_eq!(GroupLevel::after(Some(finalized), lowered, false), finalized);
    }

    #[test]
    fn members_with_and_without_the_row_agree_after_an_entry_of_a_new_leader() {
        for stamped in [row(5, false, 1, 8), row(3, false, 0, 8)] {
            for known in [None, Some(row(3, true, 4, 7))] {
                assert_eq!(GroupLevel::after(known, stamped, false), stamped);
            }
        }
    }

    #[test]
    fn the_row_is_void_once_another_program_has_applied_entries() {
        let (store, mut batch) = (MemoryStore::default(), Batch::default());
        row(3, true, 2, 7).put(40, &mut batch);
        store.write(batch, Durability::Memory).unwrap();
        assert_eq!(GroupLevel::read(&store, 40), Some(row(3, true, 2, 7)));
        assert_eq!(GroupLevel::read(&store, 41), None);
    }
}
