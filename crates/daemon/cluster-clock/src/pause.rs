//! Pauses: the times in which this process did not run. A timeout that judges others must leave them out, and a timer for something
//! that expires must count them.

use std::time::Duration;

use tokio::time::Instant;

/// How soon [`sleep`] notices a pause.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest delay that counts as a pause. A shorter one may be due to load.
const PAUSE_MIN: Duration = Duration::from_secs(5);

/// The time that a process has missed. A part that is below 5 s counts as zero.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Pause {
    /// The part that the monotonic clock has counted: the process was stopped or starved.
    pub stopped: Duration,
    /// The part that only the time of day shows: the machine was asleep or paused, or the clocks were set.
    pub skipped: Duration,
}

impl Pause {
    /// Both parts together.
    pub fn total(self) -> Duration {
        self.stopped.saturating_add(self.skipped)
    }
}

/// Finds the pauses between the turns of a loop. The caller must always pass the same bound of [`crate::Now`]: the one by which it judges timeouts.
#[derive(Debug)]
pub struct PauseDetector {
    checked: Instant,
    checked_ms: u64,
}

impl PauseDetector {
    /// Starts at the cluster time `now_ms`.
    pub fn new(now_ms: u64) -> Self {
        Self { checked: Instant::now(), checked_ms: now_ms }
    }

    /// Returns the pause since the last check, which should have been `expected` ago.
    pub fn check(&mut self, expected: Duration, now_ms: u64) -> Pause {
        let last = std::mem::replace(self, Self::new(now_ms));
        let counted = self.checked - last.checked;
        let passed = Duration::from_millis(now_ms.saturating_sub(last.checked_ms));
        let significant = |delay| if delay >= PAUSE_MIN { delay } else { Duration::ZERO };
        Pause {
            stopped: significant(counted.saturating_sub(expected)),
            skipped: significant(passed.saturating_sub(counted)),
        }
    }
}

/// Sleeps for `duration`, including the pauses that `now_ms` shows.
pub(crate) async fn sleep(mut duration: Duration, now_ms: impl Fn() -> u64) {
    let (began, mut pauses) = (Instant::now(), PauseDetector::new(now_ms()));
    while began.elapsed() < duration {
        let step = duration.saturating_sub(began.elapsed()).min(CHECK_INTERVAL);
        aligned_timers::tick(step).await;
        duration = duration.saturating_sub(pauses.check(step, now_ms()).skipped);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_MS: u64 = 1_800_000_000_000;

    #[tokio::test(start_paused = true)]
    async fn a_stopped_process_and_a_sleeping_machine_are_pauses_but_load_is_none() {
        let (mut pauses, mut now_ms) = (PauseDetector::new(START_MS), START_MS);
        for (case, counted, passed, expected) in [
            ("load", 6, 6, (0, 0)),
            ("stopped", 62, 62, (60, 0)),
            ("asleep", 2, 602, (0, 600)),
            ("set back", 2, -3_600, (0, 0)),
            ("stopped and asleep", 12, 42, (10, 30)),
        ] {
            tokio::time::advance(Duration::from_secs(counted)).await;
            now_ms = now_ms.saturating_add_signed(passed * 1_000);
            let pause = pauses.check(Duration::from_secs(2), now_ms);
            assert_eq!((pause.stopped.as_secs(), pause.skipped.as_secs()), expected, "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_sleep_counts_pauses_and_ignores_a_clock_that_is_set_back() {
        for (jump_ms, slept) in [(0, 600), (100_000, 500), (86_400_000, 10), (-86_400_000, 600)] {
            let began = Instant::now();
            let now_ms = || {
                let elapsed_ms = began.elapsed().as_millis() as u64;
                (START_MS + elapsed_ms).saturating_add_signed(if elapsed_ms < 10_000 {
                    0
                } else {
                    jump_ms
                })
            };
            sleep(Duration::from_secs(600), now_ms).await;
            let error = began.elapsed().abs_diff(Duration::from_secs(slept));
            assert!(error < CHECK_INTERVAL, "off by {error:?} after a jump of {jump_ms} ms");
        }
    }
}
