//! A leader whose disk has stalled or is slow hands over, although it still exchanges heartbeats.
//!
//! Unlike a requested transfer, this ignores priorities, and the leader steps down as soon as its successor agrees to campaign: it
//! could not persist a vote or a new term.

use crate::core::{Core, RoleState};
use crate::types::{Millis, PeerId};

impl Core {
    /// Reports whether this member's disk has stalled. Repeat the call while it has, to retry the hand-over. A stalled member does
    /// not campaign.
    pub fn set_stalled(&mut self, now: Millis, is_stalled: bool) {
        self.advance_clock(now);
        let has_recovered = std::mem::replace(&mut self.stalled, is_stalled) && !is_stalled;
        if is_stalled {
            self.transfer_off_disk();
        }
        let is_leaderless = self.leader.is_none() && matches!(self.role, RoleState::Follower(_));
        if has_recovered && is_leaderless && self.settings.pre_vote && self.may_campaign() {
            // The successor may have lost its election. If it has won, this pre-vote fails.
            self.campaign(false);
        }
    }

    /// Begins a hand-over because of this member's disk, if there is a successor.
    pub(crate) fn transfer_off_disk(&mut self) {
        if let Some(successor) = self.successor() {
            self.start_transfer(None, successor, self.settings.election_timeout_min);
        }
    }

    /// Steps down if this member's disk has stalled or is slow. The target of a transfer has just agreed to campaign.
    pub(crate) fn step_down_if_disk_lags(&mut self) {
        if self.stalled {
            self.become_follower(self.hard.term, None);
        } else if self.leading().is_some_and(|it| it.write_latency.is_slow(self.now)) {
            // While it rests, it does not veto a successor of lower priority. A stalled member never does.
            let rest_end = self.now.saturating_add(self.settings.step_down_wait);
            self.become_follower(self.hard.term, Some(rest_end));
        }
    }

    /// The best follower to hand over to, provided that the followers with working disks are a majority. If all disks are slow, the leader stays.
    fn successor(&self) -> Option<PeerId> {
        let (leading, conf) = (self.leading()?, self.conf());
        if leading.transfer.is_some() || self.is_changing() || self.now < leading.yield_not_before {
            return None;
        }
        let is_fit = |id: &PeerId| {
            leading.progress.get(id).is_some_and(|peer| {
                !peer.is_silent(self.now, self.settings.heartbeat_interval())
                    && (peer.held() > self.durable || peer.held() >= self.log.last_index())
            })
        };
        let fit = leading.progress.iter().filter(|(id, _)| conf.is_voter(id) && is_fit(id));
        let (best, _) = fit.max_by_key(|(id, peer)| (conf.priority(id), peer.held()))?;
        conf.has_majority(is_fit).then(|| best.clone())
    }
}
