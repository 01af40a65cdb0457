//! The settings of the archive.

use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use hdds_client::archive::Locations;
use hdds_client::scm::ScmClient;
use hdds_types::{ReplicationConfig, ReplicationFactor};
use om_archive::{Keys, Policy};
use ozone_config::{Configuration, Unit};
use ozone_daemon::master_keys::MasterKeys;
use ozone_daemon::properties;

use crate::ha::empty::has_containers;
use crate::{init, users};

pub(super) const ENABLED: &str = "ozonide.om.archive.enabled";
const RETENTION: &str = "ozonide.recovery.retention";
/// The former name of [`RETENTION`], which applies only where an archive is wanted.
const WINDOW: &str = "ozonide.om.archive.window";
/// The `VERSION` key of an OM that archives unless the setting says otherwise. Java Ozone ignores it.
pub(crate) const DEFAULT_MARK: &str = "ozonideArchivesByDefault";
const SCM_TIMEOUT: Duration = Duration::from_secs(5);
const BLOCK_BYTES: usize = 8 << 20;

#[derive(Clone, Debug)]
pub(crate) struct ArchiveSettings {
    pub is_enabled: bool,
    /// Whether the operator has set [`ENABLED`].
    pub is_decided: bool,
    /// Whether the cluster is secure, and has no key for the archive.
    pub lacks_keys: bool,
    /// Whether the operator has chosen a single replica for keys too.
    pub is_unreplicated: bool,
    /// Whether a retention time is set, under either name.
    pub has_retention: bool,
    /// The replication config of the archive: RATIS/THREE, or RATIS/ONE if the operator enables the archive where that is the default. It is
    /// never erasure coding, because an erasure-coded container cannot be read before the OM is back.
    pub replication: ReplicationConfig,
    pub policy: Policy,
}

impl ArchiveSettings {
    /// Reads the settings. `directory` contains `om.db`.
    pub fn read(
        conf: &Configuration,
        directory: &Path,
        default_replication: ReplicationConfig,
    ) -> anyhow::Result<Self> {
        // A torn VERSION file does no harm here: it is completed, and the settings are read again, before the database is opened.
        let version = properties::read_torn(&init::version_path(directory)).ok().flatten();
        let is_default =
            version.is_some_and(|pairs| pairs.contains_key(DEFAULT_MARK)) && !conf.is_set(ENABLED);
        let lacks_keys = conf.boolean("ozone.security.enabled", false)?
            && conf.string(Keys::SETTING, "")?.trim().is_empty()
            && derived_keys(conf)?.is_empty();
        let is_enabled = if is_default { !lacks_keys } else { conf.boolean(ENABLED, false)? };
        ensure!(
            !is_enabled || !lacks_keys,
            "{ENABLED} requires {} in a secure cluster, because om.db has secrets (docs/recover/archive.md)",
            Keys::SETTING
        );
        let key = if conf.is_set(RETENTION) { RETENTION } else { WINDOW };
        let window = conf.duration(key, Duration::ZERO, Unit::Seconds)?;
        ensure!(
            window.is_zero() || conf.string(key, "")?.trim_end().ends_with(char::is_alphabetic),
            "{key} must have the unit s, m, h or d, such as 24h"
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
            window: if is_enabled || is_default || key == RETENTION {
                window
            } else {
                Duration::ZERO
            },
            log_bytes_min: conf.size("ozonide.om.archive.log.size", 64 << 20)?.max(16 << 10),
            bytes_per_second: conf.size("ozonide.om.archive.bandwidth", 32 << 20)?,
            block_bytes: BLOCK_BYTES,
            check_interval: check_interval
                .clamp(Duration::from_secs(1), Duration::from_secs(86_400)),
        };
        Ok(Self {
            is_enabled,
            is_decided: conf.is_set(ENABLED),
            lacks_keys,
            is_unreplicated: default_replication.required_nodes() == 1,
            has_retention: !window.is_zero(),
            replication: ReplicationConfig::Ratis(factor),
            policy,
        })
    }

    pub fn window_ms(&self) -> u64 {
        u64::try_from(self.policy.window.as_millis()).unwrap_or(u64::MAX)
    }
}

/// The keys of the key file, and those that follow from the cluster keys.
pub(super) fn keys(conf: &Configuration) -> anyhow::Result<Keys> {
    Ok(Keys::new(MasterKeys::load(conf, Keys::SETTING)?, derived_keys(conf)?))
}

fn derived_keys(conf: &Configuration) -> anyhow::Result<Vec<(String, [u8; 32])>> {
    let of_cluster = hadoop_auth::keys::Keys::of_conf(conf)?;
    Ok(of_cluster.map(|keys| keys.derive("archive")).unwrap_or_default())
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
