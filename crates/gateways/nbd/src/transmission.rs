//! Serves the requests of one connection.
//!
//! Writes only go to memory, so they run in the order of their arrival, without a task. A request that waits for the cluster gets a task,
//! and its reply may overtake others. Writes that have to wait, as on full datanodes, keep their order in a [`Backlog`]. Trims of other
//! ranges overtake them, since they may free the space. Trims that have to wait get a backlog of their own.
//!
//! A client that abandons a connection sends its writes again on another one. So the unanswered writes of a closed connection are dropped,
//! unless a disconnect request follows them: if they ran late, they would overwrite newer data.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use block_volume::{Disk, DiskError, Durability};
use bytes::{BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, BufWriter};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::backlog::Backlog;
use crate::exports::Attachment;
use crate::memory::{ConnectionMemory, Reservation};
use crate::metrics::Metrics;
use crate::negotiation::{Session, violation};
use crate::service::{HangupProbe, Service};
use crate::wire::{self, Command, Errno, Outcome, Request, command_flag};

const SOCKET_BUFFER_BYTES: usize = 128 << 10;
/// The most bytes that are read from a closed connection. This is more than the buffers of a socket hold.
const UNREAD_BYTES_MAX: u64 = 64 << 20;
const HANGUP_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A client may have abandoned a write that has waited this long. The close of its connection is then stuck behind its unsent requests, and
/// shows only in the TCP reset that the reply provokes.
const LATE: Duration = Duration::from_secs(1);
/// A write that takes longer goes to the backlog. This is less than [`LATE`], so that the requests behind it are not abandoned ones.
const BACKLOG_AFTER: Duration = Duration::from_millis(250);
const RESET_DELAY_MAX: Duration = Duration::from_millis(100);

struct Reply {
    head: Vec<u8>,
    data: Bytes,
    _memory: Reservation,
}

struct Connection {
    /// Cancelled when no reply can be sent any more.
    ended: CancellationToken,
    disk: Arc<Disk>,
    metrics: Arc<Metrics>,
    /// The replies to send. The reservations that they hold bound the queue.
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

/// The receiving side of a connection.
struct Receiver<'a, 'b> {
    connection: Arc<Connection>,
    writer: &'a Writer<'a>,
    /// The waiting writes, and the trims that overlap them.
    backlog: &'b Backlog<'a>,
    /// The other waiting trims.
    trims: &'b Backlog<'a>,
    input: BufReader<Box<dyn AsyncRead + Unpin + Send>>,
}

/// Performs the writes and trims of a connection.
struct Writer<'a> {
    connection: Arc<Connection>,
    attachment: &'a Attachment,
    has_hung_up: HangupProbe,
    /// Cancelled when a write has found the connection closed. The write continues only once `disconnects` is cancelled.
    closed: CancellationToken,
    /// Cancelled when the receiver has found a disconnect request.
    disconnects: CancellationToken,
}

/// Serves a connection. Returns when the client has disconnected or must reconnect, and the requests in progress are answered.
pub async fn serve(
    service: &Service,
    session: Session,
    has_hung_up: HangupProbe,
) -> io::Result<()> {
    let Session { stream, attachment, is_structured, has_block_status } = session;
    let ((input, output), (replies, outbox)) =
        (tokio::io::split(stream), mpsc::unbounded_channel());
    let (disk, metrics, ended) =
        (Arc::clone(&attachment.disk), Arc::clone(&service.metrics), CancellationToken::new());
    let (_guard, reconnect) = (ended.clone().drop_guard(), disk.reconnect_requested());
    let connection =
        Arc::new(Connection { ended, disk, metrics, replies, is_structured, has_block_status });
    // This future owns the `Connection`, because `send` ends only when that is dropped.
    let receive = async {
        let (closed, disconnects) = Default::default();
        let writer =
            Writer { connection, attachment: &attachment, has_hung_up, closed, disconnects };
        let backlog = Backlog::new(&service.budget);
        let trims = Backlog::new(&service.budget);
        let receiver = Receiver {
            connection: Arc::clone(&writer.connection),
            writer: &writer,
            backlog: &backlog,
            trims: &trims,
            input: BufReader::with_capacity(SOCKET_BUFFER_BYTES, Box::new(input)),
        };
        tokio::select! {
            biased;
            () = service.tasks.stop.cancelled() => Ok(()),
            () = reconnect => Ok(()),
            received = receiver.run(ConnectionMemory::new(&service.budget)) => received,
            () = backlog.run() => Ok(()),
            () = trims.run() => Ok(()),
        }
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

/// Whether these requests include a disconnect request.
fn disconnects(mut requests: &[u8]) -> bool {
    while let Some((head, rest)) = requests.split_first_chunk()
        && let Some(request) = Request::parse(head)
    {
        if request.command == Command::Disconnect {
            return true;
        }
        requests = rest.get(request.payload_bytes() as usize..).unwrap_or_default();
    }
    false
}

impl Receiver<'_, '_> {
    async fn run(mut self, memory: ConnectionMemory) -> io::Result<()> {
        loop {
            let mut head = [0; wire::REQUEST_BYTES];
            self.input.read_exact(&mut head).await?;
            let request = Request::parse(&head)
                .ok_or_else(|| violation("a request has a wrong magic number"))?;
            if request.command == Command::Disconnect {
                self.writer.disconnects.cancel();
                self.backlog.drained().await;
                self.trims.drained().await;
                // Flush, because the client's next connection may go to another server. An error can no longer be reported.
                let _ = self.connection.disk.flush().await;
                return Ok(());
            }
            let fault = self.connection.fault(&request);
            let bytes = if request.command == Command::Read && fault.is_none() {
                request.length
            } else {
                0
            };
            let payload = if fault.is_none() {
                read_payload(&mut self.input, request.payload_bytes()).await?
            } else {
                let mut payload = (&mut self.input).take(request.payload_bytes().into());
                tokio::io::copy(&mut payload, &mut tokio::io::sink()).await?;
                Bytes::new()
            };
            let memory =
                self.unless_closed(memory.reserve(bytes)).await?.map_err(io::Error::other)?;
            let call = PendingRequest { request, started: Instant::now(), memory };
            match (fault, request.command) {
                (Some(fault), _) => {
                    self.connection.answer(call, Outcome::Failed(Errno::Invalid, fault.to_owned()));
                }
                (_, Command::Write | Command::Trim | Command::WriteZeroes) => {
                    self.write(call, payload).await?
                }
                (_, Command::BlockStatus) => {
                    self.connection.finish(call, self.connection.block_status(&request))
                }
                (_, Command::Read) => {
                    self.connection.spawn(Arc::clone(&self.connection).read(call))
                }
                _ => self.connection.spawn(Arc::clone(&self.connection).flush(call)),
            }
        }
    }

    async fn write(&mut self, call: PendingRequest, payload: Bytes) -> io::Result<()> {
        let (request, writer, backlog, trims) =
            (call.request, self.writer, self.backlog, self.trims);
        let range = request.offset..request.offset.saturating_add(request.length.into());
        let mut write = Box::pin(writer.write(call, payload));
        self.unless_closed(async move {
            let is_trim = request.command != Command::Write;
            if !is_trim && trims.overlaps(&range) {
                trims.drained().await;
            }
            let queue = if is_trim && !backlog.overlaps(&range) { trims } else { backlog };
            if !queue.is_empty() || timeout(BACKLOG_AFTER, &mut write).await.is_err() {
                queue.push(range, request.payload_bytes().into(), write).await;
            }
        })
        .await
    }

    /// Awaits something that may depend on a write. Fails if the client abandons the connection meanwhile.
    async fn unless_closed<T>(&mut self, work: impl Future<Output = T>) -> io::Result<T> {
        let (mut work, writer) = (pin!(work), self.writer);
        tokio::select! {
            biased;
            done = &mut work => return Ok(done),
            () = writer.closed.cancelled() => {}
        }
        if !writer.disconnects.is_cancelled() {
            self.require_disconnect().await?;
        }
        Ok(work.await)
    }

    /// After a hangup, fails unless the client has sent a disconnect request, which obliges the server to perform the earlier requests.
    async fn require_disconnect(&mut self) -> io::Result<()> {
        let mut unread = Vec::new();
        // A reset, or the end of TLS without a notification, still leaves what was read before.
        let _ = (&mut self.input).take(UNREAD_BYTES_MAX).read_to_end(&mut unread).await;
        if !disconnects(&unread) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.input = BufReader::new(Box::new(io::Cursor::new(unread)));
        self.writer.disconnects.cancel();
        Ok(())
    }
}

impl Writer<'_> {
    async fn write(&self, call: PendingRequest, payload: Bytes) {
        let began = Instant::now();
        let is_closed = || (self.has_hung_up)() && !self.disconnects.is_cancelled();
        let written = loop {
            let attempt =
                write_unless_closed(self.attachment, &is_closed, call.request, payload.clone());
            if let Some(written) = attempt.await {
                break written;
            }
            self.closed.cancel();
            self.disconnects.cancelled().await;
        };
        let is_late = began.elapsed() >= LATE;
        match written {
            Ok(Durability::Journaled) if !call.request.has(command_flag::FUA) => {
                self.connection.answer(call, Outcome::Done)
            }
            Ok(_) if is_late => Arc::clone(&self.connection).flush(call).await,
            Ok(_) => self.connection.spawn(Arc::clone(&self.connection).flush(call)),
            Err(error) => self.connection.finish(call, Err(error)),
        }
        if is_late {
            sleep(RESET_DELAY_MAX).await;
        }
    }
}

async fn write_unless_closed(
    attachment: &Attachment,
    has_hung_up: &(dyn Fn() -> bool + Sync),
    request: Request,
    payload: Bytes,
) -> Option<Result<Durability, DiskError>> {
    let mut write = pin!(async {
        if request.command == Command::Write {
            let _turn = attachment.write_order().lock().await;
            return attachment.disk.write(request.offset, payload).await;
        }
        let _turn = attachment.trim_order().lock().await;
        // Space cannot be reserved in a log, so NO_HOLE changes nothing.
        attachment.disk.zero(request.offset, request.length.into()).await
    });
    loop {
        // The connection is checked before each step of the write, and regularly while the write waits.
        let checked = std::future::poll_fn(|context| match has_hung_up() {
            true => std::task::Poll::Ready(None),
            false => write.as_mut().poll(context).map(Some),
        });
        if let Ok(written) = timeout(HANGUP_CHECK_INTERVAL, checked).await {
            return written;
        }
    }
}

impl Connection {
    fn fault(&self, request: &Request) -> Option<&'static str> {
        let lacks_context = request.command == Command::BlockStatus && !self.has_block_status;
        request.fault().or(lacks_context.then_some("base:allocation is not negotiated"))
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.ended.clone().run_until_cancelled_owned(task));
    }

    async fn read(self: Arc<Self>, call: PendingRequest) {
        let data = self.disk.read(call.request.offset, call.request.length).await;
        self.finish(call, data.map(Outcome::Data));
    }

    async fn flush(self: Arc<Self>, call: PendingRequest) {
        let flushed = self.disk.flush().await;
        self.finish(call, flushed.map(|()| Outcome::Done));
    }

    fn block_status(&self, request: &Request) -> Result<Outcome, DiskError> {
        let runs_max = if request.has(command_flag::REQUEST_ONE) { 1 } else { usize::MAX };
        let runs = self.disk.allocation(request.offset, request.length.into(), runs_max)?;
        Ok(Outcome::Extents(runs.iter().map(|run| (run.length as u32, run.is_hole)).collect()))
    }

    fn finish(&self, call: PendingRequest, result: Result<Outcome, DiskError>) {
        let request = call.request;
        let outcome = result.unwrap_or_else(|error| {
            if matches!(error, DiskError::Corrupt(_)) || error.is_transient() {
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
        // Sending fails only if the connection is broken.
        let _ = self.replies.send(Reply { head, data, _memory: call.memory });
    }
}
