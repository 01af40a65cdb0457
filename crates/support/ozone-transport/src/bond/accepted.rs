//! The server's end of a bond. It tells subflows from other connections, and passes each to the connection that it names.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::hello::{HELLO_BYTES, Hello, Opening};
use super::{Bond, MAGIC, SUBFLOWS, window};

/// The server's and the client's address.
type Ends = (SocketAddr, SocketAddr);
type Joining<S> = Box<(Hello, S)>;
type Connections<S> = HashMap<Ends, mpsc::Sender<Joining<S>>>;

/// The open connections of one port.
#[derive(Debug)]
pub(crate) struct Port<S>(Mutex<Connections<S>>);

impl<S> Port<S> {
    pub fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::default()))
    }

    fn connections(&self) -> MutexGuard<'_, Connections<S>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin + Connected<ConnectInfo = TcpConnectInfo>> Port<S> {
    pub fn accept(self: &Arc<Self>, stream: S) -> Accepted<S> {
        let (info, (sender, joining)) = (stream.connect_info(), mpsc::channel(SUBFLOWS));
        if let Some(ends) = ends(&info) {
            self.connections().insert(ends, sender);
        }
        Accepted {
            bond: Some(Bond::new(stream)),
            port: Arc::clone(self),
            info,
            unread: Vec::new(),
            is_identified: false,
            opening: Opening::default(),
            joining,
            joined: BTreeMap::new(),
        }
    }
}

fn ends(info: &TcpConnectInfo) -> Option<Ends> {
    let canonical =
        |address: SocketAddr| SocketAddr::new(address.ip().to_canonical(), address.port());
    Some((canonical(info.local_addr()?), canonical(info.remote_addr()?)))
}

/// An accepted connection, which subflows can join. Nothing is written to it before the client's first bytes have arrived. If it is a
/// subflow itself, it ends without a byte.
#[derive(Debug)]
pub struct Accepted<S> {
    /// The stream; `None` once the connection has turned out to be a subflow.
    bond: Option<Bond<S>>,
    port: Arc<Port<S>>,
    info: TcpConnectInfo,
    /// The bytes that were read to identify the connection, and that the server has yet to receive.
    unread: Vec<u8>,
    is_identified: bool,
    opening: Opening,
    joining: mpsc::Receiver<Joining<S>>,
    /// The subflows that have joined, by index, until all are there.
    joined: BTreeMap<u8, S>,
}

impl<S: AsyncRead + AsyncWrite + AsFd + Unpin> Accepted<S> {
    /// Reads until the bytes are a hello, or cannot become one.
    fn poll_identify(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.is_identified
            && let Some(bond) = &mut self.bond
        {
            let mut bytes = [0; HELLO_BYTES];
            let mut read = ReadBuf::new(&mut bytes[self.unread.len()..]);
            ready!(bond.poll_read(cx, &mut read))?;
            self.unread.extend(read.filled());
            self.is_identified =
                read.filled().is_empty() || self.unread.iter().zip(MAGIC).any(|(a, b)| *a != b);
            if let Some(hello) = Hello::decode(&self.unread) {
                self.pass_on(hello);
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Passes this subflow to the connection that its hello names. If no such connection waits for it, the subflow is closed.
    fn pass_on(&mut self, hello: Hello) {
        if let Some((bond, (server, client))) = self.bond.take().zip(ends(&self.info))
            && client.ip() == hello.client.ip()
            && let Some(named) = self.port.connections().get(&(server, hello.client))
        {
            let _ = named.try_send(Box::new((hello, bond.first)));
        }
    }

    fn take_subflows(&mut self, cx: &mut Context<'_>) {
        while let Some(bond) = self.bond.as_mut().filter(|it| it.stripes.is_none())
            && let Poll::Ready(Some(joining)) = self.joining.poll_recv(cx)
        {
            let (hello, stream) = *joining;
            let is_known = hello.opening == self.opening && usize::from(hello.index) < SUBFLOWS;
            if is_known && window::enlarge(&stream).is_ok() {
                self.joined.insert(hello.index, stream);
            }
            if self.joined.len() == SUBFLOWS {
                bond.widen(std::mem::take(&mut self.joined).into_values(), None);
                self.joining.close();
            }
        }
    }
}

impl<S> Drop for Accepted<S> {
    fn drop(&mut self) {
        self.joining.close();
        let mut connections = self.port.connections();
        // After a reset, a new connection may already have the same addresses.
        if let Some(ends) = ends(&self.info)
            && connections.get(&ends).is_some_and(mpsc::Sender::is_closed)
        {
            connections.remove(&ends);
        }
    }
}

impl<S: AsyncRead + AsyncWrite + AsFd + Unpin> AsyncRead for Accepted<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_identify(cx))?;
        this.take_subflows(cx);
        let Some(bond) = &mut this.bond else { return Poll::Ready(Ok(())) };
        let before = buffer.filled().len();
        if this.unread.is_empty() {
            ready!(bond.poll_read(cx, buffer))?;
        } else {
            let count = this.unread.len().min(buffer.remaining());
            buffer.put_slice(this.unread.drain(..count).as_slice());
        }
        this.opening.record(&buffer.filled()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + AsFd + Unpin> AsyncWrite for Accepted<S> {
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
        ready!(self.poll_identify(cx))?;
        match &mut self.bond {
            Some(bond) => bond.poll_write(cx, slices),
            None => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(bond) = &mut self.bond else { return Poll::Ready(Ok(())) };
        bond.poll_each(|stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(bond) = &mut self.bond else { return Poll::Ready(Ok(())) };
        bond.poll_each(|stream| stream.poll_shutdown(cx))
    }
}

impl<S> Connected for Accepted<S> {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        self.info.clone()
    }
}
