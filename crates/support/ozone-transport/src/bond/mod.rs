//! One byte stream over several TCP connections, for links on which one window is the limit.
//!
//! With Linux's default buffers, a connection moves about 3 MB per round trip. Raft and replication need their bytes in order, so
//! they cannot spread their calls over connections. A bond does that below TLS and HTTP/2, which do not notice it.
//!
//! ```text
//!  first connection   bytes 0 .. n of the stream
//!  subflow 0          hello │ header with n │ stripe 0 │ stripe 8 │ …
//!  subflow 1 to 7     hello │ stripe 1 │ stripe 9 │ …
//! ```
//! The client opens the subflows to the same port, and only it sends hellos. The server switches once it has all of them, and the client
//! once it has the server's header. Any other server closes them, and the first connection goes on alone.

mod accepted;
mod dialed;
mod hello;
mod round_trip;
#[cfg(test)]
mod tests;
mod window;

use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

pub use self::accepted::Accepted;
pub(crate) use self::accepted::Port;
pub(crate) use self::dialed::Dialed;

/// The first bytes of hellos and headers. Neither TLS nor a protocol of these ports begins like that.
const MAGIC: [u8; 8] = *b"OZBOND/1";
/// The number of subflows. Together they hold more than the window of a reader or a writer.
const SUBFLOWS: usize = 8;
/// A subflow carries this much of the stream before the next one takes over, so a series of small messages stays on one.
const STRIPE_BYTES: u64 = 64 << 10;
const SLICES_MAX: usize = 64;
/// The keepalive interval of all connections of a bond once the peer has closed one of them.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// [`MAGIC`], and how many bytes the first connection has carried in this direction. The header counts as the beginning of stripe 0.
type Header = [u8; 16];
const HEADER_BYTES: u64 = size_of::<Header>() as u64;

fn header(switch_at: u64) -> Header {
    let mut header = Header::default();
    header[..MAGIC.len()].copy_from_slice(&MAGIC);
    header[MAGIC.len()..].copy_from_slice(&switch_at.to_be_bytes());
    header
}

fn switch_of(header: &Header) -> io::Result<u64> {
    let offset = header.strip_prefix(&MAGIC).and_then(|rest| rest.try_into().ok());
    let malformed = || io::Error::new(io::ErrorKind::InvalidData, "malformed header of a bond");
    offset.map(u64::from_be_bytes).ok_or_else(malformed)
}

/// The subflow that carries the byte at `offset` of the stripes, and how many bytes are left of that stripe.
fn place(offset: u64) -> (usize, u64) {
    ((offset / STRIPE_BYTES % SUBFLOWS as u64) as usize, STRIPE_BYTES - offset % STRIPE_BYTES)
}

/// Reads at most `limit` bytes, and returns how many.
fn poll_read_some(
    stream: &mut (impl AsyncRead + Unpin),
    cx: &mut Context<'_>,
    buffer: &mut ReadBuf<'_>,
    limit: u64,
) -> Poll<io::Result<u64>> {
    let before = buffer.filled().len();
    ready!(Pin::new(&mut stream.take(limit)).poll_read(cx, buffer))?;
    Poll::Ready(Ok((buffer.filled().len() - before) as u64))
}

/// Either end of the stream.
#[derive(Debug)]
struct Bond<S> {
    first: S,
    /// The bytes that `first` has carried.
    sent: u64,
    received: u64,
    stripes: Option<Box<Stripes<S>>>,
}

#[derive(Debug)]
struct Stripes<S> {
    subflows: Vec<Subflow<S>>,
    own_header: Header,
    peer_header: Header,
    /// The offset at which the peer has left the first connection; known once its header is complete.
    switch_at: Option<u64>,
    /// The bytes that the subflows have carried, with the headers.
    sent: u64,
    received: u64,
    is_probing: bool,
}

#[derive(Debug)]
struct Subflow<S> {
    stream: S,
    /// A byte that has arrived before its turn.
    early: Option<u8>,
}

impl<S> Bond<S> {
    fn new(first: S) -> Self {
        Self { first, sent: 0, received: 0, stripes: None }
    }
}

impl<S: AsyncRead + AsyncWrite + AsFd + Unpin> Bond<S> {
    /// Sends all further bytes on the subflows. `switch_at` is from the peer's header, if that was read.
    fn widen(&mut self, subflows: impl IntoIterator<Item = S>, switch_at: Option<u64>) {
        self.stripes = Some(Box::new(Stripes {
            subflows: subflows.into_iter().map(|stream| Subflow { stream, early: None }).collect(),
            own_header: header(self.sent),
            peer_header: Header::default(),
            switch_at,
            sent: 0,
            received: switch_at.map_or(0, |_| HEADER_BYTES),
            is_probing: false,
        }));
    }

    fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.poll_due_bytes(cx, buffer)?.is_ready() {
            return Poll::Ready(Ok(()));
        }
        let Some(stripes) = &mut self.stripes else { return Poll::Pending };
        let due = match stripes.switch_at {
            Some(offset) if offset > self.received => None,
            _ => Some(place(stripes.received).0),
        };
        // The peer may have dropped the connection whose bytes are due without notice, as after a timeout on a silent link.
        // Nothing is written to that connection, so only a keepalive probe brings its reset. The end of another connection
        // proves nothing, since it can overtake the last bytes.
        if stripes.poll_others(cx, due)?.is_ready()
            && !std::mem::replace(&mut stripes.is_probing, true)
        {
            let probes =
                TcpKeepalive::new().with_time(PROBE_INTERVAL).with_interval(PROBE_INTERVAL);
            for stream in stripes.subflows.iter().map(|it| &it.stream).chain([&self.first]) {
                // The call fails only for a connection that has ended.
                let _ = SockRef::from(stream).set_tcp_keepalive(&probes);
            }
        }
        Poll::Pending
    }

    fn poll_due_bytes(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut switch_at = Poll::Ready(u64::MAX);
        if let Some(stripes) = &mut self.stripes {
            switch_at = stripes.poll_switch(cx)?;
            if matches!(switch_at, Poll::Ready(offset) if offset <= self.received) {
                return stripes.poll_read(cx, buffer);
            }
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.first).poll_read(cx, buffer))?;
        let count = buffer.filled().len() - before;
        self.received += count as u64;
        // The end of the first connection can overtake the header.
        if count == 0 && switch_at.is_pending() { Poll::Pending } else { Poll::Ready(Ok(())) }
    }

    fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let Some(stripes) = &mut self.stripes {
            return stripes.poll_write(cx, slices);
        }
        let count = ready!(Pin::new(&mut self.first).poll_write_vectored(cx, slices))?;
        self.sent += count as u64;
        Poll::Ready(Ok(count))
    }

    /// Flushes or shuts down all connections.
    fn poll_each(
        &mut self,
        mut poll: impl FnMut(Pin<&mut S>) -> Poll<io::Result<()>>,
    ) -> Poll<io::Result<()>> {
        let mut outcome = poll(Pin::new(&mut self.first))?;
        for subflow in self.stripes.iter_mut().flat_map(|it| &mut it.subflows) {
            if poll(Pin::new(&mut subflow.stream))?.is_pending() {
                outcome = Poll::Pending;
            }
        }
        outcome.map(Ok)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Stripes<S> {
    fn poll_switch(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<u64>> {
        loop {
            if let Some(offset) = self.switch_at {
                return Poll::Ready(Ok(offset));
            }
            let mut rest = ReadBuf::new(&mut self.peer_header[self.received as usize..]);
            let stream = &mut self.subflows[0].stream;
            let count = ready!(poll_read_some(stream, cx, &mut rest, HEADER_BYTES))?;
            self.received += count;
            if count == 0 {
                // The peer has closed the stream without having switched.
                self.switch_at = Some(u64::MAX);
            } else if self.received == HEADER_BYTES {
                self.switch_at = Some(switch_of(&self.peer_header)?);
            }
        }
    }

    fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (turn, room) = place(self.received);
        let subflow = &mut self.subflows[turn];
        if let Some(byte) = subflow.early.take_if(|_| buffer.remaining() > 0) {
            buffer.put_slice(&[byte]);
            self.received += 1;
            return Poll::Ready(Ok(()));
        }
        self.received += ready!(poll_read_some(&mut subflow.stream, cx, buffer, room))?;
        Poll::Ready(Ok(()))
    }

    /// Completes if a subflow other than `due` has ended. A reset or a timeout shows only on the subflow that was written to, which is
    /// rarely the one whose data are due.
    fn poll_others(&mut self, cx: &mut Context<'_>, due: Option<usize>) -> Poll<io::Result<()>> {
        let mut outcome = Poll::Pending;
        for (index, other) in self.subflows.iter_mut().enumerate() {
            if Some(index) == due || other.early.is_some() {
                continue;
            }
            let mut byte = [0];
            match poll_read_some(&mut other.stream, cx, &mut ReadBuf::new(&mut byte), 1)? {
                Poll::Ready(0) => outcome = Poll::Ready(Ok(())),
                Poll::Ready(_) => other.early = Some(byte[0]),
                Poll::Pending => {}
            }
        }
        outcome
    }

    fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        while self.sent < HEADER_BYTES {
            let rest = &self.own_header[self.sent as usize..];
            match ready!(Pin::new(&mut self.subflows[0].stream).poll_write(cx, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.sent += count as u64,
            }
        }
        let (turn, mut room) = place(self.sent);
        let (mut fitting, mut used) = ([IoSlice::new(&[]); SLICES_MAX], 0);
        for slice in slices.iter().filter(|it| !it.is_empty()).take(SLICES_MAX) {
            let length = slice.len().min(room as usize);
            (fitting[used], used) = (IoSlice::new(&slice[..length]), used + 1);
            room -= length as u64;
            if room == 0 {
                break;
            }
        }
        let stream = Pin::new(&mut self.subflows[turn].stream);
        let count = ready!(stream.poll_write_vectored(cx, &fitting[..used]))?;
        self.sent += count as u64;
        Poll::Ready(Ok(count))
    }
}
