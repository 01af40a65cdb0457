//! The data port: HDFS's data transfer protocol, version 28. A connection carries operations one after the other.

mod read;
mod wire;
mod write;

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use self::wire::Operation;
pub use self::wire::decode_anything;
use crate::exception::{Class, Exception};
use crate::gateway::Shared;
use crate::proto::{OperationReply, SaslReply};

/// After a failed `accept`, such as for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Clients reuse a connection for 3 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a peer may stall inside an operation (`dfs.datanode.socket.write.timeout`). Idle writers send heartbeats.
const STALL_TIMEOUT: Duration = Duration::from_mins(8);
const SASL_ERROR: i32 = 2;
const NO_SASL: &str = "The Ozonide HDFS gateway does not support SASL on its data port; unset dfs.data.transfer.protection on the client";

type Socket = BufReader<TcpStream>;

async fn within<T>(limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(limit, work).await.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
}

/// Tells the client why its operation failed, and returns that to end the connection.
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
    listener: TcpListener,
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
            // Readers close their connection to seek.
            let gone =
                [ErrorKind::UnexpectedEof, ErrorKind::ConnectionReset, ErrorKind::BrokenPipe];
            if let Err(error) = serve(&shared, stream, &stop).await
                && !gone.contains(&error.kind())
            {
                shared.failed_transfers.inc();
                tracing::warn!(%client, %error, "an HDFS data transfer failed");
            }
            drop(slot);
        });
    }
}

async fn serve(shared: &Shared, stream: TcpStream, stop: &CancellationToken) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut socket = BufReader::new(stream);
    loop {
        let has_more = async {
            within(IDLE_TIMEOUT, socket.fill_buf()).await.is_ok_and(|bytes| !bytes.is_empty())
        };
        if stop.run_until_cancelled(has_more).await != Some(true) {
            return Ok(());
        }
        match within(IDLE_TIMEOUT, Operation::read(&mut socket)).await? {
            Operation::Read(request) => Box::pin(read::block(shared, &mut socket, request)).await?,
            Operation::Checksum(request) => {
                Box::pin(read::checksum(shared, &mut socket, request)).await?
            }
            Operation::Sasl => {
                let reply = SaslReply { status: SASL_ERROR, message: NO_SASL.to_owned() };
                wire::send(&mut socket, &reply).await?;
                return Err(io::Error::other(NO_SASL));
            }
            Operation::Write(request) => {
                return Box::pin(write::block(shared, &mut socket, request)).await;
            }
        }
    }
}
