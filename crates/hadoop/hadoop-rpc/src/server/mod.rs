//! The Hadoop RPC server.
//!
//! ```text
//!  acceptor ─► one task per connection ─► Session (interprets frames)
//!                 │  polls calls in place ─► Protocol::call
//!                 └─ writes all ready responses together
//!  sweeper: once a second closes stalled or idle connections
//! ```
//! Connections run on the server's I/O threads ([`ServerSettings::io_threads`]). Each thread has
//! its own reactor, so a wake-up never rouses a second thread. A call is first polled in the
//! connection's task, so an immediate result costs no task and no wake-up; pending calls are polled
//! there concurrently. Calls are spawned on other cores when they keep a connection busy for too
//! long, or when [`Protocol::placement`] requests it.

mod connection;
mod line;
pub(crate) mod local;
mod metrics;
mod reactor;
mod registry;
mod session;
mod settings;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use ozone_transport::{BoundAddress, Listener};
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use thiserror::Error;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

use crate::class;
use crate::sasl::Proof;
use line::{OpenConnections, Signal};
pub use local::LocalServer;
pub use metrics::RpcMetrics;
use reactor::Reactors;
use registry::Registry;
pub use settings::ServerSettings;

/// The length of the kernel's accept queue (`ipc.server.listen.queue.size`).
const LISTEN_BACKLOG: u32 = 256;
/// Closes a connection 5 minutes after its client has lost power or its network. Linux's defaults take two hours.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(30))
    .with_retries(8);
/// Pause after a failed accept (out of file descriptors, mostly).
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Period of the sweeper, and the unit in which idleness is counted.
const SWEEP_PERIOD: Duration = Duration::from_secs(1);
/// How long a killed connection may take to end.
const KILL_WAIT: Duration = Duration::from_secs(2);

/// The caller's identity and the ids of one RPC call.
#[derive(Clone, Debug)]
pub struct CallContext {
    /// The effective user: the short name.
    pub user: Arc<str>,
    /// The user's full name: the principal, where there is one.
    pub principal: Arc<str>,
    /// How the caller was authenticated.
    pub proof: Proof,
    /// The identifier of the delegation token with which the connection was opened.
    pub token: Option<Arc<[u8]>>,
    /// When the user's key file was issued, in milliseconds since 1970, if they have logged in with one; 0 if it has no date.
    pub key_issued_ms: Option<u64>,
    /// The user who acts for `user`, if any.
    pub real_user: Option<Arc<str>>,
    /// The client's address.
    pub remote: SocketAddr,
    /// The client's IP address as text.
    pub remote_ip: Arc<str>,
    /// The address of the client behind a gateway, as the request claims it. The protocol sets it, and decides whom to believe.
    pub client_address: Option<IpAddr>,
    /// The 16-byte id of the client instance, constant across retries and failover.
    pub client_id: [u8; 16],
    /// The id of the call within its client, constant across retries.
    pub call_id: i32,
    /// 0 for the first try.
    pub retry_count: i32,
    /// Trace id in the header of the call; 0 where there is none.
    pub trace: u64,
    /// The caller's note for audit logs.
    pub caller_context: Option<Arc<str>>,
}

impl CallContext {
    /// Returns the call's trace id: the one in the request body if present, otherwise the one in
    /// the RPC header.
    pub fn trace_of(&self, request: Option<&str>) -> Option<String> {
        let said = request.filter(|text| !text.is_empty()).map(str::to_owned);
        said.or_else(|| (self.trace != 0).then(|| format!("{:016x}", self.trace)))
    }
}

/// A failure at RPC level: status ERROR with a Java class. Application failures travel inside the
/// response instead.
#[derive(Clone, Debug, Error)]
#[error("{class}: {message}")]
pub struct RpcError {
    /// Exact Java class name; clients instantiate it.
    pub class: String,
    /// First line of the message.
    pub message: String,
}

impl RpcError {
    /// Creates an error with the given Java exception class.
    pub fn new(class: impl Into<String>, message: impl Into<String>) -> Self {
        Self { class: class.into(), message: message.into() }
    }

    /// A request without required fields, named as in the `.proto` file, e.g. `clientId`.
    pub fn missing_fields(fields: &str) -> Self {
        Self::new(class::INVALID_PROTOBUF, format!("Message missing required fields: {fields}"))
    }

    /// Creates the error for an undecodable request. Clients interpret it as "server too old" and
    /// do not fail over.
    pub fn malformed(error: impl std::fmt::Display) -> Self {
        Self::new(class::INVALID_PROTOBUF, error.to_string())
    }

    /// Creates an `IOException`, which makes clients fail over to another server.
    pub fn io(message: impl Into<String>) -> Self {
        Self::new(class::IO, message)
    }
}

/// Where a call is served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Placement {
    /// In the connection's task, beside its other calls: right for what is short or mostly waits.
    Connection,
    /// In a task of its own: right for what computes for long, e.g. a big listing.
    Task,
}

/// A protocol that a server speaks, e.g. `org.apache.hadoop.ozone.om.protocol.OzoneManagerProtocol`.
#[async_trait]
pub trait Protocol: Send + Sync + 'static {
    /// Version that clients must name.
    fn version(&self) -> u64 {
        1
    }

    /// Method names that exist; others are answered with RpcNoSuchMethodException.
    fn methods(&self) -> &'static [&'static str];

    /// Returns the Java exception class for an unknown method. Ozone's fork of Hadoop RPC uses a
    /// different package than Hadoop.
    fn no_such_method(&self) -> &'static str {
        class::NO_SUCH_METHOD
    }

    /// Where to serve a call.
    fn placement(&self, method: &str, request: &Bytes) -> Placement {
        let _ = (method, request);
        Placement::Connection
    }

    /// Serves one call. `request` and the result are the bare protobuf messages. A call that was
    /// begun is always finished, even if its client goes away.
    async fn call(
        &self,
        context: CallContext,
        method: &str,
        request: Bytes,
    ) -> Result<Bytes, RpcError>;
}

/// The current connection and call counts of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ServerLoad {
    /// Open connections.
    pub connections: usize,
    /// Calls in service.
    pub calls: usize,
}

/// What all connections of a server share.
struct Shared {
    settings: ServerSettings,
    registry: Arc<Registry>,
    /// One permit per call.
    calls: Arc<Semaphore>,
    /// One permit per KiB of requests in service.
    request_kib: Arc<Semaphore>,
    connections: OpenConnections,
    metrics: Arc<RpcMetrics>,
    tasks: TaskTracker,
    /// The runtime for long-running calls ([`Placement::Task`]).
    workers: Handle,
}

impl Shared {
    fn load(&self) -> ServerLoad {
        let calls_max = self.settings.calls_max.clamp(1, Semaphore::MAX_PERMITS);
        ServerLoad {
            connections: self.connections.count(),
            calls: calls_max - self.calls.available_permits(),
        }
    }
}

/// A listening server. Dropping it closes everything at once; see [`RpcServer::shutdown`].
pub struct RpcServer {
    shared: Arc<Shared>,
    address: SocketAddr,
    bound: BoundAddress,
    background: Mutex<Vec<JoinHandle<()>>>,
    /// Keeps the I/O threads alive until the server is dropped.
    _reactors: Arc<Reactors>,
}

impl RpcServer {
    /// Listens on `address` and serves these protocols by name.
    ///
    /// # Errors
    /// The port is taken or not allowed, or would serve the network without authentication.
    pub async fn start(
        address: SocketAddr,
        settings: ServerSettings,
        protocols: Vec<(&'static str, Arc<dyn Protocol>)>,
    ) -> io::Result<Self> {
        // The body is a plain function because a future is recompiled in every crate that awaits
        // it.
        Self::listen(address, settings, protocols)
    }

    fn listen(
        address: SocketAddr,
        settings: ServerSettings,
        protocols: Vec<(&'static str, Arc<dyn Protocol>)>,
    ) -> io::Result<Self> {
        let audience = settings.audience.unless(settings.security.is_some());
        audience.check(address)?;
        let settings = ServerSettings { audience, ..settings };
        let listener = bind(address)?;
        let address = listener.local_addr()?;
        let shared = Arc::new(Shared {
            registry: Arc::new(Registry::new(protocols)),
            calls: Arc::new(Semaphore::new(settings.calls_max.clamp(1, Semaphore::MAX_PERMITS))),
            request_kib: Arc::new(Semaphore::new(settings.request_kib_max() as usize)),
            connections: OpenConnections::default(),
            metrics: Arc::default(),
            tasks: TaskTracker::new(),
            workers: Handle::current(),
            settings,
        });
        let reactors = Arc::new(Reactors::start(shared.settings.io_threads)?);
        let bound = BoundAddress::new(address);
        let listener = Listener::unchecked(listener).publishing(bound.clone());
        let background = vec![
            tokio::spawn(accept(listener, shared.clone(), reactors.clone())),
            tokio::spawn(sweep(shared.clone())),
        ];
        Ok(Self { shared, address, bound, background: Mutex::new(background), _reactors: reactors })
    }

    /// Returns the bound listen address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the address to advertise, which follows the machine's host name.
    pub fn bound_address(&self) -> BoundAddress {
        self.bound.clone()
    }

    /// Returns the current connection and call counts.
    pub fn load(&self) -> ServerLoad {
        self.shared.load()
    }

    /// How `/prom` and `/jmx` read this server's counts: `rpc_*`, with `name` as label.
    pub fn source(
        &self,
        name: &'static str,
    ) -> impl Fn(&mut ozone_metrics::Records) + Send + Sync + 'static {
        let (shared, port) = (self.shared.clone(), self.address.port());
        move |records| shared.metrics.collect(records, port, name, shared.load())
    }

    /// Takes no new calls, lets those in service finish (bounded), closes every connection.
    pub async fn shutdown(self) {
        let background = std::mem::take(&mut *self.background.lock());
        for task in background {
            task.abort();
            let _ = task.await;
        }
        self.shared.connections.signal_all(Signal::Drain);
        self.shared.tasks.close();
        let drain = self.shared.settings.drain_timeout;
        if tokio::time::timeout(drain, self.shared.tasks.wait()).await.is_err() {
            warn!(address = %self.address, ?drain, "timed out waiting for RPC calls to finish; shutting down anyway");
            self.shared.connections.signal_all(Signal::Kill);
            let _ = tokio::time::timeout(KILL_WAIT, self.shared.tasks.wait()).await;
        }
    }
}

impl Drop for RpcServer {
    fn drop(&mut self) {
        for task in self.background.get_mut() {
            task.abort();
        }
        self.shared.connections.signal_all(Signal::Kill);
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(LISTEN_BACKLOG)
}

async fn accept(mut listener: Listener, shared: Arc<Shared>, reactors: Arc<Reactors>) {
    loop {
        match listener.accept().await {
            Ok((stream, remote)) => admit(&shared, &reactors, stream, remote),
            Err(error) => {
                warn!(%error, "failed to accept an RPC connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// A failure is harmless: the connection works without these options.
fn set_options(stream: &TcpStream) {
    let _ = stream.set_nodelay(true);
    let _ = SockRef::from(stream).set_tcp_keepalive(&KEEPALIVE);
}

fn admit(shared: &Arc<Shared>, reactors: &Reactors, stream: TcpStream, remote: SocketAddr) {
    let max = shared.settings.connections_max;
    if shared.connections.count() >= max {
        shared.metrics.dropped_connections.inc();
        debug!(%remote, max, "rejected an RPC connection: too many connections");
        return;
    }
    set_options(&stream);
    let (id, control) = shared.connections.open();
    let task = shared.clone();
    let Some(reactor) = reactors.next() else {
        shared.tasks.spawn(async move {
            connection::serve(stream, remote, &task, &control).await;
            task.connections.close(id);
        });
        return;
    };
    let stream = stream.into_std();
    let serving = async move {
        // The socket leaves the acceptor's reactor for its own.
        match stream.and_then(TcpStream::from_std) {
            Ok(stream) => connection::serve(stream, remote, &task, &control).await,
            Err(error) => warn!(%remote, %error, "failed to set up an RPC connection"),
        }
        task.connections.close(id);
    };
    shared.tasks.spawn_on(serving, reactor);
}

async fn sweep(shared: Arc<Shared>) {
    loop {
        aligned_timers::tick(SWEEP_PERIOD).await;
        shared.connections.sweep(&shared.settings);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_idle_client_is_probed_after_a_minute() {
        let listener = bind(([127, 0, 0, 1], 0).into()).unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        set_options(&accepted);
        let socket = SockRef::from(&accepted);
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), Duration::from_secs(60));
    }
}
