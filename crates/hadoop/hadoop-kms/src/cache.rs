//! A cache of prefetched encrypted data keys (Hadoop's `ValueQueue`), so that creating a file does
//! not wait for the KMS.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Semaphore};

use crate::{EncryptedKey, KmsClient, KmsError};

/// Maximum number of bucket encryption keys with cached data keys. Beyond this, the least recently
/// used one is evicted.
const KEYS_MAX: usize = 10_000;

/// A cache of encrypted data keys, with one queue per bucket encryption key. Clones share the
/// cache.
#[derive(Clone)]
pub struct KeyCache {
    inner: Arc<Inner>,
}

struct Inner {
    client: KmsClient,
    queues: Mutex<HashMap<String, Arc<KeyQueue>>>,
    refills: Semaphore,
}

/// The cached data keys for one bucket encryption key.
struct KeyQueue {
    ready: Mutex<VecDeque<EncryptedKey>>,
    used: Mutex<Instant>,
    /// Whether a background refill is running.
    refilling: AtomicBool,
    /// Number of completed fetches that a caller waited for.
    fetches: AtomicU64,
    /// Locked by the caller that fetches on behalf of all waiters. Holds the error of the last
    /// fetch, if it failed.
    fetching: AsyncMutex<Option<KmsError>>,
}

impl KeyCache {
    /// Creates an empty cache that fetches data keys through `client`.
    pub fn new(client: KmsClient) -> Self {
        let refills = Semaphore::new(client.settings().refills_max);
        Self { inner: Arc::new(Inner { client, queues: Mutex::default(), refills }) }
    }

    /// Returns an unused encrypted data key. Waits for the KMS only if none is cached.
    ///
    /// # Errors
    /// See [`KmsError`].
    pub async fn next(&self, key_name: &str) -> Result<EncryptedKey, KmsError> {
        let queue = self.queue(key_name);
        loop {
            let seen = queue.fetches.load(Ordering::Acquire);
            let (key, left) = {
                let mut ready = queue.ready.lock();
                (ready.pop_front(), ready.len())
            };
            if let Some(key) = key {
                if left < self.inner.client.settings().low() {
                    self.refill(key_name, &queue);
                }
                return Ok(key);
            }
            self.fetch(key_name, &queue, seen).await?;
        }
    }

    /// Prefetches data keys for `key_name` if none are cached.
    ///
    /// # Errors
    /// See [`KmsError`].
    pub async fn warm_up(&self, key_name: &str) -> Result<(), KmsError> {
        let queue = self.queue(key_name);
        let seen = queue.fetches.load(Ordering::Acquire);
        if queue.ready.lock().is_empty() {
            self.fetch(key_name, &queue, seen).await?;
        }
        Ok(())
    }

    /// Fetches data keys for all waiters, unless another fetch has completed since the counter was
    /// `seen`. All waiters share a failure, so an unavailable KMS delays each caller by at most one
    /// fetch.
    async fn fetch(&self, key_name: &str, queue: &KeyQueue, seen: u64) -> Result<(), KmsError> {
        let mut failure = queue.fetching.lock().await;
        if queue.fetches.load(Ordering::Acquire) != seen {
            return failure.clone().map_or(Ok(()), Err);
        }
        let low = self.inner.client.settings().low();
        let outcome = self.inner.client.generate(key_name, low).await;
        let outcome = outcome.map(|keys| queue.ready.lock().extend(keys));
        *failure = outcome.clone().err();
        queue.fetches.fetch_add(1, Ordering::Release);
        outcome
    }

    /// Refills the queue in the background. A failure is only logged; a caller that later finds the
    /// queue empty fetches again and receives that error.
    fn refill(&self, key_name: &str, queue: &Arc<KeyQueue>) {
        if queue.refilling.swap(true, Ordering::AcqRel) {
            return;
        }
        let (cache, queue, key_name) = (self.clone(), queue.clone(), key_name.to_owned());
        tokio::spawn(async move {
            let inner = &*cache.inner;
            // The semaphore is never closed, so acquiring cannot fail.
            let _permit = inner.refills.acquire().await;
            let missing =
                inner.client.settings().ready_max.saturating_sub(queue.ready.lock().len());
            match inner.client.generate(&key_name, missing.max(1)).await {
                Ok(keys) => queue.ready.lock().extend(keys),
                Err(error) => {
                    tracing::warn!(key = key_name, %error, "failed to refill the cache of encrypted data keys")
                }
            }
            queue.refilling.store(false, Ordering::Release);
        });
    }

    fn queue(&self, key_name: &str) -> Arc<KeyQueue> {
        let now = Instant::now();
        let expiry = self.inner.client.settings().expiry;
        let mut queues = self.inner.queues.lock();
        if let Some(queue) = queues.get(key_name) {
            let mut used = queue.used.lock();
            if now.duration_since(*used) < expiry {
                *used = now;
                drop(used);
                return queue.clone();
            }
        }
        if queues.len() >= KEYS_MAX && !queues.contains_key(key_name) {
            let oldest = queues.iter().min_by_key(|(_, queue)| *queue.used.lock());
            if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
                queues.remove(&oldest);
            }
        }
        let queue = Arc::new(KeyQueue {
            ready: Mutex::default(),
            used: Mutex::new(now),
            refilling: AtomicBool::new(false),
            fetches: AtomicU64::new(0),
            fetching: AsyncMutex::default(),
        });
        queues.insert(key_name.to_owned(), queue.clone());
        queue
    }
}
