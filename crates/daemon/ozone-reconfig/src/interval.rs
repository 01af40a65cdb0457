//! The reconfigurable interval of a background service.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// An interval of zero would spin.
const INTERVAL_MIN: Duration = Duration::from_millis(1);

/// The pause between two runs of a service. Clones share it.
#[derive(Clone, Debug)]
pub struct Interval(watch::Sender<Duration>);

impl Interval {
    /// An interval of this length.
    pub fn new(length: Duration) -> Self {
        Self(watch::Sender::new(length))
    }

    pub(crate) fn length(&self) -> Duration {
        *self.0.borrow()
    }

    /// Changes the length, also of a pause that has already begun.
    pub fn set(&self, length: Duration) {
        self.0.send_replace(length);
    }

    /// Sleeps for one interval.
    pub async fn sleep(&self) {
        let (began, mut length) = (Instant::now(), self.0.subscribe());
        loop {
            let whole = (*length.borrow_and_update()).max(INTERVAL_MIN);
            if timeout(whole.saturating_sub(began.elapsed()), length.changed()).await.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_new_length_applies_to_the_pause_in_progress() {
        for (old, new, slept) in [(3600, 30, 30), (3600, 5, 10), (20, 100, 100)] {
            let (interval, began) = (Interval::new(Duration::from_secs(old)), Instant::now());
            tokio::join!(interval.sleep(), async {
                tokio::time::sleep(Duration::from_secs(10)).await;
                interval.set(Duration::from_secs(new));
            });
            assert_eq!(began.elapsed().as_secs(), slept);
        }
    }
}
