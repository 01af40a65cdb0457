//! Notices that this virtual machine was paused. Its clock and its uptime may both lack the pause, so only other machines show it.

use std::collections::BTreeMap;

use crate::machine::Offset;
use crate::vote::Sample;

/// The number of machines above which the absent ones are forgotten. Each boot gives a machine a new id.
const MACHINES_MAX: usize = 1024;

/// The last known uptime of each machine.
#[derive(Default, Debug)]
pub struct Uptimes(BTreeMap<String, Offset>);

impl Uptimes {
    /// Records the samples, and returns whether an uptime has leapt ahead of this machine's. Setting a clock does not do that.
    pub fn show_pause(&mut self, samples: &[Sample]) -> bool {
        if self.0.len() > MACHINES_MAX {
            self.0.retain(|machine, _| samples.iter().any(|it| it.machine == *machine));
        }
        let mut has_leapt = false;
        for sample in samples {
            let Some(uptime) = sample.uptime else { continue };
            let before = self.0.insert(sample.machine.clone(), uptime);
            has_leapt |= before.is_some_and(|before| uptime > before && !uptime.agrees(before));
        }
        has_leapt
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leap_of_a_known_uptime_shows_a_pause() {
        let mut uptimes = Uptimes::default();
        let mut show_pause = |machine: &str, clock_hours: i64, uptime_hours: i64| {
            let [clock, uptime] = [clock_hours, uptime_hours].map(|it| Offset(it * 3_600_000));
            let sample = Sample { machine: machine.to_owned(), clock, uptime: Some(uptime) };
            uptimes.show_pause(&[sample])
        };
        assert!(!show_pause("b", 0, 5));
        assert!(!show_pause("b", 9, 5), "its clock was set");
        assert!(!show_pause("b", 8, 4), "it was paused itself");
        assert!(!show_pause("c", 0, 7), "another machine responds");
        assert!(show_pause("b", 9, 5));
        assert!(!show_pause("b", 9, 5));
    }
}
