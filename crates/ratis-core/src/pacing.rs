//! What no client waits for goes to followers in larger batches.
//!
//! A batch costs a follower two packets, a sync and a cold start of its state machine, whatever is in it. So a follower that the majority
//! does not need gets entries only every [`Settings::pace`](crate::Settings::pace), and all hear of commits no more often. When a
//! needed follower stalls, the other one overtakes it with its next batch, and is the needed one from then on.

use std::cmp::Reverse;

use crate::core::Core;
use crate::leader::Leading;
use crate::progress::Progress;
use crate::types::{Millis, PeerId};

/// So many entries are a batch that need not grow.
const BATCH_ENTRIES: u64 = 256;
/// A follower that served a read gets everything at once for so long.
const READ_MS: Millis = 1_000;

/// Until when a follower waits.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct Pacing {
    entries: Millis,
    commits: Millis,
    /// Until then it waits for nothing.
    reads: Millis,
}

impl Core {
    /// When entries that are held back from a follower are due.
    pub(crate) fn entries_due(&self, leading: &Leading, id: &PeerId) -> Option<Millis> {
        let peer = leading.progress.get(id)?;
        let may_wait = (peer.pacing.reads..peer.pacing.entries).contains(&self.now)
            && (1..BATCH_ENTRIES).contains(&self.log.next().saturating_sub(peer.next))
            && peer.established
            && leading.transfer.is_none()
            && leading.staging.is_none();
        let rank = |peer: &Progress| (peer.established, peer.matched, Reverse(peer.last_reply));
        let is_ahead = |other: &PeerId| {
            *other == self.settings.id
                || leading
                    .progress
                    .get(other)
                    .is_some_and(|it| (rank(it), other) > (rank(peer), id))
        };
        (may_wait && self.conf().has_majority(is_ahead)).then_some(peer.pacing.entries)
    }
}

impl Progress {
    /// Entries go out: how much of `commit` they tell.
    pub(crate) fn paced(&mut self, now: Millis, pace: Millis, commit: Option<u64>) -> Option<u64> {
        self.pacing.entries = now.saturating_add(pace);
        if (self.pacing.reads..self.pacing.commits).contains(&now) {
            return commit.min(self.commit_sent);
        }
        self.pacing.commits = now.saturating_add(pace);
        commit
    }

    /// A client reads there.
    pub(crate) fn serves_read(&mut self, now: Millis) {
        self.pacing.reads = now.saturating_add(READ_MS);
    }
}
