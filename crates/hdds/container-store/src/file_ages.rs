//! Computes a lower bound for the age of a file, even if a clock that was ahead has dated the file in the future.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The maximum number of future dates that are remembered. A file with a further future date has the age zero.
const DATES_MAX: usize = 100_000;

/// For each future date, in seconds since 1970, when it was first seen on a file.
#[derive(Default)]
pub(crate) struct FileAges(Mutex<BTreeMap<u64, Instant>>);

impl FileAges {
    /// The age of a file that was changed at `date`, in seconds since 1970. `time` is the wall-clock time at the instant `now`.
    pub(crate) fn of(&self, date: u64, time: Duration, now: Instant) -> Duration {
        if let Some(age) = time.checked_sub(Duration::from_secs(date)) {
            return age;
        }
        let mut seen = self.0.lock();
        while seen.first_key_value().is_some_and(|(date, _)| *date <= time.as_secs()) {
            seen.pop_first();
        }
        if seen.len() < DATES_MAX {
            seen.entry(date).or_insert(now);
        }
        seen.get(&date).map_or(Duration::ZERO, |first| now.duration_since(*first))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_from_the_future_ages_from_when_it_is_first_seen() {
        let (ages, start) = (FileAges::default(), Instant::now());
        let age = |date, seconds| {
            let passed = Duration::from_secs(seconds);
            ages.of(date, Duration::from_secs(1000) + passed, start + passed).as_secs()
        };
        assert_eq!([age(900, 0), age(5000, 0)], [100, 0]);
        assert_eq!([age(5000, 70), age(5001, 70)], [70, 0]);
    }
}
