//! Lets an idle leader do its periodic work when the process is awake anyway.
//!
//! The heartbeats of all groups then leave together. If early ticks come more often than heartbeats are due, an idle leader never
//! reaches its deadline. If they stop, that deadline still keeps the promised interval.

use crate::core::Core;
use crate::progress::Progress;
use crate::types::{Millis, PeerId};

impl Core {
    /// Like [`Self::tick`], but also sends the heartbeats of which half the interval has passed. A busy leader is not affected.
    pub fn tick_early(&mut self, now: Millis) {
        self.advance_clock(now);
        let idle = self.idle_followers();
        let is_alone = self.leading().is_some_and(|leading| leading.progress.is_empty());
        if idle.is_empty() && !is_alone && self.deadline() > self.now {
            return;
        }
        self.tick(now);
        let next = self.now.saturating_add(self.settings.heartbeat_after_reply());
        let Some(leading) = self.leading_mut() else { return };
        leading.check_not_before = next;
        for id in &idle {
            self.send_heartbeat(id);
            if let Some(peer) = self.peer_mut(id) {
                peer.heartbeat_not_before = next;
            }
        }
    }

    fn idle_followers(&self) -> Vec<PeerId> {
        let is_idle = |peer: &Progress| {
            let contact = peer.last_reply.max(peer.last_heartbeat.unwrap_or(0));
            let earliest = contact.saturating_add(self.settings.heartbeat_interval());
            self.now >= earliest.max(peer.retry_at)
        };
        let peers = self.leading().into_iter().flat_map(|leading| &leading.progress);
        peers.filter(|(_, peer)| is_idle(peer)).map(|(id, _)| id.clone()).collect()
    }
}
