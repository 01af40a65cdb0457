//! What the kernel knows of this process: memory, CPU, threads, descriptors.

use std::fs;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

use crate::record::Records;

/// Reads `/proc/self`; what cannot be read is left out.
#[derive(Debug)]
pub struct Process {
    begun: Instant,
    load: Mutex<(Instant, Duration, f64)>,
    /// When the system load was computed, from which ticks, and the result.
    system_load: Mutex<Option<(Instant, CpuTicks, f64)>>,
}

/// Time of all CPUs of the machine since it booted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct CpuTicks {
    busy: u64,
    total: u64,
}

impl CpuTicks {
    /// From `/proc/stat`: user, nice, system, idle, iowait, irq, softirq, steal.
    fn parse(stat: &str) -> Option<Self> {
        let fields = stat.lines().next()?.split_whitespace().skip(1).take(8);
        let ticks: Vec<u64> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;
        let total: u64 = ticks.iter().sum();
        Some(Self { busy: total - ticks.get(3)? - ticks.get(4)?, total })
    }
}

/// Threads by what they do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ThreadStates {
    /// On a core, or ready for one.
    pub running: usize,
    /// Waiting for something.
    pub sleeping: usize,
    /// Waiting for a disk, mostly.
    pub blocked: usize,
}

/// The load is that of at least so long.
const LOAD_WINDOW: Duration = Duration::from_secs(5);

impl Default for Process {
    fn default() -> Self {
        let now = Instant::now();
        Self {
            begun: now,
            load: Mutex::new((now, Duration::ZERO, 0.0)),
            system_load: Mutex::default(),
        }
    }
}

impl Process {
    /// Standard `process_*` names, and those of `JvmMetrics` that mean something here: threads by
    /// state, heap (anonymous memory) and CPU load.
    pub fn collect(&self, records: &mut Records) {
        let cpu = cpu_time();
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let kib = |key: &str| line(&status, key).map(|kib| kib << 10);
        let mut process = records.plain("process", "ozone:type=Process".to_owned());
        process.gauge("cpu_seconds_total", cpu);
        process.gauge("uptime_seconds", self.begun.elapsed());
        for (name, value) in [
            ("resident_memory_bytes", kib("VmRSS:")),
            ("resident_memory_max_bytes", kib("VmHWM:")),
            ("virtual_memory_bytes", kib("VmSize:")),
            ("threads", line(&status, "Threads:")),
            ("open_fds", open_files()),
            ("max_fds", open_files_max()),
            ("context_switches_voluntary_total", line(&status, "voluntary_ctxt_switches:")),
            ("context_switches_involuntary_total", line(&status, "nonvoluntary_ctxt_switches:")),
        ] {
            if let Some(value) = value {
                process.gauge(name, value);
            }
        }
        let threads = thread_states();
        let service = records.service.clone();
        let mut jvm = records.record("JvmMetrics");
        jvm.context("jvm").tag("processName", service).gauge("ThreadsRunnable", threads.running);
        jvm.gauge("ThreadsWaiting", threads.sleeping).gauge("ThreadsBlocked", threads.blocked);
        if let Some(anonymous) = kib("RssAnon:") {
            jvm.gauge("MemHeapUsedM", anonymous as f64 / f64::from(1 << 20));
        }
        let mut loads = records.record("JvmMetricsCpu");
        loads.context("jvm").gauge("JvmLoad", self.load(cpu));
        if let Some(load) = self.system_load() {
            loads.gauge("SystemLoad", load);
        }
    }

    /// Recent CPU utilization of the machine, 0 to 1.
    fn system_load(&self) -> Option<f64> {
        let mut last = self.system_load.lock();
        let before = match *last {
            Some((at, _, load)) if at.elapsed() < LOAD_WINDOW => return Some(load),
            Some((_, ticks, _)) => ticks,
            None => CpuTicks::default(),
        };
        let now = CpuTicks::parse(&fs::read_to_string("/proc/stat").ok()?)?;
        let total = now.total.saturating_sub(before.total).max(1);
        let load = now.busy.saturating_sub(before.busy) as f64 / total as f64;
        *last = Some((Instant::now(), now, load));
        Some(load)
    }

    /// Part of all cores that this process used lately, 0 to 1.
    fn load(&self, cpu: Duration) -> f64 {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let mut last = self.load.lock();
        let (at, used, load) = *last;
        let passed = at.elapsed();
        if passed < LOAD_WINDOW {
            return load;
        }
        let share = cpu.saturating_sub(used).as_secs_f64() / passed.as_secs_f64() / cores as f64;
        *last = (Instant::now(), cpu, share);
        share
    }
}

/// The number behind a key of `/proc/self/status`.
fn line(status: &str, key: &str) -> Option<u64> {
    let rest = status.lines().find_map(|line| line.strip_prefix(key))?;
    rest.split_whitespace().next()?.parse().ok()
}

fn open_files() -> Option<u64> {
    fs::read_dir("/proc/self/fd").ok().map(|entries| entries.count() as u64)
}

fn open_files_max() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

fn thread_states() -> ThreadStates {
    let mut states = ThreadStates::default();
    for entry in fs::read_dir("/proc/self/task").into_iter().flatten().flatten() {
        let stat = fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
        // The name, in parentheses, may hold spaces and parentheses.
        let state = stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next());
        match state {
            Some('R') => states.running += 1,
            Some('D') => states.blocked += 1,
            Some(_) => states.sleeping += 1,
            None => {}
        }
    }
    states
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_and_iowait_are_not_load() {
        let ticks = CpuTicks::parse("cpu  10 1 4 70 10 2 2 1 5 0\ncpu0 1");
        assert_eq!(ticks, Some(CpuTicks { busy: 20, total: 100 }));
        assert_eq!(CpuTicks::parse("cpu 1 2"), None);
    }

    #[test]
    fn this_process_has_memory_threads_and_descriptors() {
        let mut records = Records::new("s", "h");
        Process::default().collect(&mut records);
        let text = crate::text(records);
        assert!(text.contains("jvm_metrics_mem_heap_used_m{context=\"jvm\",processname=\"s\","));
        for name in ["process_resident_memory_bytes ", "process_open_fds ", "process_threads "] {
            let line = text.lines().find(|line| line.starts_with(name)).unwrap();
            let value: f64 = line.rsplit(' ').next().unwrap().parse().unwrap();
            assert!(value >= 1.0, "{line}");
        }
    }
}
