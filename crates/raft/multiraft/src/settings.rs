//! The configuration of the Raft engine.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use ozone_transport::{Audience, Credentials, Peers};
use ratis_core::PeerId;

/// Settings of the engine, filled from the `*.ratis.*` keys of its user.
#[derive(Clone, Debug)]
pub struct RaftSettings {
    /// The Raft peer id of this node.
    pub id: PeerId,
    /// Where server, client and admin services listen (`port 0` picks one). Client and admin share
    /// the server's listener when `None`.
    pub server_address: SocketAddr,
    /// TLS credentials for all services. If set, callers of the server and admin services need a
    /// certificate too.
    pub tls: Option<Credentials>,
    /// Whose certificates count as those of peers.
    pub peers: Peers,
    /// Who may connect as a peer or administrator while there is no TLS.
    pub trusted: Audience,
    /// Who may connect to [`Self::client_address`].
    pub clients: Audience,
    /// If set, peers of another cluster are rejected. The OMs of two clusters may have equal group
    /// and peer ids.
    pub cluster_id: Option<String>,
    /// The listen address of the client service; `None` shares the server's listener.
    pub client_address: Option<SocketAddr>,
    /// The listen address of the admin service; `None` shares the server's listener.
    pub admin_address: Option<SocketAddr>,
    /// Log directories; new groups go to the one with the fewest. Each has one writer thread.
    pub storage: Vec<PathBuf>,
    /// The free bytes that a new log needs, by the capacity of its disk. Disks that lack them are tried last.
    pub new_log_free_bytes_min: fn(u64) -> u64,
    /// Shortest election timeout.
    pub election_timeout_min: Duration,
    /// Longest election timeout.
    pub election_timeout_max: Duration,
    /// The heartbeat interval that this member promises its followers as leader. They time out
    /// after five intervals, if that is sooner than their election timeout. Java Ratis members
    /// ignore the promise.
    pub promised_heartbeat: Option<Duration>,
    /// From this latency on, a member whose writes are far slower than those of the others does not stay the leader.
    pub slow_write: Option<Duration>,
    /// Length of the leader lease, under which reads need no round of heartbeats; zero for none. Elections wait for it.
    pub lease: Duration,
    /// How long the leader delays a message that only carries a new commit index. Use zero if
    /// clients wait until all replicas have committed.
    pub commit_news_delay: Duration,
    /// Under load, the minimum interval between batches to a follower that the quorum does not
    /// need. Use zero if clients wait for all replicas.
    pub pace: Duration,
    /// A request to a peer without an answer for this long has failed.
    pub request_timeout: Duration,
    /// How long a `watch` may wait before it fails with NotReplicated.
    pub watch_timeout: Duration,
    /// Once a member has not replied for this long, a `watch` for all members fails with
    /// NotReplicated as soon as the others have the entry. With `None` it waits for
    /// [`Self::watch_timeout`].
    pub watch_silence_timeout: Option<Duration>,
    /// How long a reply is kept for a client's retry.
    pub retry_cache_expiry: Duration,
    /// A peer silent for this long is reported as slow.
    pub slowness_timeout: Duration,
    /// Size at which a log segment is closed, in bytes.
    pub segment_bytes_max: u64,
    /// A segment is filled with zeros this far ahead of use, in bytes.
    pub segment_preallocated_bytes: u64,
    /// The maximum bytes of entries in one append request.
    pub append_bytes_max: usize,
    /// The maximum number of entries in one append request.
    pub append_entries_max: usize,
    /// The size, in bytes, of each group's cache of recent entries and their state machine data.
    pub cache_bytes_max: usize,
    /// The maximum size of each group's retry cache, in bytes.
    pub retry_cache_bytes_max: usize,
    /// The maximum number of append requests in flight to one peer.
    pub append_outstanding_max: usize,
    /// The maximum number of pending client writes per group.
    pub pending_requests_max: usize,
    /// The maximum total bytes of pending client writes per group.
    pub pending_bytes_max: usize,
    /// Applied entries after which a snapshot is taken; `None` takes none by count.
    pub snapshot_after_entries: Option<u64>,
    /// Bytes of applied entries that also trigger a snapshot and a purge, so that the log stays at
    /// about this size. With `None` only the entry count triggers snapshots.
    pub log_bytes_max: Option<u64>,
    /// The minimum number of purgeable entries for which the log is purged; `None` never purges.
    pub purge_gap: Option<u64>,
    /// Purge up to the snapshot even if a peer still needs the entries (`raft.server.log.purge.upto.snapshot.index`);
    /// it then installs a snapshot. `false` keeps what a peer has not committed.
    pub purge_up_to_snapshot: bool,
    /// Largest gRPC message, in bytes.
    pub message_bytes_max: usize,
    /// Whether each group's loop has its own thread, on which it also writes the log and applies
    /// entries. This minimizes thread switches and suits a process with one group. Otherwise loops
    /// are tasks, each disk has a writer thread, and entries are applied on the blocking pool.
    pub own_thread: bool,
    /// Whether log writes wait while the disk is full. Otherwise the group fails, which suits one that can be replaced.
    pub waits_for_space: bool,
    /// With [`Self::own_thread`]: how long writes may wait for others to share their sync, while
    /// several clients write. Zero never waits.
    pub gather_max: Duration,
    /// Whether a removed group's directory is deleted, instead of moved to `removed-groups`.
    pub delete_removed_groups: bool,
}

impl RaftSettings {
    /// The [`Self::promised_heartbeat`] for a service with one group: a hung leader is detected
    /// after 1.5 s.
    pub const HEARTBEAT: Duration = Duration::from_millis(300);

    /// The [`Self::lease`] of a service with linearizable reads. It is as long as the shortest wait before an election
    /// whose leader was killed, and therefore does not delay that.
    pub const LEASE: Duration = Duration::from_millis(50);

    /// Ozone's defaults for datanodes, with a port that the operating system picks.
    pub fn new(id: PeerId, storage: Vec<PathBuf>) -> Self {
        Self {
            id,
            server_address: SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
            tls: None,
            peers: Peers::Members,
            trusted: Audience::default(),
            clients: Audience::default(),
            cluster_id: None,
            client_address: None,
            admin_address: None,
            storage,
            new_log_free_bytes_min: |_| 0,
            election_timeout_min: Duration::from_secs(5),
            election_timeout_max: Duration::from_millis(5_200),
            promised_heartbeat: None,
            slow_write: None,
            lease: Duration::ZERO,
            commit_news_delay: Duration::ZERO,
            pace: Duration::ZERO,
            request_timeout: Duration::from_secs(60),
            watch_timeout: Duration::from_secs(30),
            watch_silence_timeout: Some(Duration::from_secs(1)),
            retry_cache_expiry: Duration::from_secs(600),
            slowness_timeout: Duration::from_secs(300),
            segment_bytes_max: 64 << 20,
            segment_preallocated_bytes: 4 << 20,
            append_bytes_max: 32 << 20,
            append_entries_max: 1_024,
            cache_bytes_max: 64 << 20,
            retry_cache_bytes_max: 64 << 20,
            append_outstanding_max: 8,
            pending_requests_max: 4_096,
            pending_bytes_max: 1 << 30,
            snapshot_after_entries: Some(100_000),
            log_bytes_max: None,
            purge_gap: Some(1_000_000),
            purge_up_to_snapshot: false,
            message_bytes_max: 33 << 20,
            own_thread: false,
            waits_for_space: false,
            gather_max: Duration::ZERO,
            delete_removed_groups: true,
        }
    }
}
