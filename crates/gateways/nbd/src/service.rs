//! The server without its ports: it serves the connections that it is given.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ozone_client::OzoneClient;
use ozone_daemon::audit::AuditLog;
use ozone_gateway::MemoryBudget;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::exports::Exports;
use crate::metrics::Metrics;
use crate::negotiation::{self, Duplex};
use crate::tls::Tls;
use crate::{settings, transmission};

/// How long a shutdown waits for requests in progress and for the flush of each disk.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(7);

/// Returns whether the client has closed its end of a connection, even if its last requests are still unread.
pub type HangupProbe = Box<dyn Fn() -> bool + Send + Sync>;

/// The tasks of a server.
#[derive(Clone, Default)]
pub(crate) struct Tasks {
    /// Cancelled when the tasks should finish.
    pub stop: CancellationToken,
    abort: CancellationToken,
    tracker: TaskTracker,
}

impl Tasks {
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tracker.spawn(self.abort.clone().run_until_cancelled_owned(Box::pin(task)));
    }

    async fn ended(&self) {
        self.tracker.close();
        self.tracker.wait().await;
    }
}

/// What all connections share.
pub struct Service {
    pub(crate) exports: Arc<Exports>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) budget: MemoryBudget,
    pub(crate) tls: Option<Tls>,
    pub(crate) tasks: Tasks,
}

impl Service {
    /// Starts a service without TLS and audit log, for simulations. It begins to recover the journals in the directory `journals`.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn plain(client: OzoneClient, journals: Option<PathBuf>) -> io::Result<Arc<Self>> {
        Self::start(client, journals, settings::MEMORY_BYTES, None, None)
    }

    pub(crate) fn start(
        client: OzoneClient,
        journals: Option<PathBuf>,
        memory_bytes: u64,
        tls: Option<Tls>,
        audit: Option<Arc<AuditLog>>,
    ) -> io::Result<Arc<Self>> {
        let (metrics, tasks) = (Arc::new(Metrics::default()), Tasks::default());
        let budget = MemoryBudget::new(memory_bytes, settings::MEMORY, Duration::ZERO);
        let counters = Arc::clone(&metrics.disks);
        let exports =
            Exports::new(client, audit, counters, journals, budget.clone(), tasks.clone());
        exports.recover_journals()?;
        Ok(Arc::new(Self { exports, metrics, budget, tls, tasks }))
    }

    /// Serves a connection in the background.
    pub fn serve(
        self: &Arc<Self>,
        stream: Box<dyn Duplex>,
        has_hung_up: HangupProbe,
        address: SocketAddr,
    ) {
        let this = Arc::clone(self);
        this.metrics.connections.add(1);
        self.tasks.spawn(async move {
            let served = async {
                let negotiated = Box::pin(negotiation::negotiate(&this, stream, address));
                match this.tasks.stop.run_until_cancelled(negotiated).await.transpose()?.flatten() {
                    Some(session) => transmission::serve(&this, session, has_hung_up).await,
                    None => Ok(()),
                }
            };
            let gone =
                [ErrorKind::UnexpectedEof, ErrorKind::ConnectionReset, ErrorKind::BrokenPipe];
            match served.await {
                Err(error) if !gone.contains(&error.kind()) => {
                    tracing::warn!(%address, %error, "an NBD connection failed")
                }
                _ => tracing::debug!(%address, "an NBD connection has ended"),
            }
            this.metrics.connections.sub(1);
        });
    }

    /// Answers the requests in progress, closes the connections, and flushes and closes every disk.
    pub async fn shutdown(&self) {
        self.tasks.stop.cancel();
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, self.tasks.ended()).await.is_err() {
            tracing::warn!(
                "timed out closing the disks; their journals keep the unflushed writes until the next start"
            );
        }
        self.abort().await;
    }

    /// Stops without another reply or flush, as the death of the process would.
    pub async fn abort(&self) {
        self.tasks.abort.cancel();
        self.tasks.ended().await;
        self.exports.abandon().await;
    }
}
