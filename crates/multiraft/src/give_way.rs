//! A leader hands the group to another member: when an operator asks, or when it cannot do its work although its log is sound.

use std::time::Duration;

use ratis_proto::common::RaftPeerRole;

use crate::{GroupId, MultiRaft, PeerId, Role};

/// How often a member is asked whether it can do its work.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// How long another member may take to take over.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// The same when an operator waits for it.
const ASKED_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two attempts, at first and at most: where no member is better off, leadership comes to rest.
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));

impl MultiRaft {
    /// Lets the voter of this name lead; any other if it is empty.
    ///
    /// # Errors
    /// Why not, for an operator.
    pub async fn hand_over(&self, id: GroupId, to: &str) -> Result<(), String> {
        let chosen = if to.is_empty() {
            self.successor(id, 0).ok_or("Cannot find a new leader to transfer leadership.")?
        } else {
            let named = self.voters(id).into_iter().find(|voter| *voter == PeerId::from(to));
            named.ok_or_else(|| format!("{to} is not a voting member of the Raft group"))?
        };
        let done = self.transfer_leadership(id, Some(chosen), ASKED_TIMEOUT).await;
        done.map_err(|error| error.to_string())
    }

    /// Hands leadership on whenever this member has it while `is_unfit` holds. Never ends.
    pub async fn give_way_while(&self, id: GroupId, is_unfit: impl Fn() -> bool) {
        let (mut attempts, mut pause) = (0, PAUSE.0);
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            if !is_unfit() {
                (attempts, pause) = (0, PAUSE.0);
                continue;
            }
            let Some(to) = self.successor(id, attempts) else { continue };
            tracing::warn!(%to, "this member cannot serve as leader; transferring leadership");
            if let Err(error) = self.transfer_leadership(id, Some(to), TRANSFER_TIMEOUT).await {
                tracing::warn!(%error, "leadership transfer failed");
            }
            tokio::time::sleep(pause).await;
            (attempts, pause) = (attempts + 1, (2 * pause).min(PAUSE.1));
        }
    }

    /// Whether leadership could go to another member.
    pub fn has_other_voters(&self, id: GroupId) -> bool {
        self.voters(id).iter().any(|voter| voter != self.id())
    }

    /// If this member leads, another voter. They are taken in a circle, so that two that are unfit do not keep it from a third.
    fn successor(&self, id: GroupId, attempts: usize) -> Option<PeerId> {
        let info = self.info(id)?;
        let leads = matches!(info.leadership.role, Role::Leader { .. });
        let own = info.leadership.leader.filter(|_| leads)?;
        let mut others = self.voters(id);
        others.retain(|other| *other != own);
        others.sort_by_key(|other| (other.0 < own.0, other.0.clone()));
        others.get(attempts.checked_rem(others.len())?).cloned()
    }

    fn voters(&self, id: GroupId) -> Vec<PeerId> {
        let peers = self.info(id).into_iter().flat_map(|info| info.peers);
        let voters = peers.filter(|peer| peer.startup_role() != RaftPeerRole::Listener);
        voters.map(|peer| PeerId::from(&*String::from_utf8_lossy(&peer.id))).collect()
    }
}
