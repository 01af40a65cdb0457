//! Background work of the leader.

pub mod conversion;
pub(crate) mod deleting_metrics;
pub mod directory_deleting;
pub mod expired_leases;
pub mod key_deleting;
pub mod lifecycle;
pub mod open_key_cleanup;
pub mod reserved_block_cleanup;
pub mod token_removal;
pub mod trash;
pub mod upload_cleanup;

use std::sync::Arc;
use std::time::Duration;

use hadoop_rpc::server::RpcError;
use ozone_db::DbError;
use tokio_util::sync::CancellationToken;

use crate::metrics::OmMetrics;
use crate::raft_handle::RaftHandle;
use crate::settings::Settings;
use crate::tables::Tables;

/// Why a round ended early; the next one tries again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Stopped {
    #[error(transparent)]
    Store(#[from] DbError),
    #[error(transparent)]
    Scm(#[from] hdds_client::scm::ScmError),
    #[error(transparent)]
    Raft(#[from] RpcError),
    #[error("the request was rejected: {0}")]
    Refused(String),
    #[error("SCM failed to delete the blocks of {keys} keys: {reason}")]
    NotTaken { keys: usize, reason: &'static str },
    #[error("a background task failed: {0}")]
    Task(#[from] tokio::task::JoinError),
}

impl From<om_core::Failure> for Stopped {
    fn from(failure: om_core::Failure) -> Self {
        match failure {
            om_core::Failure::Store(error) => Self::Store(error),
            om_core::Failure::Refused(error) => Self::Refused(error.to_string()),
        }
    }
}

/// What every background service works with: it plans from the tables and writes through the log. A service that
/// needs more gets it as an argument.
#[derive(Clone)]
pub(crate) struct Context {
    pub settings: Arc<Settings>,
    pub raft: Arc<RaftHandle>,
    pub tables: Arc<Tables>,
    pub metrics: Arc<OmMetrics>,
}

impl Context {
    /// Waits for the next round of a service; false once it must end. Rounds without leadership, or in
    /// which nothing may be written, are skipped.
    async fn next_round(&self, interval: Duration, stop: &CancellationToken) -> bool {
        while stop.run_until_cancelled(tokio::time::sleep(interval)).await.is_some() {
            if self.raft.accepts_writes() {
                return true;
            }
        }
        false
    }
}
