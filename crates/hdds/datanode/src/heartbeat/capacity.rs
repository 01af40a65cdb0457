//! Detects changes of the disks on which SCM decides about pipelines and containers, so that they are reported at
//! once. The periodic node report would leave a cluster without a pipeline for a minute after space was freed.

use hdds_proto::hdds::{MetadataStorageReportProto, NodeReportProto, StorageReportProto};
use hdds_types::space;

use crate::stalled_disks::LASTING;

/// The thresholds that SCM applies to a node report.
#[derive(Clone, Copy)]
pub struct Thresholds {
    /// The size of a container in bytes (`ozone.scm.container.size`).
    pub container_bytes: u64,
    /// The free bytes that a Raft log directory needs for a new pipeline
    /// (`ozone.scm.datanode.ratis.volume.free-space.min`), if that is set.
    pub log_free_bytes_min: Option<u64>,
    /// The write delay, in milliseconds, from which a Raft log directory gets no new pipeline.
    pub log_delay_max_ms: u64,
}

/// A node report, reduced to what these thresholds distinguish.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// For each data volume, its usable space in steps and, for Java's SCM, in whole containers; `None` if it has failed or is
    /// below its minimum of free space.
    volumes: Vec<Option<[u64; 2]>>,
    /// For each directory of Raft logs, whether it can take a pipeline.
    logs: Vec<bool>,
    /// The number of those directories whose writes have stalled.
    stalled_logs: usize,
}

impl Capacity {
    /// The capacity that SCM derives from `report`.
    pub fn of(report: &NodeReportProto, thresholds: Thresholds) -> Self {
        let usable_space = |volume: &StorageReportProto| {
            let free = volume.remaining().saturating_sub(volume.free_space_to_spare());
            let usable = free.saturating_sub(volume.committed());
            let count = |unit: u64| (usable.saturating_sub(1) / unit.max(1)).min(space::STEPS_MAX);
            let step = space::step_bytes(volume.capacity(), thresholds.container_bytes);
            (!volume.failed() && free > 0).then(|| [step, thresholds.container_bytes].map(count))
        };
        let takes_pipeline = |log: &MetadataStorageReportProto| {
            let by_capacity = space::log_free_bytes_min(log.capacity());
            !log.failed()
                && log.remaining() > thresholds.log_free_bytes_min.unwrap_or(by_capacity)
                && log.delay() < thresholds.log_delay_max_ms
        };
        Self {
            volumes: report.storage_report.iter().map(usable_space).collect(),
            logs: report.metadata_storage_report.iter().map(takes_pipeline).collect(),
            stalled_logs: report
                .metadata_storage_report
                .iter()
                .filter(|log| u128::from(log.delay()) >= LASTING.as_millis())
                .count(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn capacity(remaining: u64, log_remaining: u64) -> Capacity {
        let volume = StorageReportProto {
            capacity: Some(10_000),
            remaining: Some(remaining),
            free_space_to_spare: Some(50),
            committed: Some(20),
            ..Default::default()
        };
        let log =
            MetadataStorageReportProto { remaining: Some(log_remaining), ..Default::default() };
        let report = NodeReportProto {
            storage_report: vec![volume],
            metadata_storage_report: vec![log],
            ..Default::default()
        };
        let thresholds = Thresholds {
            container_bytes: 100,
            log_free_bytes_min: Some(10),
            log_delay_max_ms: 1_000,
        };
        Capacity::of(&report, thresholds)
    }

    #[test]
    fn capacity_changes_exactly_where_a_threshold_of_scm_is_crossed() {
        assert_ne!(capacity(50, 99), capacity(51, 99), "open containers take blocks again");
        assert_eq!(capacity(51, 99), capacity(170, 99));
        assert_ne!(capacity(170, 99), capacity(171, 99), "a new container fits");
        assert_ne!(capacity(500, 10), capacity(500, 11), "a Raft log fits");
        assert_eq!(capacity(5_000, 11), capacity(9_000, 99));
    }
}
