//! Settings of reading and writing blocks.

use std::time::Duration;

use chunk_checksum::Algorithm;
use ozone_config::{ConfigError, Configuration, Unit};

/// Largest chunk a datanode takes, in bytes (`OZONE_SCM_CHUNK_MAX_SIZE`).
pub const CHUNK_BYTES_MAX: u64 = 32 << 20;

/// Which replicas must have a block before its writer is done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchLevel {
    /// Wait for every replica, but fall back to a majority if one is slow.
    All,
    /// Wait for a majority of the replicas.
    Majority,
}

/// The settings for reading and writing blocks. Configuration keys and defaults are those of the
/// Java client.
#[derive(Clone, Debug)]
pub struct BlockSettings {
    /// `ozone.client.stream.buffer.size`, 4 MB: bytes of a chunk.
    pub chunk_bytes: usize,
    /// `ozone.client.stream.buffer.flush.size`, 16 MB: bytes after which a PutBlock is sent.
    pub flush_bytes: u64,
    /// `ozone.client.stream.buffer.max.size`, 32 MB: bytes kept until they are acknowledged.
    pub unacknowledged_bytes_max: u64,
    /// The checksum algorithm for written data (`ozone.client.checksum.type`, default CRC32).
    pub checksum: Algorithm,
    /// The data bytes that each checksum covers (`ozone.client.bytes.per.checksum`, default and
    /// minimum 16 KB).
    pub bytes_per_checksum: u32,
    /// Whether reads verify checksums (`ozone.client.verify.checksum`, default true).
    pub verify_checksum: bool,
    /// `ozone.client.stream.putblock.piggybacking`, true: the last chunk carries its PutBlock. Java's
    /// client wants `ozone.client.hbase.enhancements.allowed` for that, too.
    pub piggyback: bool,
    /// Which replicas must commit a block before its write completes
    /// (`hdds.ratis.client.request.watch.type`, default ALL_COMMITTED).
    pub watch: WatchLevel,
    /// How long a writer waits for an acknowledgement before it moves to another pipeline
    /// (`hdds.ratis.raft.client.rpc.request.timeout`, default 60 s). No data is lost, because
    /// unacknowledged data is resent.
    pub stall_timeout: Duration,
    /// How long a writer with [`WatchLevel::All`] waits for the slowest replica before it accepts a
    /// majority. The Java client instead waits for the server's 30 s timeout, for every key while a
    /// datanode is down.
    pub watch_all_wait: Duration,
    /// The timeout of one direct datanode command (`ozone.client.read.timeout`, default 30 s).
    pub read_timeout: Duration,
    /// The timeout for connecting to a datanode.
    pub connect_timeout: Duration,
    /// `hdds.ratis.raft.client.async.outstanding-requests.max`, 32: commands in flight per datanode.
    pub requests_per_node_max: usize,
    /// How many chunks a reader requests in advance.
    pub read_ahead_chunks: usize,
    /// The command port to use if a datanode's details have none (`hdds.container.ipc.port`,
    /// default 9859).
    pub standalone_port: u16,
    /// The Ratis port to use if a datanode's details have none (`hdds.container.ratis.ipc.port`,
    /// default 9858).
    pub ratis_port: u16,
    /// The timeouts of a pipeline's Raft client (`hdds.ratis.raft.client.rpc.request.timeout` 60 s,
    /// `hdds.ratis.raft.client.rpc.watch.request.timeout` 180 s,
    /// `hdds.ratis.client.request.write.timeout` 5 min).
    pub ratis: ratis::client::ClientSettings,
    /// `hdds.datanode.use.datanode.hostname`, false: connect to names instead of addresses.
    pub use_hostname: bool,
}

impl Default for BlockSettings {
    fn default() -> Self {
        Self {
            chunk_bytes: 4 << 20,
            flush_bytes: 16 << 20,
            unacknowledged_bytes_max: 32 << 20,
            checksum: Algorithm::Crc32,
            bytes_per_checksum: 16 << 10,
            verify_checksum: true,
            piggyback: false,
            watch: WatchLevel::All,
            stall_timeout: Duration::from_secs(60),
            watch_all_wait: Duration::from_secs(2),
            read_timeout: Duration::from_secs(30),
            connect_timeout: Duration::from_secs(10),
            requests_per_node_max: 32,
            read_ahead_chunks: 4,
            standalone_port: 9859,
            ratis_port: 9858,
            ratis: ratis::client::ClientSettings::default(),
            use_hostname: false,
        }
    }
}

impl BlockSettings {
    /// Returns the disk wait at which a write counts as slow: a quarter of the timeout after which
    /// the client abandons the pipeline.
    pub fn slow_write(&self) -> Duration {
        self.stall_timeout / 4
    }

    /// The bytes that a reader requests ahead of its position.
    pub fn read_ahead_bytes(&self) -> u64 {
        (self.read_ahead_chunks.max(1) as u64).saturating_mul(self.chunk_bytes as u64)
    }

    /// Reads the block settings from the configuration.
    ///
    /// # Errors
    /// A value is malformed, or the chunk size is out of range.
    pub fn load(conf: &Configuration) -> Result<Self, ConfigError> {
        let defaults = Self::default();
        let chunk_key = "ozone.client.stream.buffer.size";
        let chunk_bytes = conf.size(chunk_key, defaults.chunk_bytes as u64)?;
        if chunk_bytes == 0 || chunk_bytes > CHUNK_BYTES_MAX {
            let text = chunk_bytes.to_string();
            return Err(conf.malformed(chunk_key, &text, "a size from 1B to 32MB"));
        }
        let flush = conf.size("ozone.client.stream.buffer.flush.size", defaults.flush_bytes)?;
        let window =
            conf.size("ozone.client.stream.buffer.max.size", defaults.unacknowledged_bytes_max)?;
        // A window smaller than a chunk or than the flush size would block every write.
        let flush_bytes = flush.max(chunk_bytes);
        let per_checksum =
            conf.size("ozone.client.bytes.per.checksum", defaults.bytes_per_checksum.into())?;
        Ok(Self {
            chunk_bytes: chunk_bytes as usize,
            flush_bytes,
            unacknowledged_bytes_max: window.max(flush_bytes + chunk_bytes),
            checksum: conf.typed(
                "ozone.client.checksum.type",
                defaults.checksum,
                "NONE, CRC32, CRC32C, SHA256 or MD5",
                Algorithm::from_name,
            )?,
            bytes_per_checksum: u32::try_from(per_checksum.clamp(16 << 10, CHUNK_BYTES_MAX))
                .unwrap_or(defaults.bytes_per_checksum),
            verify_checksum: conf
                .boolean("ozone.client.verify.checksum", defaults.verify_checksum)?,
            piggyback: conf.boolean("ozone.client.stream.putblock.piggybacking", true)?,
            watch: conf.typed(
                "hdds.ratis.client.request.watch.type",
                defaults.watch,
                "ALL_COMMITTED or MAJORITY_COMMITTED",
                |text| match text {
                    "ALL_COMMITTED" => Some(WatchLevel::All),
                    "MAJORITY_COMMITTED" => Some(WatchLevel::Majority),
                    _ => None,
                },
            )?,
            read_timeout: conf.duration(
                "ozone.client.read.timeout",
                defaults.read_timeout,
                Unit::Seconds,
            )?,
            requests_per_node_max: conf
                .integer(
                    "hdds.ratis.raft.client.async.outstanding-requests.max",
                    defaults.requests_per_node_max,
                )?
                .max(1),
            standalone_port: conf.integer("hdds.container.ipc.port", defaults.standalone_port)?,
            ratis_port: conf.integer("hdds.container.ratis.ipc.port", defaults.ratis_port)?,
            use_hostname: conf.boolean("hdds.datanode.use.datanode.hostname", false)?,
            stall_timeout: load_ratis(conf)?.request_timeout,
            ratis: load_ratis(conf)?,
            ..defaults
        })
    }
}

fn load_ratis(conf: &Configuration) -> Result<ratis::client::ClientSettings, ConfigError> {
    let defaults = ratis::client::ClientSettings::default();
    let time = |key, default| conf.duration(key, default, Unit::Milliseconds);
    Ok(ratis::client::ClientSettings {
        request_timeout: time(
            "hdds.ratis.raft.client.rpc.request.timeout",
            defaults.request_timeout,
        )?,
        watch_timeout: time(
            "hdds.ratis.raft.client.rpc.watch.request.timeout",
            defaults.watch_timeout,
        )?,
        write_deadline: time("hdds.ratis.client.request.write.timeout", defaults.write_deadline)?,
        ..defaults
    })
}
