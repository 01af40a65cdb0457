//! One connection of a client, and the task that drives it.

use std::collections::HashMap;
use std::future::{Future, poll_fn};
use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::task::AtomicWaker;
use hadoop_auth::Seal;
use parking_lot::Mutex;
use socket2::TcpKeepalive;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, Sleep};
use tracing::debug;

use super::response::{self, Response};
use super::{CallError, CallId, ClientSettings, Users};
use crate::class;
use crate::frame::{BadLength, FrameBuffer};
use crate::out::OutQueue;
use crate::sasl::client::{Agreed, Negotiation};
use crate::sasl::{Direction, Wrapped};
use crate::wire;

/// Calls pending on one connection; further ones wait.
const PENDING_MAX: usize = 10_000;
/// More than the header of a response without an error takes, in bytes.
const RESPONSE_HEADER_BYTES_MAX: usize = 256;
/// The largest accepted error response from a server older than RPC version 9, in bytes.
const OLD_ERROR_BYTES_MAX: usize = 64 << 10;
/// A machine that has lost power after it acknowledged a call resets the connection only once it gets a segment, and the first
/// ping takes a minute.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(4)).with_interval(Duration::from_secs(4));
/// How often a connection with waiting calls checks that this machine still has its address.
pub const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_secs(1);

type Answer = Result<Bytes, CallError>;

/// A connection as callers see it.
pub struct Connection {
    address: SocketAddr,
    protocol: &'static str,
    client: [u8; 16],
    places: Arc<Semaphore>,
    state: Mutex<State>,
    waker: AtomicWaker,
    /// Set once the server has passed the [`super::ServerCheck`].
    pub checked: OnceCell<()>,
    /// Set if the connection failed during that check.
    pub check_failure: OnceLock<CallError>,
}

#[derive(Default)]
struct State {
    out: OutQueue,
    pending: HashMap<i32, Pending>,
    closed: bool,
    /// Distinguishes a call from a retry of the same id.
    next_token: u64,
    /// Delimited request headers by method.
    targets: HashMap<&'static str, Bytes>,
    /// The local address of the socket, and when this machine was last known to have it.
    local: Option<(SocketAddr, Instant)>,
}

struct Pending {
    token: u64,
    answer: oneshot::Sender<Answer>,
    _place: OwnedSemaphorePermit,
}

/// The outcome of queuing a call on a connection.
pub enum Enqueue<F> {
    /// The call was queued; the future yields its response.
    Queued(F),
    /// The connection takes no calls any more.
    Closed,
}

/// Removes a pending call when its caller drops the future.
struct Forget<'a> {
    connection: &'a Connection,
    call: i32,
    token: u64,
}

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        let mut state = self.connection.state.lock();
        if state.pending.get(&self.call).is_some_and(|pending| pending.token == self.token) {
            state.pending.remove(&self.call);
        }
    }
}

impl Connection {
    /// Starts connecting.
    pub fn open(
        address: SocketAddr,
        protocol: &'static str,
        client: [u8; 16],
        settings: ClientSettings,
        users: Users,
    ) -> Arc<Self> {
        let mut state = State::default();
        if settings.security.is_none() {
            let Users { user, real_user } = &users;
            state.out.push(super::header());
            state.out.push(super::context(
                &client,
                Some(user.clone()),
                real_user.clone(),
                protocol,
            ));
        }
        let connection = Arc::new(Self {
            address,
            protocol,
            client,
            places: Arc::new(Semaphore::new(PENDING_MAX)),
            state: Mutex::new(state),
            waker: AtomicWaker::new(),
            checked: OnceCell::new(),
            check_failure: OnceLock::new(),
        });
        tokio::spawn(run(connection.clone(), settings, users));
        connection
    }

    /// Returns whether the connection has stopped accepting calls.
    pub fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Queues a call.
    pub async fn enqueue(
        &self,
        id: CallId,
        method: &'static str,
        request: &Bytes,
    ) -> Enqueue<impl Future<Output = Answer> + Send + '_> {
        let Ok(place) = self.places.clone().acquire_owned().await else { return Enqueue::Closed };
        let (sender, answer) = oneshot::channel();
        let token = {
            let mut state = self.state.lock();
            if state.closed {
                return Enqueue::Closed;
            }
            let target = state
                .targets
                .entry(method)
                .or_insert_with(|| super::target(self.protocol, method))
                .clone();
            let mut length = BytesMut::new();
            wire::put_varint(&mut length, request.len() as u64);
            let payload = target.len() + length.len() + request.len();
            let run = state.out.small();
            let before = run.len();
            wire::put_request_header(run, id.call, &self.client, id.retry, payload);
            run.put_slice(&target);
            run.put_slice(&length);
            let appended = run.len() - before;
            state.out.appended(appended);
            state.out.push(request.clone());
            let token = state.next_token;
            state.next_token += 1;
            state.pending.insert(id.call, Pending { token, answer: sender, _place: place });
            token
        };
        self.waker.wake();
        let forget = Forget { connection: self, call: id.call, token };
        Enqueue::Queued(async move {
            let _forget = forget;
            answer.await.unwrap_or_else(|_| Err(self.broken("the connection was closed")))
        })
    }

    fn broken(&self, message: impl Into<String>) -> CallError {
        CallError::Connection { address: self.address, message: message.into() }
    }

    /// Closes the connection and fails its pending calls.
    pub fn close(&self) {
        self.fail(&self.broken("the client was closed"));
        self.waker.wake();
    }

    /// Closes the connection if this machine has got another address. The kernel would retransmit from the former one until the timeout.
    pub fn check_local_address(&self) {
        let mut address = match &mut self.state.lock().local {
            Some((address, checked)) if checked.elapsed() >= ADDRESS_CHECK_INTERVAL => {
                *checked = Instant::now();
                *address
            }
            _ => return,
        };
        address.set_port(0);
        if UdpSocket::bind(address).is_err_and(|it| it.kind() == ErrorKind::AddrNotAvailable) {
            self.fail(&self.broken(format!("this machine has lost its address {}", address.ip())));
            self.waker.wake();
        }
    }

    fn fail(&self, error: &CallError) {
        let pending = {
            let mut state = self.state.lock();
            state.closed = true;
            std::mem::take(&mut state.pending)
        };
        self.places.close();
        for pending in pending.into_values() {
            let _ = pending.answer.send(Err(error.clone()));
        }
    }

    /// Closes the connection unless calls are pending. Returns whether it is closed.
    fn close_if_idle(&self) -> bool {
        let mut state = self.state.lock();
        if state.pending.is_empty() {
            state.closed = true;
            self.places.close();
        }
        state.closed
    }

    /// Queues a ping if calls are pending.
    fn ping(&self) -> bool {
        let mut state = self.state.lock();
        if state.pending.is_empty() {
            return false;
        }
        let mut ping = BytesMut::new();
        wire::put_request_header(&mut ping, wire::PING_CALL, &self.client, wire::NO_RETRY, 0);
        state.out.push(ping.freeze());
        true
    }

    fn answer(&self, call: i32, answer: Answer) {
        let pending = self.state.lock().pending.remove(&call);
        if let Some(pending) = pending {
            let _ = pending.answer.send(answer);
        }
    }
}

/// Fails what is pending when the task goes away for whatever reason, even with its runtime.
struct Guard(Arc<Connection>);

impl Drop for Guard {
    fn drop(&mut self) {
        self.0.fail(&self.0.broken("the connection was closed"));
    }
}

/// Opens the socket. A service binds to the address of its principal's host, which the server
/// checks. If that address is not local, any source address is used.
async fn connect(address: SocketAddr, settings: &ClientSettings) -> std::io::Result<TcpStream> {
    if let Some(security) = &settings.security
        && let Some(own) = security.own_address(address).await
    {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        if socket.bind(SocketAddr::new(own, 0)).is_ok() {
            return socket.connect(address).await;
        }
    }
    TcpStream::connect(address).await
}

/// Authenticates with SASL, if configured, and queues the connection context.
async fn secure(
    connection: &Connection,
    stream: &mut TcpStream,
    settings: &ClientSettings,
    users: Users,
) -> Result<Option<Box<Wrapped>>, CallError> {
    let Some(security) = &settings.security else { return Ok(None) };
    let Connection { address, protocol, client, .. } = connection;
    let negotiation = Negotiation::new(stream, *address, protocol, security);
    let agreed =
        tokio::time::timeout(super::or_unlimited(settings.connect_timeout), negotiation.run());
    let Agreed { seal, name, with_token } = agreed.await.map_err(|_| {
        connection
            .broken(format!("SASL negotiation timed out after {:?}", settings.connect_timeout))
    })??;
    let Users { user, real_user } = users;
    let speaks_for = match (name, real_user) {
        // Request impersonation explicitly. Otherwise the user would silently get the rights of
        // this client's key or token.
        (_, Some(_)) => Some(user),
        // The token identifies its owner.
        _ if with_token => None,
        (Some(name), None) => Some(name),
        (None, None) => Some(user),
    };
    let context = super::context(client, speaks_for, None, protocol);
    // The context must precede the calls that are already queued.
    let mut state = connection.state.lock();
    let mut queued = std::mem::take(&mut state.out);
    state.out.push(context);
    while !queued.is_empty() {
        let bytes = queued.take(Seal::PLAIN_BYTES_MAX);
        state.out.push(bytes.freeze());
    }
    let input = FrameBuffer::new(settings.response_bytes_max, true);
    Ok(seal.map(|seal| Box::new(Wrapped::new(seal, Direction::Client, input))))
}

async fn run(connection: Arc<Connection>, settings: ClientSettings, users: Users) {
    let guard = Guard(connection);
    let connection = &*guard.0;
    let connecting = connect(connection.address, &settings);
    let mut stream =
        match tokio::time::timeout(super::or_unlimited(settings.connect_timeout), connecting).await
        {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => return connection.fail(&connection.broken(error.to_string())),
            Err(_) => {
                let message = format!("connection timed out after {:?}", settings.connect_timeout);
                return connection.fail(&connection.broken(message));
            }
        };
    connection.state.lock().local = stream.local_addr().ok().map(|it| (it, Instant::now()));
    let _ = stream.set_nodelay(true);
    let _ = socket2::SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE);
    // TCP retransmits ever less often, so the connection would stay silent for minutes after the server's machine has returned.
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(settings.connect_timeout));
    let wrapped = match secure(connection, &mut stream, &settings, users).await {
        Ok(wrapped) => wrapped,
        Err(error) => return connection.fail(&error),
    };
    let now = Instant::now();
    let mut driver = Driver {
        connection,
        stream,
        out: OutQueue::default(),
        input: FrameBuffer::new(settings.response_bytes_max, true),
        wrapped,
        fresh: true,
        moved: now,
        alarm: Box::pin(tokio::time::sleep(settings.idle_timeout.min(settings.ping_interval))),
        settings,
    };
    let error = poll_fn(|cx| driver.poll(cx)).await;
    debug!(address = %connection.address, %error, "RPC connection ended");
    connection.fail(&error);
}

/// Drives one connection.
struct Driver<'a> {
    connection: &'a Connection,
    stream: TcpStream,
    /// What is being written.
    out: OutQueue,
    input: FrameBuffer,
    /// The SASL wrapping layer, if the connection negotiated integrity or privacy.
    wrapped: Option<Box<Wrapped>>,
    /// True until the first response, which may be in the format of an older RPC version.
    fresh: bool,
    /// When a byte was last read or written.
    moved: Instant,
    alarm: Pin<Box<Sleep>>,
    settings: ClientSettings,
}

impl Driver<'_> {
    /// Ready with the reason once the connection has ended.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<CallError> {
        self.connection.waker.register(cx.waker());
        if let Err(error) = self.poll_write(cx) {
            return Poll::Ready(error);
        }
        if let Err(error) = self.poll_read(cx) {
            return Poll::Ready(error);
        }
        self.poll_alarm(cx)
    }

    fn poll_write(&mut self, cx: &mut Context<'_>) -> Result<(), CallError> {
        loop {
            if self.out.is_empty() {
                let mut state = self.connection.state.lock();
                if state.closed {
                    return Err(self.connection.broken("the client was closed"));
                }
                std::mem::swap(&mut self.out, &mut state.out);
            }
            let out = match &mut self.wrapped {
                Some(wrapped) => {
                    let closed = wrapped.close(&mut self.out);
                    closed.map_err(|error| self.connection.broken(error.to_string()))?;
                    &mut wrapped.out
                }
                None => &mut self.out,
            };
            if out.is_empty() {
                return Ok(());
            }
            match out.poll_write(cx, &mut self.stream) {
                Poll::Ready(Ok(_)) => self.moved = Instant::now(),
                Poll::Ready(Err(error)) => return Err(self.connection.broken(error.to_string())),
                Poll::Pending => return Ok(()),
            }
        }
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Result<(), CallError> {
        loop {
            self.frames()?;
            match self.stream.poll_read_ready(cx) {
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(error)) => return Err(self.connection.broken(error.to_string())),
                Poll::Pending => {
                    self.input.rest();
                    return Ok(());
                }
            }
            match self.stream.try_read_buf(self.input.read_buffer()) {
                Ok(0) => return Err(self.connection.broken("the server closed the connection")),
                Ok(count) => {
                    self.input.arrived(count);
                    self.moved = Instant::now();
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(self.connection.broken(error.to_string())),
            }
        }
    }

    fn frames(&mut self) -> Result<(), CallError> {
        if self.fresh && self.input.bytes().starts_with(&(-1_i32).to_be_bytes()) {
            return match response::read_old(self.input.bytes()) {
                Some(error) => Err(error),
                None if self.input.bytes().len() < OLD_ERROR_BYTES_MAX => Ok(()),
                None => Err(self
                    .connection
                    .broken("malformed response from a server with an older RPC version")),
            };
        }
        let broken = |error: String| self.connection.broken(error);
        loop {
            let frames = match &mut self.wrapped {
                Some(wrapped) => {
                    wrapped.open(&mut self.input).map_err(|error| broken(error.to_string()))?;
                    &mut wrapped.input
                }
                None => &mut self.input,
            };
            let frame = match frames.next() {
                Ok(Some(frame)) => frame,
                Ok(None) => return Ok(()),
                Err(BadLength::TooLong { length, max }) => return self.reject(length, max),
                Err(error) => return Err(broken(error.to_string())),
            };
            self.fresh = false;
            let response = response::read(frame, &self.connection.client);
            match response.map_err(|error| broken(error.to_string()))? {
                Response::One(call, answer) => self.connection.answer(call, answer),
                Response::All(error) => return Err(error),
            }
        }
    }

    /// Permanently fails the call whose response exceeds the size limit, once enough has arrived to
    /// identify it. The connection then closes, and its other calls can be retried.
    fn reject(&self, length: usize, max: usize) -> Result<(), CallError> {
        let input = self.wrapped.as_ref().map_or(&self.input, |wrapped| &wrapped.input);
        let frame = input.bytes().get(4..).unwrap_or_default();
        if frame.len() < RESPONSE_HEADER_BYTES_MAX.min(length) {
            return Ok(());
        }
        if let Some(call) = response::call_of(frame) {
            let error = CallError::Remote {
                class: class::RPC.to_owned(),
                message: format!(
                    "RPC response exceeds maximum data length: {length} bytes from {}, \
                     ipc.maximum.response.length is {max}",
                    self.connection.address
                ),
                fatal: true,
            };
            self.connection.answer(call, Err(error));
        }
        Err(self
            .connection
            .broken(format!("a response of {length} bytes exceeds the limit of {max}")))
    }

    /// Closes the connection when idle, pings while calls are pending.
    fn poll_alarm(&mut self, cx: &mut Context<'_>) -> Poll<CallError> {
        while self.alarm.as_mut().poll(cx).is_ready() {
            let quiet = self.moved.elapsed();
            if quiet >= self.settings.idle_timeout && self.connection.close_if_idle() {
                return Poll::Ready(self.connection.broken("idle"));
            }
            if quiet >= self.settings.ping_interval && self.connection.ping() {
                self.moved = Instant::now();
                cx.waker().wake_by_ref();
            }
            let period = self.settings.idle_timeout.min(self.settings.ping_interval);
            let due = (self.moved + period).max(Instant::now() + period / 4);
            self.alarm.as_mut().reset(due);
        }
        Poll::Pending
    }
}
