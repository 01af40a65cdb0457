//! The settings of the archive.

use std::time::Duration;

use anyhow::ensure;
use hdds_types::{ReplicationConfig, ReplicationFactor};
use om_archive::{Keys, Policy};
use ozone_config::{Configuration, Unit};

const ENABLED: &str = "ozonide.om.archive.enabled";
const WINDOW: &str = "ozonide.om.archive.window";
const BLOCK_BYTES: usize = 8 << 20;

#[derive(Clone, Debug)]
pub(crate) struct ArchiveSettings {
    pub is_enabled: bool,
    /// RATIS/THREE, unless the cluster's default is RATIS/ONE. An erasure-coded container cannot be read before the OM is back.
    pub replication: ReplicationConfig,
    pub policy: Policy,
}

impl ArchiveSettings {
    pub fn read(
        conf: &Configuration,
        default_replication: ReplicationConfig,
    ) -> anyhow::Result<Self> {
        let is_enabled = conf.boolean(ENABLED, false)?;
        ensure!(
            !is_enabled
                || !conf.boolean("ozone.security.enabled", false)?
                || !conf.string(Keys::SETTING, "")?.trim().is_empty(),
            "{ENABLED} requires {} in a secure cluster, because om.db has secrets (docs/archive.md)",
            Keys::SETTING
        );
        let window = conf.duration(WINDOW, Duration::ZERO, Unit::Seconds)?;
        ensure!(
            window.is_zero() || conf.string(WINDOW, "")?.trim_end().ends_with(char::is_alphabetic),
            "{WINDOW} must have the unit s, m, h or d, such as 24h"
        );
        let check_interval = conf.duration(
            "ozonide.om.archive.check.interval",
            Duration::from_secs(60),
            Unit::Seconds,
        )?;
        let policy = Policy {
            window: if is_enabled { window } else { Duration::ZERO },
            log_bytes_min: conf.size("ozonide.om.archive.log.size", 64 << 20)?.max(16 << 10),
            bytes_per_second: conf.size("ozonide.om.archive.bandwidth", 32 << 20)?,
            block_bytes: BLOCK_BYTES,
            check_interval: check_interval
                .clamp(Duration::from_secs(1), Duration::from_secs(86_400)),
        };
        let factor = match default_replication.required_nodes() {
            1 => ReplicationFactor::One,
            _ => ReplicationFactor::Three,
        };
        Ok(Self { is_enabled, replication: ReplicationConfig::Ratis(factor), policy })
    }

    pub fn window_ms(&self) -> u64 {
        u64::try_from(self.policy.window.as_millis()).unwrap_or(u64::MAX)
    }
}
