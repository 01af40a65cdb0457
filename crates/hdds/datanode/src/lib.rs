//! The datanode server: stores containers, replicates them in pipelines and reports to SCM.
//!
//! ```text
//!  9858 Ratis clients ─► multiraft ─► pipeline::ContainerStateMachine ─┐
//!  9859 gRPC ─► grpc ─► dispatch::Dispatcher ──────────────────────────┴─► container-store ─► disks
//!  9861 of every SCM ◄─ heartbeat::Endpoint ◄─ Outbox (changes, actions, command results)
//!                              └─► heartbeat::Executor ─► pipelines, containers, deletions
//! ```
//! Invariants: no request is served before an SCM has supplied the cluster id; the async runtime
//! never waits for a disk; reports for SCM are in the outbox before the client gets its response.
//! Start reading at [`Datanode`], then [`node::Node`] and [`dispatch`].

mod address;
mod authorization;
mod background;
mod diagnosis;
pub mod disk_balancer;
pub mod dispatch;
mod failed_logs;
mod grpc;
pub mod heartbeat;
mod http;
pub mod identity;
mod known_volumes;
pub mod layout;
mod local;
mod metrics;
pub mod node;
pub mod pipeline;
mod raft_logs;
mod readiness;
mod reconfig;
pub mod replication;
pub mod scanner;
mod security;
mod services;
pub mod settings;
mod stalled_disks;
mod throttle;
pub mod unpack;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use container_store::OpenDatabase;
use futures_util::future::BoxFuture;
use hadoop_rpc::sasl::ClientSecurity;
use hdds_client::scm::ScmDatanodeClient;
use hdds_client::security::{SecuritySettings, Service as Daemon};
use ozone_config::Configuration;
use ozone_daemon::audit::AuditLog;
use ozone_daemon::tasks;
use ozone_http::{HttpServer, Ports};
use ozone_transport::Listener;
use tokio::net::{TcpListener, lookup_host};

pub use container_store::disk::release_memory_with;
use heartbeat::endpoint::Endpoint;
use heartbeat::{Commands, Outbox};
use identity::Identity;
pub use local::Local;
use node::Node;
use security::{Audiences, Security};
use settings::DatanodeSettings;

/// The user name that the datanode sends in RPCs to SCM.
const USER: &str = "hdds";
/// How long a shutdown waits for requests in progress.
const STOP_TIMEOUT: Duration = Duration::from_secs(4);

/// A running datanode.
pub struct Datanode {
    node: Arc<Node>,
    http: HttpServer,
}

impl Datanode {
    /// Starts a datanode: opens port 9859 and begins to contact SCM. Volumes and pipelines are
    /// opened in the background once an SCM has supplied the cluster id.
    ///
    /// # Errors
    /// A setting is invalid, the port is in use, or `datanode.id` is corrupt.
    pub fn start(conf: &Configuration) -> BoxFuture<'_, anyhow::Result<Self>> {
        // Boxed: compiled here once, and not again in every crate that awaits it.
        Box::pin(Self::configured(conf))
    }

    async fn configured(conf: &Configuration) -> anyhow::Result<Self> {
        let settings = DatanodeSettings::load(conf)?;
        let conf = &SecuritySettings::logged_in(conf, Daemon::Datanode, &settings.host_name)?;
        let open_database = node::rocks(settings.database_cache_bytes);
        Self::open(settings, open_database, conf).await
    }

    /// As [`Self::start`], with another engine for the block tables.
    ///
    /// # Errors
    /// See [`Self::start`].
    pub async fn start_with(
        settings: DatanodeSettings,
        open_database: OpenDatabase,
    ) -> anyhow::Result<Self> {
        Self::open(settings, open_database, &Configuration::default()).await
    }

    async fn open(
        settings: DatanodeSettings,
        open_database: OpenDatabase,
        conf: &Configuration,
    ) -> anyhow::Result<Self> {
        let ip = own_address(&settings.host_name).await;
        let (path, host_name) = (settings.id_dir.join("datanode.id"), settings.host_name.clone());
        let disks = settings.disks();
        let identity =
            tasks::spawn_blocking(move || Identity::load_or_create(&path, &host_name, &ip, &disks));
        let identity = identity.await??;
        let address = SocketAddr::from((settings.bind_address, settings.ports.standalone));
        let listener = TcpListener::bind(address).await.with_context(|| {
            format!("cannot listen on {address} (hdds.container.ipc.port); is the port in use?")
        })?;
        let security = Security::read(conf, &settings)?;
        // The other ports open once SCM has responded, where a failure would only be retried.
        let audiences = Audiences::new(&settings, security.as_deref());
        audiences.daemons.check(address)?;
        let listener = Listener::new(listener, audiences.clients)?;
        let http = Ports::open(&settings.http).await?.for_peers()?;
        let http_ports = [http.plain_address(), http.secure_address()];
        let login = security.as_ref().and_then(|security| security.login.as_ref());
        let clients = clients(&settings, login);
        let outbox = Arc::new(Outbox::new(clients.len()));
        let (commands, executor) = Commands::new(settings.commands_max);
        let http_ports = http_ports.map(|address| Some(address?.port()));
        let audit = AuditLog::open(conf, "dn", "DNAudit", &settings.host_name)?;
        let node = Node::new(
            settings,
            identity,
            listener,
            http_ports,
            outbox,
            commands,
            open_database,
            audit,
            security,
        )?;
        let node = Arc::new(node);
        let reconfig = ozone_reconfig::Server::new(reconfig::Handler::new(&node, conf), conf);
        let _ = node.reconfig.set(Arc::new(reconfig));
        if let Some(security) = &node.security {
            security.run(&node);
        }
        tasks::spawn_tracked(&node.tasks, executor.run(node.clone(), node.stop.clone()));
        let scms = clients.iter().filter(|(.., passive)| !passive).map(|(scm, ..)| scm.clone());
        let claims = heartbeat::claims::run(node.clone(), scms.collect());
        tasks::spawn_tracked(&node.tasks, node.stop.clone().run_until_cancelled_owned(claims));
        for ((client, interval, passive), mailbox) in
            clients.into_iter().zip(node.outbox.mailboxes())
        {
            let endpoint = Endpoint::new(node.clone(), client, mailbox.clone(), interval, passive);
            tasks::spawn_tracked(&node.tasks, endpoint.run(node.stop.clone()));
        }
        tracing::info!(datanode = %node.identity.lock().id, address = %node.address, "datanode started");
        let http = http::serve(http, &node, conf);
        Ok(Self { node, http })
    }

    /// Address of the container service (9859).
    pub fn rpc_address(&self) -> SocketAddr {
        self.node.address
    }

    /// HTTP port (9882); `None` when it is switched off.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.http.address()
    }

    /// Returns the datanode's internal state, for tests and diagnosis.
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// Shuts down: finishes requests in progress, takes a Raft snapshot of each pipeline and
    /// flushes the volumes.
    ///
    /// # Errors
    /// I/O failed, all volumes had failed, or SCM had rejected the serving datanode as a duplicate.
    pub fn shutdown(self) -> BoxFuture<'static, anyhow::Result<()>> {
        Box::pin(self.close())
    }

    async fn close(self) -> anyhow::Result<()> {
        self.node.stop.cancel();
        let mut has_disk = true;
        if let Some(services) = self.node.services() {
            has_disk = !services.store.volumes().iter().all(|volume| volume.is_failed());
            services.store.hurry();
        }
        self.http.shutdown().await;
        self.node.tasks.close();
        if tokio::time::timeout(STOP_TIMEOUT, self.node.tasks.wait()).await.is_err() {
            tracing::warn!("timed out waiting for requests in progress; shutting down");
            if self.node.services().is_none() {
                // Opening large volumes takes minutes, and nothing has been served yet.
                tasks::spawn(self.node.close_services());
                return Ok(());
            }
        }
        let closed = self.node.clone().close_services().await;
        anyhow::ensure!(has_disk, background::NO_DISK_LEFT);
        let was_ousted = self.node.claim.is_duplicate() && self.node.services().is_some();
        match self.node.claim.rejection().filter(|_| was_ousted) {
            Some(reason) => closed.and(Err(anyhow::anyhow!(reason))),
            None => closed,
        }
    }
}

type Client = (ScmDatanodeClient, Duration, bool);

/// Creates a heartbeat client for each SCM, and one for Recon if it is configured.
fn clients(settings: &DatanodeSettings, login: Option<&ClientSecurity>) -> Vec<Client> {
    let scm = settings.scms.iter().map(|address| {
        let client = ScmDatanodeClient::new(address.clone(), &settings.scm_client, USER);
        (client.logged_in(login), settings.heartbeat_interval, false)
    });
    let recon = settings.recon.iter().map(|address| {
        let client = ScmDatanodeClient::recon(address.clone(), &settings.scm_client, USER);
        (client.logged_in(login), settings.recon_interval, true)
    });
    scm.chain(recon).collect()
}

/// Resolves this datanode's host name to an IPv4 address, or falls back to loopback. SCM corrects
/// it at registration.
async fn own_address(host_name: &str) -> String {
    let found = lookup_host((host_name, 0)).await.ok();
    let address = found.and_then(|mut found| found.find(SocketAddr::is_ipv4));
    address.map_or_else(|| "127.0.0.1".to_owned(), |address| address.ip().to_string())
}
