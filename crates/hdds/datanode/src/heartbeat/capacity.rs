//! Detects changes of the disks on which SCM decides about pipelines and containers, so that they are reported at
//! once. The periodic node report would leave a cluster without a pipeline for a minute after space was freed.

use hdds_proto::hdds::{MetadataStorageReportProto, NodeReportProto, StorageReportProto};

use crate::stalled_disks::LASTING;

/// Free space beyond this many containers on one volume makes no difference to SCM.
const CONTAINERS_MAX: u64 = 16;

/// The thresholds that SCM applies to a node report.
#[derive(Clone, Copy)]
pub struct Thresholds {
    /// The size of a container in bytes (`ozone.scm.container.size`).
    pub container_bytes: u64,
    /// The free bytes that a Raft log directory needs for a new pipeline
    /// (`ozone.scm.datanode.ratis.volume.free-space.min`).
    pub log_free_bytes_min: u64,
    /// The write delay, in milliseconds, from which a Raft log directory gets no new pipeline.
    pub log_delay_max_ms: u64,
}

/// A node report, reduced to what these thresholds distinguish.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// For each data volume, the new containers that fit; `None` if it has failed or is below its minimum of free space.
    volumes: Vec<Option<u64>>,
    /// For each directory of Raft logs, whether it can take a pipeline.
    logs: Vec<bool>,
    /// The number of those directories whose writes have stalled.
    stalled_logs: usize,
}

impl Capacity {
    /// The capacity that SCM derives from `report`.
    pub fn of(report: &NodeReportProto, thresholds: Thresholds) -> Self {
        let containers = |volume: &StorageReportProto| {
            let free = volume.remaining().saturating_sub(volume.free_space_to_spare());
            let usable = free.saturating_sub(volume.committed());
            let count = usable.saturating_sub(1) / thresholds.container_bytes.max(1);
            (!volume.failed() && free > 0).then_some(count.min(CONTAINERS_MAX))
        };
        let takes_pipeline = |log: &MetadataStorageReportProto| {
            !log.failed()
                && log.remaining() > thresholds.log_free_bytes_min
                && log.delay() < thresholds.log_delay_max_ms
        };
        Self {
            volumes: report.storage_report.iter().map(containers).collect(),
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
        let thresholds =
            Thresholds { container_bytes: 100, log_free_bytes_min: 10, log_delay_max_ms: 1_000 };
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
