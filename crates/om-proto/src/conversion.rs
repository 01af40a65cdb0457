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
    /// Keys and noncurrent versions.
    pub keys: u64,
    /// Without replicas or parity.
    pub bytes: u64,
}

impl Count {
    /// So many keys with so many bytes in all.
    pub fn new(keys: u64, bytes: u64) -> Self {
        Self { keys, bytes }
    }

    /// The sum of both.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self::new(self.keys.saturating_add(other.keys), self.bytes.saturating_add(other.bytes))
    }
}

/// What is to be converted, and how far that is. An unknown field makes it unreadable: it could be a condition.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Job {
    /// The target, such as `EC/rs-3-2-1024k`.
    pub replication: String,
    /// What the names of the keys begin with.
    pub prefix: String,
    /// Bytes per second; 0 leaves the limit to the Ozone Manager.
    pub bandwidth: u64,
    /// In milliseconds since 1970, and unique in its bucket. 0 if the Ozone Manager does not know conversions.
    pub started: u64,
    /// In milliseconds since 1970.
    pub finished: Option<u64>,
    /// What has got the new replication config.
    pub converted: Count,
    /// That and what remains; `None` until the keys are counted.
    pub total: Option<Count>,
    /// Why the job waits, or why a finished one has left keys out.
    pub error: Option<String>,
}

impl Job {
    /// A job as a client submits it.
    pub fn new(replication: ReplicationConfig, prefix: String, bandwidth: u64) -> Self {
        Self { replication: replication.to_string(), prefix, bandwidth, ..Self::default() }
    }

    /// From the value of [`PROPERTY`].
    pub fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// The value of [`PROPERTY`].
    pub fn to_text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// [`Self::replication`], if that names a replication config.
    pub fn target(&self) -> Option<ReplicationConfig> {
        let (kind, text) = self.replication.split_once('/')?;
        ReplicationConfig::parse(kind, text).ok()
    }
}
