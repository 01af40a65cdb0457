//! The clocks of this SCM.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use scm_core::Millis;

/// A monotonic clock that starts at wall time. Timeouts use it, so that setting the system clock
/// does not make datanodes stale. Stored records and responses use wall time.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    started_ms: Millis,
    started: Instant,
}

impl Clock {
    /// Creates a clock that starts at the current wall time.
    pub fn start() -> Self {
        Self { started_ms: wall_now(), started: Instant::now() }
    }

    /// Returns the monotonic time in milliseconds.
    pub fn now(&self) -> Millis {
        self.started_ms + self.started.elapsed().as_millis() as Millis
    }

    /// Returns how far the wall clock is ahead of [`Self::now`], in milliseconds.
    pub fn wall_ahead_ms(&self) -> i64 {
        wall_now().cast_signed() - self.now().cast_signed()
    }
}

/// Milliseconds since the epoch by the system's clock.
pub fn wall_now() -> Millis {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    since_epoch.as_millis() as Millis
}
