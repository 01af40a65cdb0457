//! Replicates calls to the ledger of every SCM through the Raft log.

use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use multiraft::{ClientRequest, GroupId, MultiRaft, RaftError};
use scm_core::ReplicatedCall;
use scm_core::log::Answer;
use thiserror::Error;

/// Why a call was not applied.
#[derive(Clone, Debug, Error)]
pub enum SubmitError {
    /// The state machine rejected the call.
    #[error("{message}")]
    Rejected {
        /// The name of the Java exception class to report.
        class: String,
        /// The reason for the rejection.
        message: String,
    },
    /// This SCM is not the leader, so the caller must fail over.
    #[error("{0}")]
    NotLeader(String),
    /// The Raft group is busy or shutting down, so the caller should retry.
    #[error("{0}")]
    Unavailable(String),
}

/// Replicates calls: through Raft in a server, directly in tests.
#[async_trait]
pub trait Replicator: Send + Sync + 'static {
    /// Replicates `call`, and returns its result once this SCM has applied it.
    async fn submit(&self, call: &ReplicatedCall) -> Result<Answer, SubmitError>;
}

/// The [`Replicator`] that writes calls to SCM's Raft log.
pub struct RaftReplicator {
    raft: MultiRaft,
    group: GroupId,
    client: [u8; 16],
    next: AtomicU64,
}

impl RaftReplicator {
    /// Creates a replicator for `group`, with a random Raft client id.
    pub fn new(raft: MultiRaft, group: GroupId) -> Self {
        let client = uuid::Uuid::new_v4().into_bytes();
        Self { raft, group, client, next: AtomicU64::new(1) }
    }
}

#[async_trait]
impl Replicator for RaftReplicator {
    async fn submit(&self, call: &ReplicatedCall) -> Result<Answer, SubmitError> {
        let request = ClientRequest {
            client: self.client,
            call: self.next.fetch_add(1, Ordering::Relaxed),
            message: call.encode(),
            context: None,
        };
        match self.raft.write(self.group, request).await {
            Ok(reply) => Ok(Answer::decode(&reply.message)),
            Err(RaftError::StateMachine(error)) => {
                Err(SubmitError::Rejected { class: error.class, message: error.message })
            }
            Err(error @ RaftError::NotLeader { .. }) => {
                Err(SubmitError::NotLeader(error.to_string()))
            }
            Err(error) => Err(SubmitError::Unavailable(error.to_string())),
        }
    }
}
