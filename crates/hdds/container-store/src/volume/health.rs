//! Volume health: I/O is retried through a transient fault, and a lasting fault fails the volume.
//!
//! ```text
//!  a step fails ─► bear: pause, retry ─┬─► success: over, the fault is forgotten
//!                                      └─► still failing after the timeout: the volume fails, once
//! ```
//! On a failed volume every step fails at once, so no write follows a failed one: a replica may be
//! lost, but it has no gaps. A shortage of file descriptors or memory is not a disk fault, and is
//! waited out.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ozone_host::Host;
use parking_lot::Mutex;

/// Pause before a failed I/O step is retried.
const PAUSE: Duration = Duration::from_millis(100);

/// The state of one disk; clones share it.
#[derive(Clone)]
pub(crate) struct Health {
    disk: Arc<Inner>,
    /// If set, the fault timeout fails only the current step and not the volume.
    forgives: bool,
}

struct Inner {
    host: Host,
    root: PathBuf,
    fault_timeout: Duration,
    failed: AtomicBool,
    /// Set at shutdown, when failed steps are no longer retried.
    hurried: AtomicBool,
}

impl Health {
    /// Creates the state of a healthy volume, which fails once a fault outlasts `fault_timeout`.
    pub fn new(host: &Host, root: &Path, fault_timeout: Duration) -> Self {
        Self::with(host, root, fault_timeout, false)
    }

    /// Creates the state of a disk that the datanode cannot do without. A timeout never marks it
    /// failed.
    pub fn forgiving(host: &Host, root: &Path, fault_timeout: Duration) -> Self {
        Self::with(host, root, fault_timeout, true)
    }

    fn with(host: &Host, root: &Path, fault_timeout: Duration, forgives: bool) -> Self {
        let (failed, hurried) = (AtomicBool::new(false), AtomicBool::new(false));
        let disk = Arc::new(Inner {
            host: host.clone(),
            root: root.to_owned(),
            fault_timeout,
            failed,
            hurried,
        });
        Self { disk, forgives }
    }

    /// Returns a handle for a component whose timeouts do not fail the whole volume.
    pub fn of_part(&self) -> Self {
        Self { disk: self.disk.clone(), forgives: true }
    }

    pub fn host(&self) -> &Host {
        &self.disk.host
    }

    pub fn has_failed(&self) -> bool {
        self.disk.failed.load(Ordering::Acquire)
    }

    /// Marks the volume failed, and logs the reason the first time.
    pub fn give_up(&self, reason: &dyn Display) {
        if !self.disk.failed.swap(true, Ordering::AcqRel) {
            tracing::error!(
                volume = %self.disk.root.display(), %reason,
                "volume failed; its containers are reported as lost. Repair the disk and restart the datanode"
            );
        }
    }

    /// Ends all waiting: a step that fails from now on is the last.
    pub fn hurry(&self) {
        self.disk.hurried.store(true, Ordering::Release);
    }
}

/// Tracks how long one kind of I/O step on a volume has been failing.
pub(crate) struct FailureTracker {
    health: Health,
    /// What fails, for the log.
    what: &'static str,
    present: AtomicBool,
    since: Mutex<Option<Instant>>,
    begun: AtomicU64,
    finished: AtomicU64,
    failures: AtomicU64,
}

/// Distinguishes a busy disk from a stalled one, if it is sampled repeatedly.
#[derive(Clone, Copy, Default, Debug)]
#[non_exhaustive]
pub struct WriteProgress {
    /// The number of writes that have ended.
    pub finished: u64,
    /// The number of failed steps. It stops rising if their retry hangs.
    pub failures: u64,
    /// A write is under way.
    pub is_writing: bool,
    /// A write is being retried, because the whole disk fails.
    pub is_failing: bool,
}

/// Counts a write as under way until it is dropped.
pub(crate) struct RunningWrite<'a>(&'a FailureTracker);

impl Drop for RunningWrite<'_> {
    fn drop(&mut self) {
        self.0.finished.fetch_add(1, Ordering::Relaxed);
    }
}

impl FailureTracker {
    pub fn new(health: Health, what: &'static str) -> Self {
        let (present, since, begun, finished, failures) = Default::default();
        Self { health, what, present, since, begun, finished, failures }
    }

    pub fn begin(&self) -> RunningWrite<'_> {
        self.begun.fetch_add(1, Ordering::Relaxed);
        RunningWrite(self)
    }

    pub fn progress(&self) -> WriteProgress {
        let finished = self.finished.load(Ordering::Relaxed);
        let is_writing = self.begun.load(Ordering::Relaxed) > finished;
        let is_failing = is_writing && self.present.load(Ordering::Acquire);
        let failures = self.failures.load(Ordering::Relaxed);
        WriteProgress { finished, failures, is_writing, is_failing }
    }

    /// Records a failed step, pauses, and returns whether to retry. `passes` marks a shortage of
    /// process resources, which restarts the timeout.
    pub fn bear(&self, error: &dyn Display, passes: bool) -> bool {
        self.failures.fetch_add(1, Ordering::Relaxed);
        if self.health.has_failed() {
            return false;
        }
        let inner = &self.health.disk;
        if inner.hurried.load(Ordering::Acquire) {
            // What comes after the failed step must fail as well.
            inner.failed.store(true, Ordering::Release);
            return false;
        }
        {
            let mut since = self.since.lock();
            let now = inner.host.now();
            match *since {
                None => {
                    *since = Some(now);
                    self.present.store(true, Ordering::Release);
                    tracing::warn!(
                        volume = %inner.root.display(), step = self.what, %error,
                        "volume I/O failed; retrying"
                    );
                }
                Some(_) if passes => *since = Some(now),
                Some(begun) if now.duration_since(begun) >= inner.fault_timeout => {
                    if self.health.forgives {
                        *since = None;
                    } else {
                        self.health.give_up(&format!("{}: {error}", self.what));
                    }
                    return false;
                }
                Some(_) => {}
            }
        }
        inner.host.sleep(PAUSE.min(inner.fault_timeout));
        !self.health.has_failed()
    }

    /// Records that the volume has recovered. Cheap when no fault is recorded.
    pub fn over(&self) {
        if self.present.load(Ordering::Acquire) {
            self.present.store(false, Ordering::Release);
            if self.since.lock().take().is_some() {
                let volume = self.health.disk.root.display();
                tracing::info!(%volume, step = self.what, "volume I/O recovered");
            }
        }
    }

    #[cfg(test)]
    pub fn is_present(&self) -> bool {
        self.present.load(Ordering::Acquire)
    }

    pub fn health(&self) -> &Health {
        &self.health
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAULT_TIMEOUT: Duration = Duration::from_millis(20);

    #[test]
    fn a_lasting_fault_gives_the_disk_up_and_a_shortage_never_does() {
        let tracker = FailureTracker::new(
            Health::new(&Host::default(), Path::new("/d"), FAULT_TIMEOUT),
            "write",
        );
        let begun = Instant::now();
        while begun.elapsed() < 3 * FAULT_TIMEOUT {
            assert!(tracker.bear(&"too many open files", true));
        }
        while tracker.bear(&"input/output error", false) {}
        assert!(tracker.health().has_failed());
        assert!(!tracker.bear(&"too many open files", true));
    }

    #[test]
    fn a_fault_that_is_over_does_not_count_against_the_next() {
        let tracker = FailureTracker::new(
            Health::new(&Host::default(), Path::new("/d"), FAULT_TIMEOUT),
            "write",
        );
        for _ in 0..5 {
            assert!(tracker.bear(&"input/output error", false));
            tracker.over();
        }
        assert!(!tracker.health().has_failed());
    }

    #[test]
    fn a_stop_waits_for_no_disk_and_lets_nothing_follow_a_failed_step() {
        let tracker = FailureTracker::new(
            Health::new(&Host::default(), Path::new("/d"), Duration::from_secs(3600)),
            "write",
        );
        tracker.health().hurry();
        assert!(!tracker.health().has_failed());
        assert!(!tracker.bear(&"input/output error", false));
        assert!(tracker.health().has_failed());
    }

    #[test]
    fn a_part_that_fails_leaves_the_disk_in_use_and_fails_with_it() {
        let disk = Health::new(&Host::default(), Path::new("/d"), FAULT_TIMEOUT);
        let part = FailureTracker::new(disk.of_part(), "database");
        while part.bear(&"input/output error", false) {}
        assert!(!disk.has_failed());
        disk.give_up(&"input/output error");
        assert!(!part.bear(&"input/output error", false));
    }

    #[test]
    fn a_disk_that_the_datanode_needs_gets_another_chance() {
        let tracker = FailureTracker::new(
            Health::forgiving(&Host::default(), Path::new("/d"), FAULT_TIMEOUT),
            "write",
        );
        while tracker.bear(&"input/output error", false) {}
        assert!(!tracker.health().has_failed());
        assert!(tracker.bear(&"input/output error", false));
    }
}
