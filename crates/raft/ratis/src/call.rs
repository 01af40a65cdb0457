//! A gRPC call that answers each request with one reply, and stays open for the next.

use futures_util::StreamExt;
use ozone_transport::Channel;
use prost::Message;
use tokio::sync::mpsc;
use tonic::Status;

use crate::frames::{BulkPath, Messages};
use crate::gather;

/// Whether a gRPC server responds to a health check. Any response counts, also that it has no such service.
pub async fn responds(channel: Channel) -> bool {
    let (requests, queue) = mpsc::unbounded_channel();
    // Sending cannot fail: the receiver is still held here.
    let _ = requests.send(());
    drop(requests);
    let response = gather::open(channel, "/grpc.health.v1.Health/Check", queue).await;
    // A status that the server sent has no local cause.
    response.err().is_none_or(|status| std::error::Error::source(&status).is_none())
}

/// An open call; dropping it ends the call.
pub struct StreamingCall<T, R> {
    requests: mpsc::UnboundedSender<T>,
    replies: Messages<R>,
}

impl<T: Message + 'static, R: Message + Default> StreamingCall<T, R> {
    /// Opens a call and sends its first request, because Java servers send no response before they
    /// receive one.
    ///
    /// # Errors
    /// The server is unreachable or rejects the call.
    pub async fn open(
        channel: Channel,
        path: &'static str,
        first: T,
        reply_bytes_max: usize,
        reply_bulk_path: BulkPath,
    ) -> Result<Self, Status> {
        let (requests, queue) = mpsc::unbounded_channel();
        // Sending cannot fail: the receiver is still held here.
        let _ = requests.send(first);
        let response = gather::open(channel, path, queue).await?;
        if !response.status().is_success() {
            return Err(Status::unknown(format!("not a gRPC server: HTTP {}", response.status())));
        }
        Ok(Self {
            requests,
            replies: Messages::new(response.into_body(), reply_bytes_max, reply_bulk_path),
        })
    }

    /// Sends a further request. If the call has ended, [`Self::reply`] says so.
    pub fn send(&self, request: T) {
        let _ = self.requests.send(request);
    }

    /// The next reply.
    ///
    /// # Errors
    /// The call has ended, or the reply is malformed.
    pub async fn reply(&mut self) -> Result<R, Status> {
        let ended = || Err(Status::unavailable("the stream ended without a response"));
        self.replies.next().await.unwrap_or_else(ended)
    }
}
