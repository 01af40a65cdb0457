//! Connections of a port, one after another, whatever the machine lacks meanwhile.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_util::stream::{self, FuturesUnordered, Stream, StreamExt};
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;

use crate::pieces::{InPieces, buffered};
use crate::yielding::Yielding;

/// Pause after a failed accept: out of descriptors, mostly, which others have to give back first.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a client may take to agree on keys.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
/// Clients that do so at once; further ones wait.
const HANDSHAKES_MAX: usize = 1_000;

/// The connections to `listener`. An accept that fails is tried again: a server whose stream of connections
/// ends with an error would be deaf until the process is restarted.
pub fn connections(listener: TcpListener) -> impl Stream<Item = io::Result<TcpStream>> + Send {
    stream::unfold((listener, 0_u32), |(listener, mut failures)| async move {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    // Without it the connection works all the same.
                    let _ = stream.set_nodelay(true);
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

/// A connection as it is served.
#[derive(Debug)]
pub enum Connection<S> {
    /// Bytes travel as they are.
    Plain(Yielding<S>),
    /// Nobody else reads or changes them.
    Tls(Box<Yielding<InPieces<TlsStream<BufReader<S>>>>>),
}

/// A connection that has just been accepted, once its client has agreed on keys.
///
/// # Errors
/// It wants something else, or takes too long.
pub async fn secured<S>(stream: S, tls: Arc<ServerConfig>) -> io::Result<Connection<S>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let agreed =
        tokio::time::timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(tls).accept(buffered(stream)));
    let stream = agreed.await.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    Ok(Connection::Tls(Box::new(Yielding::new(InPieces(stream)))))
}

/// The failed handshakes of a port. A peer with a bad certificate retries many times a second.
#[derive(Default)]
struct Failures {
    logged: Option<Instant>,
    unlogged: u64,
}

impl Failures {
    const LOG_INTERVAL: Duration = Duration::from_secs(60);

    /// Counts one. Returns those since the last line of the log if another is due.
    fn add(&mut self, now: Instant) -> Option<u64> {
        self.unlogged += 1;
        if self.logged.is_some_and(|logged| now - logged < Self::LOG_INTERVAL) {
            return None;
        }
        self.logged = Some(now);
        Some(std::mem::take(&mut self.unlogged))
    }
}

/// Wraps connections in TLS if there is a configuration for it. Slow or wrong handshakes hold up nobody else.
pub fn protect<S>(
    incoming: impl Stream<Item = io::Result<S>> + Send + Unpin,
    tls: Option<Arc<ServerConfig>>,
) -> impl Stream<Item = io::Result<Connection<S>>> + Send
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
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
    #[test]
    fn failed_handshakes_are_logged_once_a_minute_with_their_count() {
        let (mut failures, start) = (super::Failures::default(), std::time::Instant::now());
        let at = |tenths: u64| start + std::time::Duration::from_millis(100 * tenths);
        let logged: Vec<u64> = (0..1_500).filter_map(|tenths| failures.add(at(tenths))).collect();
        assert_eq!(logged, [1, 600, 600]);
    }
}
