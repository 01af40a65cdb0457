//! `/health/diagnosis`: what a daemon finds wrong, and since when, for `ozone admin status`.
//!
//! ```text
//!  the daemon's state, every 5 s ───────────────┐
//!  write tests and connection tests, every 30 s ┴─► first seen ─► Diagnosis
//! ```
//! A request repeats both. It names directories and hosts, so it needs authentication, unlike `/health/ready`.

mod archive;
mod checks;
mod monitor;
#[cfg(test)]
mod tests;

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use archive::{ArchiveState, NoArchive};
pub use checks::Check;
pub use monitor::{Observation, routes};
pub use ozone_daemon::release::Release;

use crate::PageClient;

const PATH: &str = "/health/diagnosis";
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// What is wrong, and what the object of such a [`Finding`] is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[non_exhaustive]
pub enum Kind {
    /// The daemon is not ready.
    NotReady,
    /// SCM is in safe mode.
    SafeMode,
    /// An upgrade waits for its finalization.
    NotFinalized,
    /// The write test failed in a directory.
    DiskError,
    /// The disk of a directory is nearly full.
    DiskFull,
    /// A datanode's volume has failed.
    VolumeFailed,
    /// A datanode's volume is down to the space that must stay free.
    VolumeFull,
    /// Another daemon does not respond: an SCM by its address, any other by its id.
    Unreachable,
    /// No pipeline is open with a replication factor.
    NoPipeline,
    /// The replication manager is stopped.
    ReplicationStopped,
    /// There are containers in a health state.
    Containers,
    /// The keys of a bucket cannot be converted for now.
    ConversionWaiting,
    /// The snapshot schedule of a bucket failed to take or delete a snapshot that is due.
    ScheduleOverdue,
    /// The SCM at an address belongs to another cluster.
    OtherCluster,
    /// A directory that was a volume of this datanode is empty.
    VolumeEmpty,
    /// Blocks cannot be deleted on a datanode's volume.
    DeletionFailing,
    /// A datanode's disk completes no writes for a pipeline. The error is the number of the pipeline's members.
    PipelineStalled,
    /// The file system of a directory is nearly out of inodes.
    NoInodes,
    /// No block with a replication factor or an erasure code can be written, for lack of space.
    NoSpace,
    /// The daemon's certificate has expired, or is not valid yet.
    CertificateInvalid,
    /// An OM or SCM cannot tell the time of day, and has suspended expiry.
    TimeInDoubt,
    /// Datanodes report containers that SCM does not know, and keys may refer to them. The error is their number.
    UnknownContainers,
    /// Datanodes report containers that SCM does not know, and no key refers to them.
    UnreferencedContainers,
    /// Containers lack a healthy replica, and are being closed. The error is their number.
    ClosingDegraded,
    /// An Ozone Manager's deletions are on hold, under an SCM that does not report that.
    OnHold,
    /// An Ozone Manager was restored for inspection.
    ReadOnly,
    /// Every sync in a directory is slow. The error is the shortest time.
    DiskSlow,
    /// An OM has no Ranger policies.
    RangerMissing,
    /// An OM has Ranger's policies, but has never got the roles or tags that the object names.
    RangerIncomplete,
    /// An OM cannot tell whether its Ranger policies, roles and tags are current.
    RangerOutdated,
    /// An OM cannot write to Ranger's cache directory.
    RangerUncached,
    /// The object says what cannot be evaluated in Ranger's policies or tags, and where it is.
    RangerUnsupported,
    /// A destination of Ranger's audit fails, or is not supported if there is no error.
    RangerAudit,
    /// An OM has stored a restriction that needs a higher feature level than its group has. The error names it.
    RestrictionAboveLevel,
    /// A kind of finding from a later release.
    #[serde(other)]
    Unknown,
}

/// One thing that a daemon finds wrong.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Finding {
    /// What is wrong.
    pub kind: Kind,
    /// The affected object, such as a directory or peer; empty for the daemon itself.
    pub object: String,
    /// The cause, if there is more to say.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error: String,
    /// How long the daemon has observed the problem continuously, in seconds.
    pub for_seconds: u64,
}

impl Finding {
    /// Creates a finding with a duration of zero. The monitor extends it if the problem was seen
    /// before.
    pub fn new(kind: Kind, object: impl Into<String>) -> Self {
        Self { kind, object: object.into(), error: String::new(), for_seconds: 0 }
    }

    /// Adds the cause.
    #[must_use]
    pub fn because(self, error: impl Into<String>) -> Self {
        Self { error: error.into(), ..self }
    }

    /// Sets how long the problem is known to have existed.
    #[must_use]
    pub fn lasting(self, time: Duration) -> Self {
        Self { for_seconds: time.as_secs(), ..self }
    }
}

/// The response of `/health/diagnosis`: a daemon's clock and current problems.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Diagnosis {
    /// The daemon's clock, in seconds since 1970.
    pub time_seconds: u64,
    /// The seconds since the daemon's clock last jumped, if it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds_since_clock_jump: Option<u64>,
    /// The cluster id, which only an OM or SCM reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Only from an OM that archives its database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveState>,
    /// Only from an OM that does not. Earlier releases report neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_archive: Option<NoArchive>,
    /// What the daemon runs. Earlier releases do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<Release>,
    /// Empty for a healthy daemon.
    pub findings: Vec<Finding>,
}

impl Diagnosis {
    /// Fetches the diagnosis of the daemon at `address`. Returns `None` on a timeout, if access is
    /// denied or if the endpoint is missing.
    pub async fn fetch(client: &PageClient, address: &str, timeout: Duration) -> Option<Self> {
        let body = tokio::time::timeout(timeout, client.get(address, PATH, RESPONSE_BYTES_MAX));
        serde_json::from_slice(&body.await.ok()?.ok()?).ok()
    }
}

/// This machine's clock, as in [`Diagnosis::time_seconds`].
pub fn time_seconds() -> u64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs())
}
