//! Tracks a follower that responds again after an absence. Until it has caught up, watches do not wait for it. Leadership returns to it only
//! after a further delay, because its own connections and those of clients recover later than the leader's.

use crate::core::Core;
use crate::types::{Millis, PeerId};

/// The leader's knowledge of a follower's last return.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct Rejoin {
    /// The leader does not yield to the follower before this time.
    pub(crate) settled_at: Millis,
    /// When the current round of catching up began, and the log index at which it ends.
    round: Option<(Millis, Option<u64>)>,
}

impl Rejoin {
    pub(crate) fn is_catching_up(&self) -> bool {
        self.round.is_some()
    }
}

impl Core {
    /// Updates a follower's rejoin state after a reply that came `absence` after the previous one.
    pub(crate) fn track_rejoin(&mut self, from: &PeerId, absence: Millis) {
        let (now, last, settings) = (self.now, self.log.last_index(), &self.settings);
        let long = settings.shortest_timeout(settings.promised_heartbeat);
        let settled_at = now.saturating_add(settings.election_timeout_max);
        let Some(peer) = self.peer_mut(from) else { return };
        if absence >= long {
            peer.rejoin.round = Some((now, last));
        }
        if let Some((since, end)) = peer.rejoin.round {
            // Neither the absence nor the backlog says anything about the follower's disk. The writes during the delay will.
            peer.rejoin.settled_at = settled_at;
            peer.write_latency.cancel_timing();
            if peer.held() >= end {
                let is_far_behind = now.saturating_sub(since) >= long && peer.held() < last;
                peer.rejoin.round = is_far_behind.then_some((now, last));
            }
        }
    }
}
