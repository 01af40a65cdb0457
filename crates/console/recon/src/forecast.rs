//! When the cluster will be full, if its data keeps growing as it did in the last week.

use std::collections::VecDeque;

use hdds_proto::hdds::DatanodeUsageInfoProto;
use serde::Serialize;

use crate::local::LocalDatanodes;

const STEP_MS: u64 = 55_000;
const HISTORY_MS: u64 = 7 * 24 * 3_600_000;
/// A shorter history gives no forecast.
const OBSERVED_MS_MIN: u64 = 10 * 60_000;

/// The sums of all datanodes, in bytes.
#[derive(Clone, Copy, Default)]
pub struct Space {
    capacity: i64,
    used: i64,
    /// Without the space that must stay free.
    writable: i64,
}

impl Space {
    pub fn of<'a>(
        nodes: impl Iterator<Item = &'a DatanodeUsageInfoProto> + Clone,
        local: &LocalDatanodes,
    ) -> Self {
        let writable = |node: &DatanodeUsageInfoProto| {
            node.remaining().saturating_sub(node.free_space_to_spare()).max(0)
        };
        Self {
            capacity: nodes.clone().map(|it| it.capacity()).fold(0, i64::saturating_add),
            used: nodes.clone().map(|it| it.used()).fold(0, i64::saturating_add),
            writable: local.total(nodes.map(writable)),
        }
    }
}

#[derive(Default)]
pub struct Growth {
    /// With their times, the oldest first.
    samples: VecDeque<(u64, Space)>,
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Forecast {
    observed_seconds: u64,
    bytes_per_day: f64,
    /// `None` unless the data grows.
    seconds_until_full: Option<f64>,
}

impl Growth {
    pub fn record(&mut self, now_ms: u64, space: Space) {
        if self.samples.back().is_some_and(|(time, _)| time.abs_diff(now_ms) < STEP_MS) {
            return;
        }
        // The clock may have been set back.
        self.samples.retain(|(time, _)| *time < now_ms && now_ms - time <= HISTORY_MS);
        self.samples.push_back((now_ms, space));
    }

    /// Intervals in which the capacity changed do not count: a datanode that leaves or returns moves the sum without a write.
    pub fn forecast(&self) -> Option<Forecast> {
        let (mut observed_ms, mut grown) = (0, 0.0);
        for ((start, before), (end, after)) in self.samples.iter().zip(self.samples.iter().skip(1))
        {
            if before.capacity == after.capacity {
                observed_ms += end - start;
                grown += after.used.saturating_sub(before.used) as f64;
            }
        }
        let (_, latest) = self.samples.back().filter(|_| observed_ms >= OBSERVED_MS_MIN)?;
        let per_second = grown * 1_000.0 / observed_ms as f64;
        Some(Forecast {
            observed_seconds: observed_ms / 1_000,
            bytes_per_day: per_second * 86_400.0,
            seconds_until_full: (per_second > 0.0).then(|| latest.writable as f64 / per_second),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From one `(capacity, used)` a minute.
    fn forecast(samples: impl Iterator<Item = (i64, i64)>) -> Option<Forecast> {
        let mut growth = Growth::default();
        for (minute, (capacity, used)) in (1..).zip(samples) {
            growth.record(minute * 60_000, Space { capacity, used, writable: capacity - used });
        }
        growth.forecast()
    }

    #[test]
    fn steady_growth_fills_the_writable_space() {
        let steady = |minutes| forecast((0..=minutes).map(|minute| (6_000, minute * 60)));
        assert_eq!(steady(9), None);
        let seconds_until_full = Some(5_400.0);
        let expected =
            Forecast { observed_seconds: 600, bytes_per_day: 86_400.0, seconds_until_full };
        assert_eq!(steady(10), Some(expected));
    }

    #[test]
    fn a_returning_datanode_is_no_growth() {
        let found = forecast((0..20).map(|minute| if minute < 5 { (200, 20) } else { (300, 30) }));
        assert_eq!(
            found.map(|it| (it.observed_seconds, it.seconds_until_full)),
            Some((1_080, None))
        );
    }
}
