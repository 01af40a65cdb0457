//! The machines: NBD servers, and the clients that speak to them.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, fs, io};

use bytes::BufMut;
use nbd::Service;
use ozone_client::OzoneClient;
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::time::{Instant, sleep};

use super::history::{Content, SECTOR, bytes_of, content_of};

const SOCKET_BYTES: usize = 4 << 20;
/// How long a guest tries to reconnect, like QEMU's `reconnect-delay`.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(400);
const REPLY_ERROR: u32 = 1 << 31;
const POLICY_ERROR: u32 = REPLY_ERROR + 2;

pub struct Server {
    client: OzoneClient,
    pub journals: Option<TempDir>,
    process: Mutex<Arc<Service>>,
}

/// How a server's process ends.
#[derive(Clone, Copy, PartialEq)]
pub enum Ending {
    Shutdown,
    Kill,
    Reboot,
}

impl Server {
    pub fn start(client: &OzoneClient, has_journals: bool) -> io::Result<Arc<Self>> {
        let journals = has_journals.then(TempDir::new).transpose()?;
        let process =
            Service::plain(client.clone(), journals.as_ref().map(|it| it.path().to_owned()))?;
        Ok(Arc::new(Self { client: client.clone(), journals, process: process.into() }))
    }

    pub async fn restart(&self, ending: Ending) -> io::Result<()> {
        let (process, journals) =
            (self.process.lock().clone(), self.journals.as_ref().map(TempDir::path));
        if ending == Ending::Shutdown {
            process.shutdown().await
        } else {
            process.abort().await
        }
        if let Some(journals) = journals.filter(|_| ending == Ending::Reboot) {
            fs::read_dir(journals)?.try_for_each(|file| fs::remove_file(file?.path()))?;
        }
        *self.process.lock() = Service::plain(self.client.clone(), journals.map(Into::into))?;
        Ok(())
    }
}

#[derive(Clone, Debug)]
pub enum Request {
    ReadAll,
    Write(Range<usize>, u32),
    Trim(Range<usize>),
    Flush,
    Disconnect,
}

/// What a guest sees as an I/O error.
#[derive(PartialEq, Debug)]
pub enum Failure {
    Errno(u32),
    Rejected(u32, String),
    Disconnected,
}

impl Failure {
    pub const NO_SPACE: Self = Self::Errno(28);
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl std::error::Error for Failure {}

impl From<io::Error> for Failure {
    fn from(_: io::Error) -> Self {
        Self::Disconnected
    }
}

/// A client's connection to an NBD server. Dropping it closes the socket.
pub struct Connection {
    stream: DuplexStream,
    sectors: usize,
    _open: Arc<()>,
}

impl Connection {
    async fn open(server: &Server, export: &str) -> Result<Self, Failure> {
        let ((mut stream, other_end), open) = (tokio::io::duplex(SOCKET_BYTES), Arc::new(()));
        let watched = Arc::downgrade(&open);
        server.process.lock().serve(
            Box::new(other_end),
            Box::new(move || watched.strong_count() == 0),
            ([0; 4], 0).into(),
        );
        stream.read_exact(&mut [0; 18]).await?;
        let [flags, go, length, name] =
            [3, 7, export.len() as u32 + 6, export.len() as u32].map(u32::to_be_bytes);
        stream
            .write_all(
                &[&flags[..], b"IHAVEOPT", &go, &length, &name, export.as_bytes(), &[0; 2]]
                    .concat(),
            )
            .await?;
        let mut sectors = 0;
        loop {
            stream.read_exact(&mut [0; 12]).await?;
            let (kind, mut data) =
                (stream.read_u32().await?, vec![0; stream.read_u32().await? as usize]);
            stream.read_exact(&mut data).await?;
            match (kind, data.strip_prefix(&[0, 0]).and_then(<[u8]>::first_chunk)) {
                (1, _) => return Ok(Self { stream, sectors, _open: open }),
                (REPLY_ERROR.., _) => {
                    return Err(Failure::Rejected(
                        kind,
                        String::from_utf8_lossy(&data).into_owned(),
                    ));
                }
                (_, Some(size)) => sectors = u64::from_be_bytes(*size) as usize / SECTOR,
                _ => {}
            }
        }
    }

    pub async fn send(&mut self, request: &Request) -> io::Result<()> {
        let (command, sectors, data) = match request.clone() {
            Request::ReadAll => (0, 0..self.sectors, Vec::new()),
            Request::Write(sectors, version) => (1, sectors.clone(), bytes_of(version, sectors)),
            Request::Disconnect => (2, 0..0, Vec::new()),
            Request::Flush => (3, 0..0, Vec::new()),
            Request::Trim(sectors) => (4, sectors, Vec::new()),
        };
        let mut bytes = [0x2560_9513, command, 0, 0].map(u32::to_be_bytes).concat();
        bytes.put_u64((sectors.start * SECTOR) as u64);
        bytes.put_u32((sectors.len() * SECTOR) as u32);
        self.stream.write_all(&[bytes, data].concat()).await
    }

    async fn call(&mut self, request: &Request) -> Result<Vec<u8>, Failure> {
        self.send(request).await?;
        let (_, errno, _) = (
            self.stream.read_u32().await?,
            self.stream.read_u32().await?,
            self.stream.read_u64().await?,
        );
        if errno != 0 {
            return Err(Failure::Errno(errno));
        }
        let mut data =
            vec![0; if matches!(request, Request::ReadAll) { self.sectors * SECTOR } else { 0 }];
        self.stream.read_exact(&mut data).await?;
        Ok(data)
    }
}

/// An NBD client. It reconnects for its next request, and repeats only a request that got no reply.
pub struct Guest {
    pub server: Arc<Server>,
    pub export: String,
    pub connection: Option<Connection>,
}

impl Guest {
    pub fn new(server: &Arc<Server>, export: String) -> Self {
        Self { server: Arc::clone(server), export, connection: None }
    }

    pub fn token(&self) -> Option<block_volume::Token> {
        self.export.split_once(':')?.1.parse().ok()
    }

    pub async fn connect(&self) -> Result<Connection, Failure> {
        Connection::open(&self.server, &self.export).await
    }

    /// Tries once, on a new connection if the last one is lost.
    pub async fn attempt(&mut self, request: &Request) -> Result<Vec<u8>, Failure> {
        if let Some(connection) = &mut self.connection {
            match connection.call(request).await {
                Err(Failure::Disconnected) => self.connection = None,
                reply => return reply,
            }
        }
        let connection = self.connect().await?;
        self.connection.insert(connection).call(request).await
    }

    pub async fn call(&mut self, request: &Request) -> Result<Vec<u8>, Failure> {
        let (began, mut pause) = (Instant::now(), Duration::from_millis(20));
        loop {
            match self.attempt(request).await {
                reply @ (Ok(_) | Err(Failure::Errno(_) | Failure::Rejected(POLICY_ERROR, _))) => {
                    return reply;
                }
                reply if began.elapsed() > RECONNECT_TIMEOUT => return reply,
                _ => sleep(pause).await,
            }
            pause = (2 * pause).min(Duration::from_secs(16));
        }
    }

    pub async fn read_all(&mut self) -> Result<Content, Failure> {
        Ok(content_of(&self.call(&Request::ReadAll).await?))
    }

    /// Disconnects without waiting for the server.
    pub async fn stop(&mut self) {
        if let Some(mut connection) = self.connection.take() {
            // The server may have been restarted.
            let _ = connection.send(&Request::Disconnect).await;
        }
    }
}
