//! Serves a client in the datanode's own process, through the dispatcher of the gRPC port and so with its checks and audit log.

use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use hdds_client::Transport;
use hdds_proto::datanode::{
    ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response,
};
use parking_lot::Mutex;

use crate::Datanode;
use crate::node::Node;

/// The transport to a datanode in this process.
#[derive(Default)]
pub struct Local(Mutex<Weak<Node>>);

impl Local {
    /// Connects the transport to `datanode`, which may replace one that has stopped. Returns the datanode's UUID.
    pub fn connect(&self, datanode: &Datanode) -> String {
        *self.0.lock() = Arc::downgrade(&datanode.node);
        datanode.node.identity.lock().id.to_string()
    }
}

impl Transport for Local {
    fn exchange(
        &self,
        _: &hdds_client::Node,
        request: Request,
    ) -> BoxFuture<'static, Result<Response, String>> {
        let node = self.0.lock().upgrade().filter(|node| !node.stop.is_cancelled());
        let dispatcher = node.and_then(|node| Some(node.services()?.dispatcher.clone()));
        Box::pin(async move {
            Ok(dispatcher.ok_or("the datanode is starting or stopping")?.serve(request).await)
        })
    }
}

impl Datanode {
    /// The datanode's UUID, and the transport for a client in this process.
    pub fn local(&self) -> (String, Arc<dyn Transport>) {
        let local = Arc::new(Local::default());
        (local.connect(self), local)
    }
}
