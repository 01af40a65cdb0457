//! Repeats the lookups of a short-lived cache before its entries expire, so that a request after a pause does not wait for a distant
//! Ozone Manager. It does nothing if lookups are fast, and an idle gateway stops refreshing after a minute.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::{Instant, sleep};

/// Only a lookup that takes at least this long is repeated in the background.
const SLOW_LOOKUP: Duration = Duration::from_millis(4);
/// How long an entry is refreshed after its last use.
const UNUSED_MAX: Duration = Duration::from_secs(60);
const ENTRIES_MAX: usize = 64;

/// Keeps the entries of one cache fresh. Clones share them.
#[derive(Clone)]
pub struct Refresher(Arc<Inner>);

struct Inner {
    lifetime: Duration,
    /// The time of the last use of each entry that has a refresh task.
    last_uses: Mutex<HashMap<String, Instant>>,
    /// Whether any entry has a refresh task. If not, requests need not take the lock.
    is_active: AtomicBool,
}

impl Refresher {
    /// Creates a refresher for entries that expire `lifetime` after their lookup has begun.
    pub fn new(lifetime: Duration) -> Self {
        Self(Arc::new(Inner { lifetime, last_uses: Mutex::default(), is_active: false.into() }))
    }

    fn last_uses(&self) -> MutexGuard<'_, HashMap<String, Instant>> {
        self.0.last_uses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a request has found the entry in the cache.
    pub fn note_use(&self, name: &str) {
        if self.0.is_active.load(Relaxed)
            && let Some(last_use) = self.last_uses().get_mut(name)
        {
            *last_use = Instant::now();
        }
    }

    /// Calls `look_up`, which must also store its result in the cache. If that is slow, it is repeated in the background.
    ///
    /// # Errors
    /// The first lookup has failed. A later failure ends the repetitions, so the entry expires and the next request sees the error.
    pub async fn load<T, E, F>(
        &self,
        name: &str,
        look_up: impl Fn() -> F + Send + 'static,
    ) -> Result<T, E>
    where
        T: 'static,
        E: 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let began = Instant::now();
        let found = look_up().await?;
        let (latency, mut last_uses) = (began.elapsed(), self.last_uses());
        if latency >= SLOW_LOOKUP
            && last_uses.len() < ENTRIES_MAX
            && last_uses.insert(name.to_owned(), Instant::now()).is_none()
        {
            self.0.is_active.store(true, Relaxed);
            let succeeds = move || look_up().map(|found| found.is_ok());
            tokio::spawn(self.clone().repeat(name.to_owned(), latency, succeeds));
        }
        Ok(found)
    }

    async fn repeat<F: Future<Output = bool>>(
        self,
        name: String,
        mut latency: Duration,
        succeeds: impl Fn() -> F,
    ) {
        let lifetime = self.0.lifetime;
        while latency >= SLOW_LOOKUP && self.is_in_use(&name) {
            // The last lookup has used up some of the lifetime, and the next may take twice as long.
            sleep((lifetime * 9 / 10).saturating_sub(3 * latency).max(lifetime / 4)).await;
            let began = Instant::now();
            if !succeeds().await {
                break;
            }
            latency = began.elapsed();
        }
        let mut last_uses = self.last_uses();
        last_uses.remove(&name);
        self.0.is_active.store(!last_uses.is_empty(), Relaxed);
    }

    fn is_in_use(&self, name: &str) -> bool {
        self.last_uses().get(name).is_some_and(|at| at.elapsed() < UNUSED_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIFETIME: Duration = Duration::from_secs(1);

    /// Loads an entry, and returns the start times of its lookups. The lookup with the number `failing` fails.
    async fn loaded(
        refresher: &Refresher,
        latency: Duration,
        failing: usize,
    ) -> Arc<Mutex<Vec<Instant>>> {
        let lookups = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&lookups);
        let look_up = move || {
            let mut lookups = recorded.lock().unwrap();
            lookups.push(Instant::now());
            let outcome = if lookups.len() == failing { Err(()) } else { Ok(()) };
            sleep(latency).map(move |()| outcome)
        };
        refresher.load("entry", look_up).await.unwrap();
        lookups
    }

    #[tokio::test(start_paused = true)]
    async fn a_distant_entry_stays_fresh_until_a_minute_after_its_last_use() {
        let (refresher, latency, began) =
            (Refresher::new(LIFETIME), Duration::from_millis(200), Instant::now());
        let lookups = loaded(&refresher, latency, 0).await;
        sleep(Duration::from_secs(40)).await;
        refresher.note_use("entry");
        sleep(Duration::from_secs(600)).await;
        let lookups = lookups.lock().unwrap();
        assert!(lookups.windows(2).all(|pair| pair[1] + latency < pair[0] + LIFETIME));
        assert_eq!((*lookups.last().unwrap() - began).as_secs(), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn a_quick_or_failed_lookup_is_not_repeated() {
        for (milliseconds, failing, count) in [(1, 0, 1), (200, 3, 3)] {
            let refresher = Refresher::new(LIFETIME);
            let lookups = loaded(&refresher, Duration::from_millis(milliseconds), failing).await;
            sleep(Duration::from_secs(10)).await;
            assert_eq!(lookups.lock().unwrap().len(), count);
            assert!(refresher.last_uses().is_empty());
        }
    }
}
