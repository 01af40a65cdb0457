//! `RaftClientProtocolService`: ordered and unordered streams of client requests.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::{self, BoxFuture, Either, Ready};
use futures_util::stream::{self, Stream, StreamExt};
use ratis_proto::common::{
    ClientMessageEntryProto, CommitInfoProto, RaftClientReplyProto, RaftClientRequestProto,
    RaftPeerProto, RaftRpcRequestProto,
};
use ratis_proto::grpc::raft_client_protocol_service_server::SERVICE_NAME;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;

use crate::exception::Exception;
use crate::frames::Messages;
use crate::ids;
use crate::server::client_kind::ClientKind;
use crate::server::stream::{Answered, respond};
use crate::server::window::SlidingWindow;

/// The gRPC paths of the ordered and unordered client streams.
const ORDERED_PATH: &str = "/ratis.grpc.RaftClientProtocolService/ordered";
const UNORDERED_PATH: &str = "/ratis.grpc.RaftClientProtocolService/unordered";

/// Requests of one stream in flight; further ones wait in the connection.
const STREAM_IN_FLIGHT_MAX: usize = 512;

/// The result of a successful client request.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    /// Log index: of the applied entry, or the index a watch reached.
    pub index: u64,
    /// The reply message, if the request produces one.
    pub message: Option<Bytes>,
    /// Commit index of every peer as far as known, this server first.
    pub commits: Arc<Vec<CommitInfoProto>>,
}

/// The future result of a queued client request.
pub type Submitted = BoxFuture<'static, Result<Answer, Exception>>;

/// Serves the requests of clients.
pub trait ClientHandler: Send + Sync + 'static {
    /// This server's id as replies carry it.
    fn server_id(&self) -> Bytes;

    /// Another member of the request's group that is likely to respond, and so to lead a client to the leader.
    ///
    /// A Java client that is redirected to the same server reconnects once for each of its pending requests. That can close the stream of its own
    /// retry, after which it pauses and tries a random member.
    fn detour(&self, header: Option<&RaftRpcRequestProto>) -> Option<Bytes>;

    /// Queues a request before returning, so that requests are processed in call order.
    ///
    /// # Errors
    /// The request was not queued. On an ordered stream, later requests are rejected too, so that
    /// none overtakes this one.
    fn submit(&self, request: RaftClientRequestProto) -> Result<Submitted, Exception>;
}

/// The gRPC service for clients. It is hand-written in order to decode with [`crate::frames`].
pub(crate) struct ClientService<H> {
    pub handler: Arc<H>,
    pub stop: CancellationToken,
    pub message_bytes_max: usize,
}

impl<H> Clone for ClientService<H> {
    fn clone(&self) -> Self {
        Self {
            handler: self.handler.clone(),
            stop: self.stop.clone(),
            message_bytes_max: self.message_bytes_max,
        }
    }
}

type Incoming = Result<RaftClientRequestProto, Status>;

impl<H> NamedService for ClientService<H> {
    const NAME: &'static str = SERVICE_NAME;
}

impl<H: ClientHandler> Service<http::Request<Body>> for ClientService<H> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Ready<Answered>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let (head, body) = request.into_parts();
        let requests = Messages::new(body, self.message_bytes_max, super::REQUEST_BULK_PATH);
        let (handler, stop) = (self.handler.clone(), self.stop.clone().cancelled_owned());
        let client = ClientKind::of(&head.headers);
        future::ready(Ok(match head.uri.path() {
            ORDERED_PATH => respond(ordered(handler, client, requests).take_until(stop)),
            UNORDERED_PATH => respond(unordered(handler, client, requests).take_until(stop)),
            _ => Status::unimplemented("no such method").into_http(),
        }))
    }
}

/// Serves requests in the order of their sequence numbers.
fn ordered<H: ClientHandler>(
    handler: Arc<H>,
    client: ClientKind,
    requests: impl Stream<Item = Incoming> + Send,
) -> impl Stream<Item = Result<RaftClientReplyProto, Status>> + Send {
    let (mut needs_restart, mut rejected) = (client.needs_window_restart(), None);
    let state = Ordered { starts_anywhere: needs_restart, ..Ordered::default() };
    let in_order = requests
        .scan(state, |ordered, item| future::ready(Some(ordered.receive(item))))
        .flat_map(stream::iter);
    in_order
        .map(move |item: Incoming| {
            let header = item.as_ref().ok().and_then(|request| request.rpc_request.as_ref());
            if std::mem::take(&mut needs_restart) && !header.is_some_and(starts_window) {
                let id = handler.detour(header).unwrap_or_else(|| handler.server_id());
                let leader = Some(Box::new(RaftPeerProto { id, ..RaftPeerProto::default() }));
                rejected = Some(Exception::NotLeader { leader, peers: Vec::new() });
            }
            serve(&*handler, client, item, Some(&mut rejected))
        })
        .buffered(STREAM_IN_FLIGHT_MAX)
}

fn starts_window(header: &RaftRpcRequestProto) -> bool {
    header.sliding_window_entry.is_some_and(|entry| entry.is_first)
}

/// Serves requests concurrently and replies in completion order.
fn unordered<H: ClientHandler>(
    handler: Arc<H>,
    client: ClientKind,
    requests: impl Stream<Item = Incoming> + Send,
) -> impl Stream<Item = Result<RaftClientReplyProto, Status>> + Send {
    requests
        .map(move |item| serve(&*handler, client, item, None))
        .buffer_unordered(STREAM_IN_FLIGHT_MAX)
}

/// The state of an ordered stream: its single Raft group and its sliding window.
#[derive(Default)]
struct Ordered {
    group: Option<Bytes>,
    window: SlidingWindow<RaftClientRequestProto>,
    /// The next request starts the window even if it is not marked as the first, so that it is
    /// rejected instead of waiting.
    starts_anywhere: bool,
}

impl Ordered {
    fn receive(&mut self, item: Incoming) -> Vec<Incoming> {
        let request = match item {
            Ok(request) => request,
            Err(status) => return vec![Err(status)],
        };
        let header = request.rpc_request.as_ref();
        let call = header.map(|h| h.call_id);
        let group =
            header.and_then(|h| h.raft_group_id.as_ref()).map(|g| g.id.clone()).unwrap_or_default();
        let stream_group = self.group.get_or_insert_with(|| group.clone());
        if *stream_group != group {
            let message = "an ordered stream serves one group; open another for this one";
            return vec![Err(Exception::GroupMismatch(message.to_owned()).to_status(call))];
        }
        let entry = header.and_then(|h| h.sliding_window_entry).unwrap_or_default();
        let is_first = std::mem::take(&mut self.starts_anywhere) || entry.is_first;
        match self.window.receive(entry.seq_num, is_first, request) {
            Ok(ready) => ready.into_iter().map(Ok).collect(),
            Err(_) => {
                let message = "too many out-of-order requests are pending";
                vec![Err(Exception::ResourceUnavailable(message.to_owned()).to_status(call))]
            }
        }
    }
}

/// Submits a request immediately and returns the future of its reply. `rejected` holds the error of
/// an earlier request on an ordered stream, which fails later ones until the client restarts its
/// window.
fn serve<H: ClientHandler>(
    handler: &H,
    client: ClientKind,
    item: Incoming,
    mut rejected: Option<&mut Option<Exception>>,
) -> impl Future<Output = Result<RaftClientReplyProto, Status>> + Send + use<H> {
    let mut request = match item {
        Ok(request) => request,
        Err(status) => return Either::Left(future::ready(Err(status))),
    };
    let Some(header) = &mut request.rpc_request else {
        let rejection = Exception::illegal_argument("the request has no header").to_status(None);
        return Either::Left(future::ready(Err(rejection)));
    };
    let replied_call_ids = std::mem::take(&mut header.replied_call_ids);
    let for_reply = header.clone();
    header.replied_call_ids = replied_call_ids;
    let server = handler.server_id();
    let reply = move |answer: Result<Answer, Exception>| {
        reply(&for_reply, &server, answer.map_err(|exception| client.adapt(exception)))
    };
    if let Some(rejected) = &mut rejected {
        if starts_window(header) {
            **rejected = None;
        }
        if let Some(exception) = rejected.as_ref() {
            return Either::Left(future::ready(reply(Err(exception.clone()))));
        }
    }
    match handler.submit(request) {
        Ok(answer) => Either::Right(async move { reply(answer.await) }),
        Err(exception) => {
            if let Some(rejected) = rejected {
                *rejected = Some(exception.clone());
            }
            Either::Left(future::ready(reply(Err(exception))))
        }
    }
}

/// A reply, or the gRPC error that ends the stream.
pub(crate) fn reply(
    header: &RaftRpcRequestProto,
    server: &Bytes,
    answer: Result<Answer, Exception>,
) -> Result<RaftClientReplyProto, Status> {
    let rpc_reply = Some(ids::reply_header(header, server, answer.is_ok()));
    let mut reply = RaftClientReplyProto { rpc_reply, ..Default::default() };
    match answer {
        Ok(answer) => {
            reply.message = answer.message.map(|content| ClientMessageEntryProto { content });
            reply.log_index = answer.index;
            reply.commit_infos = Arc::unwrap_or_clone(answer.commits);
        }
        Err(exception) => exception.into_reply(&mut reply)?,
    }
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use ratis_proto::common::SlidingWindowEntry;

    use super::*;

    const JAVA: &str = "grpc-java-netty/1.75.0";

    /// Fails call 1, either before or after queueing it, and serves all others.
    struct FailsFirst {
        exception: Exception,
        is_queued: bool,
    }

    impl ClientHandler for FailsFirst {
        fn server_id(&self) -> Bytes {
            Bytes::new()
        }

        fn detour(&self, _: Option<&RaftRpcRequestProto>) -> Option<Bytes> {
            Some("follower".into())
        }

        fn submit(&self, request: RaftClientRequestProto) -> Result<Submitted, Exception> {
            match (request.rpc_request.unwrap().call_id, self.is_queued) {
                (1, false) => Err(self.exception.clone()),
                (1, true) => Ok(future::err(self.exception.clone()).boxed()),
                _ => Ok(future::ok(Answer::default()).boxed()),
            }
        }
    }

    fn client(agent: &'static str) -> ClientKind {
        let agent = (http::header::USER_AGENT, http::HeaderValue::from_static(agent));
        ClientKind::of(&[agent].into_iter().collect())
    }

    fn calls(count: u64) -> impl Stream<Item = Incoming> + Send {
        stream::iter(1..=count).map(|call_id| {
            let entry = SlidingWindowEntry { seq_num: call_id, is_first: call_id == 1 };
            let sliding_window_entry = Some(entry);
            let header =
                RaftRpcRequestProto { call_id, sliding_window_entry, ..Default::default() };
            Ok(RaftClientRequestProto { rpc_request: Some(header), ..Default::default() })
        })
    }

    fn without_group() -> Arc<FailsFirst> {
        let exception = Exception::GroupMismatch("gone".into());
        Arc::new(FailsFirst { exception, is_queued: false })
    }

    /// The exceptions of a stream that consists of failed replies, and has no gRPC error.
    async fn failures(
        replies: impl Stream<Item = Result<RaftClientReplyProto, Status>>,
    ) -> Vec<Exception> {
        let failure = |reply: RaftClientReplyProto| {
            assert!(!reply.rpc_reply.as_ref().unwrap().success && reply.commit_infos.is_empty());
            Exception::from_reply(&reply).unwrap()
        };
        replies.map(Result::unwrap).map(failure).collect().await
    }

    #[tokio::test]
    async fn a_missing_group_fails_all_writes_of_a_java_client_in_replies() {
        let failed = failures(ordered(without_group(), client(JAVA), calls(3))).await;
        assert_eq!(failed, vec![Exception::AlreadyClosed("gone".into()); 3]);
    }

    #[tokio::test]
    async fn a_missing_group_fails_the_watch_of_a_java_client_in_a_reply() {
        let failed = failures(unordered(without_group(), client(JAVA), calls(1))).await;
        assert_eq!(failed, [Exception::AlreadyClosed("gone".into())]);
    }

    #[tokio::test]
    async fn a_leadership_transfer_fails_a_java_write_without_a_throwable() {
        let exception = Exception::SteppingDown("soon".into());
        let handler = Arc::new(FailsFirst { exception, is_queued: true });
        let failed = failures(ordered(handler, client(JAVA), calls(1))).await;
        assert_eq!(failed, [Exception::AlreadyClosed("soon".into())]);
    }

    #[tokio::test]
    async fn a_java_client_that_continues_its_window_on_a_new_stream_is_redirected() {
        let failed = failures(ordered(without_group(), client(JAVA), calls(3).skip(1))).await;
        let follower = RaftPeerProto { id: "follower".into(), ..RaftPeerProto::default() };
        let redirect = Exception::NotLeader { leader: Some(follower.into()), peers: Vec::new() };
        assert_eq!(failed, vec![redirect; 2]);
    }

    #[tokio::test]
    async fn other_clients_get_a_missing_group_in_the_trailers() {
        let replies: Vec<_> =
            ordered(without_group(), client("tonic/0.14.2"), calls(1)).collect().await;
        let exception = Exception::from_status(replies[0].as_ref().unwrap_err());
        assert_eq!(exception, Some(Exception::GroupMismatch("gone".into())));
    }
}
