//! Computes which past times still have all their blocks: those within the retention time, a hold, or the protection of a span.

use hdds_proto::recovery::{Hold, Kept, KeptSpan, Protection, State};

use super::protection::longest_window;
use super::save;
use crate::{Core, Ledger, Millis, ReplicatedCall};

/// The oldest time that the retention time covers.
pub(super) fn retained_since(state: &State, now_ms: u64) -> u64 {
    // An earlier release does not store `kept_since_ms`, and may have raised the retention time. Then only its protections show what was kept.
    let protected = state.protections.iter().filter(|it| it.is_window).map(|it| it.since_ms).min();
    let since_ms = state.kept_since_ms.or(protected).unwrap_or(0).max(state.window_dropped_ms);
    since_ms.clamp(now_ms.saturating_sub(longest_window(state)), now_ms)
}

/// The oldest time that a hold covers.
pub(super) fn held_since(state: &State) -> Option<u64> {
    state
        .holds
        .iter()
        .filter_map(|hold| hold.from_ms.or(Some(hold.since_ms).filter(|it| *it > 0)))
        .min()
}

/// Since when holds have kept the protections of spans from expiring. `None` after a lost history, in which the holds may have ended.
pub(super) fn expiry_paused_since(state: &State) -> Option<u64> {
    let since_ms = state.holds.iter().map(|hold| hold.since_ms).min();
    since_ms.filter(|_| !state.holds.iter().any(Hold::is_for_lost_history))
}

impl Core {
    pub(super) fn kept(&self, state: &State, now: Millis) -> Kept {
        let expires = expiry_paused_since(state).is_none();
        let protected = |protection: &Protection| {
            let (to_ms, expires_ms) =
                (Some(protection.since_ms), expires.then_some(protection.until_ms));
            Some(KeptSpan { from_ms: protection.from_ms?, to_ms, expires_ms })
        };
        let held = held_since(state).map(|from_ms| KeptSpan { from_ms, ..KeptSpan::default() });
        let spans = (state.protections.iter().filter_map(protected).chain(held))
            .map(|it| KeptSpan { from_ms: it.from_ms.max(state.window_dropped_ms), ..it });
        Kept {
            retention_ms: longest_window(state),
            since_ms: retained_since(state, self.ledger.wall(now)),
            spans: spans.collect(),
        }
    }

    /// Returns a hold that begins now. The hold also covers the deletions that are still in the queue.
    pub(super) fn new_hold(&self, state: &State, now: Millis) -> Hold {
        let since_ms = self.ledger.wall(now);
        let freed_ms = self.ledger.wall(self.deletion.freed.max(now - self.time_as_leader(now)));
        let from_ms = freed_ms
            .min(retained_since(state, since_ms))
            .min(held_since(state).unwrap_or(since_ms));
        Hold { since_ms, from_ms: Some(from_ms), ..Hold::default() }
    }
}

impl Ledger {
    /// Returns the call that limits the kept times to those from now on. It is for tables that lack a part of their history, during which
    /// holds may have ended and the retention time may have been shorter.
    pub(super) fn doubt_kept(&self, now: Millis) -> Option<ReplicatedCall> {
        let (mut state, now_ms) = (self.recovery(now), Some(self.wall(now)));
        state.kept_since_ms = now_ms;
        state.holds.iter_mut().for_each(|hold| hold.from_ms = now_ms);
        (!state.services.is_empty()).then(|| save(state))
    }
}
