//! Tracks which blocks of an open container certainly have no row, so that committing a new block
//! needs no database lookup.
//!
//! SCM allocates local ids in ascending order, and clients commit them in almost that order.

use std::collections::BTreeSet;

use invariant::invariant;

/// Maximum number of local ids that are tracked individually.
const HIGHEST_MAX: usize = 4096;

/// The highest ids that were committed to a container.
pub(crate) struct Committed {
    /// Any id up to this one may have a row.
    floor: i64,
    /// The local ids above `floor` that may have a row.
    highest: BTreeSet<i64>,
}

impl Committed {
    /// The state of a container that this process creates: no block has a row.
    pub const NONE: Self = Self { floor: i64::MIN, highest: BTreeSet::new() };
    /// The state of a loaded, imported or closed container: any block may have a row.
    pub const UNKNOWN: Self = Self { floor: i64::MAX, highest: BTreeSet::new() };

    /// Whether this process may have committed the block. That is rare for a new block, so only then is a lookup worth its cost.
    pub fn may_have_seen(&self, local_id: i64) -> bool {
        self.floor != Self::UNKNOWN.floor
            && (local_id <= self.floor || self.highest.contains(&local_id))
    }

    /// Records the commit of a block. Returns `true` if the block certainly had no row before.
    pub fn insert(&mut self, local_id: i64) -> bool {
        let is_first = local_id > self.floor && self.highest.insert(local_id);
        if self.highest.len() > HIGHEST_MAX
            && let Some(lowest) = self.highest.pop_first()
        {
            invariant!(
                lowest > self.floor,
                "the floor only rises, so no committed block is forgotten"
            );
            self.floor = lowest;
        }
        is_first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_that_come_almost_in_order_are_new_once() {
        let mut committed = Committed::NONE;
        let ids = || (0..5000).map(|id| id ^ 0xff);
        assert!(ids().all(|id| committed.insert(id)));
        assert!(!ids().any(|id| committed.insert(id)));
        assert_eq!(committed.highest.len(), HIGHEST_MAX);
        committed = Committed::UNKNOWN;
        assert!(!committed.insert(i64::MAX));
    }

    #[test]
    #[should_panic(expected = "the floor only rises")]
    fn lowering_the_floor_breaks_an_invariant() {
        Committed { floor: 5, highest: (0..).take(HIGHEST_MAX).collect() }.insert(i64::MAX);
    }
}
