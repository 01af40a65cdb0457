//! The history behind the charts: samples of the counters of the leading OM, or of the S3 gateways, in memory.
//!
//! Samples are cumulative, so old ones can be dropped without changing the average rate between the others.

use serde::Serialize;

const MINUTE_MS: u64 = 60_000;
/// The least distance of two samples.
const STEP_MS: u64 = 4_000;
/// Older samples are thinned to about one a minute.
const RECENT_MS: u64 = 15 * MINUTE_MS;
const THINNED_STEP_MS: u64 = 55_000;
const HISTORY_MS: u64 = 24 * 60 * MINUTE_MS;
/// A chart has about so many points at most.
const POINTS_MAX: u64 = 240;

/// What daemons have counted since their start.
#[derive(Clone, Debug, Default)]
pub struct Counters {
    /// Whose they are.
    pub source: String,
    pub requests: u64,
    pub failures: u64,
    pub written_bytes: u64,
    pub read_bytes: u64,
    /// Of the last minute.
    pub p99_latency_ms: Option<f64>,
}

#[derive(Default)]
pub struct Traffic {
    /// The oldest first. `None`: no daemon responded.
    samples: Vec<(u64, Option<Counters>)>,
}

/// The averages of the interval that ends at `time_ms`. They are absent where a daemon was down, restarted or replaced.
#[derive(Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Point {
    time_ms: u64,
    requests: Option<f64>,
    failures: Option<f64>,
    written_bytes: Option<f64>,
    read_bytes: Option<f64>,
    latency_ms: Option<f64>,
}

impl Traffic {
    pub fn record(&mut self, now_ms: u64, metrics: Option<Counters>) {
        // The clock may have been set back.
        self.samples.retain(|(time, _)| *time <= now_ms + STEP_MS);
        if self.samples.last().is_some_and(|(time, _)| now_ms < time + STEP_MS) {
            return;
        }
        self.samples.push((now_ms, metrics));
        let mut kept_ms = 0;
        self.samples.retain(|&(time, _)| {
            let age = now_ms - time;
            let keep = age <= RECENT_MS || age <= HISTORY_MS && time >= kept_ms + THINNED_STEP_MS;
            if keep {
                kept_ms = time;
            }
            keep
        });
    }

    /// Rates per second in the last `span_ms`.
    pub fn points(&self, now_ms: u64, span_ms: u64) -> Vec<Point> {
        let span_ms = span_ms.min(HISTORY_MS);
        let mut samples = self.samples.iter().filter(|(time, _)| time + span_ms >= now_ms);
        let (mut points, mut previous) = (Vec::new(), samples.next());
        for sample in samples {
            if let Some(start) = previous.filter(|it| sample.0 - it.0 >= span_ms / POINTS_MAX) {
                let gap = Point { time_ms: sample.0, ..Point::default() };
                points.push(between(start, sample).unwrap_or(gap));
                previous = Some(sample);
            }
        }
        points
    }
}

fn between(
    (start_ms, before): &(u64, Option<Counters>),
    (end_ms, after): &(u64, Option<Counters>),
) -> Option<Point> {
    let (before, after) =
        before.as_ref().zip(after.as_ref()).filter(|(a, b)| a.source == b.source)?;
    let seconds = (end_ms - start_ms) as f64 / 1_000.0;
    let rate = |of: fn(&Counters) -> u64| Some(of(after).checked_sub(of(before))? as f64 / seconds);
    Some(Point {
        time_ms: *end_ms,
        requests: rate(|it| it.requests),
        failures: rate(|it| it.failures),
        written_bytes: rate(|it| it.written_bytes),
        read_bytes: rate(|it| it.read_bytes),
        latency_ms: after.p99_latency_ms,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_MS: u64 = 1_800_000_000_000;

    fn metrics(om: &str, requests: u64) -> Option<Counters> {
        Some(Counters { source: om.to_owned(), requests, ..Counters::default() })
    }

    #[test]
    fn a_restart_a_failover_and_an_outage_leave_gaps() {
        let mut traffic = Traffic::default();
        let samples = [("a", 100), ("a", 150), ("a", 5), ("b", 900), ("b", 920)];
        let samples = samples.map(|(om, count)| metrics(om, count));
        for (n, sample) in (0..).zip(samples.into_iter().chain([None, metrics("b", 999)])) {
            traffic.record(START_MS + n * 10_000, sample);
        }
        let points = traffic.points(START_MS + 60_000, RECENT_MS);
        let rates: Vec<_> = points.iter().map(|point| point.requests).collect();
        assert_eq!(rates, [Some(5.0), None, None, Some(2.0), None, None]);
    }

    #[test]
    fn a_long_history_is_bounded_and_keeps_its_rate() {
        let mut traffic = Traffic::default();
        let seconds = 25 * 3_600;
        for second in (0..=seconds).step_by(30) {
            traffic.record(START_MS + second * 1_000, metrics("a", second * 3));
        }
        assert!(traffic.samples.len() < 1_500, "{}", traffic.samples.len());
        let points = traffic.points(START_MS + seconds * 1_000, u64::MAX);
        assert!((230..=240).contains(&points.len()), "{}", points.len());
        assert!(points.iter().all(|point| point.requests == Some(3.0)));
    }

    #[test]
    fn sampling_continues_after_the_clock_was_set_back() {
        let mut traffic = Traffic::default();
        traffic.record(START_MS + HISTORY_MS, metrics("a", 0));
        traffic.record(START_MS, metrics("a", 10));
        traffic.record(START_MS + 10_000, metrics("a", 20));
        assert_eq!(traffic.points(START_MS + 10_000, RECENT_MS)[0].requests, Some(1.0));
    }
}
