//! On-demand scans of a replica: a ReadContainer with an UpdateContainer part, which needs a container token.
//!
//! A datanode that supports it adds the keys below to the metadata of its response. Any other ignores the extra part.

use hdds_proto::datanode::{ContainerCommandRequestProto, KeyValue, UpdateContainerRequestProto};

use crate::inventory;

/// Metadata key of a request: a scan is queued, unless one is queued or running.
pub const START: &str = "startScan";
/// The metadata key for the scan state: [`NONE`], [`QUEUED`], [`RUNNING`], [`HEALTHY`], [`CORRUPT`]
/// or [`FAILED`].
pub const STATE: &str = "scanState";
/// No scan was requested since the datanode started.
pub const NONE: &str = "NONE";
/// The scan has found no corruption.
pub const HEALTHY: &str = "HEALTHY";
/// The scan has found corruption.
pub const CORRUPT: &str = "CORRUPT";
/// The scan failed before it had read the whole replica.
pub const FAILED: &str = "FAILED";
/// The scan waits for its turn, or for the replica to close.
pub const QUEUED: &str = "QUEUED";
/// The replica is being read.
pub const RUNNING: &str = "RUNNING";
/// Metadata key: the bytes that a running scan has read.
pub const BYTES: &str = "scanBytes";
/// Metadata key: what is corrupt, or why the scan failed.
pub const DETAIL: &str = "scanDetail";
/// Metadata key: when a scan of any kind last ended, in milliseconds since 1970.
pub const LAST_MS: &str = "lastScanMs";

/// Asks the datanode `node` (its UUID) for the state of a replica's scan, and with `start` for a new one.
pub fn request(
    container: i64,
    node: &str,
    token: Option<&str>,
    start: bool,
) -> ContainerCommandRequestProto {
    let start = start.then(|| KeyValue { key: START.to_owned(), value: None });
    let part =
        UpdateContainerRequestProto { metadata: start.into_iter().collect(), force_update: None };
    ContainerCommandRequestProto {
        update_container: Some(Box::new(part)),
        ..inventory::read_container(container, node, token)
    }
}
