//! The clock and timer that all Raft groups of a process share.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ratis_core::Millis;
use tokio::sync::Notify;
use tokio::time;

/// The ticker's shortest sleep between two scans of the groups' deadlines.
const SLEEP_MIN: Duration = Duration::from_millis(5);
/// The value of `wake_at` while the ticker scans the groups, so that any new deadline notifies it.
const LOOKING: Millis = Millis::MAX;

/// A monotonic clock in milliseconds, and the wake-up time of the ticker task that serves all
/// groups.
pub(crate) struct Clock {
    start: Instant,
    /// When the ticker will next wake, in milliseconds since the clock was created.
    wake_at: AtomicU64,
    earlier: Notify,
}

impl Clock {
    pub fn new() -> Self {
        let (wake_at, earlier) = (AtomicU64::new(LOOKING), Notify::new());
        Self { start: Instant::now(), wake_at, earlier }
    }

    /// Milliseconds since the clock was created.
    pub fn now(&self) -> Millis {
        self.start.elapsed().as_millis() as Millis
    }

    /// Stores a group's next deadline in `group`, and wakes the ticker if it would sleep past that
    /// time.
    pub fn wish(&self, group: &AtomicU64, deadline: Millis) {
        // `SeqCst` ensures that either the ticker sees this deadline or this thread sees `LOOKING`.
        group.store(deadline, Ordering::SeqCst);
        if deadline < self.wake_at.load(Ordering::SeqCst) {
            self.earlier.notify_one();
        }
    }

    /// Wakes the ticker for a new group, which may have set its deadline before it was registered.
    pub fn nudge(&self) {
        self.earlier.notify_one();
    }

    /// Marks the start of a scan of the deadlines. A deadline set during the scan shortens the next
    /// sleep.
    pub fn look(&self) {
        self.wake_at.store(LOOKING, Ordering::SeqCst);
    }

    /// Ends the scan at once. The future sleeps until `deadline` or `latest`, or until a group sets an earlier deadline.
    pub fn sleep_until(&self, deadline: Millis, latest: time::Instant) -> impl Future<Output = ()> {
        let (began, now) = (time::Instant::now(), self.now());
        let pause = Duration::from_millis(deadline.saturating_sub(now)).max(SLEEP_MIN);
        let pause = pause.min(latest.saturating_duration_since(began));
        self.wake_at.store(now + pause.as_millis() as Millis, Ordering::SeqCst);
        async move {
            tokio::select! {
                () = time::sleep_until(began + pause) => {}
                () = self.earlier.notified() => time::sleep(SLEEP_MIN).await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAR: Millis = 500;

    /// How long a sleep until [`FAR`] takes, in the time of the runtime.
    async fn slept(clock: &Clock) -> Duration {
        let begin = time::Instant::now();
        clock.sleep_until(clock.now() + FAR, begin + Duration::from_secs(1)).await;
        begin.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_wish_cuts_the_sleep_short_also_when_it_came_during_the_look() {
        let (clock, group) = (Clock::new(), AtomicU64::new(0));
        clock.look();
        clock.wish(&group, clock.now() + 100);
        assert_eq!(slept(&clock).await, SLEEP_MIN);
        clock.look();
        let whole = slept(&clock).await;
        assert!(whole > SLEEP_MIN, "nobody wished: {whole:?}");
        clock.wish(&group, clock.now() + 10 * FAR);
        assert!(slept(&clock).await > SLEEP_MIN, "a later wish wakes nobody");
    }

    #[tokio::test(start_paused = true)]
    async fn a_deadline_beyond_the_period_causes_no_wake_up_even_before_the_sleep_is_polled() {
        let (clock, group) = (Clock::new(), AtomicU64::new(0));
        let period_end = time::Instant::now() + Duration::from_millis(192);
        clock.look();
        let sleep = clock.sleep_until(Millis::MAX, period_end);
        clock.wish(&group, clock.now() + 200);
        sleep.await;
        assert_eq!(time::Instant::now(), period_end);
    }
}
