//! A cache of open per-container databases (schemas 1 and 2).
//!
//! ```text
//!  OwnDatabase::open ─► open already? ─► else opened; beyond the limit the least recently used is closed
//! ```
//! RocksDB locks an open database, so each is opened and closed under the lock of its
//! `OwnDatabase`, and closed only when it is unused (`ContainerCache`). A database that fails to
//! sync stays open, so that no flush skips it.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use ozone_db::{Batch, DbError, Durability, Store};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;

use crate::settings::OpenDatabase;
use crate::volume::{Database, Health};
use crate::{Code, Schema, StoreError};

/// Databases of single containers that are open at the same time, while fewer are in use. Each is a RocksDB with
/// its files, memory and log.
const OPEN_MAX: usize = 128;

/// Which databases of single containers are open.
pub(crate) struct OwnDatabases {
    open: OpenDatabase,
    recent: Mutex<Recent>,
}

/// The open databases by path, with their last use. References are weak, because containers own
/// their databases.
#[derive(Default)]
struct Recent {
    clock: u64,
    trimmed: u64,
    open: FxHashMap<PathBuf, (u64, Weak<OwnDatabase>)>,
}

/// The database of one container.
pub(crate) struct OwnDatabase {
    path: PathBuf,
    schema: Schema,
    all: Arc<OwnDatabases>,
    store: Mutex<Option<Arc<dyn Store>>>,
    /// Something was written that may not be on the disk yet.
    unsynced: AtomicBool,
    /// The health of the volume that stores the database.
    health: Health,
}

impl OwnDatabases {
    pub(crate) fn new(open: OpenDatabase) -> Arc<Self> {
        Arc::new(Self { open, recent: Mutex::default() })
    }

    /// The database at `path`, not opened yet.
    pub(crate) fn at(
        self: &Arc<Self>,
        path: PathBuf,
        schema: Schema,
        health: Health,
    ) -> Arc<OwnDatabase> {
        let (all, store, unsynced) = (self.clone(), Mutex::default(), AtomicBool::new(false));
        Arc::new(OwnDatabase { path, schema, all, store, unsynced, health })
    }

    fn used(&self, database: &Arc<OwnDatabase>) {
        let mut recent = self.recent.lock();
        recent.clock += 1;
        let now = recent.clock;
        recent.open.insert(database.path.clone(), (now, Arc::downgrade(database)));
        if recent.open.len() <= OPEN_MAX {
            return;
        }
        let mut oldest = recent.living();
        drop(recent);
        oldest.sort_by_key(|(used, _)| *used);
        let too_many = oldest.len() - OPEN_MAX;
        // Databases in use stay open, even beyond the limit.
        let closed = oldest.iter().filter(|(_, database)| self.close(database));
        closed.take(too_many).for_each(drop);
    }

    /// Closes what was not used since the last call.
    pub(crate) fn trim(&self) {
        let idle: Vec<Arc<OwnDatabase>> = {
            let mut recent = self.recent.lock();
            let now = recent.clock;
            let since = std::mem::replace(&mut recent.trimmed, now);
            let idle = recent.living().into_iter().filter(|(used, _)| *used <= since);
            idle.map(|(_, database)| database).collect()
        };
        for database in idle {
            self.close(&database);
        }
    }

    /// Makes everything written so far durable.
    pub(crate) fn flush(&self) -> Result<(), StoreError> {
        self.all_open().iter().try_for_each(|database| database.flush())
    }

    /// Closes all unused databases at shutdown.
    pub(crate) fn close_all(&self) {
        for database in self.all_open() {
            self.close(&database);
        }
    }

    /// Returns the number of open databases.
    #[cfg(test)]
    pub(crate) fn count(&self) -> usize {
        self.recent.lock().open.len()
    }

    fn all_open(&self) -> Vec<Arc<OwnDatabase>> {
        self.recent.lock().living().into_iter().map(|(_, database)| database).collect()
    }

    /// Syncs and closes a database unless it is in use. Returns whether this call closed it.
    fn close(&self, database: &OwnDatabase) -> bool {
        let mut store = database.store.lock();
        match &*store {
            Some(open) if Arc::strong_count(open) > 1 => return false,
            Some(open) => {
                if let Err(error) = database.sync(open.as_ref()) {
                    tracing::warn!(path = %database.path.display(), %error, "failed to flush a container database; it stays open");
                    return false;
                }
            }
            None => {}
        }
        let was_open = store.take().is_some();
        self.recent.lock().open.remove(&database.path);
        was_open
    }
}

impl Recent {
    /// Returns the open databases whose containers still exist, and forgets the others.
    fn living(&mut self) -> Vec<(u64, Arc<OwnDatabase>)> {
        let mut living = Vec::with_capacity(self.open.len());
        self.open.retain(|_, (used, database)| {
            let database = database.upgrade();
            let is_there = database.is_some();
            living.extend(database.map(|database| (*used, database)));
            is_there
        });
        living
    }
}

impl OwnDatabase {
    /// The database; it stays open at least as long as the result is held.
    ///
    /// # Errors
    /// `UNABLE_TO_READ_METADATA_DB` if it is not there: a new one would say that there are no blocks.
    pub(crate) fn open(self: &Arc<Self>) -> Result<Arc<dyn Store>, StoreError> {
        let opened = {
            let mut store = self.store.lock();
            match &*store {
                Some(open) => open.clone(),
                None => {
                    if !self.is_there() {
                        let message =
                            format!("the container's database {} is missing", self.path.display());
                        return Err(StoreError::new(Code::UnableToReadMetadataDb, message));
                    }
                    store.insert(self.open_engine()?).clone()
                }
            }
        };
        self.all.used(self);
        Ok(opened)
    }

    /// Writes to what [`Self::open`] gave.
    pub(crate) fn write(
        &self,
        store: &dyn Store,
        batch: Batch,
        durability: Durability,
    ) -> Result<(), StoreError> {
        self.unsynced.store(true, Ordering::Release);
        Ok(store.write(batch, durability)?)
    }

    /// Makes the database of a new container.
    pub(crate) fn create(self: &Arc<Self>) -> Result<(), DbError> {
        *self.store.lock() = Some(self.open_engine()?);
        self.all.used(self);
        Ok(())
    }

    /// Whether there is a database.
    pub(crate) fn is_there(&self) -> bool {
        self.health.host().exists(&self.path.join("CURRENT"))
    }

    /// Returns the database's directory.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Closes the database unless it is in use.
    pub(crate) fn close(&self) {
        self.all.close(self);
    }

    /// Closes the database without syncing, since its files are about to be removed.
    pub(crate) fn discard(&self) {
        self.unsynced.store(false, Ordering::Release);
        self.all.close(self);
    }

    fn open_engine(&self) -> Result<Arc<dyn Store>, DbError> {
        let (path, tables) = (self.path.clone(), self.schema.tables());
        let database = Database::open(path, tables, &self.all.open, self.health.clone())?;
        Ok(Arc::new(database))
    }

    fn flush(&self) -> Result<(), StoreError> {
        match self.store.lock().clone() {
            Some(open) => self.sync(open.as_ref()),
            None => Ok(()),
        }
    }

    fn sync(&self, store: &dyn Store) -> Result<(), StoreError> {
        if self.unsynced.swap(false, Ordering::AcqRel)
            && let Err(error) = store.flush()
        {
            self.unsynced.store(true, Ordering::Release);
            return Err(error.into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ozone_host::Host;
    use std::time::Duration;

    use ozone_db::MemoryStore;

    use super::*;

    #[test]
    fn only_so_many_databases_are_open_and_none_that_is_in_use_is_closed() {
        let dir = tempfile::tempdir().unwrap();
        let open: OpenDatabase = Arc::new(|path: &Path, _: &[&'static str]| {
            std::fs::create_dir_all(path).unwrap();
            std::fs::write(path.join("CURRENT"), "").unwrap();
            Ok(Arc::new(MemoryStore::default()) as Arc<dyn Store>)
        });
        let all = OwnDatabases::new(open);
        let health = Health::new(&Host::default(), dir.path(), Duration::ZERO);
        let location = |n| dir.path().join(format!("{n}-dn-container.db"));
        let databases: Vec<_> =
            (0..3 * OPEN_MAX).map(|n| all.at(location(n), Schema::Two, health.clone())).collect();
        databases.iter().for_each(|database| database.create().unwrap());
        assert_eq!(all.count(), OPEN_MAX);
        let held = databases[0].open().unwrap();
        databases.iter().for_each(|database| drop(database.open().unwrap()));
        assert_eq!(all.count(), OPEN_MAX);
        assert!(Arc::ptr_eq(&held, &databases[0].open().unwrap()), "it was never closed");

        all.trim();
        assert_eq!(all.count(), OPEN_MAX, "all were used since the start");
        all.trim();
        assert_eq!(all.count(), 1, "the one that is held");
        drop(held);
        all.close_all();
        assert_eq!(all.count(), 0);
        std::fs::remove_dir_all(databases[5].path()).unwrap();
        let missing = databases[5].open().err().unwrap();
        assert_eq!(missing.code, Code::UnableToReadMetadataDb);
        assert!(!databases[5].path().exists(), "no empty database in its place");
    }

    /// Refuses flushes while told to.
    struct Stubborn(Arc<AtomicBool>);

    impl Store for Stubborn {
        fn get(&self, _: &'static str, _: &[u8]) -> Result<Option<bytes::Bytes>, DbError> {
            Ok(None)
        }

        fn visit(
            &self,
            _: &'static str,
            _: ozone_db::Range<'_>,
            _: ozone_db::Visitor<'_>,
        ) -> Result<(), DbError> {
            Ok(())
        }

        fn write(&self, _: Batch, _: Durability) -> Result<(), DbError> {
            Ok(())
        }

        fn flush(&self) -> Result<(), DbError> {
            if !self.0.load(Ordering::SeqCst) {
                return Ok(());
            }
            let message = "IO error: Input/output error".to_owned();
            Err(DbError::Engine { path: "x".to_owned(), message })
        }

        fn checkpoint(&self, _: &Path) -> Result<(), DbError> {
            Ok(())
        }

        fn estimated_rows(&self, _: &'static str) -> Result<u64, DbError> {
            Ok(0)
        }
    }

    #[test]
    fn rows_that_cannot_be_made_durable_keep_every_flush_from_succeeding() {
        let dir = tempfile::tempdir().unwrap();
        let fails = Arc::new(AtomicBool::new(false));
        let flag = fails.clone();
        let open: OpenDatabase =
            Arc::new(move |_: &Path, _: &[&'static str]| Ok(Arc::new(Stubborn(flag.clone()))));
        let all = OwnDatabases::new(open);
        let health = Health::new(&Host::default(), dir.path(), Duration::ZERO);
        let database = all.at(dir.path().join("1-dn-container.db"), Schema::One, health);
        database.create().unwrap();
        let store = database.open().unwrap();
        database.write(store.as_ref(), Batch::default(), Durability::Logged).unwrap();
        drop(store);
        fails.store(true, Ordering::SeqCst);
        database.close();
        all.flush().unwrap_err();
        fails.store(false, Ordering::SeqCst);
        all.flush().unwrap();
        database.close();
        assert_eq!(all.count(), 0);
    }

    #[test]
    fn a_database_goes_with_its_container() {
        let dir = tempfile::tempdir().unwrap();
        let open: OpenDatabase =
            Arc::new(|_: &Path, _: &[&'static str]| Ok(Arc::new(MemoryStore::default())));
        let all = OwnDatabases::new(open);
        let health = Health::new(&Host::default(), dir.path(), Duration::ZERO);
        let database = all.at(dir.path().join("1-dn-container.db"), Schema::One, health);
        database.create().unwrap();
        let store = Arc::downgrade(&database.open().unwrap());
        drop((database, all));
        assert!(store.upgrade().is_none(), "its files would stay locked");
    }
}
