//! The errors of the Raft engine.

use std::net::SocketAddr;
use std::path::PathBuf;

use ratis_core::{PeerId, TransferFailure};
use ratis_proto::common::{CommitInfoProto, RaftPeerProto, ReplicationLevel};
use thiserror::Error;

use crate::state_machine::StateMachineError;
use crate::types::GroupId;

/// The reason why a Raft request failed. Each variant maps to a Ratis exception.
#[derive(Clone, Debug, Error)]
pub enum RaftError {
    /// This node is not the leader. Retry on the suggested leader, or on the other peers.
    #[error("not the leader of {group}; {}", leader.as_ref().map_or("no leader is known".to_owned(), |l| format!("try {}", l.address)))]
    NotLeader {
        /// The Raft group that the request addressed.
        group: GroupId,
        /// The current leader, if this node knows it.
        leader: Option<Box<RaftPeerProto>>,
        /// All members of the group's current configuration.
        peers: Vec<RaftPeerProto>,
    },
    /// The leader has not yet applied the first entry of its term. Retry shortly.
    #[error("leader of {0} but not ready yet")]
    LeaderNotReady(GroupId),
    /// A leadership transfer has paused writes. Retry shortly.
    #[error("stepping down as leader of {0}")]
    SteppingDown(GroupId),
    /// Another membership change or leadership transfer is in progress. Retry shortly.
    #[error("{0}")]
    Busy(String),
    /// The target of a leadership transfer did not become the leader.
    #[error("failed to transfer leadership to {to}: {cause}")]
    TransferFailed {
        /// The peer that was to become the leader.
        to: PeerId,
        /// The reason why the peer did not become the leader.
        cause: TransferFailure,
    },
    /// The state machine rejected the request or failed to apply it.
    #[error(transparent)]
    StateMachine(#[from] StateMachineError),
    /// A watched index did not reach the requested replication level in time.
    #[error("timed out waiting for index {index} to reach replication level {level:?}")]
    NotReplicated {
        /// The index that was waited for.
        index: u64,
        /// The replication level that the watch requested.
        level: ReplicationLevel,
        /// The known commit index of each member.
        commits: Vec<CommitInfoProto>,
    },
    /// The group does not exist on this node.
    #[error("group {0} not found")]
    GroupMismatch(GroupId),
    /// The group to be added already exists on this node.
    #[error("group {0} exists already")]
    AlreadyExists(GroupId),
    /// The server or the group is closed or shutting down.
    #[error("group {0} is closed")]
    AlreadyClosed(GroupId),
    /// The group has too many pending requests. Retry after a back-off.
    #[error("too many requests are pending for {0}")]
    ResourceUnavailable(GroupId),
    /// The group's log failed, or another error occurred that Ratis reports as an I/O exception.
    #[error("raft log of {group}: {message}")]
    Log {
        /// The Raft group that failed.
        group: GroupId,
        /// A description of the failure.
        message: String,
    },
}

/// The reason why the Raft engine failed to start.
#[derive(Debug, Error)]
pub enum StartError {
    /// A listener could not be opened.
    #[error("cannot listen on {address}: {source}; another process may use the port")]
    Listen {
        /// The address that the service tried to listen on.
        address: SocketAddr,
        /// The underlying socket or TLS error.
        source: std::io::Error,
    },
    /// A storage directory cannot be used.
    #[error("raft storage {path}: {message}")]
    Storage {
        /// The Raft storage directory that failed.
        path: PathBuf,
        /// A description of the failure, for the operator.
        message: String,
    },
}
