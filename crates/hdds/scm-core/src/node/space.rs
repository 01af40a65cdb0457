//! What fits on a datanode. Every decision of SCM about free space is made here.
//!
//! Ozonide's datanodes count space by what is written, so they take containers until they are full. Java datanodes and earlier
//! releases reserve the full size of each open container, and reject one for which they lack it.

use hdds_proto::hdds::{MetadataStorageReportProto, StorageReportProto};
use hdds_types::space;

use super::Node;
use crate::{Millis, Rules};

/// A datanode with more than this many steps of free space ([`space::step_bytes`]) is not about to be full.
const AMPLE_STEPS: u64 = 3;

impl Node {
    /// Whether every data volume has failed or is down to its minimum of free space.
    pub fn is_full(&self) -> bool {
        let is_full = |volume: &StorageReportProto| {
            volume.failed() || volume.remaining() <= volume.free_space_to_spare()
        };
        !self.storage.is_empty() && self.storage.iter().all(is_full)
    }

    /// Whether the datanode would create a container for its first write.
    pub(crate) fn can_create_container(&self, rules: &Rules) -> bool {
        match self.has_thin_containers {
            true => !self.storage.is_empty() && !self.is_full(),
            false => self.largest_free_bytes() > rules.container_bytes,
        }
    }

    /// Whether the datanode has space for another container, besides those that it has not
    /// reported yet (`PendingContainerTracker`).
    pub(crate) fn has_space_for_container(&self, rules: &Rules, now: Millis) -> bool {
        if self.has_thin_containers {
            return self.can_create_container(rules);
        }
        let forget_before = now.saturating_sub(rules.pending_container_ms);
        let pending = self.pending.values().filter(|since| **since >= forget_before).count();
        let slots = |volume| usable_bytes(volume) / rules.container_bytes.max(1);
        self.storage.iter().map(slots).sum::<u64>() > pending as u64
    }

    /// Whether the datanode can import replicas of `bytes` in all. A Java datanode stores the
    /// archive of a replica before it unpacks it.
    pub(crate) fn has_space_for_replicas(&self, bytes: u64) -> bool {
        let copies = if self.has_thin_containers { 1 } else { 2 };
        self.largest_free_bytes() > bytes.saturating_mul(copies)
    }

    /// Whether the datanode has space for a container and for a Raft log
    /// (`SCMCommonPlacementPolicy.hasEnoughSpace`).
    pub(crate) fn has_space_for_pipeline(&self, rules: &Rules) -> bool {
        let fits_log = |volume: &MetadataStorageReportProto| {
            let default = match self.has_thin_containers {
                true => space::log_free_bytes_min(volume.capacity()),
                false => space::LOG_FREE_BYTES,
            };
            !volume.failed()
                && volume.remaining() > rules.metadata_free_bytes_min.unwrap_or(default)
        };
        self.can_create_container(rules) && self.metadata_storage.iter().any(fits_log)
    }

    /// Whether the datanode's disks allow another pipeline: they have free space, and its Raft logs
    /// are not too slow.
    pub fn has_disks_for_pipeline(&self, rules: &Rules) -> bool {
        self.has_space_for_pipeline(rules) && self.log_delay() < rules.log_delay_max_ms
    }

    /// Whether the datanode is not about to be full, even if its last report is outdated.
    pub(crate) fn has_ample_space(&self, rules: &Rules) -> bool {
        let step = match self.has_thin_containers {
            true => space::step_bytes(self.used_and_capacity().1, rules.container_bytes),
            false => rules.container_bytes,
        };
        self.usable_bytes() > AMPLE_STEPS.saturating_mul(step)
    }

    /// Returns the usable free space of all the datanode's data volumes, in bytes.
    pub fn usable_bytes(&self) -> u64 {
        self.storage.iter().map(usable_bytes).sum()
    }

    /// Returns the largest usable free space on any one of the datanode's data volumes, in bytes.
    pub fn largest_free_bytes(&self) -> u64 {
        self.storage.iter().map(usable_bytes).max().unwrap_or(0)
    }

    /// Returns the used bytes and the total capacity of the datanode's data volumes.
    pub fn used_and_capacity(&self) -> (u64, u64) {
        let capacity: u64 = self.storage.iter().filter_map(|volume| volume.capacity).sum();
        let remaining: u64 = self.storage.iter().filter_map(|volume| volume.remaining).sum();
        (capacity.saturating_sub(remaining), capacity)
    }

    /// Returns the utilization of the datanode's data volumes, in thousandths.
    pub fn fullness(&self) -> u64 {
        let (used, capacity) = self.used_and_capacity();
        used.saturating_mul(1000).checked_div(capacity).unwrap_or(1000)
    }
}

/// Returns a data volume's free bytes minus its committed space and its minimum; 0 if it has failed.
fn usable_bytes(volume: &StorageReportProto) -> u64 {
    if volume.failed() {
        return 0;
    }
    volume
        .remaining()
        .saturating_sub(volume.committed().saturating_add(volume.free_space_to_spare()))
}
