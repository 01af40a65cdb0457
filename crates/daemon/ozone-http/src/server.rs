//! The HTTP and HTTPS listener, with connection limits and timeouts.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::{Extension, Router};
use futures_util::TryFutureExt;
use http::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use ozone_config::{ConfigError, Configuration};
use ozone_daemon::stop::{self, Drain};
use ozone_transport::rustls::ServerConfig;
use ozone_transport::{Audience, secured};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::https::Https;
use crate::strangers::Stranger;
use crate::{Daemon, HttpSettings, Pages};

/// Pause after a failed accept (out of file descriptors, mostly).
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A connection is closed if its client accepts no response data for this long.
const UNREAD_MAX: Duration = Duration::from_secs(300);

/// The connection limits and timeouts of an HTTP server.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Connections served at a time; further ones wait in the kernel.
    pub connections: usize,
    /// How long a request's head may take, and an idle connection may stay.
    pub idle: Duration,
    /// Bytes of a connection that are held in memory, and so the longest head of a request.
    pub buffer: usize,
    /// How long a stop waits for answers under way.
    pub drain: Duration,
}

impl Limits {
    /// With the drain timeout of a gateway, if that is set.
    ///
    /// # Errors
    /// The setting is malformed.
    pub fn of_gateway(self, conf: &Configuration) -> Result<Self, ConfigError> {
        Ok(Self { drain: Drain::read(conf)?.timeout.unwrap_or(self.drain), ..self })
    }
}

/// The limits of a daemon's admin port, which serves only a few operators and scrapers.
const FOR_OPERATORS: Limits = Limits {
    connections: 256,
    idle: Duration::from_secs(30),
    buffer: 64 << 10,
    drain: Duration::from_secs(2),
};

/// Ports that are open and not served yet, for a daemon that must know their numbers early.
#[derive(Default)]
pub struct Ports {
    plain: Option<TcpListener>,
    secure: Option<Secure>,
    /// Who is no [`Stranger`].
    audience: Audience,
    has_guard: bool,
}

struct Secure {
    listener: TcpListener,
    tls: Arc<ServerConfig>,
    https: Https,
}

impl Ports {
    /// Binds the enabled HTTP and HTTPS ports.
    ///
    /// # Errors
    /// A port is in use, or the host does not resolve.
    pub async fn open(settings: &HttpSettings) -> anyhow::Result<Self> {
        let (audience, has_guard) = (settings.audience.clone(), settings.guard.is_some());
        let mut ports = Self { audience, has_guard, ..Self::default() };
        if let Some(bind_address) = &settings.plain {
            ports.plain = Some(bind_address.listen().await?);
        }
        if let Some((bind_address, https)) = &settings.secure {
            let (listener, https) = (bind_address.listen().await?, https.clone());
            ports.secure = Some(Secure { listener, tls: https.server()?, https });
        }
        Ok(ports)
    }

    /// Checks that ports without authentication may open: see [`Audience::check`].
    ///
    /// # Errors
    /// They would reject every other machine.
    pub fn check_audience(&self) -> std::io::Result<()> {
        let mut addresses = self.plain_address().into_iter().chain(self.secure_address());
        addresses.try_for_each(|address| self.audience.check(address))
    }

    /// For ports that other machines need for more than probes and metrics.
    ///
    /// # Errors
    /// They have no guard, and would reject every other machine.
    pub fn for_peers(self) -> std::io::Result<Self> {
        if !self.has_guard {
            self.check_audience()?;
        }
        Ok(self)
    }

    /// Returns the bound HTTP address, if HTTP is enabled.
    pub fn plain_address(&self) -> Option<SocketAddr> {
        self.plain.as_ref()?.local_addr().ok()
    }

    /// Returns the bound HTTPS address, if HTTPS is enabled.
    pub fn secure_address(&self) -> Option<SocketAddr> {
        self.secure.as_ref()?.listener.local_addr().ok()
    }
}

/// The pages of a daemon, served. Dropping it closes its ports.
pub struct HttpServer {
    address: Option<SocketAddr>,
    secure_address: Option<SocketAddr>,
    drain: Duration,
    stop: CancellationToken,
    connections: TaskTracker,
}

impl HttpServer {
    /// Serves the common pages of `daemon` and its `own`; opens nothing when the port is switched off.
    ///
    /// # Errors
    /// The port is taken, or the host has no address.
    pub async fn start(
        settings: &HttpSettings,
        daemon: Daemon,
        own: Pages,
    ) -> anyhow::Result<Self> {
        let ports = Ports::open(settings).await?;
        Ok(Self::serve(ports, settings, daemon, own))
    }

    /// Serves ports that are open already.
    pub fn serve(ports: Ports, settings: &HttpSettings, daemon: Daemon, own: Pages) -> Self {
        Self::serve_router(ports, daemon.router(settings, own), FOR_OPERATORS)
    }

    /// Serves only `router`, without the common operator endpoints. It must authenticate or reject a [`Stranger`].
    pub fn serve_router(ports: Ports, router: Router, limits: Limits) -> Self {
        let (stop, connections) = (CancellationToken::new(), TaskTracker::new());
        let (address, secure_address) = (ports.plain_address(), ports.secure_address());
        let slots = Arc::new(Semaphore::new(limits.connections));
        let audience = ports.audience;
        let state =
            ServerState { router, limits, slots, audience, stop: stop.clone(), connections };
        if let Some(listener) = ports.plain {
            state.connections.spawn(state.clone().accept(listener, None));
        }
        if let Some(Secure { listener, tls, https }) = ports.secure {
            state.connections.spawn(state.clone().accept(listener, Some(tls)));
            let stop = stop.clone();
            state.connections.spawn(async move { stop.run_until_cancelled(https.follow()).await });
        }
        let connections = state.connections;
        Self { address, secure_address, drain: limits.drain, stop, connections }
    }

    /// Returns the HTTP listen address, or `None` if HTTP is disabled.
    pub fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Returns the HTTPS listen address, or `None` if HTTPS is disabled.
    pub fn secure_address(&self) -> Option<SocketAddr> {
        self.secure_address
    }

    /// Closes the port; answers under way are finished.
    pub async fn shutdown(self) {
        self.stop.cancel();
        self.connections.close();
        let _ = tokio::time::timeout(self.drain, self.connections.wait()).await;
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// A request extension that holds the client's IP address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Remote(pub IpAddr);

/// A request extension that marks a request as received over HTTPS.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OverTls;

/// A client that learns of the end of a connection only by its closing may already have sent the next request into it.
fn close_if_stopping<B>(mut response: http::Response<B>) -> http::Response<B> {
    if stop::has_begun() {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

/// What all connections share.
#[derive(Clone)]
struct ServerState {
    router: Router,
    limits: Limits,
    slots: Arc<Semaphore>,
    audience: Audience,
    stop: CancellationToken,
    connections: TaskTracker,
}

impl ServerState {
    async fn accept(self, listener: TcpListener, tls: Option<Arc<ServerConfig>>) {
        let mut listener = ozone_transport::Listener::unchecked(listener);
        loop {
            let Ok(slot) = Arc::clone(&self.slots).acquire_owned().await else { return };
            let accepted = tokio::select! {
                () = self.stop.cancelled() => return,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((stream, remote)) => {
                    let _ = stream.set_nodelay(true);
                    let _ = socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(UNREAD_MAX));
                    let (mut this, tls) = (self.clone(), tls.clone());
                    if !self.audience.admits(&stream, remote.ip()) {
                        this.router = this.router.layer(Extension(Stranger(remote.ip())));
                    }
                    let remote = Remote(remote.ip().to_canonical());
                    self.connections.spawn(async move {
                        match tls {
                            None => this.serve(stream, remote).await,
                            Some(tls) => match secured(stream, tls).await {
                                Ok(stream) => {
                                    let router = this.router.clone().layer(Extension(OverTls));
                                    Self { router, ..this }.serve(stream, remote).await;
                                }
                                Err(error) => tracing::debug!(%error, "TLS handshake with an HTTP client failed"),
                            },
                        }
                        drop(slot);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept an HTTP connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn serve(self, stream: impl AsyncRead + AsyncWrite + Unpin + Send, remote: Remote) {
        let router = TowerToHyperService::new(self.router.layer(Extension(remote)));
        let service = service_fn(move |request| router.call(request).map_ok(close_if_stopping));
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(self.limits.idle)
            .max_buf_size(self.limits.buffer)
            .serve_connection(TokioIo::new(stream), service);
        tokio::pin!(connection);
        let ended = tokio::select! {
            ended = connection.as_mut() => ended,
            () = self.stop.cancelled() => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "HTTP connection ended");
        }
    }
}
