//! The listening socket of every daemon's ports. It follows the machine's address, and leaves file descriptors for the disks.

use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use rustix::process::{Resource, getrlimit};
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::time::sleep;

use crate::Audience;

/// How often the host name of a port is resolved again.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(3);
/// How often a waiting connection looks for a free file descriptor.
const SHORTAGE_PAUSE: Duration = Duration::from_millis(50);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The names from which bind addresses were resolved. They describe the machine, so the daemons of a process share them.
static HOSTS: Mutex<BTreeMap<IpAddr, String>> = Mutex::new(BTreeMap::new());

/// Declares that the bind address `ip` was resolved from `host`, which may end with a port. Listeners at `ip` then follow that
/// name to other addresses of this machine. A port on loopback never does, since it may lack authentication.
pub fn follow_host(host: &str, ip: IpAddr) {
    let is_literal = host.parse::<IpAddr>().is_ok() || host.starts_with('[');
    let name = host.split(':').next().unwrap_or(host);
    if !is_literal && name.parse::<IpAddr>().is_err() && !ip.is_loopback() && !ip.is_unspecified() {
        HOSTS.lock().unwrap_or_else(PoisonError::into_inner).insert(ip, name.to_owned());
    }
}

/// Where a port listens whose address names `host`, if no bind host is set. That is everywhere, since the name may be that of a load balancer,
/// unless it is written as loopback.
pub fn default_bind_host(host: &str) -> &str {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    let is_loopback =
        host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|ip| ip.is_loopback());
    if is_loopback { host } else { "0.0.0.0" }
}

/// The file descriptors that accepted connections may use: three quarters of the process's limit. A Raft log or a database that
/// cannot open its next file would stop the daemon.
pub fn connections_max() -> usize {
    let limit = getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok());
    limit.unwrap_or(usize::MAX) / 4 * 3
}

/// The address at which clients find a port now. A [`Listener`] updates it and its clones.
#[derive(Clone, Debug)]
pub struct BoundAddress(Arc<Mutex<SocketAddr>>);

impl BoundAddress {
    /// Creates a value that stays at `address` until a listener [publishes](Listener::publishing) another.
    pub fn new(address: SocketAddr) -> Self {
        Self(Arc::new(Mutex::new(address)))
    }

    /// The current address.
    pub fn get(&self) -> SocketAddr {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A new address of a port, and its socket unless that is the first one.
type Move = (SocketAddr, Option<TcpListener>);

/// Accepts the connections of one port.
pub struct Listener {
    /// The socket at the original address. It stays open, because the machine may keep that address or get it back.
    first: TcpListener,
    /// The socket at the address of the host name, while that differs from the original one.
    moved: Option<TcpListener>,
    host: Option<String>,
    next_move: BoxFuture<'static, Move>,
    audience: Audience,
    published: Option<BoundAddress>,
    /// An accepted connection that waits for a descriptor below [`connections_max`]. Further connections wait in the kernel.
    waiting: Option<(std::net::TcpStream, SocketAddr)>,
    warned: Option<Instant>,
}

impl Listener {
    /// Takes over a bound socket; see [`follow_host`]. The connections of clients outside `audience` are closed.
    ///
    /// # Errors
    /// See [`Audience::check`].
    pub fn new(first: TcpListener, audience: Audience) -> io::Result<Self> {
        audience.check(first.local_addr()?)?;
        Ok(Self { audience, ..Self::unchecked(first) })
    }

    /// For a server that applies an [`Audience`] itself, because it tells clients why they are rejected, or has pages for everybody.
    pub fn unchecked(first: TcpListener) -> Self {
        let hosts = HOSTS.lock().unwrap_or_else(PoisonError::into_inner);
        let host = first.local_addr().ok().and_then(|address| hosts.get(&address.ip()).cloned());
        let next_move = next_move(host.clone(), &first, None);
        let audience = Audience::anybody();
        Self {
            first,
            moved: None,
            host,
            next_move,
            audience,
            published: None,
            waiting: None,
            warned: None,
        }
    }

    /// The address at which the port was opened.
    ///
    /// # Errors
    /// As [`TcpListener::local_addr`].
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.first.local_addr()
    }

    fn is_warning_due(&mut self) -> bool {
        let is_due = self.warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if is_due {
            self.warned = Some(Instant::now());
        }
        is_due
    }

    /// Makes the listener store each new address in `address`.
    #[must_use]
    pub fn publishing(self, address: BoundAddress) -> Self {
        Self { published: Some(address), ..self }
    }

    /// Returns the next connection, once it fits into [`connections_max`]. It is cancel safe.
    ///
    /// # Errors
    /// As [`TcpListener::accept`].
    pub async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        loop {
            if let Some((stream, remote)) = &self.waiting {
                if let Some(copy) = stream.try_clone().ok().filter(is_unreserved) {
                    let remote = *remote;
                    self.waiting = None;
                    return Ok((TcpStream::from_std(copy)?, remote));
                }
                sleep(SHORTAGE_PAUSE).await;
                continue;
            }
            let (stream, remote) = self.accept_anywhere().await?;
            if !self.audience.admits(&stream, remote.ip()) {
                if self.is_warning_due() {
                    let port = self.local_addr()?.port();
                    tracing::warn!(port, "{}", Audience::denial(remote.ip()));
                }
                continue;
            }
            if is_unreserved(&stream) {
                return Ok((stream, remote));
            }
            if self.is_warning_due() {
                tracing::warn!(%remote, "too many open files, so new connections wait; raise ulimit -n or LimitNOFILE");
            }
            self.waiting = Some((stream.into_std()?, remote));
        }
    }

    async fn accept_anywhere(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        loop {
            let moved = self.moved.as_ref();
            let (address, socket) = tokio::select! {
                accepted = self.first.accept() => return accepted,
                Some(accepted) = async move { Some(moved?.accept().await) } => return accepted,
                next = &mut self.next_move => next,
            };
            self.next_move = next_move(self.host.clone(), &self.first, Some(address));
            self.moved = socket;
            if let Some(published) = &self.published {
                *published.0.lock().unwrap_or_else(PoisonError::into_inner) = address;
            }
        }
    }
}

/// Whether a socket's descriptor is below [`connections_max`]. The kernel assigns the lowest free descriptor, so a high one means that all
/// below it are in use, by whatever part of the process.
fn is_unreserved(socket: &impl AsRawFd) -> bool {
    usize::try_from(socket.as_raw_fd()).is_ok_and(|descriptor| descriptor < connections_max())
}

/// Completes once `host` has left the address that it has `moved` to, or else that of `first`, for another one of this machine.
fn next_move(
    host: Option<String>,
    first: &TcpListener,
    moved: Option<SocketAddr>,
) -> BoxFuture<'static, Move> {
    let (Some(host), Ok(first)) = (host, first.local_addr()) else { return Box::pin(pending()) };
    let old = moved.unwrap_or(first);
    Box::pin(async move {
        loop {
            aligned_timers::tick(RESOLVE_INTERVAL).await;
            let Ok(found) = lookup_host((host.as_str(), old.port())).await else { continue };
            let found: Vec<SocketAddr> = found.filter(|it| it.is_ipv4() == old.is_ipv4()).collect();
            if found.contains(&old) {
                continue;
            }
            for new in found {
                // Either bind fails until the machine has the address.
                let bound = match new == first {
                    true => UdpSocket::bind((new.ip(), 0)).map(|_| None),
                    false => TcpListener::bind(new).await.map(Some),
                };
                if let Ok(socket) = bound {
                    tracing::info!(host, %old, %new, "the address of this machine has changed; listening on the new one");
                    return (new, socket);
                }
            }
        }
    })
}
