//! Which blocks an open container certainly has no row of, so that a new one costs no look into the database.
//!
//! SCM hands ids out in rising order, and writers come back with them in almost that order.

use std::collections::BTreeSet;

use invariant::invariant;

/// Ids that are known one by one.
const HIGHEST_MAX: usize = 4096;

/// The highest ids that were committed to a container.
pub(crate) struct Committed {
    /// Any id up to this one may have a row.
    floor: i64,
    /// All above it that may.
    highest: BTreeSet<i64>,
}

impl Committed {
    /// Of a container that this process makes.
    pub const NONE: Self = Self { floor: i64::MIN, highest: BTreeSet::new() };
    /// Of any other, and of one that is closed.
    pub const UNKNOWN: Self = Self { floor: i64::MAX, highest: BTreeSet::new() };

    /// A block gets a row. Whether that is certainly its first.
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
}
