//! The request, reply and status types of the engine's interface.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ratis_core::{PeerId, Role};
use ratis_proto::common::{CommitInfoProto, RaftPeerProto};
use uuid::Uuid;

use crate::state_machine::Context;

/// The id of a Raft group; for a pipeline, the pipeline's UUID.
pub type GroupId = Uuid;

/// A client's write request to a Raft group.
pub struct ClientRequest {
    /// The Ratis client id of the sender.
    pub client: [u8; 16],
    /// The call id. A retry with an equal client id and call id gets the original request's reply.
    pub call: u64,
    /// The message, for [`StateMachine::prepare`].
    pub message: Bytes,
    /// Passed to [`StateMachine::prepare`].
    pub context: Option<Context>,
}

/// The answer to a write or watch.
#[derive(Clone, Debug)]
pub struct Reply {
    /// Index of the applied entry; for a watch the index reached.
    pub index: u64,
    /// The state machine's message; empty for a watch.
    pub message: Bytes,
    /// The known commit index of each member, this node first.
    pub commits: Arc<Vec<CommitInfoProto>>,
}

/// This node's view of the leadership of a Raft group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Leadership {
    /// The Raft group that this view describes.
    pub group: GroupId,
    /// This node's current Raft term.
    pub term: u64,
    /// This node's role.
    pub role: Role,
    /// The leader, if known.
    pub leader: Option<PeerId>,
}

/// The role, members and log indexes of a Raft group on this node.
#[derive(Clone, Debug)]
pub struct GroupInfo {
    /// The current term, this node's role and the known leader.
    pub leadership: Leadership,
    /// The voters and listeners of the current configuration.
    pub peers: Vec<RaftPeerProto>,
    /// Index of the last committed entry, if any.
    pub commit: Option<u64>,
    /// Index of the last applied entry, if any.
    pub applied: Option<u64>,
    /// The known commit index of each member, this node first.
    pub commits: Vec<CommitInfoProto>,
    /// The directory that holds the group's log.
    pub directory: PathBuf,
    /// For how long this member has known no leader.
    pub without_leader: Option<Duration>,
    /// How many members have responded to its last vote request that they do not run the group.
    pub absent_voters: usize,
    /// Why this member no longer takes part in the group.
    pub stopped: Option<String>,
}

impl GroupInfo {
    /// A follower whose applied index trails the highest commit index by more entries than this is
    /// not ready.
    const LAG_ENTRIES_MAX: u64 = 10_000;

    /// Whether it has no leader, and too few members still run the group to elect one.
    pub fn is_abandoned(&self) -> bool {
        self.leadership.leader.is_none() && 2 * self.absent_voters >= self.peers.len().max(1)
    }

    /// Describes the role of the member with id `own`, if it is ready to serve.
    ///
    /// # Errors
    /// The reason why the member is not ready.
    pub fn readiness(&self, own: &str) -> Result<String, String> {
        self.readiness_within(own, Self::LAG_ENTRIES_MAX)
    }

    /// As [`Self::readiness`], for a follower that may trail by `lag_max` entries.
    ///
    /// # Errors
    /// The reason why the member is not ready.
    pub fn readiness_within(&self, own: &str, lag_max: u64) -> Result<String, String> {
        if let Some(reason) = &self.stopped {
            return Err(format!("this member has stopped: {reason}"));
        }
        let Leadership { term, role, leader, .. } = &self.leadership;
        let is_member = self.peers.iter().any(|peer| peer.id == own.as_bytes());
        let highest = self.commits.iter().map(|info| info.commit_index);
        // Ratis reports -1 for a member that has committed nothing.
        let highest = highest.filter(|index| *index != u64::MAX).max().unwrap_or(0);
        let lag = highest.saturating_sub(self.applied.unwrap_or(0));
        match (role, leader) {
            (Role::Leader { ready: true }, _) => Ok(format!("leader in term {term}")),
            (Role::Leader { ready: false }, _) => Err("the leader is applying its log".to_owned()),
            (_, None) if !is_member => Err("waiting for a leader to add this member".to_owned()),
            (_, None) => Err("no leader: a majority of the members is not reachable".to_owned()),
            _ if self.applied.is_none() || lag > lag_max => {
                Err(format!("catching up: {lag} entries behind the leader"))
            }
            (Role::Listener, Some(leader)) => Ok(format!("listener of {leader} in term {term}")),
            (_, Some(leader)) => Ok(format!("follower of {leader} in term {term}")),
        }
    }
}

/// How far a member has applied its log.
#[derive(Clone, Copy, Debug)]
pub struct LogProgress {
    /// The highest index in its log that a leader may have acknowledged, if any.
    pub acknowledged: Option<u64>,
    /// Index of the last applied entry, if any.
    pub applied: Option<u64>,
    /// Whether it has applied what its log had when it was opened, as far as that was not truncated since.
    pub is_replayed: bool,
    /// Whether its group has no other member.
    pub is_alone: bool,
}

impl LogProgress {
    /// `replay_end` is the shortest length that the log has had since it was opened.
    pub fn new(acknowledged: Option<u64>, applied: Option<u64>, replay_end: u64) -> Self {
        let is_replayed = applied.map_or(0, |it| it + 1) >= replay_end;
        Self { acknowledged, applied, is_replayed, is_alone: false }
    }

    /// Finds [`Self::acknowledged`]. A follower learns of a commit later than the client, and only from the next leader if this one
    /// fails in between.
    pub fn acknowledged_in(status: &ratis_core::Status) -> Option<u64> {
        match status.leadership.role {
            Role::Leader { ready: true } => status.commit,
            _ => status.last.map(|last| last.index).max(status.commit),
        }
    }

    /// Whether the log is replayed, and applied up to an index.
    pub fn has_applied(self, index: Option<u64>) -> bool {
        self.is_replayed && self.applied >= index
    }
}
