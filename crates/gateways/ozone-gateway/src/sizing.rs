//! The sizes of the gateways' memory budgets: their settings, and defaults that fit the machine or container.

use ozone_config::{ConfigError, Configuration};

/// The smallest default. It holds a stripe of the widest erasure code.
const DEFAULT_BYTES_MIN: u64 = 16 << 20;

/// The setting for the memory budget of one kind of gateway.
#[derive(Clone, Copy, Debug)]
pub struct BudgetSetting {
    /// The configuration key of the setting.
    pub key: &'static str,
    bytes_min: u64,
    default_bytes_max: u64,
}

/// What the budgets of all gateways in this process may take by default. The rest of the memory is for connections, for buffers
/// that wait for reuse, and for the other daemons of the process or machine.
pub fn process_budget_bytes() -> u64 {
    ozone_daemon::memory::limit().map_or(u64::MAX, |all| all / 4)
}

impl BudgetSetting {
    /// The budget of the S3 gateway, which also covers XML and JSON bodies.
    pub const S3: Self =
        Self { key: "ozonide.s3.memory.max", bytes_min: 32 << 20, default_bytes_max: 4 << 30 };
    /// The budget of each gateway for `hdfs://` or WebHDFS.
    pub const HDFS: Self =
        Self { key: "ozonide.hdfs.memory.max", bytes_min: 16 << 20, default_bytes_max: 4 << 30 };
    /// The budget of the NBD server. It may be 0, because connections make progress without a share.
    pub const NBD: Self =
        Self { key: "ozonide.nbd.memory.max", bytes_min: 0, default_bytes_max: 1 << 30 };
    /// The budget of the console.
    pub const CONSOLE: Self =
        Self { key: "ozonide.recon.memory.max", bytes_min: 16 << 20, default_bytes_max: 2 << 30 };

    /// The default of a gateway that may take `available_bytes`.
    pub fn default_within(self, available_bytes: u64) -> u64 {
        available_bytes.clamp(self.bytes_min.max(DEFAULT_BYTES_MIN), self.default_bytes_max)
    }

    /// The budget in bytes. The default is for the only gateway of a process; a process with several sets their keys.
    ///
    /// # Errors
    /// The value is malformed or too small.
    pub fn read(self, conf: &Configuration) -> Result<u64, ConfigError> {
        let bytes = conf.size(self.key, self.default_within(process_budget_bytes()))?;
        if bytes < self.bytes_min {
            let accepted = format!("{}MB or more", self.bytes_min >> 20);
            return Err(conf.malformed(self.key, &format!("{bytes}B"), &accepted));
        }
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_follows_the_memory_between_its_bounds() {
        let defaults =
            [0, 128 << 20, u64::MAX].map(|bytes| BudgetSetting::S3.default_within(bytes));
        assert_eq!(defaults, [32 << 20, 128 << 20, 4 << 30]);
    }

    #[test]
    fn a_setting_replaces_the_default_unless_it_is_too_small() {
        let read = |value: &str| {
            let mut conf = Configuration::default();
            conf.set(BudgetSetting::S3.key, value);
            BudgetSetting::S3.read(&conf).map_err(|error| error.to_string())
        };
        assert_eq!(read("1TB"), Ok(1 << 40));
        assert!(read("1MB").unwrap_err().contains("32MB or more"));
    }
}
