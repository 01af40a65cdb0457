//! Distinguishes a stalled disk from a busy one.
//!
//! A busy disk has long queues, but completes writes all the time. One that pauses and then recovers by itself is given more time
//! for a while, so that leadership does not move back and forth.

use std::time::{Duration, Instant};

/// A disk has stalled if it completes no write for this long.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The highest timeout for a disk that has paused before. A pause longer than this was a fault, and does not raise the timeout.
const TIMEOUT_MAX: Duration = Duration::from_secs(5);
/// How long a pause raises the timeout.
const PAUSE_MEMORY: Duration = Duration::from_secs(300);

/// Decides whether one queue of writes has stalled.
#[derive(Default)]
pub struct StallDetector {
    /// The number of finished writes, and since when a write has waited with that number unchanged.
    waiting: Option<(u64, Instant)>,
    last_wait: Duration,
    /// The raised timeout, and when it ends.
    raised: Option<(Duration, Instant)>,
}

impl StallDetector {
    /// Takes a sample of the number of finished writes, or `None` if no write is under way. Returns whether the queue has stalled.
    pub fn sample_count(&mut self, finished: Option<u64>, now: Instant) -> bool {
        let unchanged = self.waiting.filter(|(count, _)| Some(*count) == finished);
        self.waiting = unchanged.or(finished.map(|count| (count, now)));
        self.sample_wait(unchanged.map_or(Duration::ZERO, |(_, since)| now - since), now)
    }

    /// Takes a sample of the time for which no write has finished. Returns whether the queue has stalled.
    pub fn sample_wait(&mut self, wait: Duration, now: Instant) -> bool {
        let before = std::mem::replace(&mut self.last_wait, wait);
        let timeout = self.raised.filter(|(_, end)| now < *end).map_or(TIMEOUT, |(it, _)| it);
        if wait < before && (TIMEOUT..TIMEOUT_MAX).contains(&before) {
            self.raised = Some(((2 * before).clamp(timeout, TIMEOUT_MAX), now + PAUSE_MEMORY));
        }
        wait >= timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes samples for ten minutes, and returns those at which a stall begins.
    fn stalls(finished: impl Fn(u32) -> Option<u32>) -> Vec<u32> {
        let (mut detector, start, mut was) = (StallDetector::default(), Instant::now(), false);
        let begins = |sample: &u32| {
            let now = start + *sample * Duration::from_millis(100);
            let is = detector.sample_count(finished(*sample).map(u64::from), now);
            !std::mem::replace(&mut was, is) && is
        };
        (0..6_000).filter(begins).collect()
    }

    #[test]
    fn an_idle_disk_and_one_that_is_always_busy_never_stall() {
        assert!(stalls(|_| None).is_empty());
        assert!(stalls(|sample| Some(sample / 9)).is_empty());
    }

    #[test]
    fn a_disk_that_often_pauses_stalls_once() {
        assert_eq!(stalls(|sample| Some(sample / 25)), [10]);
    }

    #[test]
    fn a_disk_that_freezes_twice_stalls_after_a_second_each_time() {
        assert_eq!(stalls(|sample| Some((sample / 100).min(1))), [10, 110]);
    }
}
