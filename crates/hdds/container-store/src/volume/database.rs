//! A volume's database, which is reopened after a disk fault.
//!
//! After a failed write, RocksDB rejects writes until it is reopened. Writers therefore wait here
//! until the database is open and has their rows, or the volume fails ([`Health`]).
//!
//! The fault may have dropped unsynced writes from the database's log, while the counters in memory
//! include them. These writes are kept until the next sync, and replayed after reopening.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ozone_db::{
    Batch, DbError, Durability, Edit, MemoryStore, Range, Store, Updates, UpdatesError, Visitor,
};
use ozone_host::Host;
use parking_lot::{Mutex, RwLock};

use super::health::{FailureTracker, Health, WriteProgress};
use crate::settings::OpenDatabase;

/// Minimum pause between attempts to reopen the database.
const OPEN_PAUSE: Duration = Duration::from_millis(50);
/// A file that every RocksDB database has.
const MARK: &str = "CURRENT";

/// Bytes of unsynced writes after which one is synced.
const UNSYNCED_BYTES_MAX: usize = 2 << 20;

/// A database that survives passing faults of its disk.
pub(crate) struct Database {
    shared: Arc<Shared>,
    /// Calls wait while the database is closed after a fault.
    waits: bool,
}

impl std::ops::Deref for Database {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

/// Writes since the last sync, oldest first.
#[derive(Default)]
struct Unsynced {
    batches: VecDeque<Batch>,
    bytes: usize,
    /// Writes so far, including these.
    count: u64,
}

impl Unsynced {
    fn push(&mut self, batch: Batch) {
        self.bytes += size(&batch);
        self.count += 1;
        self.batches.push_back(batch);
    }

    /// The first `count` writes are durable.
    fn release(&mut self, count: u64) {
        while self.batches.len() as u64 > self.count - count
            && let Some(batch) = self.batches.pop_front()
        {
            self.bytes -= size(&batch);
        }
    }
}

fn size(batch: &Batch) -> usize {
    let bytes = |edit: &Edit| match edit {
        Edit::Put { key, value, .. } => key.len() + value.len(),
        _ => 0,
    };
    batch.edits.iter().map(|edit| size_of::<Edit>() + bytes(edit)).sum()
}

/// What the views of a database share.
pub(crate) struct Shared {
    unsynced: Mutex<Unsynced>,
    path: PathBuf,
    tables: &'static [&'static str],
    open: OpenDatabase,
    now: RwLock<Now>,
    tracker: FailureTracker,
}

struct Now {
    /// The open database; `None` while it cannot be opened.
    store: Option<Arc<dyn Store>>,
    /// Incremented each time the database is opened again.
    generation: u64,
    tried: Instant,
}

/// Whether there is a database at `path`.
pub(super) fn exists(host: &Host, path: &Path) -> bool {
    host.exists(&path.join(MARK))
}

impl Database {
    /// Opens it, creating it if need be.
    pub fn open(
        path: PathBuf,
        tables: &'static [&'static str],
        open: &OpenDatabase,
        health: Health,
    ) -> Result<Self, DbError> {
        let store = open(&path, tables)?;
        Ok(Self::with(path, tables, open, health, store))
    }

    /// Returns an empty placeholder for a database that [`Self::create`] creates later.
    pub fn absent(
        path: PathBuf,
        tables: &'static [&'static str],
        open: &OpenDatabase,
        health: Health,
    ) -> Self {
        Self::with(path, tables, open, health, Arc::new(MemoryStore::default()))
    }

    fn with(
        path: PathBuf,
        tables: &'static [&'static str],
        open: &OpenDatabase,
        health: Health,
        store: Arc<dyn Store>,
    ) -> Self {
        let now = Now { store: Some(store), generation: 0, tried: health.host().now() };
        let tracker = FailureTracker::new(health, "database");
        let (open, now, unsynced) = (open.clone(), RwLock::new(now), Mutex::default());
        Self {
            shared: Arc::new(Shared { unsynced, path, tables, open, now, tracker }),
            waits: true,
        }
    }

    /// Returns a handle to this database that fails at once during a disk fault instead of waiting.
    pub fn without_waiting(&self) -> Self {
        Self { shared: self.shared.clone(), waits: false }
    }

    /// Creates the database on disk in place of a [`Self::absent`] placeholder.
    pub fn create(&self) -> Result<(), DbError> {
        let mut now = self.now.write();
        now.store = Some((self.open)(&self.path, self.tables)?);
        now.generation += 1;
        Ok(())
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn write_progress(&self) -> WriteProgress {
        self.tracker.progress()
    }

    /// Closes the database's files. Further reads and writes fail.
    pub fn close(&self) {
        self.now.write().store = None;
    }

    /// Runs `call` on the open database. With `again`, an I/O error reopens the database and
    /// retries the call, which is safe for idempotent writes.
    fn run<T>(
        &self,
        again: bool,
        mut call: impl FnMut(&dyn Store) -> Result<T, DbError>,
    ) -> Result<T, DbError> {
        let mut has_waited = false;
        loop {
            if self.tracker.health().has_failed() {
                return Err(self.error("the volume has failed"));
            }
            let (generation, done) = {
                // Not queued behind a writer: a visitor may call in here again.
                let now = match self.waits {
                    true => self.now.read_recursive(),
                    false => self.now.try_read_recursive_for(OPEN_PAUSE).ok_or_else(|| {
                        self.error("the database is being reopened after an error")
                    })?,
                };
                (now.generation, now.store.as_ref().map(|store| call(store.as_ref())))
            };
            let (error, is_open) = match done {
                Some(Err(error @ DbError::Engine { .. })) => (error, true),
                Some(done) => {
                    if has_waited && done.is_ok() {
                        self.tracker.over();
                    }
                    return done;
                }
                None => (self.error("the database is closed after an error"), false),
            };
            let text = error.to_string();
            let is_shortage = is_shortage(&text);
            let wait = !is_open || is_shortage || (again && !is_full(&text));
            if !wait || !self.waits || !self.tracker.bear(&error, is_shortage) {
                return Err(error);
            }
            has_waited = true;
            if !is_open || again {
                self.reopen(generation);
            }
        }
    }

    /// Reopens the database, unless another thread has done so since `generation` or has just
    /// tried.
    fn reopen(&self, generation: u64) {
        let (mut now, host) = (self.now.write(), self.tracker.health().host());
        if now.generation != generation
            || (now.store.is_none() && host.now().duration_since(now.tried) < OPEN_PAUSE)
            || self.tracker.health().has_failed()
        {
            return;
        }
        now.tried = host.now();
        // An unmounted disk leaves an empty directory, in which no database must be created.
        if !exists(host, &self.path) {
            tracing::debug!(path = %self.path.display(), "the database is missing");
            return;
        }
        // Close the old handle first, to release the database's file lock.
        now.store = None;
        let opened = (self.open)(&self.path, self.tables).and_then(|store| {
            let unsynced = self.unsynced.lock();
            let edits = unsynced.batches.iter().flat_map(|batch| batch.edits.clone()).collect();
            store.write(Batch { edits }, Durability::Logged).map(|()| store)
        });
        match opened {
            Ok(store) => {
                tracing::info!(path = %self.path.display(), "reopened the volume's database after an error");
                now.store = Some(store);
                now.generation += 1;
            }
            Err(error) => {
                tracing::debug!(%error, "failed to reopen the volume's database; retrying")
            }
        }
    }

    fn error(&self, message: &str) -> DbError {
        DbError::Engine { path: self.path.display().to_string(), message: message.to_owned() }
    }
}

fn is_shortage(text: &str) -> bool {
    text.contains("Too many open files") || text.contains("Cannot allocate memory")
}

/// Whether the error means a full disk, from which the engine recovers by itself once space is free.
fn is_full(text: &str) -> bool {
    text.contains("No space left")
}

impl Store for Database {
    fn get(&self, table: &'static str, key: &[u8]) -> Result<Option<bytes::Bytes>, DbError> {
        self.run(false, |store| store.get(table, key))
    }

    fn visit(
        &self,
        table: &'static str,
        range: Range<'_>,
        visitor: Visitor<'_>,
    ) -> Result<(), DbError> {
        // Never retried, because the visitor may have seen rows before the failure.
        self.run(false, |store| Ok(store.visit(table, range.clone(), visitor)))?
    }

    fn write(&self, batch: Batch, durability: Durability) -> Result<(), DbError> {
        let _running = self.tracker.begin();
        let (count, is_due) = {
            let unsynced = self.unsynced.lock();
            (unsynced.count, unsynced.bytes >= UNSYNCED_BYTES_MAX)
        };
        let durability = if is_due { Durability::Synced } else { durability };
        self.run(true, |store| {
            store.write(batch.clone(), durability)?;
            let mut unsynced = self.unsynced.lock();
            if durability == Durability::Synced {
                unsynced.release(count);
            }
            // A synced write too while others are kept: repeating those alone would undo it.
            if durability != Durability::Synced || !unsynced.batches.is_empty() {
                unsynced.push(batch.clone());
            }
            Ok(())
        })
    }

    fn flush(&self) -> Result<(), DbError> {
        self.run(false, |store| store.flush())
    }

    fn checkpoint(&self, target: &Path) -> Result<(), DbError> {
        self.run(false, |store| store.checkpoint(target))
    }

    fn export_rows(
        &self,
        table: &'static str,
        range: Range<'_>,
        file: &Path,
    ) -> Result<(), DbError> {
        self.run(false, |store| store.export_rows(table, range.clone(), file))
    }

    fn import_rows(&self, table: &'static str, file: &Path) -> Result<(), DbError> {
        self.run(false, |store| store.import_rows(table, file))
    }

    fn estimated_rows(&self, table: &'static str) -> Result<u64, DbError> {
        self.run(false, |store| store.estimated_rows(table))
    }

    fn updates_since(
        &self,
        sequence: u64,
        count_max: u64,
        bytes_max: u64,
    ) -> Result<Updates, UpdatesError> {
        match &self.now.read_recursive().store {
            Some(store) => store.updates_since(sequence, count_max, bytes_max),
            None => Err(self.error("the database is closed after an error").into()),
        }
    }

    fn gauges(&self) -> Vec<(String, u64)> {
        // Metrics collection must not wait for a disk.
        let Some(now) = self.now.try_read() else { return Vec::new() };
        now.store.as_ref().map_or_else(Vec::new, |store| store.gauges())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

    use super::*;

    const TABLES: &[&str] = &["t"];

    /// An engine like RocksDB: a write that fails is the last until it is opened again.
    struct Fragile {
        rows: Arc<MemoryStore>,
        faults: Arc<AtomicU32>,
        fails: AtomicBool,
    }

    impl Store for Fragile {
        fn get(&self, table: &'static str, key: &[u8]) -> Result<Option<bytes::Bytes>, DbError> {
            self.rows.get(table, key)
        }

        fn visit(
            &self,
            table: &'static str,
            range: Range<'_>,
            visitor: Visitor<'_>,
        ) -> Result<(), DbError> {
            self.rows.visit(table, range, visitor)
        }

        fn write(&self, batch: Batch, durability: Durability) -> Result<(), DbError> {
            if self.fails.load(Ordering::SeqCst) {
                return Err(io_error());
            }
            fail(&self.faults).inspect_err(|_| self.fails.store(true, Ordering::SeqCst))?;
            self.rows.write(batch, durability)
        }

        fn flush(&self) -> Result<(), DbError> {
            Ok(())
        }

        fn checkpoint(&self, _: &Path) -> Result<(), DbError> {
            Ok(())
        }

        fn estimated_rows(&self, table: &'static str) -> Result<u64, DbError> {
            self.rows.estimated_rows(table)
        }
    }

    fn io_error() -> DbError {
        let message = "IO error: While appending to file: Input/output error".to_owned();
        DbError::Engine { path: "x".to_owned(), message }
    }

    /// Uses up one of the coming faults.
    fn fail(faults: &AtomicU32) -> Result<(), DbError> {
        let left = faults.fetch_update(Ordering::SeqCst, Ordering::SeqCst, |n| n.checked_sub(1));
        if left.is_ok() { Err(io_error()) } else { Ok(()) }
    }

    struct Bench {
        _dir: tempfile::TempDir,
        /// So many of the next writes and openings fail.
        faults: Arc<AtomicU32>,
        opened: Arc<AtomicU32>,
        rows: Arc<MemoryStore>,
        health: Health,
        database: Database,
    }

    fn bench(fault_timeout: Duration) -> Bench {
        let dir = tempfile::tempdir().unwrap();
        let (faults, opened) = (Arc::new(AtomicU32::new(0)), Arc::new(AtomicU32::new(0)));
        let rows = Arc::new(MemoryStore::default());
        let (coming, count, data) = (faults.clone(), opened.clone(), rows.clone());
        let open: OpenDatabase = Arc::new(move |path: &Path, _: &[&'static str]| {
            fail(&coming)?;
            std::fs::create_dir_all(path).unwrap();
            std::fs::write(path.join(MARK), "").unwrap();
            count.fetch_add(1, Ordering::SeqCst);
            let fails = AtomicBool::new(false);
            let store = Fragile { rows: data.clone(), faults: coming.clone(), fails };
            Ok(Arc::new(store) as Arc<dyn Store>)
        });
        let health = Health::new(&Host::default(), dir.path(), fault_timeout);
        let path = dir.path().join("container.db");
        let database = Database::open(path, TABLES, &open, health.clone()).unwrap();
        Bench { _dir: dir, faults, opened, rows, health, database }
    }

    fn put(database: &Database, key: &'static str) -> Result<(), DbError> {
        let mut batch = Batch::default();
        batch.put("t", key, "v");
        database.write(batch, Durability::Logged)
    }

    #[test]
    fn writes_wait_until_a_passing_fault_is_over_and_none_is_lost() {
        let bench = bench(Duration::from_secs(3600));
        bench.faults.store(5, Ordering::SeqCst);
        let keys = ["a", "b", "c", "d"];
        std::thread::scope(|scope| {
            for key in keys {
                scope.spawn(|| put(&bench.database, key).unwrap());
            }
        });
        for key in keys {
            assert!(bench.database.get("t", key.as_bytes()).unwrap().is_some(), "{key}");
        }
        assert!(!bench.health.has_failed());
        assert!(bench.opened.load(Ordering::SeqCst) > 1);
    }

    #[test]
    fn a_lasting_fault_ends_all_writes_even_when_the_disk_comes_back() {
        let bench = bench(Duration::from_millis(30));
        bench.faults.store(u32::MAX, Ordering::SeqCst);
        put(&bench.database, "lost").unwrap_err();
        assert!(bench.health.has_failed());
        bench.faults.store(0, Ordering::SeqCst);
        put(&bench.database, "later").unwrap_err();
        assert_eq!(bench.rows.get("t", b"later").unwrap(), None);
    }

    #[test]
    fn no_new_database_is_made_where_the_old_one_has_vanished() {
        let bench = bench(Duration::from_millis(30));
        std::fs::remove_dir_all(&bench.database.path).unwrap();
        bench.faults.store(1, Ordering::SeqCst);
        put(&bench.database, "x").unwrap_err();
        assert!(bench.health.has_failed());
        assert_eq!(bench.opened.load(Ordering::SeqCst), 1);
        assert!(!bench.database.path.exists());
    }

    #[test]
    fn a_database_that_is_not_there_yet_has_no_rows_and_no_files() {
        let dir = tempfile::tempdir().unwrap();
        let made: OpenDatabase = Arc::new(|path: &Path, _: &[&'static str]| {
            std::fs::create_dir_all(path).unwrap();
            Ok(Arc::new(MemoryStore::default()) as Arc<dyn Store>)
        });
        let path = dir.path().join("container.db");
        let health = Health::new(&Host::default(), dir.path(), Duration::ZERO);
        let database = Database::absent(path.clone(), TABLES, &made, health);
        assert_eq!(database.get("t", b"k").unwrap(), None);
        assert!(!path.exists());
        database.create().unwrap();
        assert!(path.exists());
    }
}
