//! The handshake: options up to the choice of an export.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use block_volume::DiskError;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::Service;
use crate::exports::{Attachment, Client};
use crate::wire::{self, ClientOption, answer};

/// How long a client may take for each step of the handshake.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const OPTION_BYTES_MAX: u32 = 64 << 10;
/// Enough to ask about every export that a listing has.
const OPTIONS_MAX: usize = 4 * crate::exports::LISTED_MAX;

/// Both directions of a connection.
pub trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Duplex for T {}

/// What a handshake has agreed on.
pub struct Session {
    pub stream: Box<dyn Duplex>,
    pub attachment: Attachment,
    pub is_structured: bool,
    pub has_block_status: bool,
}

struct Negotiation<'a> {
    server: &'a Service,
    stream: Box<dyn Duplex>,
    client: Client,
    is_encrypted: bool,
    is_structured: bool,
    /// The export for which the client has selected `base:allocation`.
    block_status_of: Option<String>,
}

pub fn violation(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

async fn in_time<T>(step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(STEP_TIMEOUT, step).await?
}

/// `None` if the client has left without an export.
pub async fn negotiate(
    server: &Service,
    mut stream: Box<dyn Duplex>,
    address: SocketAddr,
) -> io::Result<Option<Session>> {
    let offered = wire::FIXED_NEWSTYLE | wire::NO_ZEROES;
    stream.write_all(&[&wire::GREETING[..], &offered.to_be_bytes()].concat()).await?;
    let flags = in_time(stream.read_u32()).await?;
    if flags & !u32::from(offered) != 0 {
        return Err(violation(format!("unknown client flags {flags:#x}")));
    }
    let mut it = Negotiation {
        server,
        stream,
        client: Client { address, user: None },
        is_encrypted: false,
        is_structured: false,
        block_status_of: None,
    };
    for _ in 0..OPTIONS_MAX {
        let (code, option) = in_time(it.read_option()).await?;
        let needs_tls = server.tls.is_some() && !it.is_encrypted;
        match option {
            None => it.reject(code, answer::INVALID, "malformed option").await?,
            Some(ClientOption::Abort) => {
                // The client may close its end without waiting for this.
                let _ = it.acknowledge(code).await;
                return Ok(None);
            }
            Some(ClientOption::StartTls) if needs_tls => it = it.start_tls(code).await?,
            Some(ClientOption::ExportName(_)) if needs_tls => {
                return Err(violation("TLS is required"));
            }
            Some(_) if needs_tls => {
                let message = "this server requires TLS with a client certificate";
                it.reject(code, answer::TLS_REQUIRED, message).await?;
            }
            Some(ClientOption::ExportName(name)) => {
                let pads = flags & u32::from(wire::NO_ZEROES) == 0;
                return it.attach_without_reply(&name, pads).await.map(Some);
            }
            Some(ClientOption::Go(name)) => {
                if let Some(attachment) = it.go(code, &name).await? {
                    return Ok(Some(it.into_session(&name, attachment)));
                }
            }
            Some(option) => it.answer(code, option).await?,
        }
    }
    Err(violation("too many options"))
}

impl Negotiation<'_> {
    async fn read_option(&mut self) -> io::Result<(u32, Option<ClientOption>)> {
        if self.stream.read_u64().await? != wire::OPTION_MAGIC {
            return Err(violation("an option has a wrong magic number"));
        }
        let (code, length) = (self.stream.read_u32().await?, self.stream.read_u32().await?);
        if length > OPTION_BYTES_MAX {
            return Err(violation(format!("option {code} has {length} bytes")));
        }
        let mut data = vec![0; length as usize];
        self.stream.read_exact(&mut data).await?;
        match ClientOption::parse(code, &data) {
            // This option has no way to report an error.
            None if code == wire::option::EXPORT_NAME => Err(violation("malformed export name")),
            option => Ok((code, option)),
        }
    }

    async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        in_time(async {
            self.stream.write_all(bytes).await?;
            self.stream.flush().await
        })
        .await
    }

    async fn reply(&mut self, code: u32, kind: u32, data: &[u8]) -> io::Result<()> {
        self.send(&wire::option_reply(code, kind, data)).await
    }

    async fn acknowledge(&mut self, code: u32) -> io::Result<()> {
        self.reply(code, answer::ACK, &[]).await
    }

    async fn reject(&mut self, code: u32, kind: u32, message: &str) -> io::Result<()> {
        self.reply(code, kind, wire::shortened(message).as_bytes()).await
    }

    async fn reject_export(&mut self, code: u32, error: &DiskError) -> io::Result<()> {
        let is_denied = matches!(error, DiskError::Denied(_));
        self.reject(
            code,
            if is_denied { answer::POLICY } else { answer::UNKNOWN },
            &error.to_string(),
        )
        .await
    }

    /// Nothing was negotiated before: without TLS, every other option is rejected.
    async fn start_tls(mut self, code: u32) -> io::Result<Self> {
        self.acknowledge(code).await?;
        let tls = self.server.tls.as_ref().ok_or_else(|| violation("TLS is not configured"))?;
        let (stream, user) = in_time(tls.accept(self.stream)).await?;
        let client = Client { user: Some(user), ..self.client };
        Ok(Self { stream, client, is_encrypted: true, ..self })
    }

    /// Answers an option that does not end the handshake.
    async fn answer(&mut self, code: u32, option: ClientOption) -> io::Result<()> {
        match option {
            ClientOption::StructuredReply => self.is_structured = true,
            ClientOption::List => match self.server.exports.list(&self.client).await {
                Ok(names) => {
                    for name in names {
                        let entry = [&(name.len() as u32).to_be_bytes(), name.as_bytes()].concat();
                        self.reply(code, answer::SERVER, &entry).await?;
                    }
                }
                Err(error) => return self.reject(code, answer::POLICY, &error.to_string()).await,
            },
            ClientOption::Info(name) => {
                match self.server.exports.describe(&self.client, &name).await {
                    Ok((size, is_read_only)) => self.send_infos(code, size, is_read_only).await?,
                    Err(error) => return self.reject_export(code, &error).await,
                }
            }
            ClientOption::MetaContext { is_set: true, .. } if !self.is_structured => {
                return self
                    .reject(code, answer::INVALID, "structured replies are not negotiated")
                    .await;
            }
            ClientOption::MetaContext { is_set, export, queries } => {
                self.answer_meta_context(code, is_set, export, &queries).await?;
            }
            ClientOption::StartTls if self.is_encrypted => {
                return self.reject(code, answer::INVALID, "TLS is already in use").await;
            }
            ClientOption::StartTls => {
                return self
                    .reject(code, answer::POLICY, "TLS is not configured on this server")
                    .await;
            }
            _ => return self.reject(code, answer::UNSUPPORTED, "unsupported option").await,
        }
        self.acknowledge(code).await
    }

    async fn answer_meta_context(
        &mut self,
        code: u32,
        is_set: bool,
        export: String,
        queries: &[String],
    ) -> io::Result<()> {
        let has = |name: &str| queries.iter().any(|query| query == name);
        let matches =
            has(wire::ALLOCATION_CONTEXT) || !is_set && (queries.is_empty() || has("base:"));
        if is_set {
            self.block_status_of = matches.then_some(export);
        }
        if !matches {
            return Ok(());
        }
        let id = if is_set { wire::ALLOCATION_CONTEXT_ID } else { 0 };
        let context = [&id.to_be_bytes(), wire::ALLOCATION_CONTEXT.as_bytes()].concat();
        self.reply(code, answer::META_CONTEXT, &context).await
    }

    async fn send_infos(&mut self, code: u32, size: u64, is_read_only: bool) -> io::Result<()> {
        let description = wire::export_description(size, is_read_only, self.is_structured);
        for info in wire::export_infos(&description) {
            self.reply(code, answer::INFO, &info).await?;
        }
        Ok(())
    }

    async fn go(&mut self, code: u32, name: &str) -> io::Result<Option<Attachment>> {
        match self.server.exports.attach(&self.client, name).await {
            Ok(attachment) => {
                self.send_infos(code, attachment.disk.size(), attachment.disk.is_read_only())
                    .await?;
                self.acknowledge(code).await?;
                Ok(Some(attachment))
            }
            Err(error) => self.reject_export(code, &error).await.map(|()| None),
        }
    }

    /// `NBD_OPT_EXPORT_NAME`, whose only way to fail is to close the connection.
    async fn attach_without_reply(mut self, name: &str, pads: bool) -> io::Result<Session> {
        let attachment =
            self.server.exports.attach(&self.client, name).await.map_err(io::Error::other)?;
        let disk = &attachment.disk;
        let mut reply =
            wire::export_description(disk.size(), disk.is_read_only(), self.is_structured);
        reply.resize(reply.len() + if pads { 124 } else { 0 }, 0);
        self.send(&reply).await?;
        Ok(self.into_session(name, attachment))
    }

    fn into_session(self, name: &str, attachment: Attachment) -> Session {
        let has_block_status = self.block_status_of.as_deref() == Some(name);
        Session {
            stream: self.stream,
            attachment,
            is_structured: self.is_structured,
            has_block_status,
        }
    }
}
