//! Serves the requests of one connection.
//!
//! Writes only go to memory, so they are done in the order of their arrival, without a task. Whatever waits for the
//! cluster gets a task, and its reply may overtake others.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use block_volume::{Disk, DiskError};
use bytes::{BufMut, Bytes, BytesMut};
use ozone_gateway::MemoryBudget;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::memory::{ConnectionMemory, Reservation};
use crate::metrics::Metrics;
use crate::negotiation::{Session, violation};
use crate::wire::{self, Command, Errno, Outcome, Request, command_flag};

const SOCKET_BUFFER_BYTES: usize = 128 << 10;

struct Reply {
    head: Vec<u8>,
    data: Bytes,
    _memory: Reservation,
}

#[derive(Clone)]
struct Connection {
    disk: Arc<Disk>,
    metrics: Arc<Metrics>,
    /// Bounded by the permits in the replies.
    replies: mpsc::UnboundedSender<Reply>,
    is_structured: bool,
    has_block_status: bool,
}

/// A request in progress.
struct PendingRequest {
    request: Request,
    started: Instant,
    memory: Reservation,
}

/// Returns when the client has disconnected or `stop` is cancelled, and all requests that were read are answered.
pub async fn serve(
    session: Session,
    metrics: Arc<Metrics>,
    budget: &MemoryBudget,
    stop: &CancellationToken,
) -> io::Result<()> {
    let Session { stream, attachment, is_structured, has_block_status } = session;
    let (input, output) = tokio::io::split(stream);
    let (replies, outbox) = mpsc::unbounded_channel();
    let disk = Arc::clone(&attachment.disk);
    let connection = Connection { disk, metrics, replies, is_structured, has_block_status };
    let receive = async {
        stop.run_until_cancelled(connection.receive(input, budget)).await.unwrap_or(Ok(()))
    };
    tokio::try_join!(receive, send(output, outbox)).map(drop)
}

async fn send(
    output: impl AsyncWrite + Unpin,
    mut outbox: mpsc::UnboundedReceiver<Reply>,
) -> io::Result<()> {
    let mut output = BufWriter::with_capacity(SOCKET_BUFFER_BYTES, output);
    while let Some(reply) = outbox.recv().await {
        output.write_all(&reply.head).await?;
        output.write_all(&reply.data).await?;
        if outbox.is_empty() {
            output.flush().await?;
        }
    }
    // The client may have closed its end already.
    let _ = output.shutdown().await;
    Ok(())
}

async fn read_payload(input: &mut (impl AsyncRead + Unpin), length: u32) -> io::Result<Bytes> {
    let mut payload = BytesMut::with_capacity(length as usize).limit(length as usize);
    while payload.has_remaining_mut() {
        if input.read_buf(&mut payload).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(payload.into_inner().freeze())
}

fn failure(command: Command, error: &DiskError) -> Outcome {
    let errno = match error {
        DiskError::OutOfRange if matches!(command, Command::Write | Command::WriteZeroes) => {
            Errno::NoSpace
        }
        DiskError::OutOfRange => Errno::Invalid,
        DiskError::QuotaExceeded(_) => Errno::NoSpace,
        DiskError::ReadOnly | DiskError::Denied(_) => Errno::Permission,
        _ => Errno::Io,
    };
    Outcome::Failed(errno, error.to_string())
}

impl Connection {
    async fn receive(self, input: impl AsyncRead + Unpin, budget: &MemoryBudget) -> io::Result<()> {
        let mut input = BufReader::with_capacity(SOCKET_BUFFER_BYTES, input);
        let memory = ConnectionMemory::new(budget);
        loop {
            let mut head = [0; wire::REQUEST_BYTES];
            input.read_exact(&mut head).await?;
            let request = Request::parse(&head)
                .ok_or_else(|| violation("a request has a wrong magic number"))?;
            if request.command == Command::Disconnect {
                return Ok(());
            }
            let fault = self.fault(&request);
            let bytes = if request.command == Command::Read && fault.is_none() {
                request.length
            } else {
                0
            };
            let memory = memory.reserve(bytes).await;
            let call = PendingRequest {
                request,
                started: Instant::now(),
                memory: memory.map_err(io::Error::other)?,
            };
            let payload_bytes = if request.command == Command::Write { request.length } else { 0 };
            if let Some(fault) = fault {
                let mut payload = (&mut input).take(payload_bytes.into());
                tokio::io::copy(&mut payload, &mut tokio::io::sink()).await?;
                self.answer(call, Outcome::Failed(Errno::Invalid, fault.to_owned()));
            } else {
                self.execute(call, read_payload(&mut input, payload_bytes).await?).await;
            }
        }
    }

    fn fault(&self, request: &Request) -> Option<&'static str> {
        let lacks_context = request.command == Command::BlockStatus && !self.has_block_status;
        request.fault().or(lacks_context.then_some("base:allocation is not negotiated"))
    }

    async fn execute(&self, call: PendingRequest, payload: Bytes) {
        let Request { command, offset, length, .. } = call.request;
        let written = match command {
            Command::Write => self.disk.write(offset, payload).await,
            // Space cannot be reserved in a log, so NO_HOLE changes nothing.
            Command::Trim | Command::WriteZeroes => self.disk.zero(offset, length.into()).await,
            Command::BlockStatus => {
                let extents = self.block_status(&call.request);
                return self.finish(call, extents);
            }
            Command::Read => {
                let this = self.clone();
                tokio::spawn(async move {
                    let data = this.disk.read(offset, length).await;
                    this.finish(call, data.map(Outcome::Data));
                });
                return;
            }
            _ => Ok(()),
        };
        if written.is_err() || !(command == Command::Flush || call.request.has(command_flag::FUA)) {
            return self.finish(call, written.map(|()| Outcome::Done));
        }
        let this = self.clone();
        tokio::spawn(async move {
            let flushed = this.disk.flush().await;
            this.finish(call, flushed.map(|()| Outcome::Done));
        });
    }

    fn block_status(&self, request: &Request) -> Result<Outcome, DiskError> {
        let runs = self.disk.allocation(request.offset, request.length.into())?;
        let count = if request.has(command_flag::REQUEST_ONE) { 1 } else { runs.len() };
        Ok(Outcome::Extents(
            runs.iter().take(count).map(|run| (run.length as u32, run.is_hole)).collect(),
        ))
    }

    fn finish(&self, call: PendingRequest, result: Result<Outcome, DiskError>) {
        let request = call.request;
        let outcome = result.unwrap_or_else(|error| {
            if matches!(error, DiskError::Corrupt(_) | DiskError::Store(_)) {
                tracing::warn!(command = ?request.command, offset = request.offset, %error, "an NBD request failed");
            }
            failure(request.command, &error)
        });
        self.answer(call, outcome);
    }

    fn answer(&self, call: PendingRequest, outcome: Outcome) {
        let has_failed = matches!(outcome, Outcome::Failed(..));
        self.metrics.record(&call.request, call.started.elapsed(), has_failed);
        let (head, data) = wire::reply(&call.request, outcome, self.is_structured);
        // It fails only if the connection is broken.
        let _ = self.replies.send(Reply { head, data, _memory: call.memory });
    }
}
