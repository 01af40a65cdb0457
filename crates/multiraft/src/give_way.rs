//! A leader hands the group to another member: when an operator asks, or when it cannot do its work although its log is sound.

use std::time::Duration;

use ratis_proto::common::RaftPeerRole;

use crate::{GroupId, MultiRaft, PeerId, RaftError, Role};

/// How often a member is asked whether it can do its work.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// How long another member may take to take over.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// The same when an operator waits for it.
const ASKED_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two attempts, at first and at most: where no member is better off, leadership comes to rest.
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));

impl MultiRaft {
    /// Transfers leadership to the voter of this name; if it is empty, to any other that is up.
    ///
    /// # Errors
    /// A message for an operator, with the target and the cause.
    pub async fn hand_over(&self, id: GroupId, to: &str) -> Result<(), String> {
        let targets = if to.is_empty() {
            self.successors(id, 0)
        } else if self.voters(id).contains(&PeerId::from(to)) {
            vec![PeerId::from(to)]
        } else {
            return Err(format!("{to} is not a voting member of the Raft group"));
        };
        self.transfer_to_any(id, targets, ASKED_TIMEOUT).await
    }

    /// Tries the targets in turn, as long as this member leads.
    async fn transfer_to_any(
        &self,
        id: GroupId,
        targets: Vec<PeerId>,
        timeout: Duration,
    ) -> Result<(), String> {
        if targets.is_empty() {
            return Err("Cannot find a new leader to transfer leadership.".to_owned());
        }
        let mut failures = Vec::new();
        for to in targets {
            match self.transfer_leadership(id, Some(to.clone()), timeout).await {
                Ok(()) => return Ok(()),
                Err(error @ RaftError::TransferFailed { .. }) => failures.push(error.to_string()),
                Err(error) => {
                    failures.push(format!("failed to transfer leadership to {to}: {error}"));
                    break;
                }
            }
        }
        Err(failures.join("; "))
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
            let targets = self.successors(id, attempts);
            let Some(to) = targets.first() else { continue };
            tracing::warn!(%to, "this member cannot serve as leader; transferring leadership");
            if let Err(error) = self.transfer_to_any(id, targets, TRANSFER_TIMEOUT).await {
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

    /// The other voters, if this member leads. Each attempt begins with the next one, so that two unfit
    /// members do not keep leadership from a third.
    fn successors(&self, id: GroupId, attempts: usize) -> Vec<PeerId> {
        let role = self.info(id).map(|info| info.leadership.role);
        if !matches!(role, Some(Role::Leader { .. })) {
            return Vec::new();
        }
        let (own, mut others) = (self.id(), self.voters(id));
        others.retain(|other| other != own);
        others.sort_by_key(|other| (other.0 < own.0, other.0.clone()));
        let first = attempts.checked_rem(others.len()).unwrap_or(0);
        others.rotate_left(first);
        others
    }

    fn voters(&self, id: GroupId) -> Vec<PeerId> {
        let peers = self.info(id).into_iter().flat_map(|info| info.peers);
        let voters = peers.filter(|peer| peer.startup_role() != RaftPeerRole::Listener);
        voters.map(|peer| PeerId::from(&*String::from_utf8_lossy(&peer.id))).collect()
    }
}
