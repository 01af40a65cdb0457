//! The three protocols of SCM, each one method over one envelope.

mod admin;
pub mod audit;
mod balancer;
mod block;
mod datanode;
pub mod finalize;
mod location;
mod nodes;
mod own_methods;
mod recovery;
pub mod security;
mod view;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use bytes::Bytes;
use hadoop_rpc::server::{CallContext, RpcError};
use hdds_client::addresses::ScmPort;
use ozone_daemon::racks::ClientRacks;
use ozone_metrics::{CallTable, Counter};
use prost::Message;
use scm_core::log::Answer;
use scm_core::{ReplicatedCall, ScmError};

use crate::authorization::Callers;
use crate::ha::HaManager;
use crate::http::Pages;
use crate::metrics::KeyDeletions;
use crate::replicate::{Replicator, SubmitError};
use crate::security::{Secrets, Security};
use crate::shared::Shared;

pub use block::BlockProtocol;
pub use datanode::DatanodeProtocol;
pub use location::LocationProtocol;
pub use own_methods::WithOwnMethods;

/// What every protocol needs.
#[derive(Clone)]
pub struct Service {
    /// The core.
    pub shared: Arc<Shared>,
    /// The way into the log.
    pub replicator: Arc<dyn Replicator>,
    /// How others reach this SCM.
    pub host: String,
    /// Who else is there.
    pub ha: HaManager,
    /// Calls by type.
    pub calls: Arc<Calls>,
    /// Longest wait of an allocation for a pipeline.
    pub pipeline_wait: std::time::Duration,
    /// Who knows in which rack a datanode stands.
    pub racks: Arc<ClientRacks>,
    /// Containers named for each state of the report.
    pub samples_max: Arc<AtomicUsize>,
    /// The pages of this SCM while they are there.
    pub pages: Pages,
    /// The keys of tokens.
    pub secrets: Secrets,
    /// In a secure cluster.
    pub security: Option<Arc<Security>>,
    /// Held exclusively by a recovery command, and shared by deletions: none is committed after its epoch was fenced.
    pub recovery: Arc<tokio::sync::RwLock<()>>,
}

/// Calls of the three protocols by type.
pub struct Calls {
    /// Port 9860.
    pub location: Arc<CallTable>,
    /// Port 9863.
    pub block: Arc<CallTable>,
    /// Port 9861.
    pub datanode: Arc<CallTable>,
    /// Blocks given to OMs.
    pub blocks_allocated: Counter,
    /// Deletion requests of OMs that were committed.
    pub deletions_succeeded: KeyDeletions,
    /// Those that were not.
    pub deletions_failed: KeyDeletions,
    /// Full reports of datanodes that were taken in.
    pub container_reports: Counter,
}

impl Default for Calls {
    fn default() -> Self {
        use hdds_proto::{block, container as location, hdds};
        fn name<T>(
            kind: Result<T, impl Sized>,
            of: fn(&T) -> &'static str,
        ) -> Option<&'static str> {
            kind.ok().as_ref().map(of)
        }
        Self {
            location: CallTable::of("ScmContainerLocationProtocol", |n| {
                name(location::Type::try_from(n), location::Type::as_str_name)
            }),
            block: CallTable::of("ScmBlockLocationProtocol", |n| {
                name(block::Type::try_from(n), block::Type::as_str_name)
            }),
            datanode: CallTable::of("ScmDatanodeProtocol", |n| {
                name(hdds::Type::try_from(n), hdds::Type::as_str_name)
            }),
            blocks_allocated: Counter::default(),
            deletions_succeeded: KeyDeletions::default(),
            deletions_failed: KeyDeletions::default(),
            container_reports: Counter::default(),
        }
    }
}

impl Service {
    /// Checks a caller against the rule of the call; an open cluster allows everything.
    async fn authorize(&self, callers: Callers, context: &CallContext) -> Result<(), RpcError> {
        let Some(security) = &self.security else { return Ok(()) };
        security.authorize(callers, context).await
    }

    /// Rejects a request unless this SCM is the leader and has applied everything that is committed: it may have been
    /// replaced without noticing. `port` is that of the protocol.
    async fn require_leader(&self, port: ScmPort) -> Result<(), RpcError> {
        let (raft, group) = (self.ha.raft(), self.ha.group());
        let is_leader = self.shared.read(|core| core.leader_term.is_some())
            && (raft.can_read_locally(group) || raft.read_barrier(group).await.is_ok());
        if is_leader { Ok(()) } else { Err(self.not_leader(port)) }
    }

    /// In the words of Java Ozone, which its clients parse.
    fn not_leader(&self, port: ScmPort) -> RpcError {
        let id = self.shared.read(|core| core.identity.scm_id.clone());
        let leader = match self.ha.leader(port).filter(|_| !self.ha.is_leader()) {
            Some(leader) => format!("Suggested leader is Server:{leader}."),
            None => "Could not determine the leader node.".to_owned(),
        };
        let text = format!("FOLLOWER Server:{id}({}) is not the leader. {leader}", self.host);
        RpcError::new(class::NOT_LEADER, text)
    }

    /// Replicates a call for a caller.
    pub(crate) async fn submit(&self, call: ReplicatedCall) -> Result<Answer, RpcError> {
        self.shared.submit(&*self.replicator, call).await.map_err(|error| match error {
            // The database has failed, and leadership is being transferred.
            SubmitError::Rejected { class, .. }
                if class == class::RETRY_HERE && self.ha.has_other_voters() =>
            {
                self.not_leader(ScmPort::Client)
            }
            SubmitError::Rejected { class, message } => RpcError::new(class, message),
            SubmitError::NotLeader(_) => self.not_leader(ScmPort::Client),
            SubmitError::Unavailable(message) => RpcError::new(class::RETRY_HERE, message),
        })
    }
}

/// Java classes of failures. Java clients give up at these; at any other class they go round all SCMs
/// for ten minutes, so nothing that a retry cannot heal may be of another class.
pub mod class {
    pub const NOT_LEADER: &str = "org.apache.hadoop.hdds.ratis.ServerNotLeaderException";
    pub const RETRY_HERE: &str = "org.apache.hadoop.hdds.scm.ha.RetriableWithNoFailoverException";
    pub const SCM: &str = "org.apache.hadoop.hdds.scm.exceptions.SCMException";
    pub const CONTAINER_NOT_FOUND: &str =
        "org.apache.hadoop.hdds.scm.container.ContainerNotFoundException";
    pub const PIPELINE_NOT_FOUND: &str =
        "org.apache.hadoop.hdds.scm.pipeline.PipelineNotFoundException";
}

fn decode<M: Message + Default>(request: Bytes) -> Result<M, RpcError> {
    M::decode(request).map_err(RpcError::malformed)
}

/// The command type of an envelope. One that is unknown has no rule, and is rejected.
fn command_type<T: TryFrom<i32>>(number: i32) -> Result<T, RpcError> {
    T::try_from(number).map_err(|_| permanent_error(format!("unknown command type {number}")))
}

/// A sub-request that the command type promises.
fn need<T>(part: Option<Box<T>>) -> Result<T, RpcError> {
    let part = part.map(|part| *part);
    part.ok_or_else(|| RpcError::missing_fields("the request body for cmdType"))
}

/// A request that no retry can heal.
fn permanent_error(message: impl Into<String>) -> RpcError {
    RpcError::new(class::SCM, message)
}

fn scm_error(error: ScmError) -> RpcError {
    RpcError::new(class::SCM, error.message)
}
