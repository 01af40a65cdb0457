//! Whether a disk is still used: a passing fault is waited out, a lasting one gives the disk up.
//!
//! ```text
//!  a step fails ─► bear: pause, try again ─┬─► it works: over, as if nothing had been
//!                                          └─► still failing after the patience: given up, once
//! ```
//! After that every step on the disk fails at once. So nothing that follows a failed step is written as
//! if that step had been done: a replica may be lost, but it has no holes.
//! What only the process lacks (descriptors, memory) says nothing about the disk and is waited for.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use ozone_host::Host;
use parking_lot::Mutex;

/// Between two tries of a step.
const PAUSE: Duration = Duration::from_millis(100);

/// The state of one disk; clones share it.
#[derive(Clone)]
pub(crate) struct Health {
    disk: Arc<Inner>,
    /// After the patience a step fails, but the next one may try again.
    forgives: bool,
}

struct Inner {
    host: Host,
    root: PathBuf,
    patience: Duration,
    given_up: AtomicBool,
    /// The datanode is stopping: nobody waits any more.
    hurried: AtomicBool,
}

impl Health {
    /// A disk that is well.
    pub fn new(host: &Host, root: &Path, patience: Duration) -> Self {
        Self::with(host, root, patience, false)
    }

    /// Of a disk that the datanode cannot do without: it is never given up.
    pub fn forgiving(host: &Host, root: &Path, patience: Duration) -> Self {
        Self::with(host, root, patience, true)
    }

    fn with(host: &Host, root: &Path, patience: Duration, forgives: bool) -> Self {
        let (given_up, hurried) = (AtomicBool::new(false), AtomicBool::new(false));
        let disk = Arc::new(Inner {
            host: host.clone(),
            root: root.to_owned(),
            patience,
            given_up,
            hurried,
        });
        Self { disk, forgives }
    }

    /// For something on the disk that may fail by itself: it does not take the disk with it.
    pub fn of_part(&self) -> Self {
        Self { disk: self.disk.clone(), forgives: true }
    }

    pub fn host(&self) -> &Host {
        &self.disk.host
    }

    pub fn is_given_up(&self) -> bool {
        self.disk.given_up.load(Ordering::Acquire)
    }

    /// Nothing on this disk is used any more. Said once.
    pub fn give_up(&self, reason: &dyn Display) {
        if !self.disk.given_up.swap(true, Ordering::AcqRel) {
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

/// One kind of steps that may fail, from the first failure on.
pub(crate) struct Trouble {
    health: Health,
    /// What fails, for the log.
    what: &'static str,
    present: AtomicBool,
    since: Mutex<Option<Instant>>,
}

impl Trouble {
    pub fn new(health: Health, what: &'static str) -> Self {
        Self { health, what, present: AtomicBool::new(false), since: Mutex::new(None) }
    }

    /// A step failed: pauses, and tells whether to try it again. `passes` for a shortage of the process.
    pub fn bear(&self, error: &dyn Display, passes: bool) -> bool {
        if self.health.is_given_up() {
            return false;
        }
        let inner = &self.health.disk;
        if inner.hurried.load(Ordering::Acquire) {
            // What comes after the failed step must fail as well.
            inner.given_up.store(true, Ordering::Release);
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
                Some(begun) if now.duration_since(begun) >= inner.patience => {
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
        inner.host.sleep(PAUSE.min(inner.patience));
        !self.health.is_given_up()
    }

    /// The disk does what it failed to do. Costs nothing while there is no trouble.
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

    const PATIENCE: Duration = Duration::from_millis(20);

    #[test]
    fn a_lasting_fault_gives_the_disk_up_and_a_shortage_never_does() {
        let trouble =
            Trouble::new(Health::new(&Host::default(), Path::new("/d"), PATIENCE), "write");
        let begun = Instant::now();
        while begun.elapsed() < 3 * PATIENCE {
            assert!(trouble.bear(&"too many open files", true));
        }
        while trouble.bear(&"input/output error", false) {}
        assert!(trouble.health().is_given_up());
        assert!(!trouble.bear(&"too many open files", true));
    }

    #[test]
    fn a_fault_that_is_over_does_not_count_against_the_next() {
        let trouble =
            Trouble::new(Health::new(&Host::default(), Path::new("/d"), PATIENCE), "write");
        for _ in 0..5 {
            assert!(trouble.bear(&"input/output error", false));
            trouble.over();
        }
        assert!(!trouble.health().is_given_up());
    }

    #[test]
    fn a_stop_waits_for_no_disk_and_lets_nothing_follow_a_failed_step() {
        let trouble = Trouble::new(
            Health::new(&Host::default(), Path::new("/d"), Duration::from_secs(3600)),
            "write",
        );
        trouble.health().hurry();
        assert!(!trouble.health().is_given_up());
        assert!(!trouble.bear(&"input/output error", false));
        assert!(trouble.health().is_given_up());
    }

    #[test]
    fn a_part_that_fails_leaves_the_disk_in_use_and_is_given_up_with_it() {
        let disk = Health::new(&Host::default(), Path::new("/d"), PATIENCE);
        let part = Trouble::new(disk.of_part(), "database");
        while part.bear(&"input/output error", false) {}
        assert!(!disk.is_given_up());
        disk.give_up(&"input/output error");
        assert!(!part.bear(&"input/output error", false));
    }

    #[test]
    fn a_disk_that_the_datanode_needs_gets_another_chance() {
        let trouble =
            Trouble::new(Health::forgiving(&Host::default(), Path::new("/d"), PATIENCE), "write");
        while trouble.bear(&"input/output error", false) {}
        assert!(!trouble.health().is_given_up());
        assert!(trouble.bear(&"input/output error", false));
    }
}
