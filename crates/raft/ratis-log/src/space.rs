//! Lets log writes wait for space on a full disk.
//!
//! A write, creation or rename that failed for lack of space can be repeated. A failed sync cannot, and still fails the log.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Whether the disk of some logs is full, and whether their writer then waits.
#[derive(Debug, Default)]
pub struct LogSpace {
    waits: AtomicBool,
    is_waiting: AtomicBool,
    is_low: AtomicBool,
}

impl LogSpace {
    /// Sets whether writes wait for space. `false` also fails one that is waiting.
    pub fn set_waits(&self, waits: bool) {
        self.waits.store(waits, Ordering::Release);
    }

    /// Whether a write is waiting for space.
    pub fn is_waiting(&self) -> bool {
        self.is_waiting.load(Ordering::Acquire)
    }

    /// Whether a write is waiting, or [`crate::Disk::measure_space`] found too little space.
    pub fn is_full(&self) -> bool {
        self.is_waiting() || self.is_low.load(Ordering::Acquire)
    }

    pub(crate) fn set_low(&self, path: &Path, is_low: bool) {
        if !self.is_low.swap(is_low, Ordering::AcqRel) && is_low {
            tracing::error!(path = %path.display(), "the disk of the raft log is full: No space left on device. Free space there");
        }
    }

    /// Runs an idempotent operation on `path` until it has found space.
    pub(crate) fn retry<T>(&self, path: &Path, step: impl Fn() -> io::Result<T>) -> io::Result<T> {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        loop {
            match step() {
                Err(error)
                    if matches!(error.kind(), StorageFull | QuotaExceeded)
                        && self.waits.load(Ordering::Acquire) =>
                {
                    if !self.is_waiting.swap(true, Ordering::AcqRel) {
                        tracing::error!(path = %path.display(), %error, "failed to write the raft log; retrying until the disk has free space");
                    }
                    std::thread::sleep(RETRY_INTERVAL);
                }
                result => {
                    if self.is_waiting.swap(false, Ordering::AcqRel) && result.is_ok() {
                        tracing::info!(path = %path.display(), "the raft log is writable again");
                    }
                    return result;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_waits_for_space_only_if_that_is_enabled() {
        let (space, path) = (LogSpace::default(), Path::new("log"));
        let once = |kind: io::ErrorKind| {
            space.retry(path, || if space.is_waiting() { Ok(()) } else { Err(kind.into()) })
        };
        once(io::ErrorKind::StorageFull).unwrap_err();
        space.set_waits(true);
        once(io::ErrorKind::StorageFull).unwrap();
        once(io::ErrorKind::ReadOnlyFilesystem).unwrap_err();
        assert!(!space.is_full());
    }
}
