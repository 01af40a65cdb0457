//! What a datanode runs once an SCM has named the cluster.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use container_store::ContainerStore;
use hadoop_rpc::server::RpcServer;
use invariant::invariant;
use multiraft::MultiRaft;

use crate::dispatch::Dispatcher;

/// What runs once the cluster is known.
pub struct Services {
    /// Containers.
    pub store: Arc<ContainerStore>,
    /// Container commands.
    pub dispatcher: Arc<Dispatcher>,
    /// Pipelines.
    pub raft: MultiRaft,
    /// `CID-<uuid>`.
    pub cluster_id: String,
    /// Where other datanodes send and fetch copies.
    pub replication_port: u16,
    /// Where blocks are streamed to, if they can be.
    pub streams_port: Option<u16>,
    /// Where operators call, if they can.
    pub operators: OnceLock<RpcServer>,
    /// Layout of the metadata on disk.
    pub(crate) layout: AtomicU32,
}

impl Services {
    /// Layout of the metadata on disk.
    pub fn layout(&self) -> u32 {
        self.layout.load(Ordering::Acquire)
    }

    /// An upgrade was finalized.
    pub(crate) fn set_layout(&self, layout: u32) {
        invariant!(layout >= self.layout(), "the layout version never decreases");
        self.layout.store(layout, Ordering::Release);
    }
}
