//! A Network Block Device server for the disks of `block-volume`.
//!
//! ```text
//!  connection ─► negotiation (TLS, export name) ─► exports: one open disk for all connections of a user
//!                     └─► transmission: requests ─► block_volume::Disk ─► ozone-client
//! ```
//! The server keeps only the journals of unflushed writes, so any server can take over any disk.
//! With TLS it acts as a Hadoop proxy user for
//! the user that the client's certificate names, and the Ozone Manager checks that user's rights on every key.
//!
//! Start reading at [`NbdServer`], then `transmission.rs`. `wire.rs` has the messages.

mod backlog;
mod exports;
mod journals;
mod memory;
mod metrics;
mod negotiation;
mod service;
mod settings;
mod tls;
mod transmission;
mod wire;

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::Configuration;
use ozone_daemon::audit::AuditLog;
use ozone_gateway::{Heartbeats, Kind};
use ozone_http::{Bean, Daemon, HttpServer, Ports};
use ozone_transport::Listener;
use tokio::net::{TcpListener, TcpStream};

pub use crate::negotiation::Duplex;
pub use crate::service::{HangupProbe, Service};
use crate::settings::Settings;
use crate::tls::Tls;

/// After a failed `accept`, such as for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// A client that has crashed or lost power would otherwise keep its disk in use.
const KEEPALIVE: Duration = Duration::from_secs(60);

/// A running server.
pub struct NbdServer {
    address: SocketAddr,
    server: Arc<Service>,
    web: HttpServer,
    heartbeats: Heartbeats,
}

impl NbdServer {
    /// Opens its ports (10809, and 19809 for the web pages).
    ///
    /// # Errors
    /// A setting is wrong, or the NBD port is taken.
    pub async fn start(conf: &Configuration) -> anyhow::Result<Self> {
        let (settings, host) = (Settings::read(conf)?, ozone_daemon::host_name());
        let conf = settings::logged_in(conf, &host)?;
        let tls = settings.tls_directory.clone().map(Tls::new).transpose();
        let tls = tls
            .with_context(|| format!("failed to load the files in {}", settings::TLS_DIRECTORY))?;
        let listener = TcpListener::bind(&settings.address).await;
        let listener = listener.with_context(|| {
            format!("failed to listen on {} ({})", settings.address, settings::ADDRESS)
        })?;
        let address = listener.local_addr()?;
        ozone_transport::follow_host(&settings.address, address.ip());
        let listener = Listener::new(listener, settings.http.audience.unless(tls.is_some()))?;
        let client = OzoneClient::new(&conf, &OmAddress::default())?;
        let audit = AuditLog::open(&conf, "nbd", "NBDAudit", &host)?;
        let journals = journals::prepare(&settings.journal_directory, address)?;
        let server = Service::start(client.clone(), journals, settings.memory_bytes, tls, audit);
        let server = server.with_context(|| {
            format!("failed to list the journals ({})", settings::JOURNAL_DIRECTORY)
        })?;
        let heartbeats = Heartbeats::start(client.om(), Kind::Nbd, address);

        let daemon = Arc::clone(&server).web_pages(conf, &host, client);
        // Several servers may share a host.
        let ports = Ports::open(&settings.http).await.unwrap_or_else(|error| {
            tracing::warn!("failed to open the web port; this NBD server has no metrics or health endpoints: {error:#}");
            Ports::default()
        });
        let web = HttpServer::serve(ports, &settings.http, daemon, ozone_http::Pages::default());
        let accepting = Arc::clone(&server).accept(listener, settings.connections_max);
        tokio::spawn(server.tasks.stop.clone().run_until_cancelled_owned(accepting));
        Ok(Self { address, server, web, heartbeats })
    }

    /// Where it listens for NBD clients.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Whether clients need TLS and a certificate.
    pub fn requires_tls(&self) -> bool {
        self.server.tls.is_some()
    }

    /// Where its web pages are.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.web.address()
    }

    /// Answers the requests in progress, closes the connections, and flushes and closes every disk.
    pub async fn shutdown(self) {
        tokio::join!(self.server.shutdown(), self.heartbeats.stop());
        self.web.shutdown().await;
    }
}

fn prepare_socket(stream: &TcpStream) -> io::Result<HangupProbe> {
    stream.set_nodelay(true)?;
    socket2::SockRef::from(stream)
        .set_tcp_keepalive(&socket2::TcpKeepalive::new().with_time(KEEPALIVE))?;
    let (socket, hangup) =
        (stream.as_fd().try_clone_to_owned()?, PollFlags::from_bits_retain(libc::POLLRDHUP));
    Ok(Box::new(move || {
        poll(&mut [PollFd::new(socket.as_fd(), hangup)], PollTimeout::ZERO) == Ok(1)
    }))
}

impl Service {
    async fn accept(self: Arc<Self>, mut listener: Listener, connections_max: usize) {
        loop {
            match listener.accept().await {
                Ok((_, address)) if self.metrics.connections.get() as usize >= connections_max => {
                    tracing::warn!(%address, "rejected an NBD connection: ozonide.nbd.connections.max is reached");
                }
                Ok((stream, address)) => match prepare_socket(&stream) {
                    Ok(has_hung_up) => self.serve(Box::new(stream), has_hung_up, address),
                    Err(error) => {
                        tracing::warn!(%address, %error, "failed to set up an NBD connection")
                    }
                },
                Err(error) => {
                    tracing::warn!(%error, "failed to accept an NBD connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn web_pages(self: Arc<Self>, conf: Configuration, host: &str, client: OzoneClient) -> Daemon {
        let registry = ozone_http::registry("NbdServer", host);
        registry.register(move |records| {
            self.metrics.collect(records, self.exports.count());
            self.budget.collect("data", records);
        });
        let bean = Bean {
            name: "Hadoop:service=NbdServer,name=NbdServerInfo,component=ServerRuntime".to_owned(),
            modeler: "NbdServer",
            attributes: [("Version".to_owned(), ozone_http::version().into())]
                .into_iter()
                .collect(),
        };
        let check = move || {
            let client = client.clone();
            async move { client.om().check_leader().await }
        };
        Daemon {
            title: "NBD Server",
            conf: Arc::new(conf),
            registry,
            beans: Arc::new(move || vec![bean.clone()]),
            readiness: ozone_http::health::shared_probe(check),
        }
    }
}

/// Decodes any bytes as an option and as a request, and encodes replies to the latter, for fuzzing.
#[doc(hidden)]
pub fn decode_anything(bytes: &[u8]) {
    if let Some((code, data)) = bytes.split_first() {
        let _ = wire::ClientOption::parse((*code).into(), data);
    }
    let Some((head, rest)) = bytes.split_first_chunk() else { return };
    let Some(request) = wire::Request::parse(head) else { return };
    let is_transfer = matches!(request.command, wire::Command::Read | wire::Command::Write);
    assert!(request.fault().is_some() || !is_transfer || request.length <= wire::PAYLOAD_BYTES_MAX);
    let message = String::from_utf8_lossy(rest).into_owned();
    let (reply, _) = wire::reply(&request, wire::Outcome::Failed(wire::Errno::Io, message), true);
    assert_eq!(reply[16..20], (reply.len() as u32 - 20).to_be_bytes());
}
