//! Uploads a replica to another datanode, or downloads one.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use container_store::{Container, ContainerStore, StoreError};
use futures_util::{Stream, StreamExt};
use hdds_client::{Datanodes, Node};
use hdds_proto::datanode::intra_datanode_protocol_service_client::IntraDatanodeProtocolServiceClient;
use hdds_proto::datanode::{CopyContainerRequestProto, SendContainerRequest};
use hdds_proto::hdds::DatanodeDetailsProto;
use hdds_types::ContainerId;
use ozone_daemon::archive::{self, PIECES_MAX, Pieces};
use ozone_daemon::pace::Pace;
use ozone_daemon::tasks;
use ozone_transport::{Channel, Dialer};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;

use super::service::WINDOW_BYTES;
use super::{CONNECT_TIMEOUT, Compression, MESSAGE_BYTES_MAX, PORT};

type Piece = io::Result<Bytes>;

/// The length with which Java Ozone requests a whole container.
const ALL: u64 = u64::MAX;
/// How long an upload may make no progress, as with a frozen disk at either end. SCM then chooses other datanodes.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The lowest rate at which a target imports an archive that it has received. A Java datanode unpacks it only then.
const IMPORT_BYTES_PER_SECOND_MIN: u64 = 10 << 20;

/// Exports a replica on a blocking thread and returns its archive as a stream of pieces. An error
/// is the last piece.
pub(super) fn pack(
    store: Arc<ContainerStore>,
    container: Arc<Container>,
    compression: Compression,
) -> mpsc::Receiver<Piece> {
    let (sender, pieces) = mpsc::channel(PIECES_MAX);
    tasks::spawn_blocking(move || {
        let out = archive::sender(sender.clone());
        let packed =
            compression.pack(out, |out| store.export(&container, out).map_err(Failed::from));
        if let Err(Failed(error)) = packed {
            // Send the error, so that the receiver does not treat a partial archive as complete.
            let _ = sender.blocking_send(Err(error));
        }
    });
    pieces
}

/// An export error, to be passed to the receiver of the archive.
struct Failed(io::Error);

impl From<io::Error> for Failed {
    fn from(error: io::Error) -> Self {
        Self(error)
    }
}

impl From<StoreError> for Failed {
    fn from(error: StoreError) -> Self {
        Self(io::Error::other(error.message))
    }
}

/// The other datanode of a transfer, and how to reach it.
#[derive(Clone, Copy)]
pub(super) struct Peer<'a> {
    pub datanode: &'a DatanodeDetailsProto,
    pub by_name: bool,
    pub dialer: &'a Dialer,
    pub probes: &'a Datanodes,
}

impl Peer<'_> {
    /// Fails if the peer stops responding before `work` is done. A whole transfer has no timeout, since it may be throttled.
    async fn unless_lost<T>(self, work: impl Future<Output = T>) -> io::Result<T> {
        let node = Node::from_wire(self.datanode).filter(|node| node.standalone_port.is_some());
        let Some(node) = node else { return Ok(work.await) };
        tokio::select! {
            biased;
            done = work => Ok(done),
            () = self.probes.until_lost(&node) => {
                let message = format!("timed out: datanode {} does not respond to probes", node.host);
                Err(io::Error::new(io::ErrorKind::TimedOut, message))
            }
        }
    }
}

async fn connect(
    Peer { datanode, by_name, dialer, .. }: Peer<'_>,
) -> anyhow::Result<IntraDatanodeProtocolServiceClient<Channel>> {
    let host = if by_name { &datanode.host_name } else { &datanode.ip_address };
    let port = datanode.ports.iter().find(|port| port.name == PORT).map(|port| port.value);
    let port = port.with_context(|| format!("datanode {host} has no replication port"))?;
    let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
    let endpoint = Endpoint::from_shared(format!("http://{host}:{port}"))?;
    let endpoint = endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(2 * WINDOW_BYTES);
    let channel = dialer
        .connect(&endpoint)
        .await
        .with_context(|| format!("failed to connect to {host}:{port}"))?;
    Ok(IntraDatanodeProtocolServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX))
}

/// Uploads a replica and waits for its import. Adds the bytes sent to `transferred`, also if it fails.
pub(super) async fn push(
    store: &Arc<ContainerStore>,
    id: ContainerId,
    target: Peer<'_>,
    compression: Compression,
    pace: Arc<Pace>,
    transferred: &mut u64,
) -> anyhow::Result<()> {
    let container = store.require(id)?;
    let size = store.check_export(&container)?.bytes;
    let mut client = target.unless_lost(connect(target)).await??;
    let mut pieces = pack(store.clone(), container, compression);
    let (sender, messages) = mpsc::channel(1);
    let answer = client.upload(ReceiverStream::new(messages));
    let send = async {
        let mut offset = 0;
        while let Some(piece) =
            timeout(STALL_TIMEOUT, pieces.recv()).await.context("timed out reading the replica")?
        {
            let data = piece.context(SuspectSource)?;
            let length = data.len() as u64;
            pace.take(data.len()).await;
            let message = SendContainerRequest {
                container_id: id.0.cast_signed(),
                offset,
                data,
                compression: Some(compression.to_wire()),
                size: (offset == 0).then_some(size.cast_signed()),
                ..SendContainerRequest::default()
            };
            let sent = timeout(STALL_TIMEOUT, sender.send(message)).await;
            if sent.context("timed out: the target datanode accepts no data")?.is_err() {
                // The target ended the call; its response has the reason.
                return std::future::pending().await;
            }
            offset += length;
            *transferred += length;
        }
        // Dropping the sender ends the call normally. After an error the call is aborted instead.
        drop(sender);
        anyhow::Ok(())
    };
    let (sent, answered) =
        (send, async { target.unless_lost(answer).await?.map_err(transfer_error) });
    tokio::pin!(sent, answered);
    tokio::select! {
        answered = &mut answered => {
            answered?;
            bail!("the target datanode closed the stream before the upload was complete");
        }
        sent = &mut sent => {
            sent?;
            let limit = STALL_TIMEOUT + Duration::from_secs(size / IMPORT_BYTES_PER_SECOND_MIN);
            timeout(limit, answered).await.context("timed out waiting for the import")??;
            Ok(())
        }
    }
}

/// The cause of a failed transfer lies with the replica that was sent.
#[derive(Debug, thiserror::Error)]
#[error("the source replica is corrupt or unreadable")]
pub(super) struct SuspectSource;

/// Converts a peer's gRPC status to an error. A Java datanode sends no reason.
fn transfer_error(status: tonic::Status) -> anyhow::Error {
    if status.code() == tonic::Code::DataLoss {
        return anyhow::anyhow!(status.message().to_owned()).context(SuspectSource);
    }
    match status.message() {
        "" => anyhow::anyhow!(
            "the peer datanode rejected the transfer ({}); see its log",
            status.code()
        ),
        message => anyhow::anyhow!("the peer datanode rejected the transfer: {message}"),
    }
}

/// Downloads and imports a replica. Adds the bytes received to `transferred`, also if it fails.
pub(super) async fn pull(
    store: &Arc<ContainerStore>,
    id: ContainerId,
    source: Peer<'_>,
    compression: Compression,
    reserve_bytes: u64,
    transferred: &mut u64,
) -> anyhow::Result<()> {
    let mut client = source.unless_lost(connect(source)).await??;
    let request = CopyContainerRequestProto {
        container_id: id.0.cast_signed(),
        read_offset: 0,
        len: Some(ALL),
        compression: Some(compression.to_wire()),
        ..CopyContainerRequestProto::default()
    };
    let parts = source.unless_lost(client.download(request)).await?.map_err(transfer_error)?;
    let parts = futures_util::stream::unfold(parts.into_inner(), |mut parts| async move {
        Some((source.unless_lost(parts.next()).await.transpose()?, parts))
    });
    let pieces = parts.map(|part| {
        let part = part?.map_err(|status| io::Error::other(transfer_error(status).to_string()))?;
        *transferred += part.data.len() as u64;
        Ok(part.data)
    });
    take_in(store, id, reserve_bytes, compression, pieces).await?;
    Ok(())
}

/// Decompresses and imports a replica's archive while it arrives.
pub(super) async fn take_in(
    store: &Arc<ContainerStore>,
    id: ContainerId,
    reserve_bytes: u64,
    compression: Compression,
    pieces: impl Stream<Item = Piece>,
) -> Result<(), StoreError> {
    let (sender, receiver) = mpsc::channel(PIECES_MAX);
    let store = store.clone();
    let importing = tasks::spawn_blocking(move || {
        let archive = compression.unpack(Pieces::new(receiver));
        let archive = archive
            .map_err(|error| StoreError::io("failed to read the container archive", &error))?;
        store.import(id, reserve_bytes, archive).map(drop)
    });
    let forward = async {
        tokio::pin!(pieces);
        while let Some(piece) = pieces.next().await {
            let is_end = piece.is_err();
            if sender.send(piece).await.is_err() || is_end {
                return;
            }
        }
        drop(sender);
    };
    tokio::pin!(importing);
    let imported = tokio::select! {
        imported = &mut importing => imported,
        () = forward => importing.await,
    };
    imported.unwrap_or_else(|error| {
        Err(StoreError::io("failed to import the replica", &io::Error::other(error)))
    })
}
