//! The wall clock. Code that runs in the simulation reads it through `ozone_host::Host` instead.
//! Whatever deletes, unlocks or dates stored data reads `cluster_clock::ClusterClock`, because this clock may be wrong.

use std::time::{SystemTime, UNIX_EPOCH};

/// Milliseconds since 1970.
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
