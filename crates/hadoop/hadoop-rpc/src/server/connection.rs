//! One connection: a single task that reads, serves and writes.
//!
//! Performance-critical: everything here runs for each call.

use std::future::{Future, poll_fn};
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;
use tokio_util::sync::PollSemaphore;
use tracing::{debug, error, info};

use super::line::{BUSY, ConnectionControl, Signal, UNFINISHED, UNSENT};
use super::session::{Inbound, IncomingCall, Preamble, Rejection, Session, Suspended};
use super::{CallContext, Placement, RpcError, Shared};
use crate::class;
use crate::frame::FrameBuffer;
use crate::out::OutQueue;
use crate::proto::rpc_response_header_proto::RpcErrorCodeProto as Detail;
use crate::proto::rpc_response_header_proto::RpcStatusProto;
use crate::sasl::{Direction, Wrapped};
use crate::uuid::name_uuid_from_bytes;
use crate::wire;

/// How long per turn calls are polled inline in the connection's task; later calls are spawned. It
/// is long enough for hundreds of short calls, even on a busy machine.
const TURN_MAX: Duration = Duration::from_millis(2);
/// The most read and write rounds per poll, after which the connection yields to other tasks.
const ROUNDS_MAX: usize = 16;
/// Requests up to this length are copied out of the read buffer, so that one that takes long does not
/// keep the whole buffer, in bytes.
const COPY_BYTES_MAX: usize = 1 << 10;
/// How long input is drained after shutdown, so that a TCP reset does not discard the last
/// response.
const LINGER: Duration = Duration::from_millis(500);
/// The most bytes drained from a connection after shutdown.
const LINGER_BYTES_MAX: usize = 1 << 20;
/// The largest response, in bytes. The frame length must fit an `int32`.
const ANSWER_BYTES_MAX: usize = i32::MAX as usize - 1024;

pub type Answer = Result<Bytes, RpcError>;
pub type CallFuture = Pin<Box<dyn Future<Output = Answer> + Send>>;
/// Yields a suspended frame once its lookups have ended.
type Lookup = Pin<Box<dyn Future<Output = (Suspended, Permits)> + Send>>;

/// Serves a connection until it ends.
pub async fn serve(
    stream: TcpStream,
    remote: SocketAddr,
    shared: &Arc<Shared>,
    control: &ConnectionControl,
) {
    let mut connection = Connection {
        stream,
        remote,
        remote_ip: remote.ip().to_string().into(),
        input: FrameBuffer::new(shared.settings.frame_bytes_max, false),
        out: OutQueue::default(),
        wrapped: None,
        phase: Phase::Preamble,
        in_service: FuturesUnordered::new(),
        calls: PollSemaphore::new(shared.calls.clone()),
        request_kib: PollSemaphore::new(shared.request_kib.clone()),
        call_permit: None,
        lookup: None,
        waiting: false,
        eof: false,
        shared,
        control,
    };
    let end = poll_fn(|cx| connection.poll(cx)).await;
    let Connection { mut stream, in_service, .. } = connection;
    if !in_service.is_empty() {
        // Calls in progress run to completion, and their responses are discarded.
        shared.tasks.spawn(in_service.for_each(|_| std::future::ready(())));
    }
    if end == End::Flushed {
        let _ = stream.shutdown().await;
        let _ = tokio::time::timeout(LINGER, discard(&mut stream)).await;
    }
}

async fn discard(stream: &mut TcpStream) {
    let mut bytes = [0; 4096];
    let mut left = LINGER_BYTES_MAX;
    while let Ok(count @ 1..) = stream.read(&mut bytes).await {
        left = left.saturating_sub(count);
        if left == 0 {
            return;
        }
    }
}

#[derive(PartialEq, Eq)]
enum End {
    /// All responses were written.
    Flushed,
    /// The connection failed or was killed.
    Broken,
}

enum Phase {
    Preamble,
    Open(Session),
    /// The final response is queued, and the connection closes once it is written.
    Closing,
}

struct Connection<'a> {
    stream: TcpStream,
    remote: SocketAddr,
    remote_ip: Arc<str>,
    shared: &'a Arc<Shared>,
    control: &'a ConnectionControl,
    input: FrameBuffer,
    out: OutQueue,
    /// The SASL wrapping layer, if the connection negotiated integrity or privacy.
    wrapped: Option<Box<Wrapped>>,
    phase: Phase,
    in_service: FuturesUnordered<InService>,
    calls: PollSemaphore,
    request_kib: PollSemaphore,
    /// The call permit of the next frame, held while the frame waits for its memory permits.
    call_permit: Option<OwnedSemaphorePermit>,
    /// A pending lookup of groups or hosts. It blocks later frames of this connection, but no other connection.
    lookup: Option<Lookup>,
    /// A frame waits for permits or for a lookup.
    waiting: bool,
    /// Whether the client has closed its sending side.
    eof: bool,
}

impl Connection<'_> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<End> {
        self.control.register(cx);
        let turn = Instant::now();
        for _ in 0..ROUNDS_MAX {
            let signal = self.control.signal();
            if signal == Signal::Kill {
                return Poll::Ready(End::Broken);
            }
            let mut progress = false;
            while let Poll::Ready(Some((reply, answer))) = self.in_service.poll_next_unpin(cx) {
                self.answer(&reply, answer);
                progress = true;
            }
            if signal == Signal::Serve {
                match self.poll_input(cx, turn) {
                    Ok(moved) => progress |= moved,
                    Err(()) => return Poll::Ready(End::Broken),
                }
            }
            if self.has_unsent() {
                let written = match &mut self.wrapped {
                    None => self.out.poll_write(cx, &mut self.stream),
                    Some(wrapped) => match wrapped.close(&mut self.out) {
                        Ok(()) => wrapped.out.poll_write(cx, &mut self.stream),
                        Err(_) => return Poll::Ready(End::Broken),
                    },
                };
                match written {
                    Poll::Ready(Ok(moved)) => {
                        self.control.moved();
                        progress |= moved;
                    }
                    Poll::Ready(Err(_)) => return Poll::Ready(End::Broken),
                    Poll::Pending => {}
                }
            }
            let closing = matches!(self.phase, Phase::Closing);
            let no_more = signal == Signal::Drain || (self.eof && !self.waiting);
            let last = no_more && self.in_service.is_empty();
            if (closing || last) && !self.has_unsent() {
                return Poll::Ready(End::Flushed);
            }
            if !progress {
                self.show_state();
                return Poll::Pending;
            }
        }
        self.show_state();
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    fn show_state(&self) {
        let unfinished = match &self.phase {
            Phase::Open(session) => !session.is_established() || !self.input.bytes().is_empty(),
            _ => true,
        };
        let busy = self.waiting || !self.in_service.is_empty();
        let bit = |set: bool, bit| if set { bit } else { 0 };
        let unsent = self.has_unsent();
        self.control.set_state(bit(unfinished, UNFINISHED) | bit(unsent, UNSENT) | bit(busy, BUSY));
    }

    fn has_unsent(&self) -> bool {
        !self.out.is_empty() || self.wrapped.as_ref().is_some_and(|wrapped| !wrapped.out.is_empty())
    }

    /// Returns the buffer of plaintext frames, which is the unwrapped one under SASL protection.
    fn frames(&mut self) -> &mut FrameBuffer {
        match &mut self.wrapped {
            Some(wrapped) => &mut wrapped.input,
            None => &mut self.input,
        }
    }

    /// Returns whether the connection is open and below its limits on calls and unsent bytes.
    fn has_capacity(&self) -> bool {
        let settings = &self.shared.settings;
        self.in_service.len() < settings.calls_per_connection_max.max(1)
            && self.out.bytes() < settings.unsent_bytes_max
            && !matches!(self.phase, Phase::Closing)
    }

    /// Handles buffered frames and reads more while the connection has capacity. Returns whether it
    /// made progress.
    fn poll_input(&mut self, cx: &mut Context<'_>, turn: Instant) -> Result<bool, ()> {
        let mut progress = false;
        self.waiting = false;
        for _ in 0..ROUNDS_MAX {
            while self.has_capacity() {
                match self.poll_front(cx, turn)? {
                    Poll::Ready(true) => progress = true,
                    Poll::Ready(false) => break,
                    Poll::Pending => {
                        self.waiting = true;
                        return Ok(progress);
                    }
                }
            }
            if self.eof || !self.has_capacity() {
                return Ok(progress);
            }
            // A short read marks the socket as empty in tokio, which saves the next system call.
            match pin!(self.stream.read_buf(self.input.read_buffer())).poll(cx) {
                Poll::Ready(Ok(0)) => self.eof = true,
                Poll::Ready(Ok(count)) => {
                    self.input.arrived(count);
                    self.shared.metrics.received_bytes.add(count as u64);
                    self.control.moved();
                }
                Poll::Ready(Err(_)) => return Err(()),
                Poll::Pending => {
                    self.input.rest();
                    return Ok(progress);
                }
            }
            progress = true;
        }
        Ok(true)
    }

    /// Handles the next preamble or frame, if it is all there. Pending waits for permits or groups.
    fn poll_front(&mut self, cx: &mut Context<'_>, turn: Instant) -> Result<Poll<bool>, ()> {
        if let Some(wrapped) = &mut self.wrapped
            && let Err(error) = wrapped.open(&mut self.input)
        {
            info!(remote = %self.remote, %error, "failed to unwrap a SASL message; closing the connection");
            return Err(());
        }
        if let (Some(lookup), Phase::Open(session)) = (&mut self.lookup, &mut self.phase) {
            let Poll::Ready((frame, permits)) = lookup.as_mut().poll(cx) else {
                return Ok(Poll::Pending);
            };
            self.lookup = None;
            let inbound = session.resume(frame);
            self.act(cx, inbound, permits, turn);
            return Ok(Poll::Ready(true));
        }
        let is_ready = self.frames().is_ready();
        match &mut self.phase {
            Phase::Closing => Ok(Poll::Ready(false)),
            Phase::Preamble => {
                let Some(bytes) = self.input.bytes().first_chunk().copied() else {
                    return Ok(Poll::Ready(false));
                };
                self.input.take(wire::PREAMBLE_BYTES);
                self.preamble(bytes);
                Ok(Poll::Ready(true))
            }
            Phase::Open(_) if !is_ready => Ok(Poll::Ready(false)),
            Phase::Open(_) => {
                let Poll::Ready(permits) = self.poll_permits(cx) else { return Ok(Poll::Pending) };
                let frame = match self.frames().next() {
                    Ok(Some(frame)) => frame,
                    Ok(None) => return Ok(Poll::Ready(false)),
                    Err(error) => {
                        debug!(remote = %self.remote, %error, "closing the connection");
                        return Err(());
                    }
                };
                let Phase::Open(session) = &mut self.phase else { return Err(()) };
                let inbound = session.frame(frame);
                self.act(cx, inbound, permits, turn);
                Ok(Poll::Ready(true))
            }
        }
    }

    fn act(&mut self, cx: &mut Context<'_>, inbound: Inbound, permits: Permits, turn: Instant) {
        match inbound {
            Inbound::Nothing => {}
            Inbound::Answer(bytes) => self.out.push(bytes),
            Inbound::Protect(bytes, seal) => {
                let input = FrameBuffer::new(self.shared.settings.frame_bytes_max, false);
                let mut wrapped = Wrapped::new(seal, Direction::Server, input);
                // The final SASL response is the last unwrapped message.
                self.out.push(bytes);
                wrapped.out = std::mem::take(&mut self.out);
                self.wrapped = Some(Box::new(wrapped));
            }
            Inbound::Last(bytes) => {
                self.out.push(bytes);
                self.phase = Phase::Closing;
            }
            Inbound::Suspend(frame) => {
                self.lookup = Some(Box::pin(async move {
                    frame.lookups.run().await;
                    (*frame, permits)
                }));
            }
            Inbound::Call(call) => self.start(cx, *call, permits, turn),
        }
    }

    fn preamble(&mut self, bytes: [u8; wire::PREAMBLE_BYTES]) {
        let security = &self.shared.settings.security;
        self.phase = match (Preamble::read(bytes), security) {
            _ if !self.shared.settings.audience.admits(&self.stream, self.remote.ip()) => {
                let denial = ozone_transport::Audience::denial(self.remote.ip());
                self.out.push(super::session::unproven(denial));
                Phase::Closing
            }
            (Preamble::Rpc { sasl: false }, Some(security)) => {
                self.out.push(super::session::unproven(security.simple_rejection()));
                Phase::Closing
            }
            (Preamble::Rpc { sasl }, security) => {
                let registry = self.shared.registry.clone();
                let proxy_users = self.shared.settings.proxy_users.clone();
                let security = security.clone();
                Phase::Open(Session::new(registry, proxy_users, security, self.remote, sasl))
            }
            (Preamble::Reject(answer), _) => {
                debug!(remote = %self.remote, ?bytes, "the peer is not a Hadoop RPC client");
                self.out.push(answer);
                Phase::Closing
            }
        };
    }

    /// Acquires the server-wide call permit and memory permits for the next frame.
    fn poll_permits(&mut self, cx: &mut Context<'_>) -> Poll<Permits> {
        if self.call_permit.is_none() {
            self.call_permit = ready!(self.calls.poll_acquire(cx));
        }
        let kib = u32::try_from(self.frames().next_len() >> 10).unwrap_or(u32::MAX);
        let kib = kib.saturating_add(1).min(self.shared.settings.request_kib_max());
        let request = ready!(self.request_kib.poll_acquire_many(cx, kib));
        Poll::Ready(Permits { _call: self.call_permit.take(), _request: request })
    }

    fn start(&mut self, cx: &mut Context<'_>, call: IncomingCall, permits: Permits, turn: Instant) {
        let IncomingCall { header, target, peer, request } = call;
        let begun = Instant::now();
        let waited = begun.saturating_duration_since(turn);
        self.shared.metrics.begun(waited);
        let reply = Reply {
            begun,
            call_id: header.call_id,
            retry: header.retry,
            client: ClientId::new(&header.client_id),
        };
        let context = CallContext {
            user: peer.user.clone(),
            principal: peer.principal.clone(),
            proof: peer.proof,
            token: peer.token.clone(),
            key_issued_ms: peer.key_issued_ms,
            client_address: None,
            real_user: peer.real_user.clone(),
            remote: self.remote,
            remote_ip: self.remote_ip.clone(),
            client_id: reply.client.for_service(),
            call_id: header.call_id,
            retry_count: header.retry,
            trace: header.trace,
            caller_context: header
                .caller_context
                .map(|text| String::from_utf8_lossy(&text).into_owned().into()),
        };
        let request = match request.len() {
            0..=COPY_BYTES_MAX => Bytes::copy_from_slice(&request),
            _ => request,
        };
        let placement = target.protocol.placement(target.method, &request);
        let mut future: CallFuture =
            Box::pin(async move { target.protocol.call(context, target.method, request).await });
        let work = if placement == Placement::Task || waited > TURN_MAX {
            Work::Task(self.shared.workers.spawn(future))
        } else {
            match poll_guarded(&mut future, cx) {
                Poll::Ready(answer) => return self.answer(&reply, answer),
                Poll::Pending => Work::Here(future),
            }
        };
        self.in_service.push(InService { work, reply: Some(reply), _permits: permits });
    }

    fn answer(&mut self, reply: &Reply, answer: Answer) {
        let Reply { begun, call_id, retry, client } = reply;
        let bytes = answer.as_ref().map_or(0, Bytes::len);
        self.shared.metrics.answered(*begun, bytes, answer.is_err());
        match answer {
            Ok(message) if message.len() <= ANSWER_BYTES_MAX => {
                let out: &mut BytesMut = self.out.small();
                let count = wire::put_success(out, *call_id, client.bytes(), *retry, message.len());
                self.out.appended(count);
                self.out.push(message);
            }
            Ok(message) => {
                let text = format!("response of {} bytes is too large", message.len());
                let rejection = Rejection::call(Detail::ErrorSerializingResponse, class::IO, text);
                let client = Bytes::copy_from_slice(client.bytes());
                self.out.push(rejection.frame_for(*call_id, &client, *retry));
            }
            Err(RpcError { class, message }) => {
                let client = Bytes::copy_from_slice(client.bytes());
                let (status, detail) = (RpcStatusProto::Error, Detail::ErrorApplication);
                self.out.push(wire::error_frame(
                    *call_id, &client, *retry, status, detail, &class, &message,
                ));
            }
        }
    }
}

/// A call's share of the server's call and memory limits, held until the call completes.
struct Permits {
    _call: Option<OwnedSemaphorePermit>,
    _request: Option<OwnedSemaphorePermit>,
}

/// The start time of a call and the header fields that its response echoes.
struct Reply {
    begun: Instant,
    call_id: i32,
    retry: i32,
    client: ClientId,
}

enum ClientId {
    Usual([u8; 16]),
    Odd(Bytes),
}

impl ClientId {
    fn new(bytes: &Bytes) -> Self {
        match <[u8; 16]>::try_from(&bytes[..]) {
            Ok(id) => Self::Usual(id),
            Err(_) => Self::Odd(Bytes::copy_from_slice(bytes)),
        }
    }

    fn bytes(&self) -> &[u8] {
        match self {
            Self::Usual(id) => id,
            Self::Odd(id) => id,
        }
    }

    /// Returns the client id as the 16 bytes that services expect, hashing an id of another length.
    fn for_service(&self) -> [u8; 16] {
        match self {
            Self::Usual(id) => *id,
            Self::Odd(id) if id.is_empty() => [0; 16],
            Self::Odd(id) => name_uuid_from_bytes(id),
        }
    }
}

enum Work {
    Here(CallFuture),
    Task(JoinHandle<Answer>),
}

struct InService {
    work: Work,
    reply: Option<Reply>,
    _permits: Permits,
}

impl Future for InService {
    type Output = (Reply, Answer);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let answer = match &mut self.work {
            Work::Here(future) => ready!(poll_guarded(future, cx)),
            Work::Task(task) => match ready!(Pin::new(task).poll(cx)) {
                Ok(answer) => answer,
                Err(error) => Err(panic_error(&error.to_string())),
            },
        };
        match self.reply.take() {
            Some(reply) => Poll::Ready((reply, answer)),
            None => Poll::Pending, // was answered before; never polled again
        }
    }
}

/// Polls a call and converts a panic into an error response, so that the connection survives.
pub fn poll_guarded(future: &mut CallFuture, cx: &mut Context<'_>) -> Poll<Answer> {
    catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(cx))).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
        let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
        Poll::Ready(Err(panic_error(&text.unwrap_or_else(|| "panic".to_owned()))))
    })
}

fn panic_error(message: &str) -> RpcError {
    error!(message, "RPC call failed with a panic; please report this bug");
    RpcError::new(class::RUNTIME, format!("internal error: {message}"))
}
