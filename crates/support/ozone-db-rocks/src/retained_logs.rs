//! Limits the flushed write-ahead logs that RocksDB moves to the folder `archive`.
//!
//! They let a reader of [`ozone_db::Store::updates_since`] continue across a flush. Recovery never reads them. RocksDB enforces its own
//! limits only every ten minutes, and regardless of the free space, so they are removed here.
//!
//! Invariant: the retained logs have no gap up to the live ones, because a reader would skip it unnoticed. So the oldest is removed first,
//! and none outlives a reopening: a power cut may have truncated it, or a tool may have written since.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ozone_host::Host;

use crate::{RocksSettings, RocksStore};

/// The default of Java Ozone's `hadoop.hdds.db.rocksdb.WAL_ttl_seconds`.
const AGE_MAX: Duration = Duration::from_secs(1200);
/// The logs take at most this fraction of the space that would be free without them.
const FREE_SPACE_DIVISOR: u64 = 16;
/// The minimum interval between two checks of the limits.
const PRUNE_INTERVAL: Duration = Duration::from_secs(1);

struct Log {
    number: u64,
    path: PathBuf,
    bytes: u64,
    age: Duration,
}

impl RocksStore {
    /// Enforces the limits. It is enough to call this before writes, since only they add logs.
    pub(crate) fn prune_logs_if_due(&self) {
        if self.settings.retained_wal_bytes_max == 0 || self.opened.is_read_only() {
            return;
        }
        let Some(mut pruned) = self.pruned.try_lock() else { return };
        if pruned.elapsed() >= PRUNE_INTERVAL {
            *pruned = Instant::now();
            let free = Host::default().capacity(&self.path).map_or(0, |disk| disk.available);
            prune(&self.path, self.settings.retained_wal_bytes_max, free);
        }
    }
}

/// Removes all retained logs, if the database is one that retains any.
pub(crate) fn remove_all(database: &Path, settings: &RocksSettings) {
    if settings.retained_wal_bytes_max > 0 {
        remove(&list(database));
    }
}

fn prune(database: &Path, bytes_max: u64, free_bytes: u64) {
    let logs = list(database);
    let mut bytes: u64 = logs.iter().map(|log| log.bytes).sum();
    let bytes_max = bytes_max.min(free_bytes.saturating_add(bytes) / FREE_SPACE_DIVISOR);
    let excess = logs.iter().take_while(|log| {
        let is_excess = bytes > bytes_max || log.age > AGE_MAX;
        bytes -= log.bytes;
        is_excess
    });
    remove(&logs[..excess.count()]);
}

/// Returns the retained logs, oldest first.
fn list(database: &Path) -> Vec<Log> {
    let entries = Host::default().entries(&database.join("archive"));
    let mut logs = Vec::from_iter(entries.into_iter().filter_map(|entry| {
        let number = entry.name().strip_suffix(".log")?.parse().ok()?;
        let metadata = fs::metadata(&entry.path).ok();
        let age = metadata.as_ref().and_then(|it| it.modified().ok()?.elapsed().ok());
        let bytes = metadata.map_or(0, |it| it.len());
        Some(Log { number, path: entry.path, bytes, age: age.unwrap_or_default() })
    }));
    logs.sort_by_key(|log| log.number);
    logs
}

/// Stops at the first failure, so that no gap arises.
fn remove(logs: &[Log]) {
    for log in logs {
        if let Err(error) = fs::remove_file(&log.path)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            tracing::warn!(path = %log.path.display(), %error, "failed to remove a flushed write-ahead log");
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use ozone_db::{Batch, Durability, Store, UpdatesError};
    use tempfile::TempDir;

    use super::*;

    fn open(home: &TempDir, retained_wal_bytes_max: u64) -> RocksStore {
        let settings = RocksSettings { retained_wal_bytes_max, ..RocksSettings::default() };
        RocksStore::open(&home.path().join("x.db"), &["a"], &settings).unwrap()
    }

    fn write(store: &RocksStore) {
        let mut batch = Batch::default();
        batch.put("a", "key", vec![0; 1_000]);
        store.write(batch, Durability::Logged).unwrap();
    }

    /// Returns a database with the writes 1 to 3 in a retained log each, and write 4 in the live log.
    fn with_three_logs(home: &TempDir) -> RocksStore {
        let store = open(home, 1 << 20);
        let deadline = Instant::now() + Duration::from_secs(30);
        for count in 1..=3 {
            write(&store);
            store.flush().unwrap();
            // RocksDB moves the log after the flush has returned.
            while list(store.path()).len() < count {
                assert!(Instant::now() < deadline, "log {count} was not retained");
                std::thread::yield_now();
            }
        }
        write(&store);
        store
    }

    /// Returns the lowest sequence number after which all updates are served.
    fn first_served(store: &RocksStore) -> u64 {
        let serves = |sequence: &u64| match store.updates_since(*sequence, u64::MAX, u64::MAX) {
            Ok(updates) => {
                assert_eq!(updates.batches.len() as u64, updates.latest - sequence);
                true
            }
            Err(UpdatesError::TooOld { .. }) => false,
            Err(error) => panic!("after {sequence}: {error}"),
        };
        (0..).find(serves).unwrap()
    }

    #[test]
    fn updates_are_served_across_flushes_and_checkpoints() {
        let home = tempfile::tempdir().unwrap();
        let store = with_three_logs(&home);
        store.checkpoint(&home.path().join("copy")).unwrap();
        write(&store);
        assert_eq!(first_served(&store), 0);
        assert!(!home.path().join("copy/archive").exists());
    }

    #[test]
    fn the_oldest_logs_go_when_they_exceed_the_size_or_space_is_short() {
        let home = tempfile::tempdir().unwrap();
        let store = with_three_logs(&home);
        prune(store.path(), 2_500, u64::MAX);
        assert_eq!(first_served(&store), 1);
        prune(store.path(), u64::MAX, 1_500 * FREE_SPACE_DIVISOR);
        assert_eq!(first_served(&store), 2);
        prune(store.path(), u64::MAX, 0);
        assert_eq!(first_served(&store), 3);
    }

    #[test]
    fn a_write_removes_expired_logs_but_leaves_no_gap_after_the_clock_was_set_back() {
        let home = tempfile::tempdir().unwrap();
        let store = with_three_logs(&home);
        let logs = list(store.path());
        for log in [&logs[0], &logs[2]] {
            let file = fs::File::options().write(true).open(&log.path).unwrap();
            file.set_modified(SystemTime::now() - 2 * AGE_MAX).unwrap();
        }
        *store.pruned.lock() -= PRUNE_INTERVAL;
        write(&store);
        assert_eq!(first_served(&store), 1);
    }

    #[test]
    fn a_reader_learns_of_writes_that_a_tool_made_in_between() {
        let home = tempfile::tempdir().unwrap();
        drop(with_three_logs(&home));
        let tool = open(&home, 0);
        write(&tool);
        tool.flush().unwrap();
        drop(tool);
        let foreign = home.path().join("x.db/archive/notes.log");
        fs::write(&foreign, "not ours").unwrap();
        let store = open(&home, 1 << 20);
        write(&store);
        assert_eq!(first_served(&store), 5);
        assert!(foreign.exists());
    }
}
