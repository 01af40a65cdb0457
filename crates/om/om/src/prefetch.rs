//! Lets a follower prefetch the rows of log entries while the entries wait for their commit. The
//! leader reads those rows when it prepares the entries.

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

/// The maximum number of threads that prefetch at the same time. Entries that find no free thread are not prefetched.
const THREADS_MAX: usize = 16;
const ENTRIES_PER_THREAD_MIN: usize = 8;
const SIZE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct Prefetcher {
    tables: CurrentTables,
    /// The settings for entries that carry none.
    agreed: Agreed,
    cache_bytes: u64,
    threads: Arc<Semaphore>,
    /// Whether the database is larger than the block cache. Only then does it pay to decode each entry twice.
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
        // The files are compressed and the cache is not, so the cache holds only a fraction of its size in files.
        self.exceeds_cache.store(stored.is_some_and(|it| it.1 > self.cache_bytes / 4), Relaxed);
    }

    fn read(&self, entries: &[Bytes]) {
        let Some(tables) = self.tables.open() else { return };
        for (request, agreed) in entries.iter().filter_map(|entry| takeover::served(entry).ok()) {
            command::prefetch(&request, &Namespace::new(&tables, &agreed.unwrap_or(self.agreed)));
        }
    }
}
