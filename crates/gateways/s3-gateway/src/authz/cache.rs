//! Short-lived caches. Every request is authorized against its bucket's settings, so bucket lookups
//! are cached.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ozone_client::{Bucket, ClientError, OzoneClient};
use ozone_gateway::Refresher;
use quick_cache::sync::Cache;

/// How long a bucket is cached, and so how long a change made through another gateway can go
/// unnoticed.
const ENTRY_LIFETIME: Duration = Duration::from_secs(1);
const ENTRIES_MAX: usize = 10_000;

/// A cache by name whose entries expire after a fixed time.
pub struct Recent<T> {
    kept: Duration,
    known: Cache<String, (Instant, Arc<T>)>,
}

impl<T> Recent<T> {
    /// Creates an empty cache whose entries expire after `kept`.
    pub fn new(kept: Duration) -> Self {
        Self { kept, known: Cache::new(ENTRIES_MAX) }
    }

    /// Returns the cached value for `name`, unless it has expired.
    pub fn get(&self, name: &str) -> Option<Arc<T>> {
        let (since, value) = self.known.get(name)?;
        (since.elapsed() < self.kept).then_some(value)
    }

    /// Returns the cached value for `name`, however old it is.
    fn last(&self, name: &str) -> Option<Arc<T>> {
        self.known.get(name).map(|(_, value)| value)
    }

    /// Caches a value under `name`. A full cache evicts a rarely used one.
    pub fn keep(&self, name: String, value: T) -> Arc<T> {
        let value = Arc::new(value);
        self.known.insert(name, (Instant::now(), Arc::clone(&value)));
        value
    }
}

/// A cache of the buckets of one volume, whose entries expire after one second.
#[derive(Clone)]
pub struct KnownBuckets {
    pub volume: Arc<str>,
    of_all_volumes: Arc<Recent<Bucket>>,
    /// Counts the changes of buckets that this gateway has made.
    changes: Arc<Mutex<u64>>,
    refresher: Refresher,
}

impl KnownBuckets {
    /// Creates an empty cache for the buckets of `volume`.
    pub fn new(volume: &str) -> Self {
        Self {
            volume: volume.into(),
            of_all_volumes: Arc::new(Recent::new(ENTRY_LIFETIME)),
            changes: Arc::default(),
            refresher: Refresher::new(ENTRY_LIFETIME),
        }
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.volume)
    }

    /// Returns the cached bucket `name`, unless its entry has expired.
    pub fn get(&self, name: &str) -> Option<Arc<Bucket>> {
        let path = self.path(name);
        self.refresher.note_use(&path);
        self.of_all_volumes.get(&path)
    }

    /// Returns the bucket as it was last seen, which may be long ago.
    pub fn last_seen(&self, name: &str) -> Option<Arc<Bucket>> {
        self.of_all_volumes.last(&self.path(name))
    }

    /// As [`Self::load`], with the gateway's own client. On a long link, the entry is then kept fresh while it is in use.
    pub async fn load_and_refresh(
        &self,
        own: &OzoneClient,
        name: &str,
    ) -> Result<Arc<Bucket>, ClientError> {
        let shared = Arc::new((self.clone(), own.clone(), name.to_owned()));
        let look_up = move || {
            let shared = Arc::clone(&shared);
            async move {
                let (buckets, own, name) = &*shared;
                buckets.load(own, name).await
            }
        };
        self.refresher.load(&self.path(name), look_up).await
    }

    /// Looks up a bucket, and caches it unless a bucket was changed meanwhile.
    pub async fn load(&self, client: &OzoneClient, name: &str) -> Result<Arc<Bucket>, ClientError> {
        let before = *self.changes();
        let bucket = client.bucket(&self.volume, name).await?;
        let changes = self.changes();
        Ok(if *changes == before {
            self.of_all_volumes.keep(self.path(&bucket.name), bucket)
        } else {
            Arc::new(bucket)
        })
    }

    fn changes(&self) -> MutexGuard<'_, u64> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Clears the cache after a bucket was changed. Bucket links have the properties of their
    /// source, so any entry may be stale.
    pub fn invalidate(&self) {
        let mut changes = self.changes();
        *changes += 1;
        self.of_all_volumes.known.clear();
    }

    /// Evicts one bucket, so that the next request fetches it from the OM.
    pub fn forget(&self, name: &str) {
        self.of_all_volumes.known.remove(&self.path(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_stays_bounded_and_keeps_the_entry_in_use() {
        let cache = Recent::new(Duration::MAX);
        cache.keep("busy".to_owned(), 0);
        for number in 0..3 * ENTRIES_MAX {
            assert!(cache.get("busy").is_some(), "evicted after {number} insertions");
            cache.keep(number.to_string(), number);
        }
        assert!(cache.known.len() < 2 * ENTRIES_MAX);
    }
}
