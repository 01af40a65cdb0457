//! This machine's clocks and identity.

use std::sync::LazyLock;

use rustix::time::{ClockId, clock_gettime};

/// Clocks that differ by no more than this agree. `ozone admin status` reports a skew from the same value on.
const TOLERANCE_MS: u64 = 10_000;

/// A clock, as its distance from this machine's uptime in milliseconds. The value is constant until that clock is set.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Offset(pub i64);

impl Offset {
    /// The clock that shows `time_ms` at this uptime.
    pub fn new(time_ms: u64, uptime_ms: u64) -> Self {
        Self(i64::try_from(time_ms).unwrap_or(i64::MAX).saturating_sub_unsigned(uptime_ms))
    }

    /// What the clock shows at this uptime.
    pub fn at(self, uptime_ms: u64) -> u64 {
        uptime_ms.saturating_add_signed(self.0)
    }

    pub fn distance_ms(self, other: Self) -> u64 {
        self.0.abs_diff(other.0)
    }

    pub fn agrees(self, other: Self) -> bool {
        self.distance_ms(other) <= TOLERANCE_MS
    }
}

/// A reading of this machine's clocks.
#[derive(Clone, Copy, Debug)]
pub struct Local {
    pub uptime_ms: u64,
    pub wall: Offset,
}

impl Local {
    pub fn read() -> Self {
        let uptime_ms = uptime_ms();
        Self { uptime_ms, wall: Offset::new(ozone_daemon::now_ms(), uptime_ms) }
    }
}

/// The time since the boot. It cannot be set, and unlike `Instant` it includes the time that a laptop was asleep.
pub fn uptime_ms() -> u64 {
    let time = clock_gettime(ClockId::Boottime);
    time.tv_sec.cast_unsigned() * 1000 + time.tv_nsec.cast_unsigned() / 1_000_000
}

/// An id of the running kernel. The containers on a host have names and addresses of their own, but share this id and the clock. The id is
/// empty without `/proc`, so all such machines count as one.
pub fn id() -> &'static str {
    static ID: LazyLock<String> = LazyLock::new(|| {
        let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        // Use only a part of the boot id: this id is public, and other programs derive secrets from the whole.
        boot.chars().filter(char::is_ascii_hexdigit).take(12).collect()
    });
    &ID
}
