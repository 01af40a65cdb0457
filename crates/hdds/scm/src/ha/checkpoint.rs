//! Serves checkpoints of `scm.db` (`InterSCMGrpcService`).

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use anyhow::Context;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, TryStreamExt};
use hdds_proto::scm_log::inter_scm_protocol_service_server::{
    InterScmProtocolService, InterScmProtocolServiceServer,
};
use hdds_proto::scm_log::{CopyDbCheckpointRequestProto, CopyDbCheckpointResponseProto};
use ozone_daemon::archive::{Copy, Outgoing, PIECES_MAX};
use ozone_daemon::tasks;
use ozone_http::checkpoint::Source;
use ozone_transport::rustls::ServerConfig;
use ozone_transport::{Audience, Listener, connections, protect};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use crate::machine::Machine;
use crate::shared::Shared;

/// The gRPC service that streams a checkpoint of `scm.db` to another SCM.
pub struct Checkpoints {
    pub machine: Arc<Machine>,
    pub cluster_id: String,
}

type Parts = Pin<Box<dyn Stream<Item = Result<CopyDbCheckpointResponseProto, Status>> + Send>>;

#[tonic::async_trait]
impl InterScmProtocolService for Checkpoints {
    type downloadStream = Parts;

    async fn download(
        &self,
        _: Request<CopyDbCheckpointRequestProto>,
    ) -> Result<Response<Parts>, Status> {
        let machine = self.machine.clone();
        let copied = tasks::spawn_blocking(move || checkpoint(&machine));
        let copy = copied.await.map_err(anyhow::Error::from).flatten();
        let copy = copy.map_err(|error| {
            Status::internal(format!("failed to create a checkpoint of scm.db: {error:#}"))
        })?;
        let (pieces, rest) = mpsc::channel(PIECES_MAX);
        tasks::spawn_blocking(move || {
            let failed = pieces.clone();
            if let Err(error) = send(copy.path(), Outgoing::new(pieces)) {
                tracing::warn!(%error, "failed to send a checkpoint of scm.db");
                let _ = failed.blocking_send(Err(error));
            }
        });
        let cluster_id = self.cluster_id.clone();
        let parts = ReceiverStream::new(rest).scan(0_u64, move |read_offset, piece| {
            let part = piece.map(|data| {
                let offset = *read_offset;
                *read_offset += data.len() as u64;
                CopyDbCheckpointResponseProto {
                    cluster_id: cluster_id.clone(),
                    len: data.len() as u64,
                    eof: false,
                    data,
                    read_offset: offset,
                    checksum: None,
                }
            });
            std::future::ready(Some(part))
        });
        Ok(Response::new(Box::pin(parts.map_err(|error| Status::internal(error.to_string())))))
    }
}

fn checkpoint(machine: &Machine) -> anyhow::Result<Copy> {
    machine.flush()?;
    Copy::make(&machine.database(), |path| Ok(machine.store().checkpoint(path)?))
}

/// Serves checkpoints of `scm.db` over HTTP, for backups. The database holds no private key.
pub struct HttpCheckpoints {
    pub machine: Arc<Machine>,
    pub shared: Arc<Shared>,
}

impl Source for HttpCheckpoints {
    const NAME: &'static str = "scm";

    fn directory(&self) -> &Path {
        self.machine.directory()
    }

    fn check_leader(&self, _: bool) -> Result<(), String> {
        let leads = self.shared.read(|core| core.leader_term.is_some());
        leads.then_some(()).ok_or_else(|| "this SCM is not the leader".to_owned())
    }

    fn checkpoint(&self) -> anyhow::Result<Copy> {
        checkpoint(&self.machine)
    }
}

fn send(copy: &Path, mut archive: Outgoing) -> io::Result<()> {
    for entry in fs::read_dir(copy)? {
        let entry = entry?;
        let file = File::open(entry.path())?;
        archive.add(&entry.file_name().to_string_lossy(), file.metadata()?.len(), file)?;
    }
    archive.finish()
}

/// Binds the checkpoint port and returns the server, which runs until `stop`. A standalone SCM does
/// not need the port, and only warns if it is taken.
///
/// # Errors
/// The port is taken and this SCM has peers.
pub async fn serve(
    checkpoints: Checkpoints,
    (address, trusted): (SocketAddr, &Audience),
    tls: Option<Arc<ServerConfig>>,
    is_alone: bool,
    stop: CancellationToken,
) -> anyhow::Result<BoxFuture<'static, ()>> {
    let bound = TcpListener::bind(address).await.with_context(|| {
        format!("ozone.scm.grpc.port: cannot listen on {address}; set a free port")
    });
    let listener = match bound {
        Ok(listener) => Listener::new(listener, trusted.unless(tls.is_some()))?,
        Err(error) if is_alone => {
            tracing::warn!("{error:#}; until then no other SCM can bootstrap from this one");
            return Ok(Box::pin(std::future::ready(())));
        }
        Err(error) => return Err(error),
    };
    let served = ozone_transport::server()
        .add_service(InterScmProtocolServiceServer::new(checkpoints))
        .serve_with_incoming_shutdown(
            protect(Box::pin(connections(listener)), tls),
            stop.cancelled_owned(),
        );
    Ok(Box::pin(async move {
        if let Err(error) = served.await {
            tracing::error!(%error, "the inter-SCM gRPC server failed");
        }
    }))
}
