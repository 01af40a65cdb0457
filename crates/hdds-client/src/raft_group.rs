//! The interface through which a block writer uses a pipeline's Raft group, and its Ratis
//! implementation.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use ratis::client::{ClientError, ClientReply, ClientSettings, RaftClient};
use ratis_proto::common::{CommitInfoProto, RaftPeerProto, ReplicationLevel};
use thiserror::Error;

use crate::{Datanodes, Pipeline, WatchLevel};

/// The leader's response to a write that was committed to the Raft log.
#[derive(Clone, Debug)]
pub struct RaftGroupReply {
    /// The Raft log index of the write.
    pub log_index: u64,
    /// The encoded response of the datanode's state machine.
    pub message: Bytes,
    /// The commit index of each peer, by UUID, as known to the leader.
    pub commits: Vec<(String, u64)>,
}

/// Why a write to a Raft group, or a watch on it, failed.
#[derive(Clone, Debug, Error)]
pub enum RaftGroupError {
    /// The state machine rejected the write before it was appended to the Raft log.
    #[error("{class}: {message}")]
    StateMachine {
        /// Java class of the exception.
        class: String,
        /// The message of the exception.
        message: String,
    },
    /// A watch ended before every replica had the entry.
    #[error("not committed by all replicas yet")]
    NotReplicated {
        /// The commit index of each peer, by UUID.
        commits: Vec<(String, u64)>,
    },
    /// The Raft group no longer exists, or has had no leader for too long.
    #[error("{0}")]
    Unusable(String),
}

/// Writes to one Raft group, in order.
pub trait RaftGroup: Send + Sync {
    /// Queues a write. Writes enter the Raft log in call order, and dropping the future does not
    /// cancel the write.
    fn write(&self, message: Bytes) -> BoxFuture<'static, Result<RaftGroupReply, RaftGroupError>>;

    /// Waits until the entry at `index` is committed on the replicas that `level` requires. Returns
    /// the commit index of each peer.
    fn watch(
        &self,
        index: u64,
        level: WatchLevel,
    ) -> BoxFuture<'static, Result<Vec<(String, u64)>, RaftGroupError>>;

    /// Returns the UUIDs of the unreachable members that cost the group its quorum or leader at the last
    /// write failure.
    fn absent(&self) -> Vec<String> {
        Vec::new()
    }
}

/// The Raft group of a pipeline, over the network.
struct RatisGroup {
    /// Each awaited request shares it, since another writer's failure can drop the group from the cache.
    client: Arc<RaftClient>,
}

/// A client of the pipeline's group; it connects on first use and must be made within a runtime.
pub(crate) fn connect(
    datanodes: &Datanodes,
    pipeline: &Pipeline,
    channels: &ratis::Channels,
) -> Arc<dyn RaftGroup> {
    let peers = pipeline.nodes.iter().map(|node| {
        let address = datanodes.ratis_address(node);
        RaftPeerProto {
            id: Bytes::from(node.uuid.clone()),
            client_address: address.clone(),
            address,
            ..Default::default()
        }
    });
    let settings = ClientSettings {
        outstanding_max: datanodes.settings().requests_per_node_max,
        ..datanodes.settings().ratis
    };
    let first = pipeline.nodes.iter().min_by_key(|node| {
        (datanodes.is_silent(node), Some(&node.uuid) != pipeline.leader.as_ref())
    });
    let client = RaftClient::new(
        pipeline.id.0,
        peers.collect(),
        first.map(|node| node.uuid.as_str()),
        channels.clone(),
        settings,
    );
    Arc::new(RatisGroup { client: Arc::new(client) })
}

impl RatisGroup {
    /// Keeps the client open until a request has its answer.
    fn outlast<T: 'static>(
        &self,
        answer: impl Future<Output = Result<ClientReply, ClientError>> + Send + 'static,
        convert: fn(ClientReply) -> T,
    ) -> BoxFuture<'static, Result<T, RaftGroupError>> {
        let client = Arc::clone(&self.client);
        Box::pin(async move {
            let answer = answer.await;
            drop(client);
            answer.map(convert).map_err(error)
        })
    }
}

impl RaftGroup for RatisGroup {
    fn write(&self, message: Bytes) -> BoxFuture<'static, Result<RaftGroupReply, RaftGroupError>> {
        self.outlast(self.client.write(message), reply)
    }

    fn watch(
        &self,
        index: u64,
        level: WatchLevel,
    ) -> BoxFuture<'static, Result<Vec<(String, u64)>, RaftGroupError>> {
        let level = match level {
            WatchLevel::All => ReplicationLevel::AllCommitted,
            WatchLevel::Majority => ReplicationLevel::MajorityCommitted,
        };
        self.outlast(self.client.watch(index, level), |done| commits(&done.commits))
    }

    fn absent(&self) -> Vec<String> {
        self.client.absent()
    }
}

fn reply(done: ClientReply) -> RaftGroupReply {
    RaftGroupReply {
        log_index: done.log_index,
        commits: commits(&done.commits),
        message: done.message,
    }
}

/// Converts commit infos to pairs of peer id and commit index, skipping peers without an id.
fn commits(infos: &[CommitInfoProto]) -> Vec<(String, u64)> {
    let known = infos.iter().filter_map(|info| {
        let id = &info.server.as_ref()?.id;
        Some((String::from_utf8_lossy(id).into_owned(), info.commit_index))
    });
    known.collect()
}

fn error(error: ClientError) -> RaftGroupError {
    match error {
        ClientError::StateMachine { class, message } => {
            RaftGroupError::StateMachine { class, message }
        }
        ClientError::NotReplicated { commits: infos, .. } => {
            RaftGroupError::NotReplicated { commits: commits(&infos) }
        }
        other => RaftGroupError::Unusable(other.to_string()),
    }
}
