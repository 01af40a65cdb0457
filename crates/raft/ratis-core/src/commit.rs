//! Advances the leader's commit index and computes the index reached at each replication level of
//! `watch` (`LeaderStateImpl.updateCommit`, `WatchRequests`).

use ratis_proto::common::ReplicationLevel;

use crate::conf::Reached;
use crate::core::{Core, RoleState};
use crate::effect::{Effect, Outcome};
use crate::progress::Progress;
use crate::types::{Millis, PeerId};

impl Core {
    /// On the leader, commits the highest entry that is durable on a majority, if that entry is of
    /// the current term; earlier entries commit with it. The leader counts only what it has synced.
    pub(crate) fn update_commit(&mut self) {
        if self.leading().is_none() {
            return;
        }
        let Some(majority) = self.matched().majority else { return };
        let of_this_term = self.log.term_at(majority) == Some(self.hard.term);
        if Some(majority) <= self.commit || !(of_this_term || planted!(self, CommitOldTerm)) {
            return;
        }
        let before = self.commit;
        self.commit_to(Some(majority));
        if self.commit > before {
            self.configuration_committed();
        }
    }

    /// The highest log indexes that are durable on all, a majority and any of the voters.
    fn matched(&self) -> Reached {
        let me = &self.settings.id;
        let mine =
            if planted!(self, LeaderCountsUnsynced) { self.log.last_index() } else { self.durable };
        self.conf()
            .reached(|id| if id == me { mine } else { self.peer(id).and_then(|peer| peer.matched) })
    }

    /// The highest log indexes that are committed on all, a majority and any of the voters.
    fn committed(&self) -> Reached {
        let me = &self.settings.id;
        self.conf().reached(|id| {
            if id == me {
                self.commit
            } else {
                self.peer(id).and_then(|peer| self.committed_by(peer))
            }
        })
    }

    /// The highest committed index that a follower holds, as reported by it or implied by its match
    /// index. The follower learns of a commit later, and clients need not wait for that.
    pub(crate) fn committed_by(&self, peer: &Progress) -> Option<u64> {
        peer.commit.max(peer.matched.min(self.commit))
    }

    /// The highest log index that has reached the given replication level of `watch`. `None` if no
    /// entry has, or if this node is not the leader.
    pub fn level(&self, level: ReplicationLevel) -> Option<u64> {
        self.leading()?;
        match level {
            ReplicationLevel::Majority => self.committed().any,
            ReplicationLevel::All => self.matched().all,
            ReplicationLevel::MajorityCommitted => self.committed().majority,
            ReplicationLevel::AllCommitted => self.committed().all,
        }
    }

    /// The highest log index that has reached [`ReplicationLevel::All`] or
    /// [`ReplicationLevel::AllCommitted`], ignoring voters that are down, catch up after an absence, or have not replied for
    /// `silence_timeout` milliseconds. A watch for a higher index may never complete. The result
    /// never exceeds what a majority is known to have committed.
    ///
    /// Returns `None` for other levels, on a non-leader, and while no follower is unresponsive.
    pub fn level_without_silent(
        &self,
        level: ReplicationLevel,
        now: Millis,
        silence_timeout: Millis,
    ) -> Option<u64> {
        let leading = self.leading()?;
        let is_silent = |id: &PeerId| {
            leading.progress.get(id).is_some_and(|peer| {
                peer.is_silent(now, silence_timeout) || peer.rejoin.is_catching_up()
            })
        };
        if !leading.progress.keys().any(is_silent) {
            return None;
        }
        let me = &self.settings.id;
        let by = |value: &dyn Fn(&PeerId) -> Option<u64>| {
            self.conf().reached(|id| if is_silent(id) { Some(u64::MAX) } else { value(id) }).all
        };
        let reached = match level {
            ReplicationLevel::All => by(&|id| {
                if id == me { self.durable } else { self.peer(id).and_then(|peer| peer.matched) }
            }),
            ReplicationLevel::AllCommitted => by(&|id| {
                if id == me {
                    self.commit
                } else {
                    self.peer(id).and_then(|peer| self.committed_by(peer))
                }
            }),
            ReplicationLevel::Majority | ReplicationLevel::MajorityCommitted => None,
        };
        // The client treats replicas not known to have the entry as lost, so a majority must be
        // known to have it.
        reached.min(self.committed().majority)
    }

    /// The next time at which [`Self::level_without_silent`] starts to ignore a follower. `None` if
    /// every follower has replied or has already exceeded `silence_timeout`.
    pub fn silence_deadline(&self, now: Millis, silence_timeout: Millis) -> Option<Millis> {
        let peers = self.leading()?.progress.values();
        let due = |since: Millis| since.saturating_add(silence_timeout);
        peers.filter_map(|peer| peer.silent_since).map(due).filter(|due| *due > now).min()
    }

    /// Takes the leader's next step in a membership change once the configuration entry is
    /// committed.
    fn configuration_committed(&mut self) {
        let conf = self.conf();
        if !self.is_settled(conf) {
            return;
        }
        if conf.is_joint() {
            self.leave_joint_configuration();
            return;
        }
        let removed = !conf.is_member(&self.settings.id);
        let request = self.leading_mut().and_then(|leading| leading.conf_request.take());
        if let Some(id) = request {
            self.finish(id, Outcome::Done);
        }
        if removed {
            self.send_commit_before_stepping_down();
            self.become_follower(self.hard.term, None);
            self.push(Effect::Removed);
        } else if !self.conf().is_voter(&self.settings.id) {
            // This node has become a listener, so it steps down.
            self.become_follower(self.hard.term, None);
        }
    }

    /// Sends the commit index to the followers before a leader that was removed steps down.
    fn send_commit_before_stepping_down(&mut self) {
        if let RoleState::Leader(leading) = &mut self.role {
            for peer in leading.progress.values_mut() {
                peer.heartbeat = None;
            }
            self.pump();
        }
    }

    /// Stops replicating to peers that were members of the old configuration only.
    pub(crate) fn drop_progress_of_removed_peers(&mut self) {
        let keep: Vec<PeerId> = self.conf().others(&self.settings.id);
        if let Some(leading) = self.leading_mut() {
            leading.progress.retain(|id, _| keep.contains(id));
        }
    }
}
