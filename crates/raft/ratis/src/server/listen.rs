//! Listeners: server, client and admin services on their own ports or on a shared one.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt;
use ozone_transport::rustls::ServerConfig;
use ozone_transport::{
    Addressee, Audience, Credentials, FRAME_BYTES_MAX, Listener, Peers, connections, protect,
};
use ratis_proto::grpc::admin_protocol_service_server::AdminProtocolServiceServer;
use ratis_proto::grpc::raft_server_protocol_service_server::RaftServerProtocolServiceServer;
use socket2::SockRef;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::RoutesBuilder;
use tonic::service::interceptor::InterceptedService;

use crate::channel::{
    CONNECTION_WINDOW_BYTES, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, STREAM_WINDOW_BYTES,
};
use crate::server::admin_service::{AdminHandler, AdminService};
use crate::server::client_service::{ClientHandler, ClientService};
use crate::server::peer_service::{PeerHandler, PeerRouter, PeerService};

/// Streams of a connection. Every group keeps two open to each of its peers.
const STREAMS_MAX: u32 = 100_000;

/// The TCP user timeout at both ends of a connection between peers. It bounds how long a peer stays unused after its return: new
/// requests and replies would wait behind the retransmission backoff of old ones.
pub const PEER_USER_TIMEOUT: Duration = Duration::from_secs(5);

/// How long connections may take to end when the services stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Where the services listen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Addresses {
    /// The address for Raft peers.
    pub server: SocketAddr,
    /// The address for clients. If `None`, they share the `server` listener.
    pub client: Option<SocketAddr>,
    /// The address for admin requests. If `None`, they share the `server` listener.
    pub admin: Option<SocketAddr>,
}

/// Who may use the services.
#[derive(Clone, Debug)]
pub struct Access {
    /// Without it, no port has TLS.
    pub tls: Option<Credentials>,
    /// Whose certificates the ports for peers and administration accept.
    pub peers: Peers,
    /// Who may connect to these ports while there is no TLS.
    pub trusted: Audience,
    /// Who may connect to a separate port for clients.
    pub clients: Audience,
}

/// Sizes of messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The largest accepted gRPC message, in bytes.
    pub message_bytes_max: usize,
}

/// Running services.
pub struct Services {
    /// The bound addresses of the server, client and admin services.
    pub addresses: (SocketAddr, SocketAddr, SocketAddr),
    stop: CancellationToken,
    tasks: Vec<JoinHandle<()>>,
}

/// A port that cannot be listened on, and why.
pub type ListenError = (SocketAddr, std::io::Error);

impl Services {
    /// Opens the listeners and serves until [`Self::stop`]. With `cluster`, peers of other clusters are rejected.
    ///
    /// # Errors
    /// A port is taken, or would serve the network without authentication.
    pub async fn start<H: ClientHandler + PeerHandler + AdminHandler>(
        addresses: Addresses,
        limits: Limits,
        access: &Access,
        cluster: Option<Addressee>,
        handler: Arc<H>,
    ) -> Result<Self, ListenError> {
        let tls = access.tls.as_ref();
        let daemons = access.trusted.unless(tls.is_some());
        let secured = |peers: Peers| match tls.map(|tls| tls.server(peers)).transpose() {
            Ok(config) => Ok(config),
            Err(error) => Err((addresses.server, std::io::Error::other(error))),
        };
        let bind = async |address: SocketAddr, audience: &Audience| {
            let listener = TcpListener::bind(address).await.map_err(|e| (address, e))?;
            let listener = Listener::new(listener, audience.clone()).map_err(|e| (address, e))?;
            let local = listener.local_addr().map_err(|e| (address, e))?;
            Ok::<_, ListenError>((listener, local))
        };
        let own = |address: Option<SocketAddr>| {
            address.filter(|a| a.port() == 0 || *a != addresses.server)
        };
        let (server, server_at) = bind(addresses.server, &daemons).await?;
        let client = match own(addresses.client) {
            Some(address) => Some(bind(address, &access.clients).await?),
            None => None,
        };
        let admin = match own(addresses.admin) {
            Some(address) => Some(bind(address, &daemons).await?),
            None => None,
        };
        let client_at = client.as_ref().map_or(server_at, |(_, at)| *at);
        let admin_at = admin.as_ref().map_or(server_at, |(_, at)| *at);

        let stop = CancellationToken::new();
        let largest = limits.message_bytes_max;
        let client_service = ClientService {
            handler: handler.clone(),
            stop: stop.clone(),
            message_bytes_max: largest,
        };
        let rest = PeerService { handler: handler.clone(), stop: stop.clone() };
        let peer_service = PeerRouter {
            rest: RaftServerProtocolServiceServer::new(rest)
                .max_decoding_message_size(largest)
                .max_encoding_message_size(usize::MAX),
            handler: handler.clone(),
            stop: stop.clone(),
            message_bytes_max: largest,
            cluster: cluster.clone(),
        };
        let admin_service = InterceptedService::new(
            AdminProtocolServiceServer::new(AdminService { handler }),
            move |request: tonic::Request<()>| match &cluster {
                Some(cluster) => cluster.check_grpc(request.metadata().as_ref()).map(|()| request),
                None => Ok(request),
            },
        );

        let mut shared = RoutesBuilder::default();
        shared.add_service(peer_service);
        let mut tasks = Vec::new();
        match client {
            Some((listener, _)) => {
                let mut routes = RoutesBuilder::default();
                routes.add_service(client_service);
                // Clients have no certificates.
                tasks.push(serve(listener, secured(Peers::Anybody)?, routes, None, stop.clone()));
            }
            None => {
                shared.add_service(client_service);
            }
        }
        match admin {
            Some((listener, _)) => {
                let mut routes = RoutesBuilder::default();
                routes.add_service(admin_service);
                tasks.push(serve(listener, secured(access.peers)?, routes, None, stop.clone()));
            }
            None => {
                shared.add_service(admin_service);
            }
        }
        let user_timeout = Some(PEER_USER_TIMEOUT);
        tasks.push(serve(server, secured(access.peers)?, shared, user_timeout, stop.clone()));
        Ok(Self { addresses: (server_at, client_at, admin_at), stop, tasks })
    }

    /// Ends all streams and closes the ports.
    pub async fn stop(self) {
        self.stop.cancel();
        // A silent machine may have a connection to each port, and the daemon still has to flush its disks.
        let deadline = tokio::time::Instant::now() + STOP_TIMEOUT;
        for mut task in self.tasks {
            if tokio::time::timeout_at(deadline, &mut task).await.is_err() {
                task.abort();
            }
        }
    }
}

fn serve(
    listener: Listener,
    tls: Option<Arc<ServerConfig>>,
    routes: RoutesBuilder,
    user_timeout: Option<Duration>,
    stop: CancellationToken,
) -> JoinHandle<()> {
    let server = ozone_transport::server()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(Some(STREAMS_MAX))
        .max_frame_size(FRAME_BYTES_MAX)
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
        .add_routes(routes.routes());
    tokio::spawn(async move {
        let accepted = connections(listener).inspect_ok(move |stream| {
            // A failure is harmless: the connection works without the option.
            let _ = SockRef::from(stream).set_tcp_user_timeout(user_timeout);
        });
        let incoming = protect(Box::pin(accepted), tls);
        let served = server.serve_with_incoming_shutdown(incoming, stop.cancelled_owned());
        if let Err(error) = served.await {
            tracing::error!(%error, "a raft listener failed");
        }
    })
}
