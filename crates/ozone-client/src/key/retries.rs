//! How many of its retries (`ozone.client.max.retries`) the writer of a key has used up.

use std::time::{Duration, Instant};

/// The retries of one key.
#[derive(Default)]
pub(super) struct Retries {
    used: u32,
    /// When the last retry was counted.
    counted: Option<Instant>,
}

impl Retries {
    /// Counts a retry on a new block, and returns the number of retries used so far.
    ///
    /// A pipeline without a majority is left at once, though a writer has `leaderless_timeout` with it. Such moves count once in that time,
    /// so that the key outlasts a restart of the datanodes where there are no others.
    pub fn count(&mut self, leaderless_timeout: Option<Duration>, now: Instant) -> u32 {
        if leaderless_timeout
            .zip(self.counted)
            .is_none_or(|(leaderless_timeout, then)| now - then >= leaderless_timeout)
        {
            self.used = self.used.saturating_add(1);
            self.counted = Some(now);
        }
        self.used
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quick_moves_from_pipelines_without_a_majority_count_by_the_time_that_they_take() {
        let (mut retries, began) = (Retries::default(), Instant::now());
        let at = |seconds| began + Duration::from_secs(seconds);
        let leaderless_timeout = Some(Duration::from_secs(10));
        let counts =
            [0, 1, 9, 10, 11, 25].map(|seconds| retries.count(leaderless_timeout, at(seconds)));
        assert_eq!(counts, [1, 1, 1, 2, 2, 3]);
        assert_eq!(retries.count(None, at(25)), 4);
    }
}
