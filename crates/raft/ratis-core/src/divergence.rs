//! Detects members whose committed entries contradict the leader's log.
//!
//! Raft rules that out as long as disks keep what they have synced. After a restore from a disk snapshot, a majority can lose
//! committed entries and commit others in their place. A member that still has the lost ones can never follow again.
//!
//! The leader finds such a follower by its replies, and the side that a majority contradicts stops.

use ratis_proto::common::AppendEntriesReplyProto;
use ratis_proto::common::append_entries_reply_proto::AppendResult;

use crate::core::Core;
use crate::effect::Effect;
use crate::types::{PeerId, from_wire};

impl Core {
    /// Updates whether a follower has diverged, from its reply to a request that began at `first`, and returns that.
    pub(crate) fn track_divergence(
        &mut self,
        from: &PeerId,
        first: Option<u64>,
        reply: &AppendEntriesReplyProto,
    ) -> bool {
        let (commit, last) = (from_wire(reply.follower_commit), self.log.last_index());
        let is_rejection = reply.result() == AppendResult::Inconsistency;
        // A reply that has waited for the disk may carry the commit index of a later leader.
        let is_ahead = commit > last && (is_rejection || reply.is_hearbeat);
        let rejects_own_commit = is_rejection
            && commit == Some(reply.next_index)
            && commit == first.and_then(|first| first.checked_sub(1));
        let Some(peer) = self.peer_mut(from) else { return false };
        // A lower commit index shows that the follower was replaced.
        peer.diverged_at = peer.diverged_at.filter(|index| Some(*index) <= commit);
        if peer.diverged_at.is_some() || !(is_ahead || rejects_own_commit) {
            return peer.diverged_at.is_some();
        }
        peer.rewind();
        peer.diverged_at = commit;
        self.push(Effect::FollowerDiverged(from.clone()));
        let has_diverged = |id: &PeerId| self.peer(id).is_some_and(|it| it.diverged_at.is_some());
        if self.conf().has_majority(has_diverged) && !self.has_committed_own_entry() {
            self.push(Effect::Diverged);
        }
        true
    }

    /// The commit index with which a follower has contradicted this leader, provided that a majority has accepted the leader's log.
    pub(crate) fn divergence_to_announce(&self, id: &PeerId) -> Option<u64> {
        self.peer(id)?.diverged_at.filter(|_| self.has_committed_own_entry())
    }

    fn has_committed_own_entry(&self) -> bool {
        self.leading().is_some_and(|leading| Some(leading.start_index) <= self.commit)
    }

    /// Stops this follower if the leader of `term` has found it diverged at the commit index `index`.
    pub(crate) fn hear_divergence(&mut self, term: u64, index: u64) {
        // A snapshot can come from a member that already follows a later leader.
        let is_outdated = self.snapshot.is_some_and(|at| at.term > term);
        if Some(index) <= self.commit && !is_outdated {
            self.push(Effect::Diverged);
        }
    }
}
