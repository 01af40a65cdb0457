//! Rows that stay decoded in memory, because nearly every request reads them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use rustc_hash::FxHashMap;

/// The most decoded rows kept, some tens of megabytes. At this limit all are evicted, and later
/// reads load them again.
const ROWS_MAX: usize = 50_000;

/// A cache of the decoded rows of one table. A changed row is evicted, and the next read loads it
/// again.
pub(crate) struct Resident<V> {
    rows: RwLock<FxHashMap<Box<[u8]>, Arc<V>>>,
    version: AtomicU64,
}

impl<V> Default for Resident<V> {
    fn default() -> Self {
        Self { rows: RwLock::default(), version: AtomicU64::new(0) }
    }
}

impl<V> Resident<V> {
    pub(crate) fn get(&self, key: &[u8]) -> Option<Arc<V>> {
        self.rows.read().get(key).cloned()
    }

    /// The change counter. Read it before reading a row that will be passed to [`Self::keep`].
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::SeqCst)
    }

    /// Caches a row, unless any row has changed since `version`, in which case this one may be
    /// stale.
    pub(crate) fn keep(&self, version: u64, key: &[u8], row: Arc<V>) {
        let mut rows = self.rows.write();
        if self.version() != version {
            return;
        }
        if rows.len() >= ROWS_MAX {
            rows.clear();
        }
        rows.insert(key.into(), row);
    }

    /// Caches the new value of a changed row.
    pub(crate) fn replace(&self, key: &[u8], row: Arc<V>) {
        let mut rows = self.rows.write();
        self.version.fetch_add(1, Ordering::SeqCst);
        if let Some(old) = rows.get_mut(key) {
            *old = row;
        } else if rows.len() < ROWS_MAX {
            rows.insert(key.into(), row);
        }
    }

    /// Evicts a changed row.
    pub(crate) fn forget(&self, key: &[u8]) {
        let mut rows = self.rows.write();
        self.version.fetch_add(1, Ordering::SeqCst);
        rows.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_read_before_a_change_is_not_kept_after_it() {
        let rows = Resident::default();
        let before = rows.version();
        rows.forget(b"k");
        rows.keep(before, b"k", Arc::new(1));
        assert_eq!(rows.get(b"k"), None);
        rows.keep(rows.version(), b"k", Arc::new(2));
        assert_eq!(rows.get(b"k").as_deref(), Some(&2));
    }
}
