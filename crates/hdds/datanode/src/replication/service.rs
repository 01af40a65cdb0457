//! The gRPC service on port 9886 through which datanodes upload and download replicas
//! (`IntraDatanodeProtocolService`).

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use container_store::{ContainerStore, is_corruption};
use futures_util::{Stream, StreamExt, stream};
use hdds_proto::datanode::intra_datanode_protocol_service_server::{
    IntraDatanodeProtocolService, IntraDatanodeProtocolServiceServer,
};
use hdds_proto::datanode::{
    CopyContainerRequestProto, CopyContainerResponseProto, SendContainerRequest,
    SendContainerResponse,
};
use hdds_types::ContainerId;
use ozone_daemon::pace::Pace;
use ozone_transport::rustls::ServerConfig;
use ozone_transport::{Addressee, Listener, connections, protect};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::service::interceptor::InterceptedService;
use tonic::{Code, Request, Response, Status, Streaming};

use super::transfer::{pack, take_in};
use super::{Compression, MESSAGE_BYTES_MAX, ReplicationSupervisor};

/// Maximum concurrent transfers on one connection.
const CALLS_PER_CONNECTION_MAX: u32 = 64;
/// The HTTP/2 flow control window of one transfer, in bytes.
pub(super) const WINDOW_BYTES: u32 = 8 << 20;
/// The interval and timeout of pings. An import from a silent sender would block the container's import from another.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// Serves other datanodes until `stop`.
pub fn serve(
    listener: Listener,
    tls: Option<Arc<ServerConfig>>,
    cluster: Addressee,
    store: Arc<ContainerStore>,
    supervisor: &ReplicationSupervisor,
    container_bytes: u64,
    stop: CancellationToken,
) -> impl Future<Output = ()> + Send + use<> {
    let pace = supervisor.pace();
    let service = Service { store, pace, container_bytes };
    let service = IntraDatanodeProtocolServiceServer::new(service)
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    let served = ozone_transport::server()
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(2 * WINDOW_BYTES)
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE))
        .max_concurrent_streams(CALLS_PER_CONNECTION_MAX)
        .add_service(InterceptedService::new(service, cluster))
        .serve_with_incoming_shutdown(
            protect(Box::pin(connections(listener)), tls),
            stop.cancelled_owned(),
        );
    async move {
        if let Err(error) = served.await {
            tracing::error!(%error, "the replication server failed");
        }
    }
}

struct Service {
    store: Arc<ContainerStore>,
    pace: Arc<Pace>,
    /// The bytes reserved for an upload whose sender does not state its size.
    container_bytes: u64,
}

type Parts = Pin<Box<dyn Stream<Item = Result<CopyContainerResponseProto, Status>> + Send>>;

#[tonic::async_trait]
impl IntraDatanodeProtocolService for Service {
    type downloadStream = Parts;

    async fn download(
        &self,
        request: Request<CopyContainerRequestProto>,
    ) -> Result<Response<Parts>, Status> {
        let request = request.into_inner();
        let id = ContainerId(request.container_id.cast_unsigned());
        let compression = known(request.compression)?;
        let container = self.store.require(id).map_err(|e| Status::unknown(e.message))?;
        self.store.check_export(&container).map_err(|e| Status::unknown(e.message))?;
        tracing::info!(container = %id, "serving a container download");
        let pieces = ReceiverStream::new(pack(self.store.clone(), container, compression));
        let (mut offset, pace) = (0, self.pace.clone());
        let parts = pieces.map(move |piece| {
            let data = piece.map_err(|error: io::Error| Status::unknown(error.to_string()))?;
            let part = CopyContainerResponseProto {
                container_id: request.container_id,
                read_offset: offset,
                len: data.len() as u64,
                eof: false,
                data,
                checksum: None,
            };
            offset += part.len;
            Ok(part)
        });
        let paced = with_end(parts).then(move |part| {
            let pace = pace.clone();
            async move {
                if let Ok(part) = &part {
                    pace.take(part.data.len()).await;
                }
                part
            }
        });
        Ok(Response::new(Box::pin(paced)))
    }

    async fn upload(
        &self,
        request: Request<Streaming<SendContainerRequest>>,
    ) -> Result<Response<SendContainerResponse>, Status> {
        let mut messages = request.into_inner();
        let first = messages.message().await?;
        let first = first.ok_or_else(|| Status::invalid_argument("the request stream is empty"))?;
        let (number, compression) = (first.container_id, known(first.compression)?);
        let size = first.size.and_then(|size| u64::try_from(size).ok());
        let (id, reserve_bytes) =
            (ContainerId(number.cast_unsigned()), size.unwrap_or(self.container_bytes));
        if number <= 0 {
            return Err(Status::invalid_argument("the container id must be positive"));
        }
        let mut expected = 0;
        let pieces = stream::iter([Ok(first)]).chain(messages).map(move |message| {
            let message = message.map_err(|status| io::Error::other(status.to_string()))?;
            if message.container_id != number || message.offset != expected {
                let text = format!(
                    "received container {} at offset {}, expected container {number} at offset {expected}",
                    message.container_id, message.offset
                );
                return Err(io::Error::new(io::ErrorKind::InvalidData, text));
            }
            expected += message.data.len() as u64;
            Ok(message.data)
        });
        match take_in(&self.store, id, reserve_bytes, compression, pieces).await {
            Ok(()) => Ok(Response::new(SendContainerResponse {})),
            Err(error) => {
                tracing::warn!(container = %id, %error, "failed to import a replica");
                let code = if is_corruption(&error) { Code::DataLoss } else { Code::Unknown };
                Err(Status::new(code, error.message))
            }
        }
    }
}

fn known(compression: Option<i32>) -> Result<Compression, Status> {
    let known = Compression::from_wire(compression);
    known.ok_or_else(|| Status::invalid_argument("unsupported compression codec"))
}

/// Sets `eof` on the last message of a download.
fn with_end(
    parts: impl Stream<Item = Result<CopyContainerResponseProto, Status>> + Send,
) -> impl Stream<Item = Result<CopyContainerResponseProto, Status>> + Send {
    let parts = Box::pin(parts.peekable());
    stream::unfold(parts, |mut parts| async move {
        let mut part = parts.next().await?;
        if let Ok(part) = &mut part {
            part.eof = parts.as_mut().peek().await.is_none();
        }
        Some((part, parts))
    })
}
