//! Reopens a database after an I/O error.
//!
//! After most I/O errors RocksDB rejects every write until it is reopened, even if the disk has
//! recovered. It resumes by itself after a full disk, but only once there is space for whole memtables. A
//! writer that hits such an error therefore probes the disk and, if it is writable, reopens the
//! database. A transient fault costs one reopen, a permanent one fails each write immediately, and
//! reads continue.
//!
//! Reopening replays the write-ahead log. It would lose unflushed writes that bypassed that log, so
//! such a database is not reopened, and its owner must restart and replay them. A restart is also
//! needed if the disk lost acknowledged log data, which shows as an outdated
//! [`crate::RocksSettings::progress`] row or sequence number.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use ozone_db::{Batch, DbError, Edit};
use parking_lot::{Mutex, RwLock};
use rust_rocksdb::DB;

use crate::full_disk::{Handle, is_full_disk, open};
use crate::{RocksStore, error, known, retained_logs};

/// How long a reopen waits for readers to finish.
const READERS_WAIT_MAX: Duration = Duration::from_secs(2);
/// The minimum interval between attempts to reopen the database.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The size of the test write that must succeed before a reopen, in bytes.
const PROBE_BYTES: usize = 1 << 20;
/// The same after a full disk: enough for a manifest and an options file.
const FULL_DISK_PROBE_BYTES: usize = 128 << 10;

/// A database handle that can be closed and reopened transparently to its users.
pub(crate) struct Opened {
    state: RwLock<State>,
    is_read_only: bool,
    /// When a reopen was last tried, unless a write has succeeded since.
    tried: Mutex<Option<Instant>>,
    /// The number of writes that bypassed the write-ahead log. `unlogged_flushed` counts those
    /// already flushed.
    unlogged: AtomicU64,
    unlogged_flushed: AtomicU64,
    progress: Mutex<Progress>,
    /// RocksDB's sequence number after the last write that succeeded.
    sequence: AtomicU64,
}

/// The row of [`crate::RocksSettings::progress`].
#[derive(Clone, Default)]
struct Progress {
    /// The value in the latest attempted write, which may have reached the disk even if it failed.
    tried: Option<Bytes>,
    /// The value in the last successful write.
    written: Option<Bytes>,
}

struct State {
    /// The open database; `None` after a failed reopen.
    db: Option<DB>,
    /// The number of times that the database was reopened.
    times: u64,
    /// Writes were lost: no further ones may follow.
    has_gap: bool,
    /// Why the database is read-only for now.
    no_space: Option<DbError>,
}

impl Opened {
    pub fn new(Handle { db, no_space }: Handle) -> Self {
        Self {
            state: RwLock::new(State { db: Some(db), times: 0, has_gap: false, no_space }),
            is_read_only: false,
            tried: Mutex::default(),
            unlogged: AtomicU64::new(0),
            unlogged_flushed: AtomicU64::new(0),
            progress: Mutex::default(),
            sequence: AtomicU64::new(0),
        }
    }

    pub fn read_only(db: DB) -> Self {
        let mut opened = Self::new(Handle { db, no_space: None });
        opened.is_read_only = true;
        opened
    }

    pub fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    /// Counts an upcoming write that bypasses the write-ahead log.
    pub fn note_unlogged(&self) {
        self.unlogged.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns the number of writes that bypassed the write-ahead log, for [`Self::note_flushed`].
    pub fn unlogged(&self) -> u64 {
        self.unlogged.load(Ordering::Acquire)
    }

    /// Records the sequence number after a successful write.
    pub fn note_sequence(&self, sequence: u64) {
        self.sequence.fetch_max(sequence, Ordering::AcqRel);
    }

    /// Records that the first `count` unlogged writes are flushed to SST files.
    pub fn note_flushed(&self, count: u64) {
        self.unlogged_flushed.fetch_max(count, Ordering::AcqRel);
    }
}

impl Drop for Opened {
    fn drop(&mut self) {
        if let Some(db) = &self.state.get_mut().db {
            db.cancel_all_background_work(true);
        }
    }
}

impl RocksStore {
    /// Reads; opens the database first if an earlier reopening failed.
    pub(crate) fn look<T, E: From<DbError>>(
        &self,
        read: impl FnOnce(&DB) -> Result<T, E>,
    ) -> Result<T, E> {
        let times = {
            let state = self.opened.state.read();
            if let Some(db) = &state.db {
                return read(db);
            }
            state.times
        };
        self.reopen(times, &self.closed())?;
        match &self.opened.state.read().db {
            Some(db) => read(db),
            None => Err(self.closed().into()),
        }
    }

    /// Runs `write`. After an I/O error, reopens the database if the disk has recovered, and
    /// retries once.
    pub(crate) fn insist<T>(
        &self,
        write: impl Fn(&DB) -> Result<T, DbError>,
    ) -> Result<T, DbError> {
        let (times, written) = {
            let state = self.opened.state.read();
            if state.has_gap {
                return Err(self.gap());
            }
            let written = match &state.no_space {
                Some(cause) => Err(cause.clone()),
                None => state.db.as_ref().map_or_else(|| Err(self.closed()), &write),
            };
            (state.times, written)
        };
        let written = match written {
            Err(error) if is_io_error(&error) => {
                self.reopen(times, &error)?;
                let no_space = self.opened.state.read().no_space.clone();
                no_space.map_or_else(|| self.look(write), Err)
            }
            other => other,
        };
        if written.is_ok() {
            *self.opened.tried.lock() = None;
        }
        written
    }

    /// Reopens the database, unless another thread has done so since the reopen count was `times`.
    fn reopen(&self, times: u64, reason: &DbError) -> Result<(), DbError> {
        if self.opened.is_read_only {
            return Err(reason.clone());
        }
        // A full disk is probed each time, since the caller may just have freed space. Readers do not wait for that.
        let is_full = is_full_disk(reason);
        if is_full {
            retained_logs::remove_all(&self.path, &self.settings);
        }
        if is_full && probe(&self.path, FULL_DISK_PROBE_BYTES).is_err()
            || self.opened.tried.lock().is_some_and(|tried| tried.elapsed() < RETRY_INTERVAL)
        {
            return Err(reason.clone());
        }
        let Some(mut state) = self.opened.state.try_write_for(READERS_WAIT_MAX) else {
            return Err(reason.clone());
        };
        if state.times > times && state.db.is_some() {
            return if state.has_gap { Err(self.gap()) } else { Ok(()) };
        }
        *self.opened.tried.lock() = Some(Instant::now());
        let flushed = self.opened.unlogged_flushed.load(Ordering::Acquire);
        if state.db.is_some() && self.opened.unlogged() > flushed {
            return Err(reason.clone());
        }
        if !is_full && let Err(probe_error) = probe(&self.path, PROBE_BYTES) {
            tracing::warn!(path = %self.path.display(), %reason, refusal = %probe_error, "database recovery failed: the disk is not writable; check its free space and health");
            return Err(reason.clone());
        }
        if let Some(db) = state.db.take() {
            db.cancel_all_background_work(true);
        }
        let tables: Vec<&'static str> = self.tables.iter().copied().collect();
        let Handle { db, no_space } = open(&self.path, &tables, &self.settings, &self.statistics).inspect_err(|error| {
            tracing::error!(path = %self.path.display(), %error, "failed to reopen the database after an I/O error");
        })?;
        let has_gap = !self.has_progress(&db)?;
        *state = State { db: Some(db), times: state.times + 1, has_gap, no_space };
        tracing::warn!(path = %self.path.display(), %reason, has_gap, "reopened the database after an I/O error");
        if has_gap { Err(self.gap()) } else { Ok(()) }
    }

    /// Records the progress row of a batch that is about to be written.
    pub(crate) fn note_tried(&self, batch: &Batch) {
        let Some((table, key)) = self.settings.progress else { return };
        let newest = batch.edits.iter().rev().find_map(|edit| match edit {
            Edit::Put { table: of, key: row, value } if *of == table && *row == key => Some(value),
            _ => None,
        });
        if let Some(newest) = newest {
            self.opened.progress.lock().tried = Some(newest.clone());
        }
    }

    /// Marks the last attempted progress row as successfully written.
    pub(crate) fn note_written(&self) {
        let mut progress = self.opened.progress.lock();
        let Progress { tried, written } = &mut *progress;
        written.clone_from(tried);
    }

    /// Returns whether a reopened database contains the last successful write.
    fn has_progress(&self, db: &DB) -> Result<bool, DbError> {
        if db.latest_sequence_number() < self.opened.sequence.load(Ordering::Acquire) {
            return Ok(false);
        }
        let Some((table, key)) = self.settings.progress else { return Ok(true) };
        let Progress { tried, written } = self.opened.progress.lock().clone();
        if written.is_none() {
            return Ok(true);
        }
        let found = db.get_cf(known(db, table)?, key).map_err(|e| self.error(&e))?;
        let found = found.map(Bytes::from);
        Ok(found == written || found == tried)
    }

    fn gap(&self) -> DbError {
        let message = "Corruption: the last writes before an I/O error were lost";
        error(&self.path, message.to_owned())
    }

    fn closed(&self) -> DbError {
        let message =
            "IO error: the database was closed after a disk error and has not been reopened yet";
        error(&self.path, message.to_owned())
    }
}

/// Tests that the directory is writable by writing, syncing and removing a file.
fn probe(directory: &Path, bytes: usize) -> std::io::Result<()> {
    let path = directory.join("write-probe.tmp");
    let written = File::create(&path).and_then(|mut file| {
        file.write_all(&vec![0; bytes])?;
        file.sync_all()
    });
    // A leftover file is harmless: RocksDB ignores the name, and the next probe overwrites it.
    let removed = std::fs::remove_file(&path);
    written.and(removed)
}

/// Returns whether RocksDB reported an I/O error. Its messages start with the error kind.
fn is_io_error(error: &DbError) -> bool {
    matches!(error, DbError::Engine { message, .. } if message.starts_with("IO error"))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use ozone_db::{Durability, Store};

    use super::*;
    use crate::RocksSettings;

    /// Runs this test by itself, since it changes a limit of the whole process.
    const ALONE: &str = "OZONE_DB_ROCKS_TEST_ALONE";

    fn put(store: &RocksStore, key: &'static str) -> Result<(), DbError> {
        let mut batch = Batch::default();
        batch.put("a", key, "v");
        store.write(batch, Durability::Logged)
    }

    /// Below what the store notes.
    fn put_at(store: &RocksStore, at: &str) {
        let state = store.opened.state.read();
        let db = state.db.as_ref().unwrap();
        db.put_cf(known(db, "a").unwrap(), "at", at).unwrap();
    }

    fn await_write(store: &RocksStore, key: &'static str) {
        let deadline = Instant::now() + Duration::from_secs(30);
        while let Err(error) = put(store, key) {
            assert!(Instant::now() < deadline, "still refused: {error}");
            std::thread::yield_now();
        }
    }

    /// The disk accepted the last bytes of the WAL and does not have them.
    fn lose_last_write(database: &Path) {
        let names = std::fs::read_dir(database).unwrap().map(|entry| entry.unwrap().path());
        let logs = names.filter(|path| path.extension().is_some_and(|end| end == "log"));
        let file = File::options().write(true).open(logs.max().unwrap()).unwrap();
        file.set_len(file.metadata().unwrap().len() - 1).unwrap();
    }

    fn limit_files(files: u64) {
        let pid = std::process::id().to_string();
        let limit = format!("--nofile={files}:");
        assert!(Command::new("prlimit").args(["--pid", &pid, &limit]).status().unwrap().success());
    }

    #[test]
    fn writes_go_on_after_the_process_was_out_of_files() {
        if std::env::var_os(ALONE).is_none() {
            let name = "recovery::tests::writes_go_on_after_the_process_was_out_of_files";
            let run = Command::new(std::env::current_exe().unwrap())
                .args(["--exact", name])
                .env(ALONE, "1")
                .output()
                .unwrap();
            let printed = String::from_utf8_lossy(&run.stdout);
            assert!(run.status.success() && printed.contains("1 passed"), "{printed}");
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let settings = RocksSettings::default();
        let store = RocksStore::open(&dir.path().join("x.db"), &["a"], &settings).unwrap();
        put(&store, "before").unwrap();
        let open = std::fs::read_dir("/proc/self/fd").unwrap().count() as u64;
        limit_files(open + 64);
        let mut spare = Vec::new();
        while let Ok(file) = File::open("/dev/null") {
            spare.push(file);
        }
        assert!(store.flush().is_err());
        let failure = put(&store, "meanwhile").unwrap_err().to_string();
        assert!(failure.contains("Too many open files"), "{failure}");
        assert_eq!(store.get("a", b"before").unwrap().as_deref(), Some(&b"v"[..]));
        drop(spare);
        await_write(&store, "after");
        for key in ["before", "after"] {
            assert!(store.get("a", key.as_bytes()).unwrap().is_some(), "{key} is gone");
        }
    }

    #[test]
    fn writes_go_on_after_a_file_of_the_database_could_not_be_written() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.db");
        let store = RocksStore::open(&path, &["a"], &RocksSettings::default()).unwrap();
        put(&store, "before").unwrap();
        let logs = || {
            let names = std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path());
            names
                .filter(|path| path.extension().is_some_and(|end| end == "log"))
                .collect::<Vec<_>>()
        };
        let frozen = logs();
        let freeze = |flag: &str| {
            let paths = frozen.iter().chain(std::iter::once(&path));
            Command::new("chattr")
                .arg(flag)
                .args(paths)
                .output()
                .is_ok_and(|run| run.status.success())
        };
        if !freeze("+i") {
            eprintln!("not tried: only root can freeze files, and not on every file system");
            return;
        }
        let failure = put(&store, "meanwhile");
        let again = put(&store, "meanwhile");
        let read = store.get("a", b"before");
        assert!(freeze("-i"));
        assert!(failure.is_err() && again.is_err(), "{failure:?} {again:?}");
        assert_eq!(read.unwrap().as_deref(), Some(&b"v"[..]));
        await_write(&store, "after");
        assert!(store.get("a", b"before").unwrap().is_some());
        drop(store);
        let store = RocksStore::open(&path, &["a"], &RocksSettings::default()).unwrap();
        assert!(store.get("a", b"before").unwrap().is_some());
        assert!(store.get("a", b"after").unwrap().is_some());
    }

    #[test]
    fn rows_that_only_memory_has_are_not_dropped_for_a_reopening() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.db");
        let store = RocksStore::open(&path, &["a"], &RocksSettings::default()).unwrap();
        let mut batch = Batch::default();
        batch.put("a", "unlogged", "v");
        store.write(batch, Durability::Memory).unwrap();
        let reason = error(&path, "IO error: a test".to_owned());
        assert!(store.reopen(0, &reason).is_err());
        assert!(store.get("a", b"unlogged").unwrap().is_some());
        store.flush().unwrap();
        std::thread::sleep(RETRY_INTERVAL);
        store.reopen(0, &reason).unwrap();
        assert!(store.get("a", b"unlogged").unwrap().is_some());
    }

    #[test]
    fn nothing_is_written_behind_a_gap_until_the_database_is_opened_by_a_new_process() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.db");
        let settings = RocksSettings { progress: Some(("a", b"at")), ..RocksSettings::default() };
        let store = RocksStore::open(&path, &["a"], &settings).unwrap();
        let write = |at: &'static str| {
            let mut batch = Batch::default();
            batch.put("a", at, "v");
            batch.put("a", "at", at);
            store.write(batch, Durability::Logged)
        };
        let reason = error(&path, "IO error: a test".to_owned());
        write("1").unwrap();
        // A write that failed, and is there all the same.
        let mut batch = Batch::default();
        batch.put("a", "at", "1b");
        store.note_tried(&batch);
        put_at(&store, "1b");
        store.reopen(0, &reason).unwrap();
        write("2").unwrap();
        write("3").unwrap();
        lose_last_write(&path);
        std::thread::sleep(RETRY_INTERVAL);
        assert!(store.reopen(1, &reason).unwrap_err().is_lasting());
        assert!(write("4").unwrap_err().is_lasting());
        assert_eq!(store.get("a", b"at").unwrap().as_deref(), Some(&b"2"[..]));
        drop(store);
        let store = RocksStore::open(&path, &["a"], &settings).unwrap();
        assert_eq!(store.get("a", b"at").unwrap().as_deref(), Some(&b"2"[..]));
        put(&store, "again").unwrap();
    }

    #[test]
    fn a_lost_write_fails_every_later_flush_also_without_a_progress_row() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.db");
        let store = RocksStore::open(&path, &["a"], &RocksSettings::default()).unwrap();
        put(&store, "kept").unwrap();
        put(&store, "lost").unwrap();
        lose_last_write(&path);
        let reason = error(&path, "IO error: a test".to_owned());
        assert!(store.reopen(0, &reason).unwrap_err().is_lasting());
        // A second thread met the same error, and finds the database reopened.
        *store.opened.tried.lock() = None;
        assert!(store.reopen(0, &reason).unwrap_err().is_lasting());
        assert!(store.flush().unwrap_err().is_lasting());
    }

    #[test]
    fn a_database_that_is_only_read_stays_as_it_is() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.db");
        let settings = RocksSettings::default();
        assert!(RocksStore::open_read_only(&path, &["a"], &settings).is_err());
        assert!(!path.exists());
        put(&RocksStore::open(&path, &["a"], &settings).unwrap(), "k").unwrap();
        let files = || {
            let entries = std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap());
            let mut files: Vec<_> = entries
                .map(|entry| (entry.file_name(), std::fs::read(entry.path()).unwrap()))
                .collect();
            files.sort();
            files
        };
        let before = files();
        let store = RocksStore::open_read_only(&path, &["a", "newer"], &settings).unwrap();
        assert!(store.get("a", b"k").unwrap().is_some());
        assert_eq!(store.get("newer", b"k").unwrap(), None);
        assert!(put(&store, "no").is_err());
        drop(store);
        assert!(before == files(), "files changed");
    }
}
