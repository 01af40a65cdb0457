//! Followers that do not respond to this node, for `ozone admin status`.

use std::time::Duration;

use futures_util::future::join_all;
use ratis_proto::common::role_info_proto::PeerInfo;

use crate::group::Event;
use crate::{GroupId, MultiRaft};

/// How long to wait for a group's status; a busier group is omitted from the report.
const QUERY_TIMEOUT: Duration = Duration::from_millis(200);
/// The minimum time without a reply for which a follower is reported. Shorter pauses occur under
/// load.
const SILENCE_MIN: Duration = Duration::from_secs(3);

/// A follower that has missed at least two heartbeats of its leader.
#[derive(Clone, Debug)]
pub struct SilentFollower {
    /// The follower's Raft peer id.
    pub id: String,
    /// The address of the follower's Raft server.
    pub address: String,
    /// The time since the follower's last reply, or since the leader was elected.
    pub silence: Duration,
}

impl MultiRaft {
    /// Lists the unresponsive followers of all groups that this node leads.
    pub async fn silent_followers(&self) -> Vec<SilentFollower> {
        let groups = self.groups().into_iter().map(|id| self.silent_followers_of(id));
        join_all(groups).await.into_iter().flatten().flatten().collect()
    }

    async fn silent_followers_of(&self, id: GroupId) -> Option<Vec<SilentFollower>> {
        let settings = &self.engine.settings;
        let heartbeat = settings.promised_heartbeat.unwrap_or(settings.election_timeout_min / 2);
        let group = self.group(id).ok()?;
        let info = tokio::time::timeout(QUERY_TIMEOUT, group.ask(Event::Info)).await.ok()?.ok()?;
        let PeerInfo::LeaderInfo(leader) = info.role?.peer_info? else { return None };
        let reachable = group.ask(Event::PeersWithoutGroup);
        let reachable = tokio::time::timeout(QUERY_TIMEOUT, reachable).await.ok()?.ok()?;
        let silent = leader.follower_info.into_iter().filter_map(|follower| {
            let silence = Duration::from_millis(follower.last_rpc_elapsed_time_ms);
            let peer = follower.id.filter(|_| silence > SILENCE_MIN.max(2 * heartbeat))?;
            let id = String::from_utf8_lossy(&peer.id).into_owned();
            let is_silent = !reachable.iter().any(|other| *other.0 == *id);
            is_silent.then_some(SilentFollower { id, address: peer.address, silence })
        });
        Some(silent.collect())
    }
}
