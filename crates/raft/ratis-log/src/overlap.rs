//! Lets the syncs of several logs overlap on a slow disk.
//!
//! A file system commits concurrent syncs together. Synced one after the other, the votes of a dozen groups can take longer than an election
//! timeout, so that no group gets a leader. On a fast disk, the threads would cost more than they save.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// A disk is slow if the syncs of one log take this long.
const SLOW: Duration = Duration::from_millis(5);
/// How many logs are synced at once.
const THREADS_MAX: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Overlap {
    /// The writer has no thread of its own, and must start none.
    Never,
    /// The disk was fast in the last round, so syncs overlap only once one is slow.
    OnceSlow,
    /// The disk was slow in the last round, or there was no round yet, so syncs overlap from the start.
    Now,
}

impl Overlap {
    /// Calls `sync` for each log, and returns when all calls have ended.
    pub fn each<T: Send>(&mut self, logs: &mut [T], sync: impl Fn(&mut T) + Sync) {
        if *self == Self::Never {
            return logs.iter_mut().for_each(sync);
        }
        let (mut logs, was_slow) = (logs.iter_mut(), AtomicBool::new(false));
        let timed = |log: &mut T| {
            let begun = Instant::now();
            sync(log);
            was_slow.fetch_or(begun.elapsed() >= SLOW, Ordering::Relaxed);
        };
        while *self == Self::OnceSlow
            && !was_slow.load(Ordering::Relaxed)
            && let Some(log) = logs.next()
        {
            timed(log);
        }
        let (threads, rest) = (logs.len().min(THREADS_MAX), Mutex::new(logs));
        let work = || std::iter::from_fn(|| rest.lock().next()).for_each(&timed);
        std::thread::scope(|scope| {
            for _ in 1..threads {
                // The other threads do the share of one that fails to start.
                let _ =
                    std::thread::Builder::new().name("raft-sync".into()).spawn_scoped(scope, work);
            }
            work();
        });
        *self = if was_slow.into_inner() { Self::Now } else { Self::OnceSlow };
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn after_one_slow_sync_all_others_are_in_progress_at_once() {
        let (mut overlap, mut logs) = (Overlap::OnceSlow, [0, 1, 2, 3]);
        let all_others = Barrier::new(3);
        overlap.each(&mut logs, |log| {
            match log {
                0 => std::thread::sleep(SLOW),
                _ => drop(all_others.wait()),
            }
            *log += 10;
        });
        assert_eq!((overlap, logs), (Overlap::Now, [10, 11, 12, 13]));
    }

    #[test]
    fn a_writer_without_a_thread_starts_none() {
        let (mut overlap, own) = (Overlap::Never, std::thread::current().id());
        overlap.each(&mut [(); 3], |()| {
            std::thread::sleep(SLOW);
            assert_eq!(std::thread::current().id(), own);
        });
        assert_eq!(overlap, Overlap::Never);
    }
}
