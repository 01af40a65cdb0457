//! How much may still be put on a disk (`VolumeUsage`, `VolumeInfo`).
//!
//! ```text
//!  |<───────────────────── file system ─────────────────────>|
//!  |<─ used by us ─>|<─ others ─>|<─── available ────>|<─ reserved, not used by others ─>|
//!                                |<─ committed ─>|          promised to imports
//! ```
//! An open container reserves nothing, since most never fill up. How much it may still grow only guides the choice of a volume.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ozone_host::{Capacity, Host};
use parking_lot::Mutex;

/// How long a measurement of the file system is used before the next.
const MEASURE_EVERY: Duration = Duration::from_secs(1);

/// With fewer spare inodes, small blocks could take them all between two measurements.
const INODES_PLENTY: u64 = 20_000;

/// The most that entries of a Raft log may take below the hard limit, in bytes.
const OVERDRAFT_BYTES_MAX: u64 = 1 << 30;

/// The space usage of a volume, in bytes. The names are those of `StorageReportProto`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Usage {
    /// The file system's size minus the reserved space.
    pub capacity: u64,
    /// Used by containers and their tables.
    pub used: u64,
    /// Free once the queued chunks are written, and not reserved; 0 without spare inodes.
    pub available: u64,
    /// Space set aside for the imports in progress.
    pub committed: u64,
    /// The bytes that the open containers lack to be full. It can exceed the capacity.
    pub unfilled: u64,
    /// The number of open containers.
    pub open_containers: u64,
    /// The free space at or below which the volume gets no new blocks.
    pub free_to_spare: u64,
    /// The free space at or below which writes are rejected.
    pub free_hard: u64,
    /// Space reserved for other applications.
    pub reserved: u64,
    /// The file system's own size.
    pub fs_capacity: u64,
    /// The file system's own free space.
    pub fs_available: u64,
}

impl Usage {
    /// Returns the bytes available for new data.
    pub fn usable(&self) -> u64 {
        self.available.saturating_sub(self.committed).saturating_sub(self.free_to_spare)
    }

    /// Whether free space is at the hard limit, where even writes to existing containers are
    /// rejected.
    pub fn is_full(&self) -> bool {
        self.available <= self.free_hard
    }

    /// Whether even the writes that a pipeline's leader has admitted are rejected, which fails the
    /// pipeline. Its members fill up together, so the leader must reach its limit well before that.
    pub fn is_exhausted(&self) -> bool {
        self.available <= self.free_hard - (self.free_hard / 4).min(OVERDRAFT_BYTES_MAX)
    }

    /// Whether the volume is down to its minimum of free space, and gets no new blocks.
    pub fn is_at_minimum(&self) -> bool {
        self.available <= self.free_to_spare
    }
}

/// The reserved and minimum free space that is configured for a volume.
#[derive(Clone, Copy, Debug, Default)]
pub struct SpaceLimits {
    /// Bytes reserved for other applications; `None` uses `reserved_fraction`.
    pub reserved_bytes: Option<u64>,
    /// The fraction of the capacity that is reserved for other applications.
    pub reserved_fraction: f64,
    /// The minimum free space, in bytes.
    pub min_free_bytes: u64,
    /// The minimum free space as a fraction of the capacity. The larger of this and
    /// `min_free_bytes` applies.
    pub min_free_fraction: f64,
    /// The fraction of the capacity below which free space causes writes to be rejected.
    pub min_free_hard_fraction: f64,
}

/// Tracks the used, committed and free space of one volume.
pub struct Space {
    limits: SpaceLimits,
    measured: Mutex<(Option<Instant>, Capacity)>,
    /// The number of spare inodes at the last measurement.
    spare_inodes: AtomicU64,
    used: AtomicU64,
    /// The bytes of the chunks that wait for a disk thread.
    pub(super) queued: AtomicU64,
    committed: AtomicI64,
    unfilled: AtomicI64,
    open_containers: AtomicI64,
}

impl Space {
    /// Creates the accounting of a volume with no used or committed space.
    pub fn new(limits: SpaceLimits) -> Self {
        let measured = Mutex::new((None, Capacity::default()));
        Self {
            limits,
            measured,
            spare_inodes: AtomicU64::new(u64::MAX),
            used: AtomicU64::new(0),
            queued: AtomicU64::new(0),
            committed: AtomicI64::new(0),
            unfilled: AtomicI64::new(0),
            open_containers: AtomicI64::new(0),
        }
    }

    /// The figures of now; the file system is asked at most once a second, unless its inodes are scarce.
    ///
    /// # Errors
    /// The file system does not answer.
    pub fn usage(&self, host: &Host, root: &Path) -> io::Result<Usage> {
        let count_inodes = || {
            let spare = host.inodes(root).map_or(u64::MAX, |inodes| inodes.spare());
            self.spare_inodes.store(spare, Ordering::Relaxed);
        };
        if self.spare_inodes.load(Ordering::Relaxed) < INODES_PLENTY {
            count_inodes();
        }
        let fs = {
            let mut measured = self.measured.lock();
            match *measured {
                (Some(at), fs) if host.now().duration_since(at) < MEASURE_EVERY => fs,
                _ => {
                    let fs = host.capacity(root)?;
                    count_inodes();
                    *measured = (Some(host.now()), fs);
                    fs
                }
            }
        };
        Ok(self.derive(fs))
    }

    fn derive(&self, fs: Capacity) -> Usage {
        let part = |fraction: f64| (fs.capacity as f64 * fraction) as u64;
        let reserved = match self.limits.reserved_bytes {
            Some(bytes) => bytes.min(fs.capacity),
            None => part(self.limits.reserved_fraction),
        };
        let used = self.used.load(Ordering::Relaxed);
        let others = fs.capacity.saturating_sub(fs.available).saturating_sub(used);
        let capacity = fs.capacity - reserved;
        let available = capacity
            .saturating_sub(used)
            .min(fs.available.saturating_sub(reserved.saturating_sub(others)))
            .saturating_sub(self.queued.load(Ordering::Relaxed));
        Usage {
            capacity,
            used,
            available: if self.spare_inodes.load(Ordering::Relaxed) > 0 { available } else { 0 },
            committed: u64::try_from(self.committed.load(Ordering::Relaxed)).unwrap_or(0),
            unfilled: self.unfilled.load(Ordering::Relaxed).max(0).cast_unsigned(),
            open_containers: self.open_containers.load(Ordering::Relaxed).max(0).cast_unsigned(),
            free_to_spare: self.limits.min_free_bytes.max(part(self.limits.min_free_fraction)),
            free_hard: self.limits.min_free_bytes.max(part(self.limits.min_free_hard_fraction)),
            reserved,
            fs_capacity: fs.capacity,
            fs_available: fs.available,
        }
    }

    /// Bytes written (positive) or removed.
    pub fn add_used(&self, delta: i64) {
        self.add_imported(delta);
        self.add_written(delta);
    }

    /// Counts bytes as used that the free space reflects already.
    pub(crate) fn add_imported(&self, delta: i64) {
        let _ = self.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |used| {
            Some(used.saturating_add_signed(delta))
        });
    }

    /// Lowers the free space until the next measurement.
    pub(crate) fn add_written(&self, delta: i64) {
        let mut measured = self.measured.lock();
        let available = measured.1.available.saturating_add_signed(-delta);
        measured.1.available = available.min(measured.1.capacity);
    }

    /// Replaces the used bytes with a measured or estimated value.
    pub fn set_used(&self, bytes: u64) {
        self.used.store(bytes, Ordering::Relaxed);
    }

    /// Returns the bytes that this datanode uses on the volume.
    pub fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    /// Reserves (positive) or releases bytes for an import.
    pub fn add_committed(&self, delta: i64) {
        self.committed.fetch_add(delta, Ordering::Relaxed);
    }

    /// Counts an open container (`sign` is 1) with its unfilled bytes, or one that is no longer open (-1).
    pub fn add_open(&self, sign: i64, unfilled: i64) {
        self.open_containers.fetch_add(sign, Ordering::Relaxed);
        self.add_unfilled(sign * unfilled);
    }

    /// Records that an open container has grown (negative) or shrunk.
    pub fn add_unfilled(&self, delta: i64) {
        self.unfilled.fetch_add(delta, Ordering::Relaxed);
    }

    /// Discards the cached measurement, so that the next call queries the file system.
    pub fn forget_measurement(&self) {
        self.measured.lock().0 = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GB: u64 = 1 << 30;

    #[test]
    fn what_others_use_counts_against_the_reservation_first() {
        let limits = SpaceLimits { reserved_bytes: Some(20 * GB), ..SpaceLimits::default() };
        let space = Space::new(limits);
        space.set_used(10 * GB);
        let usage = space.derive(Capacity { capacity: 100 * GB, available: 85 * GB });
        // Others hold 5 of their 20.
        assert_eq!(usage.available, 70 * GB);
        let usage = space.derive(Capacity { capacity: 100 * GB, available: 60 * GB });
        assert_eq!(usage.available, 60 * GB);
        assert_eq!(usage.capacity, 80 * GB);
    }

    #[test]
    fn promises_and_the_spare_part_are_not_usable_but_writes_go_on_to_the_hard_limit() {
        let limits = SpaceLimits {
            min_free_fraction: 0.02,
            min_free_hard_fraction: 0.015,
            ..SpaceLimits::default()
        };
        let space = Space::new(limits);
        space.add_committed(50 * GB as i64);
        let usage = space.derive(Capacity { capacity: 100 * GB, available: 60 * GB });
        assert_eq!(usage.usable(), 8 * GB);
        assert!(!usage.is_full());
        let usage = space.derive(Capacity { capacity: 100 * GB, available: GB });
        assert!(usage.is_full());
        assert_eq!(usage.usable(), 0);
    }

    #[test]
    fn new_blocks_stop_before_writes_do_and_those_before_the_pipeline_fails() {
        let space = Space::new(SpaceLimits {
            min_free_fraction: 0.02,
            min_free_hard_fraction: 0.015,
            ..SpaceLimits::default()
        });
        space.add_open(1, 20 * GB as i64);
        let limits_reached = |megabytes: u64| {
            let usage = space.derive(Capacity { capacity: 10 * GB, available: megabytes << 20 });
            [usage.is_at_minimum(), usage.is_full(), usage.is_exhausted()]
        };
        assert_eq!(limits_reached(210), [false, false, false]);
        assert_eq!(limits_reached(200), [true, false, false]);
        assert_eq!(limits_reached(150), [true, true, false]);
        assert_eq!(limits_reached(110), [true, true, true]);
    }

    #[test]
    fn the_file_system_answers() {
        let fs = Host::default().capacity(Path::new("/")).unwrap();
        assert!(fs.capacity >= fs.available && fs.capacity > 0);
        assert!(Host::default().capacity(Path::new("/does/not/exist")).is_err());
    }
}
