//! One sync for all writers that wait for it, and the record of what still needs one. `sync` says when data are synced.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use invariant::invariant;
use parking_lot::Mutex;

/// A sync that serves all writers that wait for it.
#[derive(Default)]
pub(crate) struct SharedSync {
    started: AtomicU64,
    outcomes: Mutex<Outcomes>,
}

/// The sequence numbers of the last successful and the last failed sync.
#[derive(Default)]
struct Outcomes {
    succeeded: u64,
    failed: Option<u64>,
}

/// A point in time: the number of syncs that had started by then.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Epoch(u64);

impl SharedSync {
    pub fn epoch(&self) -> Epoch {
        Epoch(self.started.load(Ordering::SeqCst))
    }

    /// Makes what was written by `written` durable; calls `sync` unless one that started later has succeeded.
    pub fn sync(&self, written: Epoch, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let mut outcomes = self.outcomes.lock();
        if outcomes.succeeded > written.0 {
            return Ok(());
        }
        let number = self.started.fetch_add(1, Ordering::SeqCst) + 1;
        invariant!(
            number > outcomes.succeeded,
            "syncs are numbered in the order in which they start"
        );
        let synced = sync();
        if synced.is_ok() {
            outcomes.succeeded = number;
        } else {
            outcomes.failed = Some(number);
            // Start a new epoch, so that the failure does not affect later writes.
            self.started.fetch_add(1, Ordering::SeqCst);
        }
        synced
    }

    /// Whether a sync failed that may have included writes since `epoch`.
    pub fn has_failed_since(&self, epoch: Epoch) -> bool {
        self.outcomes.lock().failed.is_some_and(|failed| failed >= epoch.0)
    }
}

/// What of a container is not durable yet.
#[derive(Default)]
pub(crate) struct Unsynced {
    /// Block files were written without a sync between these epochs of the volume.
    pub files: Mutex<Option<(Epoch, Epoch)>>,
    /// A sync has failed. Held during a sync, since only one caller gets the error.
    pub failed: Mutex<bool>,
    /// Syncs of the directory with the block files.
    pub directory: SharedSync,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_that_finished_before_a_sync_started_share_it() {
        let (shared, mut calls) = (SharedSync::default(), 0);
        let (first, second) = (shared.epoch(), shared.epoch());
        let mut sync = |written| {
            let count = || {
                calls += 1;
                Ok(())
            };
            shared.sync(written, count).unwrap();
        };
        sync(first);
        sync(second);
        sync(shared.epoch());
        assert_eq!(calls, 2);
    }

    #[test]
    fn a_failed_sync_concerns_earlier_writes_even_after_a_later_success() {
        let shared = SharedSync::default();
        let earlier = shared.epoch();
        shared.sync(earlier, || Err(io::Error::other("EIO"))).unwrap_err();
        let later = shared.epoch();
        shared.sync(later, || Ok(())).unwrap();
        assert!(shared.has_failed_since(earlier));
        assert!(!shared.has_failed_since(later));
    }

    #[test]
    #[should_panic(expected = "syncs are numbered")]
    fn reusing_the_number_of_a_sync_breaks_an_invariant() {
        let shared = SharedSync::default();
        shared.sync(shared.epoch(), || Ok(())).unwrap();
        let written = shared.epoch();
        shared.started.store(0, Ordering::SeqCst);
        let _ = shared.sync(written, || Ok(()));
    }
}
