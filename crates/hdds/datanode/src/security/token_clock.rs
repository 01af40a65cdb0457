//! Decides whether a token has expired, also while the machine's clock is ahead.
//!
//! Such a machine would reject every token, but keep leading its pipelines. Writers then choose another pipeline, but a lease
//! recovery cannot. So a token that has expired by the own clock gets a second check by SCM's time.

use std::time::Duration;

use hdds_client::security::ScmSecurityClient;
use ozone_daemon::now_ms;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

/// The pause between two readings of SCM's time, so that expired tokens put no load on SCM.
const READING_INTERVAL: Duration = Duration::from_secs(10);
/// How long a reading is used. It is advanced by a clock that stands still while a virtual machine is paused.
const READING_LIFETIME: Duration = Duration::from_secs(60);

/// SCM's time, read on demand.
#[derive(Default)]
pub(super) struct TokenClock {
    /// When the last reading was requested, and its result in milliseconds since 1970.
    reading: Mutex<Option<(Instant, u64)>>,
    demand: Notify,
}

impl TokenClock {
    /// Runs the check of a token at a time, in milliseconds since 1970.
    pub(super) fn check(&self, check: impl Fn(u64) -> Result<(), String>) -> Result<(), String> {
        let Err(rejection) = check(now_ms()) else { return Ok(()) };
        let has_only_expired = check(0).is_ok();
        if !has_only_expired {
            return Err(rejection);
        }
        self.demand.notify_one();
        match *self.reading.lock() {
            Some((requested, time_ms)) if requested.elapsed() < READING_LIFETIME => {
                check(time_ms.saturating_add(requested.elapsed().as_millis() as u64))
            }
            _ => Err(rejection),
        }
    }

    /// Reads SCM's time whenever a check has needed it. Never returns.
    pub(super) async fn run(&self, scm: &ScmSecurityClient) {
        loop {
            self.demand.notified().await;
            let requested = Instant::now();
            match timeout(READING_INTERVAL, scm.time_ms()).await {
                Ok(Ok(time_ms)) => *self.reading.lock() = Some((requested, time_ms)),
                // Java Ozone and earlier releases do not tell their time.
                failure => tracing::debug!(?failure, "failed to read the time of SCM"),
            }
            sleep(READING_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expiring_at(expires_ms: u64) -> impl Fn(u64) -> Result<(), String> {
        move |now_ms| if now_ms < expires_ms { Ok(()) } else { Err("expired".to_owned()) }
    }

    #[tokio::test(start_paused = true)]
    async fn a_token_is_valid_until_it_expires_by_a_recent_time_of_scm() {
        let clock = TokenClock::default();
        clock.check(expiring_at(5_000)).unwrap_err();
        *clock.reading.lock() = Some((Instant::now(), 1_000));
        clock.check(expiring_at(5_000)).unwrap();
        clock.check(|_| Err("forged".to_owned())).unwrap_err();

        sleep(Duration::from_secs(4)).await;
        clock.check(expiring_at(5_000)).unwrap_err();
        clock.check(expiring_at(1_000_000)).unwrap();

        sleep(READING_LIFETIME).await;
        clock.check(expiring_at(1_000_000)).unwrap_err();
    }
}
