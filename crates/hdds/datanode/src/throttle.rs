//! A rate limit for one scan or one round of moves. Unlike `ozone_daemon::pace`, it blocks its thread, can be cancelled, and
//! lets a job catch up after a slow read.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The longest sleep between two checks for cancellation.
const NAP: Duration = Duration::from_millis(200);

/// A limit on bytes per second, which several threads may share.
pub struct DiskThrottle {
    begun: Instant,
    bytes: AtomicU64,
    rate: u64,
}

impl DiskThrottle {
    /// Creates a limit of `rate` bytes per second; 0 means no limit.
    pub fn new(rate: u64) -> Self {
        Self { begun: Instant::now(), bytes: AtomicU64::new(0), rate }
    }

    /// Sleeps until `bytes` more bytes may be read. Returns `false` if `goes_on` cancels the wait.
    pub fn wait(&self, bytes: u64, goes_on: impl Fn() -> bool) -> bool {
        let before = u128::from(self.bytes.fetch_add(bytes, Ordering::Relaxed));
        let nanos = (before * 1_000_000_000).checked_div(u128::from(self.rate)).unwrap_or(0);
        let until = self.begun + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        while goes_on() {
            let rest = until.saturating_duration_since(Instant::now());
            if rest.is_zero() {
                return true;
            }
            std::thread::sleep(rest.min(NAP));
        }
        false
    }

    /// Returns the total bytes passed to `wait`.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}
