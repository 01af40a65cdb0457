//! A replacement for gRPC to datanodes, for one in the same process, simulations and tests.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use hdds_proto::datanode::{
    ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response,
};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tonic::Status;

use crate::Node;

/// Carries commands to the port 9859 of datanodes.
pub trait Transport: Send + Sync {
    /// Sends a command to a datanode, and returns its response or a description of the transport
    /// failure.
    fn exchange(&self, to: &Node, request: Request)
    -> BoxFuture<'static, Result<Response, String>>;

    /// Returns whether a datanode responds to a liveness probe, which is not a command.
    fn probe(&self, _to: &Node) -> BoxFuture<'static, bool> {
        Box::pin(async { true })
    }
}

/// Serves a [`super::CommandStream`], one command after the other.
pub(super) async fn forward(
    (transport, node): (Arc<dyn Transport>, Node),
    mut queue: UnboundedReceiver<Request>,
    responses: &UnboundedSender<Result<Response, Status>>,
) -> Result<(), Status> {
    while let Some(request) = queue.recv().await {
        let response = transport.exchange(&node, request).await.map_err(Status::unavailable)?;
        let _ = responses.send(Ok(response));
    }
    Ok(())
}
