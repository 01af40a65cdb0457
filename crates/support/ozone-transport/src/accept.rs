//! Accepts TCP connections, survives accept errors and performs TLS handshakes.

use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_util::stream::{self, FuturesUnordered, Stream, StreamExt};
use rustls::ServerConfig;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::{Connected, TcpConnectInfo};

use crate::Listener;
use crate::bond::{Accepted, Port};
use crate::pieces::{InPieces, buffered};
use crate::yielding::Yielding;

/// The pause after a failed accept, which usually means that file descriptors ran out.
const PAUSE: Duration = Duration::from_millis(100);
/// The timeout of a client's TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
/// The most concurrent TLS handshakes per port; further connections wait.
const HANDSHAKES_MAX: usize = 1_000;
/// Closes a connection 5 minutes after its client has lost power or its network.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(30))
    .with_retries(8);

/// Returns the stream of connections to `listener`. Failed accepts are retried, because an error
/// would stop the server from accepting until the process restarts.
pub fn connections(listener: Listener) -> impl Stream<Item = io::Result<TcpStream>> + Send {
    stream::unfold((listener, 0_u32), |(mut listener, mut failures)| async move {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    // A failure is harmless: the connection works without these options.
                    let _ = stream.set_nodelay(true);
                    let _ = SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE);
                    return Some((Ok(stream), (listener, 0)));
                }
                Err(error) => {
                    failures += 1;
                    if failures.is_power_of_two() {
                        tracing::warn!(%error, failures, "failed to accept a connection; retrying");
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    })
}

/// An accepted connection, with or without TLS.
#[derive(Debug)]
pub enum Connection<S> {
    /// An unencrypted connection.
    Plain(Yielding<S>),
    /// A connection protected by TLS.
    Tls(Box<Yielding<InPieces<TlsStream<BufReader<S>>>>>),
}

/// Performs the server's TLS handshake on a newly accepted connection.
///
/// # Errors
/// The handshake fails or times out.
pub async fn secured<S>(stream: S, tls: Arc<ServerConfig>) -> io::Result<Connection<S>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let agreed =
        tokio::time::timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(tls).accept(buffered(stream)));
    let stream = agreed.await.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    Ok(Connection::Tls(Box::new(Yielding::new(InPieces(stream)))))
}

/// Rate-limits the logging of failed handshakes. A peer with a bad certificate retries many times a
/// second.
#[derive(Default)]
struct Failures {
    logged: Option<Instant>,
    unlogged: u64,
}

impl Failures {
    const LOG_INTERVAL: Duration = Duration::from_secs(60);

    /// Counts a failure. If a log line is due, returns the number of failures since the previous
    /// one.
    fn add(&mut self, now: Instant) -> Option<u64> {
        self.unlogged += 1;
        if self.logged.is_some_and(|logged| now - logged < Self::LOG_INTERVAL) {
            return None;
        }
        self.logged = Some(now);
        Some(std::mem::take(&mut self.unlogged))
    }
}

/// Liveness probes connect and close. A command that exits with unread data resets its connections.
fn has_peer_left(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe)
}

/// Lets connections be joined by subflows, and wraps them in TLS if `tls` is set. Handshakes run
/// concurrently, so a slow or failing one delays no other. In the protocol, the client must speak first.
pub fn protect<S>(
    incoming: impl Stream<Item = io::Result<S>> + Send + Unpin,
    tls: Option<Arc<ServerConfig>>,
) -> impl Stream<Item = io::Result<Connection<Accepted<S>>>> + Send
where
    S: AsyncRead + AsyncWrite + AsFd + Unpin + Send + 'static,
    S: Connected<ConnectInfo = TcpConnectInfo>,
{
    let port = Port::new();
    let incoming = incoming.map(move |accepted| accepted.map(|stream| port.accept(stream)));
    let state = (incoming, tls, FuturesUnordered::new(), Failures::default());
    stream::unfold(state, |(mut incoming, tls, mut handshakes, mut failures)| async move {
        let Some(tls) = tls else {
            let next = incoming.next().await?.map(Yielding::new).map(Connection::Plain);
            return Some((next, (incoming, None, handshakes, failures)));
        };
        loop {
            tokio::select! {
                next = incoming.next(), if handshakes.len() < HANDSHAKES_MAX => match next? {
                    Ok(stream) => handshakes.push(secured(stream, tls.clone())),
                    Err(error) => return Some((Err(error), (incoming, Some(tls), handshakes, failures))),
                },
                Some(agreed) = handshakes.next() => match agreed {
                    Ok(connection) => {
                        return Some((Ok(connection), (incoming, Some(tls), handshakes, failures)));
                    }
                    Err(error) if has_peer_left(&error) => {
                        tracing::debug!(%error, "the peer closed the connection during the TLS handshake");
                    }
                    Err(error) => match failures.add(Instant::now()) {
                        Some(failures) => tracing::warn!(%error, failures, "TLS handshake failed"),
                        None => tracing::debug!(%error, "TLS handshake failed"),
                    },
                },
            }
        }
    })
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Connection<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Tls(stream) => Pin::new(stream).poll_read(cx, buffer),
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Connection<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(cx, data),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, data),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
            Self::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(stream) => stream.is_write_vectored(),
            Self::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

impl<S: Connected + AsyncRead> Connected for Connection<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        match self {
            Self::Plain(plain) => plain.stream.connect_info(),
            Self::Tls(tls) => tls.stream.0.get_ref().0.get_ref().connect_info(),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn an_idle_client_is_probed_after_a_minute() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let accepted =
            Box::pin(connections(Listener::unchecked(listener))).next().await.unwrap().unwrap();
        let socket = SockRef::from(&accepted);
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), Duration::from_secs(60));
    }

    #[test]
    fn failed_handshakes_are_logged_once_a_minute_with_their_count() {
        let (mut failures, start) = (Failures::default(), Instant::now());
        let at = |tenths: u64| start + Duration::from_millis(100 * tenths);
        let logged: Vec<u64> = (0..1_500).filter_map(|tenths| failures.add(at(tenths))).collect();
        assert_eq!(logged, [1, 600, 600]);
    }
}
