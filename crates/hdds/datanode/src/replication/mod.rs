//! Replication and reconstruction of replicas between datanodes.
//!
//! ```text
//!  SCM ─► ReplicationSupervisor ─► workers ─┬─► push: export ─► upload to the peer's port 9886
//!                                           ├─► reconstruct: decode from the other replicas ─► port 9859
//!                                           └─► pull: download from the peer ─► import
//!  port 9886 ─► service ─┬─► upload   ─► import       the receiver verifies everything first
//!                        └─► download ─► export
//! ```
//! These commands are queued by priority and have their own workers, so that a transfer of 5 GB
//! delays no other SCM command. Archives are exported, sent and imported as one stream; see
//! `container_store` for their format.

mod compression;
mod reconstruct;
mod recovering;
mod repair;
mod service;
mod sources;
mod supervisor;
mod transfer;

use std::time::Duration;

pub use compression::Compression;
pub use reconstruct::Reconstruction;
pub use recovering::Scrubber;
pub use service::serve;
pub use supervisor::{ReplicationCommand, ReplicationMetrics, ReplicationSupervisor, Task};

/// The name of the replication port in the datanode's details.
pub const PORT: &str = "REPLICATION";
/// The key of [`ReplicationSettings::streams_max`].
pub(crate) const STREAMS_LIMIT: &str = "hdds.datanode.replication.streams.limit";
/// The default maximum of concurrent replications.
pub(crate) const STREAMS_LIMIT_DEFAULT: usize = 10;
/// Maximum gRPC message size in bytes. Archives are sent in pieces of 1 MiB.
const MESSAGE_BYTES_MAX: usize = 32 << 20;
/// How long the other datanode may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The settings of replication and reconstruction between datanodes.
#[derive(Clone, Debug)]
pub struct ReplicationSettings {
    /// `hdds.datanode.replication.port`, 9886.
    pub port: u16,
    /// Whether the port was configured explicitly. If not, a free port is used when the default is
    /// taken.
    pub insists_on_port: bool,
    /// `hdds.datanode.replication.streams.limit`, 10: the maximum of concurrent replications.
    pub streams_max: usize,
    /// `hdds.datanode.replication.outofservice.limit.factor`, 2: multiplies `streams_max` during
    /// decommissioning and maintenance.
    pub out_of_service_factor: f64,
    /// `hdds.datanode.replication.queue.limit`, 4096: the maximum of queued replication commands.
    pub queue_limit: usize,
    /// `hdds.container.replication.compression`, NO_COMPRESSION.
    pub compression: Compression,
    /// `ozonide.datanode.replication.bandwidth`, 0: the bytes per second that all replications
    /// together may send; 0 for no limit.
    pub bytes_per_second: u64,
    /// `ozone.recovering.container.timeout`, 20 min: a reconstruction that writes nothing for this
    /// long is abandoned.
    pub recovering_timeout: Duration,
    /// `hdds.datanode.recovering.container.scrubbing.service.interval`, 1 min: the interval of the
    /// check for abandoned reconstructions.
    pub scrub_interval: Duration,
}
