//! Retries, and the request rate towards a store that throttles.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use crate::store::Rejected;

/// The pause before the first retry; it doubles up to the maximum.
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// For how long one request is retried while a store throttles it.
const THROTTLED_MAX: Duration = Duration::from_secs(300);
/// Attempts after other failures.
const ATTEMPTS: u32 = 3;
/// A store that throttles an upload may close the connection before its response is read.
const ATTEMPTS_IF_INTERRUPTED: u32 = 6;
/// The time between two requests to a store that throttles.
const SPACING_MIN: Duration = Duration::from_millis(2);
const SPACING_MAX: Duration = Duration::from_millis(200);

/// The context of an upload whose connection failed.
#[derive(Debug, thiserror::Error)]
#[error("the upload was interrupted")]
pub(crate) struct Interrupted;

/// A failure that no retry can change.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Permanent(pub &'static str);

fn is_throttled(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Rejected>().is_some_and(Rejected::is_throttled)
}

fn backoff(failures: u32) -> Duration {
    (BACKOFF_MIN * 2_u32.pow(failures.min(8))).min(BACKOFF_MAX)
}

/// Repeats one request while a store throttles it.
pub(crate) async fn while_throttled<T>(
    mut request: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let (deadline, mut failures) = (Instant::now() + THROTTLED_MAX, 0);
    loop {
        match request().await {
            Err(error) if is_throttled(&error) && Instant::now() < deadline => {}
            result => return result,
        }
        sleep(backoff(failures)).await;
        failures += 1;
    }
}

/// Repeats work after a failure that may pass. Throttling has had its retries already.
pub(crate) async fn on_failure<T>(
    mut work: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let mut failures = 0;
    loop {
        let error = match work().await {
            Ok(done) => return Ok(done),
            Err(error) => error,
        };
        let attempts = match error.downcast_ref::<Rejected>() {
            Some(rejected) if rejected.is_throttled() || rejected.is_denied() => 1,
            None if error.is::<Permanent>() => 1,
            None if error.is::<Interrupted>() => ATTEMPTS_IF_INTERRUPTED,
            _ => ATTEMPTS,
        };
        if failures + 1 >= attempts {
            return Err(error);
        }
        sleep(backoff(failures)).await;
        failures += 1;
    }
}

/// Spaces the requests to one store: further apart with each that it throttles, closer with each that it serves.
#[derive(Default)]
pub(crate) struct Pacer(Mutex<Pace>);

#[derive(Default)]
struct Pace {
    spacing: Duration,
    next: Option<Instant>,
}

impl Pacer {
    /// Waits for the turn of one request.
    pub async fn wait(&self) {
        let turn = {
            let mut pace = self.0.lock();
            if pace.spacing.is_zero() {
                return;
            }
            let turn = pace.next.map_or_else(Instant::now, |next| next.max(Instant::now()));
            pace.next = Some(turn + pace.spacing);
            turn
        };
        sleep_until(turn).await;
    }

    pub fn record(&self, is_throttled: bool) {
        let spacing = &mut self.0.lock().spacing;
        *spacing = match *spacing {
            old if is_throttled => (old * 2).clamp(SPACING_MIN, SPACING_MAX),
            old if old < SPACING_MIN => Duration::ZERO,
            old => old * 19 / 20,
        };
    }
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::*;

    /// Whether a request succeeds against a store that returns this status for so long.
    async fn outlasts(status: StatusCode, seconds: u64) -> bool {
        let end = Instant::now() + Duration::from_secs(seconds);
        let request = async || match Instant::now() < end {
            true => Err(Rejected { status, ..Rejected::default() }.into()),
            false => Ok(()),
        };
        on_failure(async || while_throttled(request).await).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn throttling_is_waited_out_for_minutes_and_a_denial_not_at_all() {
        assert!(outlasts(StatusCode::SERVICE_UNAVAILABLE, 240).await);
        assert!(outlasts(StatusCode::TOO_MANY_REQUESTS, 240).await);
        assert!(!outlasts(StatusCode::SERVICE_UNAVAILABLE, 400).await);
        assert!(outlasts(StatusCode::INTERNAL_SERVER_ERROR, 1).await);
        assert!(!outlasts(StatusCode::FORBIDDEN, 1).await);
    }

    #[tokio::test(start_paused = true)]
    async fn requests_slow_down_while_throttled_and_recover() {
        let pacer = Pacer::default();
        let time_of_ten = async || {
            let start = Instant::now();
            for _ in 0..10 {
                pacer.wait().await;
            }
            start.elapsed()
        };
        assert_eq!(time_of_ten().await, Duration::ZERO);
        (0..10).for_each(|_| pacer.record(true));
        assert!(time_of_ten().await >= SPACING_MAX * 9);
        (0..100).for_each(|_| pacer.record(false));
        assert_eq!(time_of_ten().await, Duration::ZERO);
    }
}
