//! The client side.
//!
//! ```text
//!  RpcClient::call ─► queue of a connection ─► its task: connects, writes, reads, pings
//!        ▲                                        │
//!        └────────── pending calls by id ◄────────┘
//! ```
//! One connection per (server, protocol); calls of all tasks share it, and those that are ready
//! together leave in one system call. A broken connection fails the calls that are pending on it: the
//! caller knows whether to repeat them, with the same [`CallId`] and `retry` counted up.

mod connection;
mod response;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use ozone_config::{ConfigError, Configuration, Unit};
use parking_lot::Mutex;
use prost::Message;
use thiserror::Error;

use crate::proto::{IpcConnectionContextProto, RequestHeaderProto, UserInformationProto};
use crate::sasl::ClientSecurity;
use crate::server::local::{Admission, LocalClient, LocalServer};
use crate::wire;
use connection::{ADDRESS_CHECK_INTERVAL, Connection, Enqueue};

/// Why a call failed, and so what to do next.
#[derive(Clone, Debug, Error)]
pub enum CallError {
    /// The server answered with an error of this Java class.
    #[error("{class}: {message}")]
    Remote {
        /// Java class of the exception.
        class: String,
        /// The message of the exception.
        message: String,
        /// The server closed the connection after it (FATAL).
        fatal: bool,
    },
    /// No connection, or it broke: the call may or may not have been served.
    #[error("{address}: {message}")]
    Connection {
        /// The server's address.
        address: SocketAddr,
        /// The cause of the connection failure.
        message: String,
    },
    /// No answer in time.
    #[error("request to {address} timed out after {after:?}")]
    Timeout {
        /// The server's address.
        address: SocketAddr,
        /// The call timeout that expired.
        after: Duration,
    },
}

impl CallError {
    /// Returns whether the response exceeded the client's size limit. A retry or failover would get
    /// the same response (`HddsUtils.shouldNotFailoverOnRpcException`).
    pub fn is_answer_too_long(&self) -> bool {
        let Self::Remote { class, message, .. } = self else { return false };
        class.ends_with("RpcException")
            && (message.contains("RPC response exceeds maximum data length")
                || message.contains("RPC response has invalid length"))
    }
}

/// Settings of a client.
#[derive(Clone, Debug)]
pub struct ClientSettings {
    /// The timeout of one call; zero for none.
    pub call_timeout: Duration,
    /// The timeout of a connection attempt; zero for none.
    pub connect_timeout: Duration,
    /// A connection without calls for this long is closed.
    pub idle_timeout: Duration,
    /// The largest accepted response, in bytes (`ipc.maximum.response.length`).
    pub response_bytes_max: usize,
    /// The silence after which a connection with pending calls sends a ping (`ipc.ping.interval`).
    pub ping_interval: Duration,
    /// The client's credentials. `None` selects SIMPLE authentication.
    pub security: Option<ClientSecurity>,
}

impl Default for ClientSettings {
    fn default() -> Self {
        Self {
            call_timeout: Duration::from_secs(15 * 60),
            connect_timeout: Duration::from_secs(20),
            idle_timeout: Duration::from_secs(10),
            response_bytes_max: 128 << 20,
            ping_interval: Duration::from_secs(60),
            security: None,
        }
    }
}

impl ClientSettings {
    /// Reads the Java client's `ipc.*` keys and the Kerberos settings. [`Self::call_timeout`] is
    /// not read, because each protocol has its own key.
    ///
    /// # Errors
    /// A value is invalid.
    pub fn read(conf: &Configuration) -> Result<Self, ConfigError> {
        let default = Self::default();
        let duration = |key, value| conf.duration(key, value, Unit::Milliseconds);
        let length =
            conf.integer("ipc.maximum.response.length", default.response_bytes_max as i32)?;
        Ok(Self {
            connect_timeout: duration("ipc.client.connect.timeout", default.connect_timeout)?,
            idle_timeout: duration("ipc.client.connection.maxidletime", default.idle_timeout)?,
            ping_interval: duration("ipc.ping.interval", default.ping_interval)?,
            response_bytes_max: usize::try_from(length).unwrap_or_default(),
            security: ClientSecurity::read(conf)?,
            ..default
        })
    }
}

/// In Hadoop, a timeout of zero never expires.
fn or_unlimited(timeout: Duration) -> Duration {
    if timeout.is_zero() { Duration::MAX } else { timeout }
}

/// Identifies one call over all its retries (`clientId`, `callId` of the header).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CallId {
    /// Number of the call within the client.
    pub call: i32,
    /// 0 for the first try.
    pub retry: i32,
}

impl CallId {
    /// Returns the id for a retry: the same call number with an incremented retry count.
    #[must_use]
    pub fn again(self) -> Self {
        Self { call: self.call, retry: self.retry.saturating_add(1) }
    }
}

/// Decides by the outcome of a [`ServerCheck`] whether the server at an address is the expected one.
pub type Verify =
    Box<dyn Fn(SocketAddr, Result<Bytes, CallError>) -> Result<(), CallError> + Send + Sync>;

/// A request that precedes all others on each connection, because an address may lead to another server at any time.
pub struct ServerCheck {
    /// Connections of other protocols are not checked.
    pub protocol: &'static str,
    /// The method that identifies the server.
    pub method: &'static str,
    /// The encoded request for `method`.
    pub request: Bytes,
    /// An error fails the call that waits, which is not sent. The next call repeats the check.
    pub verify: Verify,
}

/// Calls methods of any protocol on any server, over one multiplexed connection per (server,
/// protocol, user). Clones share connections.
#[derive(Clone)]
pub struct RpcClient {
    shared: Arc<Shared>,
}

struct Shared {
    settings: ClientSettings,
    user: String,
    real_user: Option<String>,
    id: [u8; 16],
    next: AtomicI32,
    connections: Mutex<HashMap<(SocketAddr, &'static str), Arc<Connection>>>,
    check: OnceLock<ServerCheck>,
    admission: Admission,
}

impl Drop for Shared {
    fn drop(&mut self) {
        for connection in self.connections.get_mut().values() {
            connection.close();
        }
    }
}

impl RpcClient {
    /// A client that acts as `user`, with a client id of its own.
    pub fn new(settings: ClientSettings, user: impl Into<String>) -> Self {
        Self::build(settings, user.into(), None)
    }

    /// A client of `real_user` that acts for `user`; the server must allow it
    /// (`hadoop.proxyuser.*`).
    pub fn proxy(
        settings: ClientSettings,
        user: impl Into<String>,
        real_user: impl Into<String>,
    ) -> Self {
        Self::build(settings, user.into(), Some(real_user.into()))
    }

    fn build(settings: ClientSettings, user: String, real_user: Option<String>) -> Self {
        // Java takes a random UUID: version 4, variant 2.
        let mut id: [u8; 16] = rand::random();
        id[6] = (id[6] & 0x0f) | 0x40;
        id[8] = (id[8] & 0x3f) | 0x80;
        let shared = Shared {
            settings,
            user,
            real_user,
            id,
            next: AtomicI32::new(0),
            connections: Mutex::new(HashMap::new()),
            check: OnceLock::new(),
            admission: Admission::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// A new client with the same settings, whose user acts for `user`: see [`Self::proxy`].
    #[must_use]
    pub fn for_proxy_user(&self, user: &str) -> Self {
        let Shared { settings, user: own, real_user, .. } = &*self.shared;
        Self::proxy(settings.clone(), user, real_user.as_ref().unwrap_or(own))
    }

    /// A new client with the same settings that claims to be `user`.
    #[must_use]
    pub fn for_simple_user(&self, user: &str) -> Self {
        Self::build(self.shared.settings.clone(), user.to_owned(), None)
    }

    /// Returns a new client with the same settings that authenticates with `security`.
    #[must_use]
    pub fn secured(&self, security: ClientSecurity) -> Self {
        let settings = ClientSettings { security: Some(security), ..self.shared.settings.clone() };
        Self::build(settings, self.shared.user.clone(), self.shared.real_user.clone())
    }

    /// Checks every connection of this client and its clones from now on. Only the first check that is set counts.
    pub fn check_servers(&self, check: ServerCheck) {
        let _ = self.shared.check.set(check);
    }

    /// This client's id, the same in all its calls.
    pub fn client_id(&self) -> [u8; 16] {
        self.shared.id
    }

    /// A number for a new call; keep it for retries of the same call and count `retry` up.
    pub fn next_call(&self) -> CallId {
        // Negative ids are reserved for control messages, so wrap around to 0.
        let call = self.shared.next.fetch_add(1, Ordering::Relaxed) & i32::MAX;
        CallId { call, retry: 0 }
    }

    /// Sends one request (a bare protobuf message) and waits for the answer's message. Must be called
    /// within a tokio runtime.
    ///
    /// # Errors
    /// See [`CallError`].
    pub fn call(
        &self,
        address: SocketAddr,
        protocol: &'static str,
        method: &'static str,
        id: CallId,
        request: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        // Boxed: compiled here once, and not again in every crate that awaits it.
        Box::pin(self.exchange(address, protocol, method, id, request))
    }

    /// As [`Self::call`], for a server in this process. It takes this client's login as proven, and checks the rest.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call_local(
        &self,
        server: &LocalServer,
        protocol: &'static str,
        method: &'static str,
        id: CallId,
        request: Bytes,
    ) -> Result<Bytes, CallError> {
        let Shared { settings, user, real_user, admission, .. } = &*self.shared;
        let identity = || {
            let login = settings.security.as_ref().and_then(|it| it.login().principal().ok());
            let own = login.clone().filter(|_| real_user.is_none());
            let effective_user = own.or_else(|| Some(user.clone()));
            (login, UserInformationProto { effective_user, real_user: real_user.clone() })
        };
        let client = LocalClient { id: self.shared.id, admission, identity: &identity };
        server.call(client, (protocol, method), id, request).await
    }

    async fn exchange(
        &self,
        address: SocketAddr,
        protocol: &'static str,
        method: &'static str,
        id: CallId,
        request: Bytes,
    ) -> Result<Bytes, CallError> {
        let after = self.shared.settings.call_timeout;
        let answer = async {
            loop {
                let connection = self.connection(address, protocol);
                let check = self.shared.check.get().filter(|check| check.protocol == protocol);
                if let Some(check) = check.filter(|_| !connection.checked.initialized()) {
                    let was_open = !connection.is_closed();
                    let run = || self.run_check(check, address, &connection);
                    match Box::pin(connection.checked.get_or_try_init(run)).await {
                        Ok(()) => {}
                        Err(Some(error)) => return Err(error),
                        Err(None) => {
                            self.forget(address, protocol, &connection);
                            // The calls that waited for one attempt share its failure. Otherwise each would wait for an attempt of its own, in turn.
                            match connection.check_failure.get().filter(|_| was_open) {
                                Some(error) => return Err(error.clone()),
                                None => continue,
                            }
                        }
                    }
                }
                match connection.enqueue(id, method, &request).await {
                    Enqueue::Queued(answer) => return answer.await,
                    // The connection closed before the call was queued, so open another.
                    Enqueue::Closed => self.forget(address, protocol, &connection),
                }
            }
        };
        let (mut answer, mut left) = (pin!(answer), or_unlimited(after));
        while !left.is_zero() {
            let wait = left.min(ADDRESS_CHECK_INTERVAL);
            if let Ok(answer) = tokio::time::timeout(wait, &mut answer).await {
                return answer;
            }
            left -= wait;
            let connection = self.shared.connections.lock().get(&(address, protocol)).cloned();
            if let Some(connection) = connection {
                connection.check_local_address();
            }
        }
        Err(CallError::Timeout { address, after })
    }

    /// Fails with `None` if the connection was closed before it saw the request.
    async fn run_check(
        &self,
        check: &ServerCheck,
        address: SocketAddr,
        connection: &Connection,
    ) -> Result<(), Option<CallError>> {
        match connection.enqueue(self.next_call(), check.method, &check.request).await {
            Enqueue::Queued(answer) => (check.verify)(address, answer.await).map_err(|error| {
                if matches!(error, CallError::Connection { .. }) {
                    let _ = connection.check_failure.set(error.clone());
                }
                Some(error)
            }),
            Enqueue::Closed => Err(None),
        }
    }

    fn connection(&self, address: SocketAddr, protocol: &'static str) -> Arc<Connection> {
        let shared = &self.shared;
        let mut connections = shared.connections.lock();
        if let Some(connection) = connections.get(&(address, protocol)) {
            return connection.clone();
        }
        // Evict closed connections.
        connections.retain(|_, connection| !connection.is_closed());
        let users = Users { user: shared.user.clone(), real_user: shared.real_user.clone() };
        let connection =
            Connection::open(address, protocol, shared.id, shared.settings.clone(), users);
        connections.insert((address, protocol), connection.clone());
        connection
    }

    fn forget(&self, address: SocketAddr, protocol: &'static str, closed: &Arc<Connection>) {
        let mut connections = self.shared.connections.lock();
        let current = connections.get(&(address, protocol));
        if current.is_some_and(|current| Arc::ptr_eq(current, closed)) {
            connections.remove(&(address, protocol));
        }
    }
}

/// The effective user of a client and, with impersonation, its real user.
struct Users {
    user: String,
    real_user: Option<String>,
}

/// Builds the connection header for SIMPLE authentication.
fn header() -> Bytes {
    let [m0, m1, m2, m3] = wire::MAGIC;
    Bytes::copy_from_slice(&[m0, m1, m2, m3, wire::VERSION, 0, wire::AUTH_NONE])
}

/// Builds the connection context frame, which names the user and the protocol.
fn context(
    id: &[u8; 16],
    user: Option<String>,
    real_user: Option<String>,
    protocol: &str,
) -> Bytes {
    let context = IpcConnectionContextProto {
        user_info: user.map(|user| UserInformationProto { effective_user: Some(user), real_user }),
        protocol: Some(protocol.to_owned()),
    };
    let context = context.encode_length_delimited_to_vec();
    let mut out = BytesMut::new();
    wire::put_request_header(&mut out, wire::CONTEXT_CALL, id, wire::NO_RETRY, context.len());
    out.put_slice(&context);
    out.freeze()
}

/// Delimited `RequestHeaderProto`.
fn target(protocol: &str, method: &str) -> Bytes {
    let header = RequestHeaderProto {
        method_name: method.to_owned(),
        declaring_class_protocol_name: protocol.to_owned(),
        client_protocol_version: 1,
    };
    Bytes::from(header.encode_length_delimited_to_vec())
}
