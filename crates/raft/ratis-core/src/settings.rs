//! The Raft settings that the engine fixes for each group, and the randomized election timeouts.

use bytes::Bytes;

use crate::types::{Millis, PeerId};

/// How many promised heartbeats a follower must miss before it considers the leader failed.
pub const HEARTBEATS_MISSED: Millis = 5;

/// Settings of one member of one group. Times in milliseconds.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The peer id of this node.
    pub id: PeerId,
    /// The 16-byte Raft group id, for message headers.
    pub group: Bytes,
    /// Seed of the election jitter: different on every node and start.
    pub seed: u64,
    /// Shortest election timeout. Heartbeats go out at half of it.
    pub election_timeout_min: Millis,
    /// Longest election timeout.
    pub election_timeout_max: Millis,
    /// The heartbeat interval that a leader promises its followers. They time out after
    /// [`HEARTBEATS_MISSED`] intervals, if that is sooner than their election timeout. `None`
    /// promises nothing.
    pub promised_heartbeat: Option<Millis>,
    /// Length of the leader lease that this member requests as a leader and grants as a follower; 0 for none. An election
    /// after the leader's death, a leadership transfer and the first vote after a start wait for at most this long.
    pub lease: Millis,
    /// How long the leader delays a message that only carries a new commit index, which costs as
    /// much as one with entries. A follower that serves a read requests the index itself.
    pub commit_news_delay: Millis,
    /// Under load, the minimum interval between batches that no client waits for; 0 disables
    /// pacing.
    pub pace: Millis,
    /// The election timeout of the preferred leader (highest priority, then lowest id) until it has
    /// seen a leader, so that a new or restarted group is ready soon. It also applies to a restarted member
    /// of a group of two. Pre-vote makes the repeated campaigns safe. `None` uses the normal timeout.
    pub first_election_delay: Option<Millis>,
    /// An append request without a reply for this long has failed: its streams are reset.
    pub request_timeout: Millis,
    /// A follower (or, on a follower, the leader) silent for this long is reported as slow.
    pub slowness_timeout: Millis,
    /// From this latency on, a member whose writes are far slower than those of the others does not stay the leader. `None` ignores
    /// the latency.
    pub slow_write: Option<Millis>,
    /// After losing touch with the majority a leader does not campaign for this long.
    pub step_down_wait: Millis,
    /// The maximum number of append requests in flight to one follower.
    pub append_outstanding_max: usize,
    /// The maximum number of entries in one append request.
    pub append_entries_max: usize,
    /// The maximum bytes of entries in one append request; a larger entry is sent alone.
    pub append_bytes_max: usize,
    /// A new peer votes once it is at most this many entries behind.
    pub staging_gap_max: u64,
    /// Whether a candidate runs a pre-vote before it raises its term.
    pub pre_vote: bool,
}

impl Settings {
    /// The defaults of Ozone's datanodes.
    pub fn new(id: PeerId, group: Bytes, seed: u64) -> Self {
        Self {
            id,
            group,
            seed,
            election_timeout_min: 5_000,
            election_timeout_max: 5_200,
            promised_heartbeat: None,
            lease: 0,
            commit_news_delay: 0,
            pace: 0,
            first_election_delay: Some(50),
            request_timeout: 60_000,
            slowness_timeout: 300_000,
            slow_write: None,
            step_down_wait: 10_000,
            append_outstanding_max: 8,
            append_entries_max: 1_024,
            append_bytes_max: 32 << 20,
            staging_gap_max: 1_000,
            pre_vote: true,
        }
    }

    /// The time since a follower's last reply after which a heartbeat is due.
    pub(crate) fn heartbeat_after_reply(&self) -> Millis {
        let promised = self.promised_heartbeat.unwrap_or(Millis::MAX);
        (self.election_timeout_min / 2).min(promised).max(1)
    }

    /// The minimum time between two periodic heartbeats to one follower.
    pub(crate) fn heartbeat_interval(&self) -> Millis {
        (self.heartbeat_after_reply() / 2).max(1)
    }

    /// The shortest election timeout of a follower whose leader promised the given heartbeat
    /// interval.
    pub(crate) fn shortest_timeout(&self, promised: Option<Millis>) -> Millis {
        let missed = promised.map_or(Millis::MAX, |each| each.saturating_mul(HEARTBEATS_MISSED));
        self.election_timeout_min.min(missed)
    }

    /// A new peer that is silent for this long fails the change of configuration.
    pub(crate) fn staging_timeout(&self) -> Millis {
        self.election_timeout_max.saturating_mul(3)
    }
}

/// The election jitter: SplitMix64 over the seed.
#[derive(Clone, Debug)]
pub(crate) struct Jitter(pub(crate) u64);

/// When the leader is known to be down, a follower campaigns within the shortest election timeout
/// divided by this. It waits at least half that time, so that the other followers notice the
/// failure too.
const HURRIED_SHARE: Millis = 25;
/// The longest first wait, in milliseconds, before a follower campaigns when the leader is known to
/// be down.
const HURRIED_MAX: Millis = 100;

impl Jitter {
    /// Draws a random election timeout, shortened if the leader promised a heartbeat interval.
    pub(crate) fn election_timeout(
        &mut self,
        settings: &Settings,
        promised: Option<Millis>,
    ) -> Millis {
        let spread = settings.election_timeout_max.saturating_sub(settings.election_timeout_min);
        settings.shortest_timeout(promised).saturating_add(self.next() % spread.saturating_add(1))
    }

    /// A timeout for when the leader is known to be gone; four times as long after each election that was lost.
    pub(crate) fn hurried(&mut self, settings: &Settings, lost: u32) -> Millis {
        let first = (settings.election_timeout_min / HURRIED_SHARE).clamp(2, HURRIED_MAX);
        let longest = (first << (2 * lost)).min(settings.election_timeout_min).max(2);
        longest / 2 + self.next() % (longest / 2 + 1)
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }
}
