//! The Raft settings of the OM, under Java Ozone's keys.

use std::time::Duration;

use multiraft::RaftSettings;
use ozone_config::{ConfigError, Configuration, Unit};

/// How long the leader delays announcing a new commit index. Under load, the next append carries
/// it.
const COMMIT_NEWS_DELAY: Duration = Duration::from_millis(20);
/// The difference between the shortest and the longest election timeout, as in Java Ozone.
const ELECTION_SPREAD: Duration = Duration::from_millis(200);
const LEASE_ENABLED: &str = "ozone.om.ha.raft.server.read.leader.lease.enabled";

/// The configurable Raft settings of the OM.
#[derive(Clone, Debug)]
pub(crate) struct Tuning {
    /// `ozone.om.ratis.minimum.timeout`, 5 s.
    pub election_timeout: Duration,
    /// The heartbeat interval that lets Ozonide members fail over sooner. `None` if the election
    /// timeout is set explicitly.
    pub promised_heartbeat: Option<Duration>,
    /// The length of read leases. It is zero if `ozone.om.ha.raft.server.read.leader.lease.enabled` is set to false.
    pub lease: Duration,
    /// The delay before followers learn of a commit. It is zero in a secure cluster, where each
    /// member validates tokens from its own rows and a cancellation must take effect at once.
    pub commit_news_delay: Duration,
    /// `ozone.om.ratis.segment.size`, 4 MB.
    pub segment_bytes: u64,
    /// `ozone.om.ratis.segment.preallocated.size`, 4 MB.
    pub segment_preallocated_bytes: u64,
    /// `ozone.om.ratis.snapshot.auto.trigger.threshold`, 400,000 entries.
    pub snapshot_after_entries: u64,
    /// `ozone.om.ratis.log.purge.gap`, 1,000,000 entries.
    pub purge_gap: u64,
    /// `ozone.om.ratis.log.purge.upto.snapshot.index`, true: lagging members install a Raft
    /// snapshot.
    pub purge_up_to_snapshot: bool,
    /// `ozone.om.ratis.server.retry.cache.timeout`, 10 min.
    pub retry_cache_expiry: Duration,
    /// `ozone.om.ratis.server.request.timeout`, 3 s.
    pub request_timeout: Duration,
    /// `ozone.om.ratis.server.failure.timeout.duration`, 120 s: the silence after which a member is
    /// reported.
    pub slowness_timeout: Duration,
    /// `ozone.om.ratis.server.pending.write.element-limit`, 4096.
    pub pending_requests_max: usize,
    /// `ozone.om.ratis.log.appender.queue.byte-limit`, 32 MB, and `.num-elements`, 1024: of one message.
    pub append_bytes_max: usize,
    pub append_entries_max: usize,
}

impl Tuning {
    /// Reads the Raft settings from the configuration.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn read(conf: &Configuration) -> Result<Self, ConfigError> {
        let duration = |key: &str, default_ms: u64| {
            conf.duration(key, Duration::from_millis(default_ms), Unit::Milliseconds)
        };
        let append_bytes = conf.size("ozone.om.ratis.log.appender.queue.byte-limit", 32 << 20)?;
        let has_lease = !conf.is_set(LEASE_ENABLED) || conf.boolean(LEASE_ENABLED, true)?;
        Ok(Self {
            lease: if has_lease { RaftSettings::LEASE } else { Duration::ZERO },
            election_timeout: duration("ozone.om.ratis.minimum.timeout", 5_000)?,
            promised_heartbeat: (!conf.is_set("ozone.om.ratis.minimum.timeout"))
                .then_some(RaftSettings::HEARTBEAT),
            commit_news_delay: if conf.boolean("ozone.security.enabled", false)? {
                Duration::ZERO
            } else {
                COMMIT_NEWS_DELAY
            },
            segment_bytes: conf.size("ozone.om.ratis.segment.size", 4 << 20)?,
            segment_preallocated_bytes: conf
                .size("ozone.om.ratis.segment.preallocated.size", 4 << 20)?,
            snapshot_after_entries: conf
                .integer("ozone.om.ratis.snapshot.auto.trigger.threshold", 400_000)?,
            purge_gap: conf.integer("ozone.om.ratis.log.purge.gap", 1_000_000)?,
            purge_up_to_snapshot: conf
                .boolean("ozone.om.ratis.log.purge.upto.snapshot.index", true)?,
            retry_cache_expiry: duration("ozone.om.ratis.server.retry.cache.timeout", 600_000)?,
            request_timeout: duration("ozone.om.ratis.server.request.timeout", 3_000)?,
            slowness_timeout: duration("ozone.om.ratis.server.failure.timeout.duration", 120_000)?,
            pending_requests_max: conf
                .integer("ozone.om.ratis.server.pending.write.element-limit", 4_096)?,
            append_bytes_max: usize::try_from(append_bytes).unwrap_or(usize::MAX),
            append_entries_max: conf
                .integer("ozone.om.ratis.log.appender.queue.num-elements", 1_024)?,
        })
    }

    /// Returns the Raft engine's `settings` with the OM's values filled in.
    pub fn apply(&self, settings: RaftSettings) -> RaftSettings {
        RaftSettings {
            election_timeout_min: self.election_timeout,
            election_timeout_max: self.election_timeout + ELECTION_SPREAD,
            promised_heartbeat: self.promised_heartbeat,
            lease: self.lease,
            commit_news_delay: self.commit_news_delay,
            pace: self.commit_news_delay,
            segment_bytes_max: self.segment_bytes,
            segment_preallocated_bytes: self.segment_preallocated_bytes,
            snapshot_after_entries: Some(self.snapshot_after_entries),
            purge_gap: Some(self.purge_gap),
            purge_up_to_snapshot: self.purge_up_to_snapshot,
            retry_cache_expiry: self.retry_cache_expiry,
            request_timeout: self.request_timeout,
            slowness_timeout: self.slowness_timeout,
            pending_requests_max: self.pending_requests_max,
            append_bytes_max: self.append_bytes_max,
            append_entries_max: self.append_entries_max,
            ..settings
        }
    }
}
