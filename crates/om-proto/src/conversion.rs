//! The conversion of a bucket's keys to another replication config, as the bucket's property [`PROPERTY`] holds it.
//!
//! A client starts a job by setting the property, and cancels it with an empty value. The Ozone Manager adds the progress.

use hdds_types::ReplicationConfig;
use serde::{Deserialize, Serialize};

/// The property of a bucket that holds its latest [`Job`], as JSON.
pub const PROPERTY: &str = "Conversion-Job";

/// A number of keys and their size.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Count {
    /// The number of keys and noncurrent versions.
    pub keys: u64,
    /// The size of the keys in bytes, without replicas or parity.
    pub bytes: u64,
}

impl Count {
    /// A count of `keys` keys with a total size of `bytes`.
    pub fn new(keys: u64, bytes: u64) -> Self {
        Self { keys, bytes }
    }

    /// Adds two counts, saturating on overflow.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self::new(self.keys.saturating_add(other.keys), self.bytes.saturating_add(other.bytes))
    }
}

/// A conversion job and its progress. An unknown field fails parsing, because it could restrict
/// which keys are converted.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Job {
    /// The target replication config, such as `EC/rs-3-2-1024k`.
    pub replication: String,
    /// Only keys whose names have this prefix are converted.
    pub prefix: String,
    /// The bandwidth limit in bytes per second; 0 leaves the limit to the Ozone Manager.
    pub bandwidth: u64,
    /// The start time in milliseconds since 1970, unique within the bucket. It is 0 if the Ozone
    /// Manager does not support conversions.
    pub started: u64,
    /// The finish time in milliseconds since 1970; `None` while the job runs.
    pub finished: Option<u64>,
    /// The keys that have been converted so far.
    pub converted: Count,
    /// The converted and remaining keys together; `None` until the keys are counted.
    pub total: Option<Count>,
    /// Why the job waits, or why a finished one has left keys out.
    pub error: Option<String>,
}

impl Job {
    /// A job as a client submits it.
    pub fn new(replication: ReplicationConfig, prefix: String, bandwidth: u64) -> Self {
        Self { replication: replication.to_string(), prefix, bandwidth, ..Self::default() }
    }

    /// Parses the JSON value of [`PROPERTY`].
    pub fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// Serializes the job as the JSON value of [`PROPERTY`].
    pub fn to_text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Parses [`Self::replication`]; `None` if it is not a valid replication config.
    pub fn target(&self) -> Option<ReplicationConfig> {
        let (kind, text) = self.replication.split_once('/')?;
        ReplicationConfig::parse(kind, text).ok()
    }
}
