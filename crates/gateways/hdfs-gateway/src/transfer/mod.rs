//! The data port: HDFS's data transfer protocol, version 28. A connection carries operations one after the other.

mod batching;
#[cfg(test)]
mod model;
mod read;
mod sasl;
mod security_layer;
#[cfg(test)]
mod tests;
mod wire;
mod write;

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use ozone_transport::Listener;
use tokio::io::{AsyncBufReadExt, BufReader, DuplexStream};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;

pub use self::sasl::Sasl;
use self::wire::Operation;
use crate::exception::{Class, Exception};
use crate::gateway::Shared;
use crate::proto::OperationReply;

/// The pause after a failed `accept`, such as for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How long an idle connection stays open. Clients reuse a connection for 3 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a peer may stall inside an operation (`dfs.datanode.socket.write.timeout`). Idle writers send heartbeats.
const STALL_TIMEOUT: Duration = Duration::from_mins(8);

/// The connection itself, or the pipe to its security layer.
type Socket = BufReader<Either<TcpStream, DuplexStream>>;

pub fn decode_anything(bytes: &[u8]) {
    wire::decode_anything(bytes);
    sasl::decode_anything(bytes);
}

async fn within<T>(limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(limit, work).await.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
}

/// Sends the client the reason why its operation failed, and returns it as the error that ends the connection.
async fn reject(socket: &mut Socket, error: Exception) -> io::Error {
    let reply = OperationReply {
        status: if error.class == Class::InvalidToken { wire::TOKEN_ERROR } else { wire::ERROR },
        first_bad_link: Some(String::new()),
        message: Some(error.message.clone()),
        ..OperationReply::default()
    };
    let _ = wire::send(socket, &reply).await;
    io::Error::other(error)
}

pub async fn accept(
    shared: Arc<Shared>,
    mut listener: Listener,
    sasl: Sasl,
    connections_max: usize,
    stop: CancellationToken,
) {
    let slots = Arc::new(Semaphore::new(connections_max.min(Semaphore::MAX_PERMITS)));
    while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
        let (stream, client) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "failed to accept an HDFS data connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Ok(slot) = Arc::clone(&slots).try_acquire_owned() else {
            tracing::warn!(%client, "rejected an HDFS data connection: ozonide.hdfs.connections.max is reached");
            continue;
        };
        let (shared, stop) = (Arc::clone(&shared), stop.clone());
        tokio::spawn(async move {
            if let Err(error) = serve(&shared, stream, sasl, &stop).await
                && !is_disconnect(&error)
            {
                shared.failed_transfers.inc();
                tracing::warn!(%client, %error, "an HDFS data transfer failed");
            }
            drop(slot);
        });
    }
}

async fn serve(
    shared: &Shared,
    stream: TcpStream,
    sasl: Sasl,
    stop: &CancellationToken,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut socket = BufReader::new(Either::Left(stream));
    match next_operation(&mut socket, stop).await? {
        Some(Operation::Sasl) => Box::pin(serve_with_sasl(shared, socket, sasl, stop)).await,
        Some(_) if sasl.is_required() => {
            let message = format!(
                "This gateway requires SASL on its data port; set {} on the client",
                sasl::PROTECTION
            );
            Err(reject(&mut socket, Class::AccessControl.with(message)).await)
        }
        first => run_operations(shared, socket, first, stop).await,
    }
}

async fn serve_with_sasl(
    shared: &Shared,
    mut socket: Socket,
    sasl: Sasl,
    stop: &CancellationToken,
) -> io::Result<()> {
    let run = |mut socket| async move {
        let first = next_operation(&mut socket, stop).await?;
        run_operations(shared, socket, first, stop).await
    };
    let Some(layer) = sasl.handshake(&mut socket, shared.users.tokens.as_deref()).await? else {
        return run(socket).await;
    };
    let (outer, inner) = tokio::io::duplex(security_layer::PIPE_BYTES);
    // A failed relay closes the pipe, so that a write ends as on a broken connection and is not cancelled halfway.
    let (relayed, served) =
        tokio::join!(layer.relay(socket, outer), run(BufReader::new(Either::Right(inner))));
    match served {
        Err(error) if !is_disconnect(&error) => Err(error),
        _ => relayed,
    }
}

/// Whether the client has closed the connection. That is not a failure, because readers close their connection to seek.
fn is_disconnect(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe
    )
}

/// Reads the next operation. Returns `None` if the connection is closed or idle, or the gateway stops.
async fn next_operation(
    socket: &mut Socket,
    stop: &CancellationToken,
) -> io::Result<Option<Operation>> {
    let has_more = async {
        within(IDLE_TIMEOUT, socket.fill_buf()).await.is_ok_and(|bytes| !bytes.is_empty())
    };
    if stop.run_until_cancelled(has_more).await != Some(true) {
        return Ok(None);
    }
    within(IDLE_TIMEOUT, Operation::read(socket)).await.map(Some)
}

async fn run_operations(
    shared: &Shared,
    mut socket: Socket,
    mut next: Option<Operation>,
    stop: &CancellationToken,
) -> io::Result<()> {
    while let Some(operation) = next {
        match operation {
            Operation::Read(request) => Box::pin(read::block(shared, &mut socket, request)).await?,
            Operation::Checksum(request) => {
                Box::pin(read::checksum(shared, &mut socket, request)).await?
            }
            Operation::Sasl => {
                return Err(wire::invalid("a SASL handshake must begin its connection"));
            }
            Operation::Transfer(request) => write::transfer(shared, &mut socket, request).await?,
            Operation::Write(request) => {
                return Box::pin(write::block(shared, &mut socket, request)).await;
            }
        }
        next = next_operation(&mut socket, stop).await?;
    }
    Ok(())
}
