//! What a datanode runs once an SCM has named the cluster.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use container_store::ContainerStore;
use hadoop_rpc::server::RpcServer;
use invariant::invariant;
use multiraft::MultiRaft;

use crate::dispatch::Dispatcher;

/// The parts of a datanode that start once an SCM has supplied the cluster id.
pub struct Services {
    /// The replicas on this datanode's volumes.
    pub store: Arc<ContainerStore>,
    /// Executes container commands from clients and Raft logs.
    pub dispatcher: Arc<Dispatcher>,
    /// The Raft groups of this datanode's pipelines.
    pub raft: MultiRaft,
    /// The cluster id, in the form `CID-<uuid>`.
    pub cluster_id: String,
    /// The port on which other datanodes upload and download replicas.
    pub replication_port: u16,
    /// The Ratis streaming port; `None` if streaming is disabled.
    pub streams_port: Option<u16>,
    /// The RPC server for reconfiguration and the disk balancer, once it has started.
    pub operators: OnceLock<RpcServer>,
    /// Layout of the metadata on disk.
    pub(crate) layout: AtomicU32,
}

impl Services {
    /// Layout of the metadata on disk.
    pub fn layout(&self) -> u32 {
        self.layout.load(Ordering::Acquire)
    }

    /// Raises the metadata layout version after an upgrade was finalized.
    pub(crate) fn set_layout(&self, layout: u32) {
        raise(&self.layout, layout);
    }
}

fn raise(layout: &AtomicU32, to: u32) {
    let before = layout.swap(to, Ordering::AcqRel);
    invariant!(to >= before, "the layout version never decreases");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "never decreases")]
    fn lowering_the_layout_version_breaks_an_invariant() {
        raise(&AtomicU32::new(8), 7);
    }
}
