//! How long SCM's lock is held.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Times of one kind of call.
#[derive(Default)]
pub struct Locks {
    held: BTreeMap<&'static str, Vec<u32>>,
}

impl Locks {
    /// Does something that holds the lock.
    pub fn hold<T>(&mut self, what: &'static str, act: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let done = act();
        let micros = begun.elapsed().as_nanos() / 100;
        self.held.entry(what).or_default().push(u32::try_from(micros).unwrap_or(u32::MAX));
        done
    }

    /// Prints and forgets. `seconds` have passed in the cluster.
    pub fn report(&mut self, phase: &str, seconds: u64) {
        let mut all: Vec<u32> = self.held.values().flatten().copied().collect();
        all.sort_unstable();
        let busy: u64 = all.iter().map(|time| u64::from(*time)).sum();
        let busy = Duration::from_nanos(busy * 100).as_secs_f64();
        println!(
            "{phase}: {seconds} s, {:.1} % of a core, lock held {} at p99.9 and {} at most; {:.2} GB of memory",
            100.0 * busy / seconds.max(1) as f64,
            text(at(&all, 0.999)),
            text(at(&all, 1.0)),
            resident_gb()
        );
        for (what, times) in &mut self.held {
            times.sort_unstable();
            let mean = times.iter().map(|time| u64::from(*time)).sum::<u64>() / times.len() as u64;
            println!(
                "  {what:<12} {:>9} times, mean {}, p99.9 {}, most {}",
                times.len(),
                text(mean as u32),
                text(at(times, 0.999)),
                text(at(times, 1.0))
            );
        }
        self.held.clear();
    }
}

fn at(sorted: &[u32], part: f64) -> u32 {
    let last = sorted.len().saturating_sub(1);
    sorted.get((last as f64 * part) as usize).copied().unwrap_or(0)
}

/// From tenths of a microsecond.
fn text(time: u32) -> String {
    format!("{:.3} ms", f64::from(time) / 10_000.0)
}

fn resident_gb() -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with("VmRSS")).unwrap_or_default();
    let kilobytes = line.split_whitespace().nth(1).and_then(|number| number.parse::<f64>().ok());
    kilobytes.unwrap_or(0.0) / 1e6
}
