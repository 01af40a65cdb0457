//! A limit for the bandwidth of background work.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A bandwidth limiter shared by concurrent transfers.
#[derive(Debug)]
pub struct Pace {
    bytes_per_second: u64,
    /// The earliest time at which the next bytes may be sent.
    next: Mutex<Instant>,
    sent: AtomicU64,
}

impl Pace {
    /// Creates a limiter. A rate of 0 means unlimited.
    pub fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, next: Mutex::new(Instant::now()), sent: AtomicU64::new(0) }
    }

    /// Returns the total bytes that have passed the limiter.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Waits until the rate limit allows sending `bytes`.
    pub async fn take(&self, bytes: usize) {
        self.wait(bytes).await;
        // Count only after the wait: SCM bases forecasts on this total, and every transfer has
        // bytes waiting.
        self.sent.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    async fn wait(&self, bytes: usize) {
        let nanos = (bytes as u64).saturating_mul(1_000_000_000);
        let Some(nanos) = nanos.checked_div(self.bytes_per_second) else { return };
        let at = {
            let mut next = self.next.lock();
            let at = (*next).max(Instant::now());
            *next = at + Duration::from_nanos(nanos);
            at
        };
        tokio::time::sleep_until(at).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pieces_that_wait_do_not_count_as_sent() {
        let pace = Pace::new(100);
        let four =
            async { tokio::join!(pace.take(100), pace.take(100), pace.take(100), pace.take(100)) };
        assert!(tokio::time::timeout(Duration::from_millis(2500), four).await.is_err());
        assert_eq!(pace.sent(), 300);
    }
}
