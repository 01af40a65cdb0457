//! When a periodic service runs, so that neither failovers nor restarts starve it: see `docs/reference/timeouts.md`.

use std::time::Duration;

use tokio::time::timeout;

use crate::Interval;

/// The longest wait for a round that is hastened. After an outage, clients have this long to return to what they left open.
const HASTENED_MAX: Duration = Duration::from_mins(10);
/// Operators suspend a service by giving it an interval above this, so such an interval is never cut short.
const SUSPENDING_INTERVAL: Duration = Duration::from_hours(24);
/// The bounds of the interval at which a service with a due round checks whether it may work.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// The timer of a periodic service. A round that is due stays due until the service may work.
#[derive(Debug)]
pub struct Rounds {
    interval: Interval,
    /// The longest wait for the next round, if that is hastened.
    wait_max: Option<Duration>,
}

impl Rounds {
    /// Rounds with a fixed pause between them.
    pub fn every(interval: Duration) -> Self {
        Self::new(Interval::new(interval))
    }

    /// Rounds with a pause that may change.
    pub fn new(interval: Interval) -> Self {
        Self { interval, wait_max: None }
    }

    /// Lets the next round come within ten minutes. A service with a long interval calls this at its start, since the daemon may never
    /// run that long, and after a round that may have left work.
    pub fn hasten(&mut self) {
        self.hasten_to(HASTENED_MAX);
    }

    /// Like [`Self::hasten`], for a service whose round may come after `wait_max` already.
    pub fn hasten_to(&mut self, wait_max: Duration) {
        self.wait_max = Some(wait_max);
    }

    /// How long a [hastened](Self::hasten) round of a service with this interval waits.
    pub fn hastened(interval: Duration) -> Duration {
        shortened(interval, HASTENED_MAX)
    }

    /// Waits until a round is due, and then until the service `may_work`.
    pub async fn wait(&mut self, may_work: impl Fn() -> bool) {
        if let Some(wait_max) = self.wait_max.take() {
            let _ =
                timeout(shortened(self.interval.length(), wait_max), self.interval.sleep()).await;
        } else {
            self.interval.sleep().await;
        }
        while !may_work() {
            aligned_timers::tick(
                self.interval.length().clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX),
            )
            .await;
        }
    }
}

fn shortened(interval: Duration, wait_max: Duration) -> Duration {
    if interval > SUSPENDING_INTERVAL { interval } else { interval.min(wait_max) }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const DAY: Duration = Duration::from_hours(24);

    async fn minutes_to_next(rounds: &mut Rounds) -> u64 {
        let began = Instant::now();
        rounds.wait(|| true).await;
        began.elapsed().as_secs() / 60
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_that_never_leads_when_its_timer_ends_still_runs_every_round() {
        let (mut rounds, began) = (Rounds::every(Duration::from_hours(1)), Instant::now());
        let minute = || began.elapsed().as_secs() / 60;
        for hour in 1..=3 {
            rounds.wait(|| minute() % 60 == 20).await;
            assert_eq!(minute(), hour * 60 + 20);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_daily_service_need_not_wait_a_day_for_its_first_round() {
        let mut rounds = Rounds::every(DAY);
        rounds.hasten();
        assert_eq!(minutes_to_next(&mut rounds).await, 10);
        assert_eq!(minutes_to_next(&mut rounds).await, 24 * 60);
    }

    #[tokio::test(start_paused = true)]
    async fn short_and_suspending_intervals_are_kept() {
        for interval in [Duration::from_mins(1), 30 * DAY] {
            let mut rounds = Rounds::every(interval);
            rounds.hasten();
            assert_eq!(minutes_to_next(&mut rounds).await, interval.as_secs() / 60);
        }
    }
}
