//! Background work of the leader.

pub mod container_descriptions;
pub mod conversion;
pub(crate) mod deleting_metrics;
pub mod directory_deleting;
pub mod expired_leases;
pub mod key_deleting;
pub mod lifecycle;
pub mod open_key_cleanup;
mod reconcile;
pub mod reserved_block_cleanup;
pub(crate) mod snapshots;
pub mod token_removal;
pub mod trash;
pub mod upload_cleanup;

use std::sync::Arc;

use hadoop_rpc::server::RpcError;
use om_proto::{OmRequest, OmResponse, UserInfo};
use ozone_db::DbError;
use ozone_reconfig::Rounds;
use tokio_util::sync::CancellationToken;

use crate::archive::Archive;
use crate::history::History;
use crate::metrics::OmMetrics;
use crate::prepare::Preparer;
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
    Rejected(String),
    #[error("SCM failed to delete the blocks of {keys} keys: {reason}")]
    NotTaken { keys: usize, reason: &'static str },
    #[error("the deletions are not in the archive yet; see `ozone admin status`")]
    NotArchived,
    #[error("the time of day is in doubt; see `ozone admin status`")]
    TimeInDoubt,
    #[error("a background task failed: {0}")]
    Task(#[from] tokio::task::JoinError),
}

impl From<om_core::Failure> for Stopped {
    fn from(failure: om_core::Failure) -> Self {
        match failure {
            om_core::Failure::Store(error) => Self::Store(error),
            om_core::Failure::Rejected(error) => Self::Rejected(error.to_string()),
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
    pub history: Arc<History>,
    pub archive: Arc<Archive>,
}

/// The client version of the OM's own requests.
const CLIENT_VERSION: u32 = 3;

impl Context {
    /// The cluster time.
    fn now(&self) -> cluster_clock::Now {
        self.settings.clock.now()
    }

    /// A write as a client of the OM's own user would send it. A rejection by apply is in the response.
    async fn write_as_self(
        &self,
        preparer: &Preparer,
        mut request: OmRequest,
    ) -> Result<OmResponse, Stopped> {
        let user = crate::users::process_user();
        request.user_info =
            Some(Box::new(UserInfo { user_name: Some(user.clone()), ..UserInfo::default() }));
        request.version = Some(CLIENT_VERSION);
        let mut operation = om_core::Operation::of_request(&request);
        if let Err(error) = preparer
            .prepare(crate::prepare::Origin::Service(&user), &mut operation, &mut request)
            .await
        {
            return Err(Stopped::Rejected(error.to_string()));
        }
        Ok(self.raft.write_own(request).await?)
    }

    /// Whether background services may work: this OM leads, can write, and has no hold after a restore.
    fn may_work(&self) -> bool {
        self.raft.accepts_writes() && !self.history.is_on_hold()
    }

    /// Waits for the next round of a service in which it [may work](Self::may_work); false once it must end.
    async fn next_round(&self, rounds: &mut Rounds, stop: &CancellationToken) -> bool {
        stop.run_until_cancelled(rounds.wait(|| self.may_work())).await.is_some()
    }
}
