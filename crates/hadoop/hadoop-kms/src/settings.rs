//! KMS client settings, read from Hadoop's configuration keys.

use std::time::Duration;

use ozone_config::{ConfigError, Configuration, Unit};

/// Timeouts, failover and data key cache settings of the KMS client.
#[derive(Clone, PartialEq, Debug)]
pub struct KmsSettings {
    /// Timeout for connecting and for a complete response (`hadoop.security.kms.client.timeout`,
    /// default 60 s).
    pub timeout: Duration,
    /// Maximum number of failovers from an unreachable server to the next
    /// (`hadoop.security.kms.client.failover.max.retries`, default: the number of servers).
    pub retries_max: Option<u32>,
    /// Initial backoff after all servers have been tried
    /// (`hadoop.security.kms.client.failover.sleep.base.millis`, default 100 ms).
    pub wait_first: Duration,
    /// Maximum backoff between retries (`hadoop.security.kms.client.failover.sleep.max.millis`,
    /// default 2 s).
    pub wait_max: Duration,
    /// Number of data keys cached per bucket encryption key
    /// (`hadoop.security.kms.client.encrypted.key.cache.size`, default 500).
    pub ready_max: usize,
    /// Fraction of the cache size below which the cache is refilled
    /// (`hadoop.security.kms.client.encrypted.key.cache.low-watermark`, default 0.3).
    pub low_watermark: f64,
    /// Cached data keys are dropped after being unused for this long
    /// (`hadoop.security.kms.client.encrypted.key.cache.expiry`, default 12 h).
    pub expiry: Duration,
    /// Maximum number of concurrent background refills
    /// (`hadoop.security.kms.client.encrypted.key.cache.num.refill.threads`, default 2).
    pub refills_max: usize,
}

impl Default for KmsSettings {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(60),
            retries_max: None,
            wait_first: Duration::from_millis(100),
            wait_max: Duration::from_secs(2),
            ready_max: 500,
            low_watermark: 0.3,
            expiry: Duration::from_secs(12 * 3600),
            refills_max: 2,
        }
    }
}

impl KmsSettings {
    /// Reads the KMS client settings from the configuration.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn load(conf: &Configuration) -> Result<Self, ConfigError> {
        let defaults = Self::default();
        let key = |name: &str| format!("hadoop.security.kms.client.{name}");
        let retries = key("failover.max.retries");
        let watermark = key("encrypted.key.cache.low-watermark");
        let low_watermark = conf.typed(
            &watermark,
            defaults.low_watermark,
            "a fraction greater than 0 and at most 1",
            // Java's own default is written 0.3f.
            |text| {
                let part: f64 = text.trim_end_matches(['f', 'F']).parse().ok()?;
                (part > 0.0 && part <= 1.0).then_some(part)
            },
        )?;
        let milliseconds =
            |name: &str, default| conf.duration(&key(name), default, Unit::Milliseconds);
        Ok(Self {
            timeout: conf.duration(&key("timeout"), defaults.timeout, Unit::Seconds)?,
            retries_max: match conf.get(&retries)?.filter(|text| !text.trim().is_empty()) {
                Some(_) => Some(conf.integer(&retries, 0_u32)?),
                None => None,
            },
            wait_first: milliseconds("failover.sleep.base.millis", defaults.wait_first)?,
            wait_max: milliseconds("failover.sleep.max.millis", defaults.wait_max)?,
            ready_max: conf.integer(&key("encrypted.key.cache.size"), defaults.ready_max)?.max(1),
            low_watermark,
            expiry: milliseconds("encrypted.key.cache.expiry", defaults.expiry)?,
            refills_max: conf
                .integer(&key("encrypted.key.cache.num.refill.threads"), defaults.refills_max)?
                .max(1),
        })
    }

    /// Returns the low watermark as a number of data keys. A fetch into an empty queue also
    /// requests this many.
    pub(crate) fn low(&self) -> usize {
        // The casts are safe: the result is a non-negative fraction of a small number.
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            clippy::cast_precision_loss
        )]
        let low = (self.ready_max as f64 * self.low_watermark) as usize;
        low.clamp(1, self.ready_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_hadoop_writes_them() {
        assert_eq!(KmsSettings::load(&Configuration::default()).unwrap(), KmsSettings::default());
        assert_eq!(KmsSettings::default().low(), 150);
        let mut conf = Configuration::default();
        for (name, value) in [
            ("timeout", "7"),
            ("failover.max.retries", "3"),
            ("encrypted.key.cache.size", "10"),
            ("encrypted.key.cache.low-watermark", "0.5f"),
            ("encrypted.key.cache.expiry", "43200000"),
        ] {
            conf.set(format!("hadoop.security.kms.client.{name}"), value);
        }
        let settings = KmsSettings::load(&conf).unwrap();
        assert_eq!(settings.timeout, Duration::from_secs(7));
        assert_eq!(settings.retries_max, Some(3));
        assert_eq!(settings.low(), 5);
        assert_eq!(settings.expiry, Duration::from_secs(12 * 3600));
        conf.set("hadoop.security.kms.client.encrypted.key.cache.low-watermark", "2");
        let error = KmsSettings::load(&conf).unwrap_err().to_string();
        assert!(error.contains("low-watermark"), "{error}");
    }
}
