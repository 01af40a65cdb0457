//! The scanner, which periodically verifies replicas, and reconciliation, which repairs them from
//! their peers on an operator's request.

mod reconcile;
mod scan;

use std::time::Duration;

use ozone_config::{ConfigError, Configuration, Unit};
use ozone_metrics::{Counter, Records};

pub use reconcile::{Peer, reconcile, start_reconciliation};
pub use scan::{scan, start};

/// The scanner's settings, from `hdds.container.scrub.*`.
#[derive(Clone, Debug)]
pub struct ScannerSettings {
    /// `hdds.container.scrub.enabled`, true.
    pub is_on: bool,
    /// `hdds.container.scrub.dev.data.scan.enabled`, true: whether block data is scanned.
    pub data: bool,
    /// `hdds.container.scrub.dev.metadata.scan.enabled`, true: whether container metadata is
    /// scanned.
    pub metadata: bool,
    /// `hdds.container.scrub.data.scan.interval`, 7 d: the time between two data scans of a
    /// replica.
    pub data_interval: Duration,
    /// `hdds.container.scrub.metadata.scan.interval`, 3 h.
    pub metadata_interval: Duration,
    /// `hdds.container.scrub.volume.bytes.per.second`, 5 MB: the scan bandwidth per volume; 0 for
    /// no limit.
    pub bytes_per_second: u64,
    /// `hdds.container.scrub.on.demand.volume.bytes.per.second`, 5 MB: the bandwidth of on-demand
    /// scans, as after a failed read.
    pub asked_bytes_per_second: u64,
    /// `hdds.container.scrub.min.gap`, 15 min: the minimum time since a replica's last scan before
    /// a failed read triggers another.
    pub gap: Duration,
}

impl ScannerSettings {
    /// Reads the keys named above.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn load(conf: &Configuration) -> Result<Self, ConfigError> {
        const MINUTE: Duration = Duration::from_secs(60);
        let time = |key, default| conf.duration(key, default, Unit::Milliseconds);
        Ok(Self {
            is_on: conf.boolean("hdds.container.scrub.enabled", true)?,
            data: conf.boolean("hdds.container.scrub.dev.data.scan.enabled", true)?,
            metadata: conf.boolean("hdds.container.scrub.dev.metadata.scan.enabled", true)?,
            data_interval: time("hdds.container.scrub.data.scan.interval", MINUTE * 60 * 24 * 7)?,
            metadata_interval: time("hdds.container.scrub.metadata.scan.interval", MINUTE * 180)?,
            bytes_per_second: conf.size("hdds.container.scrub.volume.bytes.per.second", 5 << 20)?,
            asked_bytes_per_second: conf
                .size("hdds.container.scrub.on.demand.volume.bytes.per.second", 5 << 20)?,
            gap: time("hdds.container.scrub.min.gap", MINUTE * 15)?,
        })
    }
}

/// Counters of scanned, corrupt and reconciled replicas.
#[derive(Default)]
pub struct ScannerMetrics {
    scanned: Counter,
    bytes: Counter,
    unhealthy: Counter,
    reconciled: Counter,
}

impl ScannerMetrics {
    /// Adds the scanner's counters to the metrics.
    pub fn collect(&self, records: &mut Records) {
        let mut record = records.record("ContainerDataScannerMetrics");
        record.counter("NumContainersScanned", self.scanned.get());
        record.counter("NumBytesScanned", self.bytes.get());
        record.counter("NumUnHealthyContainers", self.unhealthy.get());
        record.counter("NumContainersReconciled", self.reconciled.get());
    }
}
