//! A follower reads the rows of log entries while they wait for their commit. The leader does that when it prepares them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use om_core::{Agreed, Namespace, command};
use ozone_daemon::tasks;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::current::CurrentTables;
use crate::takeover;

/// Reads that wait for the disk at the same time. Entries that find no thread are not prefetched.
const THREADS_MAX: usize = 16;
const ENTRIES_PER_THREAD_MIN: usize = 8;
const SIZE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct Prefetcher {
    tables: CurrentTables,
    /// For entries without settings.
    agreed: Agreed,
    cache_bytes: u64,
    threads: Arc<Semaphore>,
    /// Decoding each entry twice pays only if the block cache cannot hold the database.
    exceeds_cache: AtomicBool,
    next_size_check: Mutex<Instant>,
}

impl Prefetcher {
    pub fn new(tables: CurrentTables, agreed: Agreed, cache_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            tables,
            agreed,
            cache_bytes: cache_bytes as u64,
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            exceeds_cache: AtomicBool::new(false),
            next_size_check: Mutex::new(Instant::now()),
        })
    }

    pub fn begin(self: &Arc<Self>, entries: &mut dyn Iterator<Item = &Bytes>) {
        let (mut due, now) = (self.next_size_check.lock(), Instant::now());
        if *due <= now {
            *due = now + SIZE_CHECK_INTERVAL;
            self.spawn(Self::check_size);
        }
        if !self.exceeds_cache.load(Relaxed) {
            return;
        }
        let entries: Vec<Bytes> = entries.cloned().collect();
        for part in entries.chunks(entries.len().div_ceil(THREADS_MAX).max(ENTRIES_PER_THREAD_MIN))
        {
            let part = part.to_vec();
            self.spawn(move |this| this.read(&part));
        }
    }

    fn spawn(self: &Arc<Self>, work: impl FnOnce(&Self) + Send + 'static) {
        if let Ok(thread) = self.threads.clone().try_acquire_owned() {
            let this = self.clone();
            tasks::spawn_blocking(move || {
                work(&this);
                drop(thread);
            });
        }
    }

    fn check_size(&self) {
        let gauges = self.tables.get().store().gauges();
        let stored = gauges.iter().find(|(name, _)| name == "live_sst_files_size");
        // The files are compressed, and the cache is not.
        self.exceeds_cache.store(stored.is_some_and(|it| it.1 > self.cache_bytes / 4), Relaxed);
    }

    fn read(&self, entries: &[Bytes]) {
        let Some(tables) = self.tables.open() else { return };
        for (request, agreed) in entries.iter().filter_map(|entry| takeover::served(entry).ok()) {
            command::prefetch(&request, &Namespace::new(&tables, &agreed.unwrap_or(self.agreed)));
        }
    }
}
