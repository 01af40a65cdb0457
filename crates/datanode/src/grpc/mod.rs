//! Port 9859: `XceiverClientProtocolService/send`.
//!
//! A call of Java's client carries one request, one of ours many. Each gets one response; `ReadBlock`
//! gets many. Requests of one call are answered in order, calls run side by side. Refusals are
//! responses; a gRPC error would make a client give the whole node up.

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
use ozone_transport::{Addressee, FRAME_BYTES_MAX, connections, protect};
use ratis::frames::{BulkPath, Messages};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::transport::Server;
use tower::Service;

use crate::dispatch::stream::BlockStream;
use crate::dispatch::{Dispatcher, reply};
use crate::grpc::cork::Corked;

/// The one method.
const SEND_PATH: &str = "/hadoop.hdds.datanode.XceiverClientProtocolService/send";
/// Largest message either way: a chunk of 32 MiB and what is around it.
const MESSAGE_BYTES_MAX: usize = (32 << 20) + (1 << 20);
/// `ContainerCommandRequestProto.writeChunk.data`.
const BULK_PATH: BulkPath = &[17, 3];
/// What may be on its way in one call before we have read it, in bytes.
const STREAM_WINDOW_BYTES: u32 = 8 << 20;
/// What may be on its way on one connection, in bytes.
const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;
/// Calls at the same time on one connection.
const CALLS_PER_CONNECTION_MAX: u32 = 1024;
/// Silence after which a connection is asked whether it lives.
const PING_AFTER: Duration = Duration::from_secs(300);
/// How long it may take to answer.
const PING_TIMEOUT: Duration = Duration::from_secs(30);

/// Serves until `stop`, then finishes what is under way.
pub async fn serve(
    listener: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    own: Addressee,
    dispatcher: Arc<Dispatcher>,
    stop: CancellationToken,
) {
    let service = Xceiver { own, dispatcher, stop: stop.clone() };
    let served = Server::builder()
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

/// The connections. Small replies must not wait for more bytes, frames of large ones go together.
fn accepted(listener: TcpListener) -> impl Stream<Item = std::io::Result<Corked>> {
    use futures_util::StreamExt;
    connections(listener).map(|accepted| accepted.map(Corked::new))
}

/// The service. Written out instead of generated, so that bulk bytes leave as they are: see
/// [`frame`].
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
    /// Follows the frame that went out last.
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

/// One call.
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
                Ok(()) => BlockStream::open(self.dispatcher.clone(), request.clone()).await,
                Err(error) => Err(error),
            };
            match opened {
                Ok(reading) => self.reading = Some(Box::new(reading)),
                Err(error) => return Ok(Some((reply::error_response(&request, &error), self))),
            }
        }
    }
}
