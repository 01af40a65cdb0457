//! Timers for periodic work that expire together, so that an idle daemon wakes once for all of them.
//!
//! A wake-up costs far more CPU time than the check that it is for. Loops that each sleep for their own period drift apart, and
//! each sleep wakes the process twice: tokio's timer wheel wakes at the start of the deadline's 64 ms slot, and at the deadline.
//! So periods are rounded to whole slots, and all are counted from the start of the runtime.
//!
//! ```text
//!  time (ms)       0     256    512    768    1024   1280
//!  tick(300 ms)    ├──────┼──────┼──────┼──────┼──────┼──
//!  tick(500 ms)    ├─────────────┼─────────────┼─────────
//!  tick(1 s)       ├───────────────────────────┼─────────
//! ```
//! The next tick can be imminent, so timeouts and back-offs must not use this crate. Only the number of wake-ups depends on the
//! layout of tokio's wheel.

use std::io;
use std::ops::RangeInclusive;
use std::sync::OnceLock;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, Sleep, sleep_until};

/// The length of a slot on the second level of tokio's timer wheel.
const SLOT_MS: u64 = 64;
/// Longer periods are rounded to a multiple of this, so that their ticks coincide.
const COMMON_MS: u64 = 4 * SLOT_MS;
/// The periods that are aligned. Rounding would distort shorter ones, and longer ones cause few wake-ups.
const ALIGNED: RangeInclusive<Duration> = Duration::from_millis(160)..=Duration::from_secs(10);

static ORIGIN: OnceLock<Instant> = OnceLock::new();

/// Builds the main runtime of the process, and aligns all ticks with its timers. Without this call, a tick is a plain sleep.
///
/// # Errors
/// Those of [`Builder::build`].
pub fn build_runtime(builder: &mut Builder) -> io::Result<Runtime> {
    // The wheel starts some microseconds later, and rounds deadlines up to its milliseconds.
    ORIGIN.get_or_init(Instant::now);
    builder.build()
}

/// Sleeps until [`next_tick`].
pub fn tick(period: Duration) -> Sleep {
    sleep_until(next_tick(period))
}

/// When a loop with this period runs next. The period is rounded by at most 128 ms, and missed ticks are skipped.
pub fn next_tick(period: Duration) -> Instant {
    match ORIGIN.get().filter(|_| ALIGNED.contains(&period)) {
        Some(origin) => *origin + next_multiple(period, origin.elapsed()),
        // A configured period can be too long for an `Instant`.
        None => Instant::now() + period.min(Duration::from_secs(u32::MAX.into())),
    }
}

fn next_multiple(period: Duration, elapsed: Duration) -> Duration {
    let (period_ms, elapsed_ms) = (period.as_millis() as u64, elapsed.as_millis() as u64);
    let unit_ms = if period_ms < COMMON_MS { SLOT_MS } else { COMMON_MS };
    let rounded_ms = (period_ms + unit_ms / 2) / unit_ms * unit_ms;
    Duration::from_millis((elapsed_ms + 1).next_multiple_of(rounded_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(period_ms: u64, elapsed_ms: u64) -> u128 {
        let [period, elapsed] = [period_ms, elapsed_ms].map(Duration::from_millis);
        next_multiple(period, elapsed).as_millis()
    }

    #[test]
    fn loops_with_different_periods_and_starts_wake_together() {
        let ticks = [next(300, 1_900), next(500, 1_601), next(1_000, 1_024), next(2_000, 7)];
        assert_eq!(ticks, [2_048; 4]);
    }

    #[test]
    fn a_late_loop_does_not_drift_and_skips_what_it_has_missed() {
        assert_eq!([192, 230, 1_000].map(|elapsed| next(200, elapsed)), [384, 384, 1_152]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_period_is_a_plain_sleep() {
        let hour = Duration::from_secs(3_600);
        assert_eq!(next_tick(hour), Instant::now() + hour);
        assert!(tokio::time::timeout(hour, tick(Duration::MAX)).await.is_err());
    }
}
