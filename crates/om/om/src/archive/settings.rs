//! The settings of the archive.

use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use hdds_client::archive::Locations;
use hdds_client::scm::ScmClient;
use hdds_types::{ReplicationConfig, ReplicationFactor};
use om_archive::{Keys, Policy};
use ozone_config::{Configuration, Unit};
use ozone_daemon::properties;

use crate::ha::empty::has_containers;
use crate::{init, users};

const ENABLED: &str = "ozonide.om.archive.enabled";
const WINDOW: &str = "ozonide.om.archive.window";
/// The `VERSION` key of an OM that archives unless the setting says otherwise. Java Ozone ignores it.
pub(crate) const DEFAULT_MARK: &str = "ozonideArchivesByDefault";
const SCM_TIMEOUT: Duration = Duration::from_secs(5);
const BLOCK_BYTES: usize = 8 << 20;

#[derive(Clone, Debug)]
pub(crate) struct ArchiveSettings {
    pub is_enabled: bool,
    /// Whether the service archives by default, and the operator has not decided.
    pub is_default: bool,
    /// RATIS/THREE, unless the operator enables it where the default is RATIS/ONE. An erasure-coded container cannot be read before the OM is back.
    pub replication: ReplicationConfig,
    pub policy: Policy,
}

impl ArchiveSettings {
    /// `directory` is that of `om.db`.
    pub fn read(
        conf: &Configuration,
        directory: &Path,
        default_replication: ReplicationConfig,
    ) -> anyhow::Result<Self> {
        // A torn file is completed, and the settings are read again, before the database is opened.
        let version = properties::read_torn(&init::version_path(directory)).ok().flatten();
        let is_default =
            version.is_some_and(|pairs| pairs.contains_key(DEFAULT_MARK)) && !conf.is_set(ENABLED);
        let lacks_keys = conf.boolean("ozone.security.enabled", false)?
            && conf.string(Keys::SETTING, "")?.trim().is_empty();
        let is_enabled = if is_default { !lacks_keys } else { conf.boolean(ENABLED, false)? };
        ensure!(
            !is_enabled || !lacks_keys,
            "{ENABLED} requires {} in a secure cluster, because om.db has secrets (docs/recover/archive.md)",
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
        let factor = match default_replication.required_nodes() {
            1 if conf.is_set(ENABLED) => ReplicationFactor::One,
            _ => ReplicationFactor::Three,
        };
        let policy = Policy {
            optional_below: is_default.then(|| factor.count()),
            replicas: factor.count() as u32,
            window: if is_enabled { window } else { Duration::ZERO },
            log_bytes_min: conf.size("ozonide.om.archive.log.size", 64 << 20)?.max(16 << 10),
            bytes_per_second: conf.size("ozonide.om.archive.bandwidth", 32 << 20)?,
            block_bytes: BLOCK_BYTES,
            check_interval: check_interval
                .clamp(Duration::from_secs(1), Duration::from_secs(86_400)),
        };
        Ok(Self { is_enabled, is_default, replication: ReplicationConfig::Ratis(factor), policy })
    }

    pub fn window_ms(&self) -> u64 {
        u64::try_from(self.policy.window.as_millis()).unwrap_or(u64::MAX)
    }
}

/// Whether an OM that is being initialized gets [`DEFAULT_MARK`]: its service is new or has an archive, and SCM supports one.
pub(crate) async fn archives_by_default(conf: &Configuration, service: &str) -> bool {
    let asking = async {
        let scm = ScmClient::from_conf(conf, &users::process_user())?;
        let Some(locations) = Locations::query(&scm).await? else { return Ok(false) };
        let has_archive =
            locations.containers.iter().any(|it| it.service.as_deref() == Some(service));
        anyhow::Ok(has_archive || !has_containers(&scm, service).await?)
    };
    if conf.is_set(ENABLED) {
        return false;
    }
    let answer = tokio::time::timeout(SCM_TIMEOUT, Box::pin(asking)).await;
    answer.map_err(anyhow::Error::from).flatten().unwrap_or_else(|error| {
        tracing::warn!("failed to ask SCM whether the service is new; set {ENABLED} to get an archive: {error:#}");
        false
    })
}
