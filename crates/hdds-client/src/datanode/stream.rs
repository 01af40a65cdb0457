//! Pipelined commands to one datanode. The commands of one gRPC call are executed in order, by Java Ozone too.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{Either, OptionFuture};
use hdds_proto::datanode::{
    ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response,
};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use super::line::Line;
use super::{LOST, status_text, succeeded, transport};
use crate::{BlockError, Datanodes, Node};

/// Sends commands without waiting for the responses to earlier ones. Its owner bounds how many are outstanding.
pub struct CommandStream {
    address: String,
    timeout: Duration,
    requests: UnboundedSender<Request>,
    responses: UnboundedReceiver<Result<Response, Status>>,
    _task: AbortOnDropHandle<()>,
}

impl Datanodes {
    /// A stream of commands to a datanode; it connects with the first.
    ///
    /// # Errors
    /// The address is invalid.
    pub fn stream(&self, node: &Node) -> Result<CommandStream, BlockError> {
        let address = self.address(node);
        let (requests, queue) = unbounded_channel();
        let (sender, responses) = unbounded_channel();
        let way = match self.inner.transport.get() {
            Some(transport) => Either::Left((transport.clone(), node.clone())),
            None => Either::Right(self.line(node, &address)?),
        };
        let watched = self.inner.parent.is_some().then(|| (self.clone(), node.clone()));
        let task = AbortOnDropHandle::new(tokio::spawn(async move {
            let lost = watched.as_ref().map(|(pool, node)| pool.until_lost(node));
            let forwarding = async {
                match way {
                    Either::Left(way) => transport::forward(way, queue, &sender).await,
                    Either::Right(line) => forward(line, queue, &sender).await,
                }
            };
            let forwarded = tokio::select! {
                biased;
                forwarded = forwarding => forwarded,
                Some(()) = OptionFuture::from(lost) => Err(Status::unavailable(LOST)),
            };
            if let Err(status) = forwarded {
                let _ = sender.send(Err(status));
            }
        }));
        let timeout = self.settings().read_timeout;
        Ok(CommandStream { address, timeout, requests, responses, _task: task })
    }
}

impl CommandStream {
    /// Queues a command. A failure of the stream is reported by [`Self::response`].
    pub fn send(&self, mut request: Request) {
        request.description_checksum = chunk_checksum::description_checksum(&request);
        let _ = self.requests.send(request);
    }

    /// How many responses have arrived and were not taken yet.
    pub(crate) fn arrived(&self) -> usize {
        self.responses.len()
    }

    /// The response to the oldest outstanding command. Cancel-safe.
    ///
    /// # Errors
    /// [`BlockError::Unreachable`] or [`BlockError::Refused`]; the stream must not be used again.
    pub async fn response(&mut self) -> Result<Response, BlockError> {
        let message = match tokio::time::timeout(self.timeout, self.responses.recv()).await {
            Ok(Some(Ok(response))) => return succeeded(response, || self.address.clone()),
            Ok(Some(Err(status))) => status_text(&status),
            Ok(None) => "an earlier command failed".to_owned(),
            Err(_) => format!("timed out after {:?}", self.timeout),
        };
        Err(BlockError::Unreachable { node: self.address.clone(), message })
    }
}

/// Forwards queued commands over gRPC. The call stays open only while commands are outstanding, so
/// that a datanode restart does not affect an idle writer.
async fn forward(
    line: Arc<Line>,
    mut queue: UnboundedReceiver<Request>,
    responses: &UnboundedSender<Result<Response, Status>>,
) -> Result<(), Status> {
    while let Some(first) = queue.recv().await {
        let (mut call, mut outstanding) = (line.open(first).await?, 1_usize);
        while outstanding > 0 {
            tokio::select! {
                biased;
                Some(request) = queue.recv() => {
                    call.send(request);
                    outstanding += 1;
                }
                response = call.reply() => {
                    let _ = responses.send(Ok(response?));
                    outstanding -= 1;
                }
            }
        }
    }
    Ok(())
}
