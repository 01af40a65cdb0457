//! Care for containers that nobody reads: they are read from time to time, and compared with their replicas when an operator
//! asks for it.

mod reconcile;
mod scan;

use std::time::Duration;

use ozone_config::{ConfigError, Configuration, Unit};
use ozone_metrics::{Counter, Records};

pub use reconcile::{Peer, reconcile, start_reconciliation};
pub use scan::{scan, start};

/// What operators set; see `hdds.container.scrub.*`.
#[derive(Clone, Debug)]
pub struct ScannerSettings {
    /// `hdds.container.scrub.enabled`, true.
    pub is_on: bool,
    /// `hdds.container.scrub.dev.data.scan.enabled`, true: read data.
    pub data: bool,
    /// `hdds.container.scrub.dev.metadata.scan.enabled`, true: look at what is written about them.
    pub metadata: bool,
    /// `hdds.container.scrub.data.scan.interval`, 7 d: between two looks at the same data.
    pub data_interval: Duration,
    /// `hdds.container.scrub.metadata.scan.interval`, 3 h.
    pub metadata_interval: Duration,
    /// `hdds.container.scrub.volume.bytes.per.second`, 5 MB: of each disk; 0 for no limit.
    pub bytes_per_second: u64,
    /// `hdds.container.scrub.on.demand.volume.bytes.per.second`, 5 MB: after a read that failed.
    pub asked_bytes_per_second: u64,
    /// `hdds.container.scrub.min.gap`, 15 min: after a read that failed, a container is not read again before.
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

/// What became of the data that was looked at.
#[derive(Default)]
pub struct ScannerMetrics {
    scanned: Counter,
    bytes: Counter,
    unhealthy: Counter,
    reconciled: Counter,
}

impl ScannerMetrics {
    /// Adds them to a page of metrics.
    pub fn collect(&self, records: &mut Records) {
        let mut record = records.record("ContainerDataScannerMetrics");
        record.counter("NumContainersScanned", self.scanned.get());
        record.counter("NumBytesScanned", self.bytes.get());
        record.counter("NumUnHealthyContainers", self.unhealthy.get());
        record.counter("NumContainersReconciled", self.reconciled.get());
    }
}
