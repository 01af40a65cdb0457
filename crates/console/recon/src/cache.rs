//! A value that all requests share, and that is loaded only while requests arrive.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

pub struct Cache<T> {
    /// An older value is reloaded in the background.
    fresh: Duration,
    /// For an older value, requests wait.
    usable: Duration,
    value: Arc<Mutex<Option<(Instant, T)>>>,
    loading: Arc<tokio::sync::Mutex<()>>,
}

impl<T: Clone + Send + 'static> Cache<T> {
    pub fn new(fresh: Duration, usable: Duration) -> Self {
        Self { fresh, usable, value: Arc::default(), loading: Arc::default() }
    }

    /// `load` runs only if the value is old and no other load is in progress.
    pub async fn get(&self, load: impl Future<Output = T> + Send + 'static) -> T {
        if let Some(value) = self.younger_than(self.fresh) {
            return value;
        }
        if let Some(value) = self.younger_than(self.usable) {
            if let Ok(turn) = Arc::clone(&self.loading).try_lock_owned() {
                let slot = Arc::clone(&self.value);
                tokio::spawn(async move {
                    let loaded = load.await;
                    *slot.lock() = Some((Instant::now(), loaded));
                    drop(turn);
                });
            }
            return value;
        }
        let _turn = self.loading.lock().await;
        if let Some(value) = self.younger_than(self.usable) {
            return value;
        }
        let loaded = load.await;
        *self.value.lock() = Some((Instant::now(), loaded.clone()));
        loaded
    }

    fn younger_than(&self, age: Duration) -> Option<T> {
        let value = self.value.lock();
        value.as_ref().filter(|(at, _)| at.elapsed() < age).map(|(_, value)| value.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn requests_share_loads_and_wait_only_for_a_value_that_is_too_old() {
        let (cache, loads) = (Cache::new(2 * SECOND, 10 * SECOND), Arc::new(AtomicU32::new(0)));
        let get = || {
            let loads = Arc::clone(&loads);
            cache.get(async move {
                sleep(SECOND).await;
                loads.fetch_add(1, Ordering::Relaxed) + 1
            })
        };
        assert_eq!(tokio::join!(get(), get()), (1, 1));
        sleep(3 * SECOND).await;
        assert_eq!((get().await, get().await), (1, 1));
        sleep(2 * SECOND).await;
        assert_eq!(get().await, 2);
        sleep(60 * SECOND).await;
        assert_eq!(loads.load(Ordering::Relaxed), 2);
        assert_eq!(get().await, 3);
    }
}
