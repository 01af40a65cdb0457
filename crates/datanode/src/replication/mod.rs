//! Copies of containers that go from one datanode to another.
//!
//! ```text
//!  SCM ─► Copies (orders by urgency) ─► workers ─┬─► push: pack ─► upload to the other's port 9886
//!                                                ├─► reconstruct: decode from the other replicas ─► port 9859
//!                                                └─► pull: download from there ─► import
//!  port 9886 ─► service ─┬─► upload   ─► import          whoever receives checks all before it counts
//!                        └─► download ─► pack
//! ```
//! Orders have workers of their own: a copy of 5 GB holds up no other order of SCM. Archives are packed, sent and unpacked at
//! the same time; see `container_store` for their form.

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

/// The path's name for the port, in what datanodes tell of themselves.
pub const PORT: &str = "REPLICATION";
/// The key of [`ReplicationSettings::streams_max`].
pub(crate) const STREAMS_LIMIT: &str = "hdds.datanode.replication.streams.limit";
/// Its default.
pub(crate) const STREAMS_LIMIT_DEFAULT: usize = 10;
/// Largest message either way; pieces are 1 MiB.
const MESSAGE_BYTES_MAX: usize = 32 << 20;
/// How long the other datanode may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// What operators set.
#[derive(Clone, Debug)]
pub struct ReplicationSettings {
    /// `hdds.datanode.replication.port`, 9886.
    pub port: u16,
    /// Whether that was written: else another one will do where it is taken.
    pub insists_on_port: bool,
    /// `hdds.datanode.replication.streams.limit`, 10: copies at a time.
    pub streams_max: usize,
    /// `hdds.datanode.replication.outofservice.limit.factor`, 2: so many times more while this datanode leaves.
    pub out_of_service_factor: f64,
    /// `hdds.datanode.replication.queue.limit`, 4096: copies that wait.
    pub queue_limit: usize,
    /// `hdds.container.replication.compression`, NO_COMPRESSION.
    pub compression: Compression,
    /// `ozonide.datanode.replication.bandwidth`, 0: bytes that all copies together send in a second; 0 for no limit.
    pub bytes_per_second: u64,
    /// `ozone.recovering.container.timeout`, 20 min: a reconstruction that writes nothing for so long is abandoned.
    pub recovering_timeout: Duration,
    /// `hdds.datanode.recovering.container.scrubbing.service.interval`, 1 min: how often that is checked.
    pub scrub_interval: Duration,
}
