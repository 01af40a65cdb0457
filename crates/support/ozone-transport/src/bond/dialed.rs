//! The client's end of a bond. It opens subflows once a connection carries bulk data over a long link.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::try_join_all;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::hello::{Hello, Opening};
use super::{Bond, Header, SUBFLOWS, round_trip, switch_of, window};
use crate::dial::Tcp;

/// Below this round trip, one connection carries more than 6 Gbit/s.
const LONG_ROUND_TRIP: Duration = Duration::from_millis(4);
const SAMPLE_BYTES: u64 = 1 << 20;
/// The durations of a sample that suggest a connection limited by its window. A faster connection is not limited, and a slower one has no bulk data.
const LIMITED_SAMPLE: Range<Duration> = Duration::from_millis(1)..Duration::from_secs(2);
/// How often the round trip of a busy connection is measured, which takes a handshake.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// An outgoing connection that opens subflows when they would help.
pub(crate) struct Dialed {
    bond: Bond<TcpStream>,
    tcp: Tcp,
    opening: Opening,
    state: State,
}

enum State {
    /// The sample began when the connection had carried `bytes`.
    Sampling {
        began: Instant,
        bytes: u64,
        next_probe: Instant,
    },
    Widening(AbortOnDropHandle<Outcome>),
    /// The connection has subflows, or will get none.
    Settled,
}

enum Outcome {
    /// The subflows, and the offset from the server's header.
    Joined(Vec<TcpStream>, u64),
    /// The link is short, or a subflow failed to connect.
    NotNow,
    /// The server is a Java one or an older one, or there is a NAT or a proxy in between.
    Rejected,
}

impl Dialed {
    pub fn new(stream: TcpStream, tcp: Tcp) -> Self {
        let (now, is_local) =
            (Instant::now(), stream.peer_addr().ok().map(|it| it.ip().is_loopback()));
        let state = match is_local {
            Some(false) => State::Sampling { began: now, bytes: 0, next_probe: now },
            _ => State::Settled,
        };
        Self { bond: Bond::new(stream), tcp, opening: Opening::default(), state }
    }

    fn sample(&mut self) {
        let State::Sampling { began, bytes, next_probe } = &mut self.state else { return };
        let carried = self.bond.sent + self.bond.received;
        if carried - *bytes < SAMPLE_BYTES {
            return;
        }
        let now = Instant::now();
        let is_due = LIMITED_SAMPLE.contains(&(now - *began)) && now >= *next_probe;
        (*began, *bytes) = (now, carried);
        if is_due && self.opening.is_complete() {
            self.widen(LONG_ROUND_TRIP);
        }
    }

    /// Opens subflows in the background, unless the round trip is below `round_trip_min`.
    pub(super) fn widen(&mut self, round_trip_min: Duration) {
        let (first, tcp, opening) = (&self.bond.first, self.tcp, self.opening.clone());
        let (Ok(client), Ok(server)) = (first.local_addr(), first.peer_addr()) else { return };
        let widening = async move {
            match connect_all(tcp, server, round_trip_min).await {
                Ok(Some(subflows)) => {
                    join(subflows, client, opening).await.unwrap_or_else(|error| {
                        tracing::debug!(%server, %error, "the server has rejected a bond");
                        Outcome::Rejected
                    })
                }
                Ok(None) | Err(_) => Outcome::NotNow,
            }
        };
        self.state = State::Widening(AbortOnDropHandle::new(tokio::spawn(widening)));
    }

    fn take_outcome(&mut self, cx: &mut Context<'_>) {
        let State::Widening(task) = &mut self.state else { return };
        let Poll::Ready(outcome) = task.poll_unpin(cx) else { return };
        self.state = match outcome {
            Ok(Outcome::Joined(subflows, switch_at)) => {
                self.bond.widen(subflows, Some(switch_at));
                State::Settled
            }
            Ok(Outcome::NotNow) => {
                let (began, bytes) = (Instant::now(), self.bond.sent + self.bond.received);
                State::Sampling { began, bytes, next_probe: began + PROBE_INTERVAL }
            }
            Ok(Outcome::Rejected) | Err(_) => State::Settled,
        };
    }

    #[cfg(test)]
    pub(super) fn is_bonded(&self) -> bool {
        self.bond.stripes.is_some()
    }
}

/// Connects the subflows; `None` if any handshake is quick, which shows a short link. The first connects alone, since a short link is the
/// common case. One slow handshake proves little, so all are measured.
async fn connect_all(
    tcp: Tcp,
    server: SocketAddr,
    round_trip_min: Duration,
) -> io::Result<Option<Vec<TcpStream>>> {
    let connect = || async {
        let began = Instant::now();
        let stream = tcp.configured(TcpStream::connect(server).await?)?;
        let round_trip = round_trip::of(&stream).unwrap_or_else(|| began.elapsed());
        io::Result::Ok((round_trip >= round_trip_min).then_some(stream))
    };
    let Some(first) = connect().await? else { return Ok(None) };
    let others = try_join_all((1..SUBFLOWS).map(|_| connect())).await?;
    Ok([Some(first)].into_iter().chain(others).collect())
}

/// Sends the hellos and reads the server's header. There is no timeout: the server switches with the last
/// hello, but sends its header only with its next bytes.
async fn join(
    mut subflows: Vec<TcpStream>,
    client: SocketAddr,
    opening: Opening,
) -> io::Result<Outcome> {
    for (index, subflow) in (0..).zip(&mut subflows) {
        window::enlarge(&subflow)?;
        subflow.write_all(&Hello { client, index, opening: opening.clone() }.encode()).await?;
    }
    let mut header = Header::default();
    subflows[0].read_exact(&mut header).await?;
    Ok(Outcome::Joined(subflows, switch_of(&header)?))
}

impl AsyncRead for Dialed {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.sample();
        self.take_outcome(cx);
        self.bond.poll_read(cx, buffer)
    }
}

impl AsyncWrite for Dialed {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(data)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let count = ready!(self.bond.poll_write(cx, slices))?;
        let mut rest = if self.opening.is_complete() { 0 } else { count };
        for slice in slices {
            let written = &slice[..slice.len().min(rest)];
            self.opening.record(written);
            rest -= written.len();
        }
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.bond.poll_each(|stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.bond.poll_each(|stream| stream.poll_shutdown(cx))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::pin::pin;

    use super::*;

    #[tokio::test]
    async fn a_client_that_waits_for_a_core_does_not_take_a_short_link_for_a_long_one() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let mut connecting = pin!(connect_all(Tcp::default(), server, LONG_ROUND_TRIP));
        let starved = poll_fn(|cx| {
            let progress = connecting.poll_unpin(cx);
            std::thread::sleep(2 * LONG_ROUND_TRIP);
            progress
        });
        assert!(starved.await.unwrap().is_none());
    }
}
