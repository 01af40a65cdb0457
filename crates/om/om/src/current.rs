//! The reference to the current tables, which a Raft snapshot installation replaces.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use om_core::{Rules, TableCache};
use ozone_db::{DbError, MemoryStore};

/// A replaceable reference to the table cache. An operation loads it once and keeps it, because a
/// Raft snapshot may replace the tables meanwhile.
#[derive(Clone)]
pub(crate) struct CurrentTables(Arc<Inner>);

struct Inner {
    now: ArcSwap<TableCache>,
    /// Empty placeholder tables, used while the database is being replaced.
    none: Arc<TableCache>,
}

impl CurrentTables {
    pub fn new(tables: TableCache) -> Self {
        let none = Arc::new(TableCache::new(Arc::new(MemoryStore::default())));
        Self(Arc::new(Inner { now: ArcSwap::from_pointee(tables), none }))
    }

    /// Returns the current tables, or empty ones while the database is being replaced.
    pub fn get(&self) -> Arc<TableCache> {
        self.0.now.load_full()
    }

    /// Returns the current tables, or `None` while the database is being replaced.
    pub fn open(&self) -> Option<Arc<TableCache>> {
        Some(self.get()).filter(|tables| !Arc::ptr_eq(tables, &self.0.none))
    }

    /// Lets `rules` look up the stored administrator and the disabled users. That does not keep the database open.
    pub fn connect(&self, rules: &Rules) {
        let tables = Arc::downgrade(&self.0);
        rules
            .stored_users
            .connect(move |question| tables.upgrade().is_some_and(|it| question(&it.now.load())));
    }

    /// The error of a read of `om.db` that failed at most `age` ago.
    pub fn read_failure(&self, age: Duration) -> Option<DbError> {
        let (at, error) = self.get().store().last_read_failure()?;
        (at.elapsed() <= age).then_some(error)
    }

    /// Swaps in the placeholder and returns the old tables, which running readers may still hold.
    pub fn close(&self) -> Arc<TableCache> {
        self.0.now.swap(self.0.none.clone())
    }

    /// Makes `tables` the current tables.
    pub fn put(&self, tables: Arc<TableCache>) {
        self.0.now.store(tables);
    }
}
