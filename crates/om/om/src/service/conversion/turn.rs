//! Which conversions may move data now.
//!
//! A key is copied in steps. Between two steps it holds no data in memory, so a job that waits for its own bandwidth gives its permit to
//! others. Without a bandwidth, a key keeps its permit to the end.

use hdds_types::ReplicationConfig;
use ozone_daemon::pace::Pace;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The smallest step of a replicated copy.
const CHUNK_BYTES: u64 = 1 << 20;

/// The bandwidth of one job.
pub(super) struct JobPace {
    pace: Pace,
    /// The bytes allowed per second, rounded to whole stripes; `None` without a limit.
    step_bytes: Option<u64>,
}

impl JobPace {
    /// Creates the rate limit of a job. A `bytes_per_second` of 0 means no limit.
    pub fn new(bytes_per_second: u64, target: ReplicationConfig) -> Self {
        let unit = match target {
            ReplicationConfig::Ec(ec) => (u64::from(ec.data) * u64::from(ec.chunk_bytes)).max(1),
            _ => CHUNK_BYTES,
        };
        let step_bytes = (bytes_per_second > 0).then(|| (bytes_per_second / unit).max(1) * unit);
        Self { pace: Pace::new(bytes_per_second), step_bytes }
    }
}

/// One key's use of the permits that all conversions share.
pub(super) struct Turn<'a> {
    permits: &'a Semaphore,
    job: &'a JobPace,
    permit: Option<SemaphorePermit<'a>>,
    /// The bytes that may still be copied in the current step.
    credit: u64,
}

impl<'a> Turn<'a> {
    pub fn new(permits: &'a Semaphore, job: &'a JobPace) -> Self {
        Self { permits, job, permit: None, credit: 0 }
    }

    /// Waits until some of the next `rest` bytes may be copied, and returns how many.
    pub async fn wait(&mut self, rest: u64) -> u64 {
        if self.credit == 0 {
            self.credit = self.job.step_bytes.map_or(u64::MAX, |step| step.min(rest));
            self.permit = None;
            self.job.pace.take(usize::try_from(self.credit).unwrap_or(usize::MAX)).await;
            self.permit = self.permits.acquire().await.ok();
        }
        self.credit.min(rest)
    }

    /// Uses up bytes that [`Self::wait`] has allowed.
    pub fn spend(&mut self, bytes: u64) {
        self.credit = self.credit.saturating_sub(bytes);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::*;

    /// When a key of `size` bytes is copied, at 100 ms a step.
    async fn copy(permits: &Semaphore, job: &JobPace, mut size: u64) -> Instant {
        let mut turn = Turn::new(permits, job);
        while size > 0 {
            let step = turn.wait(size).await;
            assert_eq!(permits.available_permits(), 0);
            tokio::time::sleep(Duration::from_millis(100)).await;
            turn.spend(step);
            size -= step;
        }
        Instant::now()
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_keeps_its_bandwidth_and_holds_no_permit_while_it_waits_for_it() {
        let (permits, began) = (Semaphore::new(1), Instant::now());
        let [paced, free] = [1 << 10, 0].map(|rate| JobPace::new(rate, ReplicationConfig::DEFAULT));
        let (paced, free) =
            tokio::join!(copy(&permits, &paced, 3 << 20), copy(&permits, &free, 1 << 30));
        assert_eq!([paced, free].map(|end| (end - began).as_secs()), [2048, 0]);
    }
}
