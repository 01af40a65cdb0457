//! Connections to gRPC ports.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use compile_once::compile_once;
use futures_util::future::BoxFuture;
use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, ServerName};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::{Endpoint, Error};
use tower::Service;

use crate::bond::Dialed;
use crate::pieces::{InPieces, buffered};
use crate::yielding::Yielding;
use crate::{Addressee, Channel, Credentials, Peers, resolver};

/// TCP keepalive parameters: idle time, probe interval and probe count.
const PROBE_AFTER: Duration = Duration::from_secs(60);
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
const PROBES_MAX: u32 = 3;

/// A source of the root certificates that a client trusts.
pub trait Trust: Send + Sync + 'static {
    /// Fetches the current root certificates.
    fn roots(&self) -> BoxFuture<'_, io::Result<Vec<CertificateDer<'static>>>>;
}

/// A connection, plain or with TLS.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// Opens outgoing connections, with or without TLS. Clones share the configuration.
#[derive(Clone, Default)]
pub struct Dialer {
    tls: Option<Secure>,
    addressee: Option<Addressee>,
    tcp: Tcp,
}

impl std::fmt::Debug for Dialer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.tls.is_some() { "Dialer(TLS)" } else { "Dialer(plain)" })
    }
}

impl Dialer {
    /// Creates a dialer that uses TLS. The default dialer does not.
    pub fn secure(tls: Arc<ClientConfig>) -> Self {
        Self { tls: Some(Secure { tls, trust: None, tcp: Tcp::default() }), ..Self::default() }
    }

    /// Creates a TLS dialer without a client certificate. It fetches roots from `trust` on first
    /// use, and again when a server's certificate fails validation.
    ///
    /// # Errors
    /// The crypto provider of this build lacks a required feature, which is a bug.
    pub fn trusting(trust: Arc<dyn Trust>) -> Result<Self, rustls::Error> {
        let credentials = Credentials::default();
        let tls = credentials.client(Peers::Anybody)?;
        let secure = Secure { tls, trust: Some((credentials, trust)), tcp: Tcp::default() };
        Ok(Self { tls: Some(secure), ..Self::default() })
    }

    /// Makes the dialer's channels name `addressee` in every request, so that other servers reject
    /// them.
    #[must_use]
    pub fn to(self, addressee: Addressee) -> Self {
        Self { addressee: Some(addressee), ..self }
    }

    /// Makes a lazy channel reconnect once sent data has not been acknowledged for `timeout`. TCP doubles the
    /// interval of its retransmissions up to two minutes, so a connection would stay silent long after its peer's return.
    #[must_use]
    pub fn with_user_timeout(self, timeout: Duration) -> Self {
        let tcp = Tcp { user_timeout: Some(timeout) };
        Self { tls: self.tls.map(|tls| Secure { tcp, ..tls }), tcp, ..self }
    }

    fn wrap(&self, inner: tonic::transport::Channel) -> Channel {
        Channel { inner, addressee: self.addressee.clone() }
    }

    /// A channel that connects when it is used.
    pub fn channel(&self, endpoint: &Endpoint) -> Channel {
        self.wrap(match &self.tls {
            None if self.tcp.user_timeout.is_none() => endpoint.connect_lazy(),
            None => endpoint.connect_with_connector_lazy(self.tcp),
            Some(tls) => endpoint.connect_with_connector_lazy(tls.clone()),
        })
    }

    /// As [`Self::channel`], for responses with bulk data. The TCP options of `endpoint` are ignored.
    pub fn bulk_channel(&self, endpoint: &Endpoint) -> Channel {
        match self.tls {
            None => self.wrap(endpoint.connect_with_connector_lazy(Plain(self.tcp))),
            Some(_) => self.channel(endpoint),
        }
    }

    /// Opens a raw connection to `host:port`, for protocols other than gRPC.
    ///
    /// # Errors
    /// The connection fails, or the server's certificate is not trusted.
    pub async fn stream(&self, address: &str) -> io::Result<Box<dyn Duplex>> {
        let Some(tls) = &self.tls else {
            let stream = resolver::connect(address).await?;
            stream.set_nodelay(true)?;
            return Ok(Box::new(stream));
        };
        let uri = address.parse().map_err(io::Error::other)?;
        Ok(Box::new(InPieces(tls.clone().connect(uri).await?)))
    }

    /// Opens a gRPC channel and waits until it is connected. The TCP options of `endpoint` are ignored.
    ///
    /// # Errors
    /// The connection fails, or the server's certificate is not trusted.
    #[compile_once]
    pub async fn connect(&self, endpoint: &Endpoint) -> Result<Channel, Error> {
        Ok(self.wrap(match &self.tls {
            None => endpoint.connect_with_connector(self.tcp).await?,
            Some(tls) => endpoint.connect_with_connector(tls.clone()).await?,
        }))
    }
}

#[derive(Clone)]
struct Secure {
    tls: Arc<ClientConfig>,
    trust: Option<(Credentials, Arc<dyn Trust>)>,
    tcp: Tcp,
}

impl Secure {
    async fn connect(self, uri: Uri) -> io::Result<TlsStream<BufReader<Dialed>>> {
        let Some((credentials, trust)) = &self.trust else { return dial(&self, &uri).await };
        if !credentials.has_roots() {
            credentials.set_roots(trust.roots().await?);
        }
        match dial(&self, &uri).await {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                // The cluster's root certificate may have been rotated.
                credentials.set_roots(trust.roots().await?);
                dial(&self, &uri).await
            }
            connected => connected,
        }
    }
}

fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

/// Opens TCP connections.
#[derive(Clone, Copy, Default)]
pub(crate) struct Tcp {
    user_timeout: Option<Duration>,
}

impl Tcp {
    async fn connect(self, uri: &Uri) -> io::Result<Dialed> {
        let address = format!("{}:{}", host(uri), uri.port_u16().unwrap_or(443));
        Ok(Dialed::new(self.configured(resolver::connect(&address).await?)?, self))
    }

    pub(crate) fn configured(self, stream: TcpStream) -> io::Result<TcpStream> {
        stream.set_nodelay(true)?;
        let probes = TcpKeepalive::new()
            .with_time(PROBE_AFTER)
            .with_interval(PROBE_INTERVAL)
            .with_retries(PROBES_MAX);
        // A failure to set these only delays the detection of a dead peer.
        let _ = SockRef::from(&stream).set_tcp_keepalive(&probes);
        let _ = SockRef::from(&stream).set_tcp_user_timeout(self.user_timeout);
        Ok(stream)
    }
}

impl Service<Uri> for Tcp {
    type Response = TokioIo<Dialed>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let this = *self;
        Box::pin(async move { Ok(TokioIo::new(this.connect(&uri).await?)) })
    }
}

async fn dial(
    Secure { tls, tcp, .. }: &Secure,
    uri: &Uri,
) -> io::Result<TlsStream<BufReader<Dialed>>> {
    let stream = buffered(tcp.connect(uri).await?);
    let name = ServerName::try_from(host(uri).to_owned()).map_err(io::Error::other)?;
    TlsConnector::from(tls.clone()).connect(name, stream).await
}

/// Connects without TLS, for responses with bulk data.
struct Plain(Tcp);

impl Service<Uri> for Plain {
    type Response = TokioIo<Yielding<Dialed>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let tcp = self.0;
        Box::pin(async move { Ok(TokioIo::new(Yielding::new(tcp.connect(&uri).await?))) })
    }
}

impl Service<Uri> for Secure {
    type Response = TokioIo<Yielding<InPieces<TlsStream<BufReader<Dialed>>>>>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let this = self.clone();
        // A channel polls this future only while a call waits. Without a task of its own, the handshake of a cancelled call would
        // stall until the server's timeout, and the next call would fail on the closed connection.
        let handshake = AbortOnDropHandle::new(tokio::spawn(this.connect(uri)));
        Box::pin(async move { Ok(TokioIo::new(Yielding::new(InPieces(handshake.await??)))) })
    }
}
