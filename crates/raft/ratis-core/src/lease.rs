//! The leader lease: a period in which no other leader can be elected, so that a read needs no round of heartbeats.
//!
//! ```text
//!  leader    ── append, asks for a lease ──┐        valid: from sending, for 9/10 of the grant
//!  follower                                └─► grants it: no vote, no campaign from receipt until it expires
//! ```
//! A grant has no exceptions. It holds when the leader's port rejects connections (a firewall can do that for a live
//! leader), against a candidate of a higher term, when the leader asks for a campaign (the request may be an old one), and
//! across a restart. Peers that grant nothing, such as those of Java Ratis, do not count for the lease.
//!
//! Safety depends on clock rates that differ by less than a tenth, and not on election timeouts.

use crate::core::Core;
use crate::progress::Progress;
use crate::types::{Millis, PeerId};

/// The leader shortens each granted lease by its length divided by this, for clock drift and
/// rounding.
const DRIFT_SHARE: Millis = 10;

/// What a leader knows of the leases that one follower granted.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct Grant {
    /// The follower certainly does not vote before this time.
    pub(crate) valid_until: Millis,
    /// From this time on the follower can vote again.
    expired_at: Millis,
}

impl Progress {
    /// Records a lease of `length` from the reply to a request that was sent at `sent_at`, if that is still known.
    pub(crate) fn lease_granted(&mut self, sent_at: Option<Millis>, now: Millis, length: Millis) {
        if length == 0 {
            return;
        }
        let drift = length.div_ceil(DRIFT_SHARE);
        let valid_until = sent_at.map_or(0, |at| at.saturating_add(length - drift));
        self.grant.valid_until = self.grant.valid_until.max(valid_until);
        self.grant.expired_at = self.grant.expired_at.max(now.saturating_add(length + drift));
    }
}

impl Core {
    /// The time until which no other leader can be elected; 0 without a lease. Until then a read is
    /// linearizable once everything up to the commit index is applied.
    pub fn lease(&self) -> Millis {
        let ready = self.leading().filter(|leading| leading.ready && self.settings.lease > 0);
        let Some(leading) = ready else { return 0 };
        let (me, conf) = (&self.settings.id, self.conf());
        if conf.has_majority(|id| id == me) {
            return Millis::MAX;
        }
        let valid_until =
            |id: &PeerId| leading.progress.get(id).map_or(0, |peer| peer.grant.valid_until);
        let ends = leading.progress.values().map(|peer| peer.grant.valid_until);
        let held = ends.filter(|end| conf.has_majority(|id| id == me || valid_until(id) >= *end));
        held.max().unwrap_or(0)
    }

    /// The lease to ask for in an append request: none during a leadership transfer, which needs votes.
    pub(crate) fn lease_to_request(&self) -> u32 {
        let transfers = self.leading().is_some_and(|leading| leading.transfer.is_some());
        if transfers { 0 } else { u32::try_from(self.settings.lease).unwrap_or(u32::MAX) }
    }

    /// When the last lease that this leader was granted has expired on its follower.
    pub(crate) fn grants_expired_at(&self) -> Millis {
        let peers = self.leading().into_iter().flat_map(|leading| leading.progress.values());
        peers.map(|peer| peer.grant.expired_at).max().unwrap_or(0)
    }

    /// Grants the leader a lease and returns its length in milliseconds. The length is capped at
    /// the configured lease, which is how long this node withholds its vote after a restart.
    pub(crate) fn grant_lease(&mut self, requested: u32) -> u32 {
        let length = requested.min(u32::try_from(self.settings.lease).unwrap_or(u32::MAX));
        self.granted_until = self.granted_until.max(self.now.saturating_add(length.into()));
        length
    }

    /// Grants are not persisted, so a member that starts assumes one. It cannot have granted any if it never had a
    /// leader, or is known to be the only voter.
    pub(crate) fn assume_lease_granted(&mut self) {
        let conf = self.conf();
        let is_alone = conf.other_voters(&self.settings.id).is_empty() && self.is_settled(conf);
        if self.hard.term > 0 && !is_alone {
            self.granted_until = self.now.saturating_add(self.settings.lease);
        }
    }

    /// Whether a lease that this member granted forbids it to vote, also for itself.
    pub(crate) fn is_bound_by_lease(&self) -> bool {
        self.now < self.granted_until
    }
}
