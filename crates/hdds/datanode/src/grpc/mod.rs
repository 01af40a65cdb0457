//! The gRPC server for container commands on port 9859: `XceiverClientProtocolService/send`.
//!
//! A Java client sends one request per call, and an Ozonide client many. Each request gets one
//! response, except `ReadBlock`, which gets many. The requests of a call are served in order, and
//! calls run concurrently. Errors are returned in responses, because a gRPC error would make a
//! client exclude the whole datanode.

mod cork;
mod frame;

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use hdds_proto::datanode::xceiver_client_protocol_service_server::SERVICE_NAME;
use hdds_proto::datanode::{
    ContainerCommandRequestProto as Request, ContainerCommandResponseProto as Response, Type,
};
use http_body::Frame;
use ozone_transport::rustls::ServerConfig;
use ozone_transport::{Addressee, FRAME_BYTES_MAX, Listener, connections, protect};
use ratis::frames::{BulkPath, Messages};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

use crate::dispatch::stream::BlockStream;
use crate::dispatch::{Dispatcher, reply};
use crate::grpc::cork::Corked;

/// The path of `send`, the service's only method.
const SEND_PATH: &str = "/hadoop.hdds.datanode.XceiverClientProtocolService/send";
/// Maximum message size in bytes: a chunk of 32 MiB plus 1 MiB for the other fields.
const MESSAGE_BYTES_MAX: usize = (32 << 20) + (1 << 20);
/// The protobuf field numbers that lead to `ContainerCommandRequestProto.writeChunk.data`.
const BULK_PATH: BulkPath = &[17, 3];
/// The HTTP/2 flow control window of one call, in bytes.
const STREAM_WINDOW_BYTES: u32 = 8 << 20;
/// The HTTP/2 flow control window of one connection, in bytes.
const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;
/// Maximum number of concurrent calls on one connection.
const CALLS_PER_CONNECTION_MAX: u32 = 1024;
/// Idle time after which a connection gets a keepalive ping.
const PING_AFTER: Duration = Duration::from_secs(300);
/// Timeout for the response to a keepalive ping.
const PING_TIMEOUT: Duration = Duration::from_secs(30);

/// Serves container commands until `stop`, then finishes the requests in progress.
pub async fn serve(
    listener: Listener,
    tls: Option<Arc<ServerConfig>>,
    own: Addressee,
    dispatcher: Arc<Dispatcher>,
    stop: CancellationToken,
) {
    let service = Xceiver { own, dispatcher, stop: stop.clone() };
    let served = ozone_transport::server()
        .max_frame_size(FRAME_BYTES_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(CALLS_PER_CONNECTION_MAX)
        .http2_keepalive_interval(Some(PING_AFTER))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .add_service(service)
        .serve_with_incoming_shutdown(
            protect(Box::pin(accepted(listener)), tls),
            stop.cancelled_owned(),
        )
        .await;
    if let Err(error) = served {
        tracing::error!(%error, "the container service failed");
    }
}

/// Accepts connections and corks them, so that small responses are sent at once and large ones in
/// full packets.
fn accepted(listener: Listener) -> impl Stream<Item = std::io::Result<Corked>> {
    use futures_util::StreamExt;
    connections(listener).map(|accepted| accepted.map(Corked::new))
}

/// The gRPC service, written by hand so that chunk data is sent without a copy: see [`frame`].
#[derive(Clone)]
struct Xceiver {
    own: Addressee,
    stop: CancellationToken,
    dispatcher: Arc<Dispatcher>,
}

impl NamedService for Xceiver {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<http::Request<Body>> for Xceiver {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let (head, body) = request.into_parts();
        if head.uri.path() != SEND_PATH {
            return ready(Ok(Status::unimplemented("no such method").into_http()));
        }
        if let Err(status) = self.own.check_grpc(&head.headers) {
            return ready(Ok(status.into_http()));
        }
        let requests = Messages::new(body, MESSAGE_BYTES_MAX, BULK_PATH);
        let (dispatcher, stop) = (self.dispatcher.clone(), self.stop.clone());
        let call = Box::new(CommandCall { stop, dispatcher, requests, reading: None });
        let responses = futures_util::stream::try_unfold(call, CommandCall::next);
        let body = Frames { responses: Box::pin(responses), bulk: None, done: false };
        let mut response = http::Response::new(Body::new(body));
        let grpc = http::HeaderValue::from_static("application/grpc");
        response.headers_mut().insert(http::header::CONTENT_TYPE, grpc);
        ready(Ok(response))
    }
}

/// The responses of a call as a body: frames, then the status.
struct Frames {
    responses: Pin<Box<dyn Stream<Item = Result<Response, Status>> + Send>>,
    /// Chunk data that must follow the frame that was sent last.
    bulk: Option<Bytes>,
    done: bool,
}

impl http_body::Body for Frames {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if let Some(bulk) = self.bulk.take() {
            return Poll::Ready(Some(Ok(Frame::data(bulk))));
        }
        if self.done {
            return Poll::Ready(None);
        }
        let status = match std::task::ready!(self.responses.as_mut().poll_next(context)) {
            Some(Ok(response)) => match frame::encode(response) {
                Some((head, bulk)) => {
                    self.bulk = bulk;
                    return Poll::Ready(Some(Ok(Frame::data(head))));
                }
                None => Status::internal("the response is too long"),
            },
            Some(Err(status)) => status,
            None => Status::ok(""),
        };
        self.done = true;
        let mut trailers = http::HeaderMap::new();
        // A status whose message cannot be a header still ends the call.
        let _ = status.add_header(&mut trailers);
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }
}

/// One gRPC call: its stream of requests, and the `ReadBlock` in progress, if any.
struct CommandCall {
    stop: CancellationToken,
    dispatcher: Arc<Dispatcher>,
    requests: Messages<Request>,
    reading: Option<Box<BlockStream>>,
}

impl CommandCall {
    async fn next(mut self: Box<Self>) -> Result<Option<(Response, Box<Self>)>, Status> {
        loop {
            if let Some(reading) = &mut self.reading {
                if let Some(response) = reading.next().await {
                    return Ok(Some((response, self)));
                }
                self.reading = None;
            }
            let asked = self.stop.run_until_cancelled(self.requests.try_next()).await;
            let asked = asked.ok_or_else(|| Status::unavailable("the datanode is stopping"))?;
            let Some(request) = asked? else { return Ok(None) };
            if request.cmd_type != i32::from(Type::ReadBlock) {
                let response = self.dispatcher.serve(request).await;
                return Ok(Some((response, self)));
            }
            let opened = match self.dispatcher.check_token(&request).await {
                Ok(()) => BlockStream::open(&self.dispatcher, &request).await,
                Err(error) => Err(error),
            };
            match opened {
                Ok(reading) => self.reading = Some(Box::new(reading)),
                Err(error) => return Ok(Some((reply::error_response(&request, &error), self))),
            }
        }
    }
}
