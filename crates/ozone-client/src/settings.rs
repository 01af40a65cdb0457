//! Settings of the client.

use std::time::Duration;

use hadoop_kms::{KmsAddress, KmsSettings};
use hdds_client::BlockSettings;
use hdds_types::ReplicationConfig;
use ozone_config::{ConfigError, Configuration, Unit};

use crate::replication;

/// Everything a client reads from the configuration.
#[derive(Clone, Debug)]
pub struct ClientSettings {
    /// The retry and timeout settings for calls to the Ozone Managers.
    pub failover: FailoverSettings,
    /// The settings for reading and writing blocks on datanodes.
    pub blocks: BlockSettings,
    /// Items asked for per page of a listing (`ozone.client.list.cache`, 1000).
    pub list_page: u32,
    /// Ask for datanodes sorted by distance (`ozone.network.topology.aware.read`, true).
    pub topology_aware_read: bool,
    /// `ozone.replication.type` and `ozone.replication`, if the type is set; else the bucket or the
    /// server decides.
    pub replication: Option<ReplicationConfig>,
    /// How often in a row a key write moves to a new block after failures (`ozone.client.max.retries`, 5).
    pub write_retries_max: u32,
    /// The pause before a write is retried on a new block (`ozone.client.retry.interval`, default
    /// 0).
    pub write_retry_interval: Duration,
    /// How many times a failed read refetches the key's block locations
    /// (`ozone.client.read.max.retries`, default 3).
    pub read_retries_max: u32,
    /// The pause before a failed read is retried (`ozone.client.read.retry.interval`, default 1 s).
    pub read_retry_interval: Duration,
    /// The KMS URI to use if the Ozone Manager reports none (`hadoop.security.key.provider.path`).
    pub key_provider: Option<String>,
    /// The settings of the KMS client.
    pub kms: KmsSettings,
}

/// How the client looks for the leader.
#[derive(Clone, Debug)]
pub struct FailoverSettings {
    /// The maximum number of retries of one call (`ozone.client.failover.max.attempts`, default
    /// 500).
    pub attempts_max: u32,
    /// The longest wait between retries (`ozone.client.wait.between.retries.millis`, default 2000
    /// ms).
    pub wait: Duration,
    /// The timeout of one call (`ozone.om.client.rpc.timeout`, default 15 min).
    pub call_timeout: Duration,
}

impl Default for FailoverSettings {
    fn default() -> Self {
        Self {
            attempts_max: 500,
            wait: Duration::from_secs(2),
            call_timeout: Duration::from_secs(15 * 60),
        }
    }
}

impl FailoverSettings {
    fn load(conf: &Configuration) -> Result<Self, ConfigError> {
        let defaults = Self::default();
        Ok(Self {
            attempts_max: conf
                .integer("ozone.client.failover.max.attempts", defaults.attempts_max)?,
            wait: conf.duration(
                "ozone.client.wait.between.retries.millis",
                defaults.wait,
                Unit::Milliseconds,
            )?,
            call_timeout: conf.duration(
                "ozone.om.client.rpc.timeout",
                defaults.call_timeout,
                Unit::Milliseconds,
            )?,
        })
    }
}

impl ClientSettings {
    /// Reads the client settings from the configuration.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn load(conf: &Configuration) -> Result<Self, ConfigError> {
        let second = Duration::from_secs(1);
        Ok(Self {
            failover: FailoverSettings::load(conf)?,
            blocks: BlockSettings::load(conf)?,
            list_page: conf.integer("ozone.client.list.cache", 1000_u32)?.max(1),
            topology_aware_read: conf.boolean("ozone.network.topology.aware.read", true)?,
            replication: replication::from_configuration(conf)?,
            write_retries_max: conf.integer("ozone.client.max.retries", 5)?,
            write_retry_interval: conf.duration(
                "ozone.client.retry.interval",
                Duration::ZERO,
                Unit::Milliseconds,
            )?,
            read_retries_max: conf.integer("ozone.client.read.max.retries", 3)?,
            read_retry_interval: conf.duration(
                "ozone.client.read.retry.interval",
                second,
                Unit::Seconds,
            )?,
            key_provider: KmsAddress::configured(conf)?,
            kms: KmsSettings::load(conf)?,
        })
    }
}
