//! For each prefix, the row that the last search found there.
//!
//! Deleting the keys of a directory in order leaves tombstones before the first one that remains, and a search from the
//! top would step over all of them after each deletion. These rows are only hints: no result depends on them.

use parking_lot::Mutex;
use rustc_hash::FxHashMap;

/// The most prefixes with a hint. At this limit all hints are dropped.
const PREFIXES_MAX: usize = 4096;

/// A table and a prefix of its rows.
type Prefix = (usize, Vec<u8>);

/// Hints that let a prefix search start behind tombstones; see the [module](self).
#[derive(Default)]
pub(crate) struct KnownRows(Mutex<FxHashMap<Prefix, Vec<u8>>>);

impl KnownRows {
    pub(crate) fn take(&self, slot: usize, prefix: &[u8]) -> Option<Vec<u8>> {
        self.0.lock().remove(&(slot, prefix.to_vec()))
    }

    pub(crate) fn keep(&self, slot: usize, prefix: &[u8], row: Vec<u8>) {
        let mut rows = self.0.lock();
        if rows.len() >= PREFIXES_MAX {
            rows.clear();
        }
        rows.insert((slot, prefix.to_vec()), row);
    }
}
