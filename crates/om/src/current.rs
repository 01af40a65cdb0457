//! The tables that count now.

use std::sync::Arc;

use arc_swap::ArcSwap;
use om_core::TableCache;
use ozone_db::MemoryStore;

/// Whoever works with the tables takes hold of them once, and sees no others until the end: meanwhile the
/// state of another Ozone Manager may be put in their place.
#[derive(Clone)]
pub(crate) struct CurrentTables(Arc<Inner>);

struct Inner {
    now: ArcSwap<TableCache>,
    /// Stands in while others are put in place.
    none: Arc<TableCache>,
}

impl CurrentTables {
    /// These.
    pub fn new(tables: TableCache) -> Self {
        let none = Arc::new(TableCache::new(Arc::new(MemoryStore::default())));
        Self(Arc::new(Inner { now: ArcSwap::from_pointee(tables), none }))
    }

    /// Takes hold of them; of empty ones while others are put in place.
    pub fn get(&self) -> Arc<TableCache> {
        self.0.now.load_full()
    }

    /// As [`Self::get`]; `None` while others are put in place.
    pub fn open(&self) -> Option<Arc<TableCache>> {
        Some(self.get()).filter(|tables| !Arc::ptr_eq(tables, &self.0.none))
    }

    /// Gives them out of hand. Nobody gets hold of them any more, but some may have it.
    pub fn close(&self) -> Arc<TableCache> {
        self.0.now.swap(self.0.none.clone())
    }

    /// Puts these in place.
    pub fn put(&self, tables: Arc<TableCache>) {
        self.0.now.store(tables);
    }
}
