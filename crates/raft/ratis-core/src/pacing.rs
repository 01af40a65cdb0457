//! Pacing: entries and commit indexes that no client waits for are sent to followers in larger
//! batches.
//!
//! A batch of any size costs a follower two packets, a sync and a wake-up of its state machine. So
//! a follower that the quorum does not need gets entries only every
//! [`Settings::pace`](crate::Settings::pace), and no follower gets the commit index more often. If
//! a follower in the quorum stalls, the paced one overtakes it with its next batch and takes its
//! place.

use std::cmp::Reverse;

use crate::core::Core;
use crate::leader::Leading;
use crate::progress::Progress;
use crate::types::{Millis, PeerId};

/// Once this many entries are pending for a follower, they are sent without further delay.
const BATCH_ENTRIES: u64 = 256;
/// How long pacing is suspended for a follower after it served a read, in milliseconds.
const READ_MS: Millis = 1_000;

/// The times until which the leader holds back entries and commit indexes from one follower.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct Pacing {
    entries: Millis,
    commits: Millis,
    /// Pacing is suspended until this time, because the follower serves reads.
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
    /// Records that entries are being sent, and returns the commit index to send with them.
    pub(crate) fn paced(&mut self, now: Millis, pace: Millis, commit: Option<u64>) -> Option<u64> {
        self.pacing.entries = now.saturating_add(pace);
        if (self.pacing.reads..self.pacing.commits).contains(&now) {
            return commit.min(self.commit_sent);
        }
        self.pacing.commits = now.saturating_add(pace);
        commit
    }

    /// Suspends pacing for this follower because a client reads from it.
    pub(crate) fn serves_read(&mut self, now: Millis) {
        self.pacing.reads = now.saturating_add(READ_MS);
    }
}
