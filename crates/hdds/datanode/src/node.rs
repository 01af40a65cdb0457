//! What one datanode process holds. `start` starts its services.

mod start;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};

use anyhow::Context;
use container_store::OpenDatabase;
use hadoop_rpc::server::Protocol;
use ozone_daemon::audit::AuditLog;
use ozone_daemon::now_ms;
use ozone_db::Store;
use ozone_db_rocks::{RocksSettings, RocksStore};
use ozone_reconfig::Interval;
use ozone_transport::{Addressee, Dialer, Listener};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::disk_balancer::DiskBalancer;
use crate::heartbeat::claims::IdClaim;
use crate::heartbeat::{Commands, Leadership, OmServices, Outbox};
use crate::identity::Identity;
use crate::metrics::HeartbeatMetrics;
use crate::replication::ReplicationSupervisor;
use crate::scanner::ScannerMetrics;
use crate::security::Security;
pub use crate::services::Services;
use crate::settings::DatanodeSettings;

/// Where SCM sees this node in the topology.
#[derive(Clone, Default, Debug)]
pub struct Network {
    /// The datanode's name in the topology, usually its UUID.
    pub name: Option<String>,
    /// The datanode's network location, that is, its rack.
    pub location: Option<String>,
}

/// The state that all parts of one datanode share.
pub struct Node {
    /// The configuration that was read at startup.
    pub settings: Arc<DatanodeSettings>,
    /// The datanode's UUID, addresses and operational state, as in `datanode.id`.
    pub identity: Mutex<Identity>,
    /// Whether this process may use the UUID.
    pub(crate) claim: IdClaim,
    /// The topology position that SCM assigned at registration.
    pub network: Mutex<Network>,
    /// The listening address of the gRPC container service (port 9859).
    pub address: SocketAddr,
    /// Heartbeat metrics, summed over all SCMs and Recon.
    pub heartbeats: HeartbeatMetrics,
    /// The pipelines for which a disk completes no writes.
    pub(crate) stalls: crate::stalled_disks::Stalls,
    pub(crate) failed_logs: crate::failed_logs::FailedLogs,
    /// Ports of HTTP and HTTPS, when they are open.
    pub http_ports: [Option<u16>; 2],
    /// The reports and actions queued for the next heartbeats.
    pub outbox: Arc<Outbox>,
    /// The queue of commands received from SCM.
    pub commands: Commands,
    /// Runs SCM's replication and reconstruction commands.
    pub replication: ReplicationSupervisor,
    /// Metrics of container scans and reconciliations.
    pub scanner: ScannerMetrics,
    /// Moves containers between volumes to even out their utilization.
    pub disk_balancer: DiskBalancer,
    /// Blocks that one run of the block deleting service removes at most.
    pub(crate) block_deleting_limit: AtomicUsize,
    /// The pause between two runs of the block deleting service.
    pub(crate) block_deleting_interval: Interval,
    /// Serves `ReconfigureProtocol`.
    pub(crate) reconfig: OnceLock<Arc<dyn Protocol>>,
    /// The highest known SCM term, used to drop commands of a previous leader.
    pub leadership: Leadership,
    pub(crate) om_services: OmServices,
    /// Start of the process, in milliseconds since 1970.
    pub started_ms: i64,
    /// The audit log, if it is enabled.
    pub audit: Option<Arc<AuditLog>>,
    /// The certificate and token keys; `None` in an insecure cluster.
    pub security: Option<Arc<Security>>,
    /// Cancelled at shutdown, which stops all tasks of the datanode.
    pub stop: CancellationToken,
    /// The tasks that must finish before the volumes are closed.
    pub tasks: TaskTracker,
    /// Directories that were volumes, and were empty when the disks were last opened.
    pub(crate) absent_volumes: Mutex<Vec<PathBuf>>,
    /// Remembers which other datanodes are silent.
    peers: OnceLock<hdds_client::Datanodes>,
    listener: Mutex<Option<Listener>>,
    services: OnceLock<Arc<Services>>,
    starting: tokio::sync::Mutex<()>,
    open_database: OpenDatabase,
}

impl Node {
    /// A node whose listener is open but not served yet.
    pub fn new(
        settings: DatanodeSettings,
        identity: Identity,
        listener: Listener,
        http_ports: [Option<u16>; 2],
        outbox: Arc<Outbox>,
        commands: Commands,
        open_database: OpenDatabase,
        audit: Option<Arc<AuditLog>>,
        security: Option<Arc<Security>>,
    ) -> anyhow::Result<Self> {
        Ok(Self {
            replication: ReplicationSupervisor::new(settings.replication.clone()),
            scanner: ScannerMetrics::default(),
            disk_balancer: DiskBalancer::new(settings.disk_balancer.clone()),
            block_deleting_limit: AtomicUsize::new(settings.store.deletions_per_round_max),
            block_deleting_interval: Interval::new(settings.block_deleting_interval),
            reconfig: OnceLock::new(),
            peers: OnceLock::new(),
            om_services: OmServices::new(&settings.metadata),
            settings: Arc::new(settings),
            identity: Mutex::new(identity),
            claim: IdClaim::default(),
            network: Mutex::default(),
            address: listener
                .local_addr()
                .context("failed to get the port of the container service")?,
            heartbeats: HeartbeatMetrics::default(),
            stalls: Default::default(),
            failed_logs: Default::default(),
            http_ports,
            outbox,
            commands,
            leadership: Leadership::default(),
            started_ms: now_ms().cast_signed(),
            audit,
            security,
            stop: CancellationToken::new(),
            tasks: TaskTracker::new(),
            absent_volumes: Mutex::default(),
            listener: Mutex::new(Some(listener)),
            services: OnceLock::new(),
            starting: tokio::sync::Mutex::new(()),
            open_database,
        })
    }

    /// The services, once they run.
    pub fn services(&self) -> Option<Arc<Services>> {
        self.services.get().cloned()
    }

    /// Returns the dialer for connections to other datanodes, with TLS and the cluster id where
    /// available.
    ///
    /// # Errors
    /// The TLS configuration cannot be built.
    pub fn dialer(&self) -> anyhow::Result<Dialer> {
        let dialer = self.security.as_ref().map(|security| security.dialer()).transpose()?;
        let cluster = self.services.get().map(|services| Addressee::cluster(&services.cluster_id));
        Ok(cluster.into_iter().fold(dialer.unwrap_or_default(), Dialer::to))
    }

    /// Connections to other datanodes for one task, which fail early if a datanode is silent.
    pub(crate) fn peers(&self) -> anyhow::Result<hdds_client::Datanodes> {
        let dialer = self.dialer()?;
        let new = || hdds_client::Datanodes::dialled_by(self.settings.peers.clone(), dialer);
        Ok(self.peers.get_or_init(new).for_task())
    }

    /// Where `datanode.id` lives.
    pub fn id_path(&self) -> PathBuf {
        self.settings.id_dir.join("datanode.id")
    }

    /// Adopts the host name, IP address and topology position from SCM's registration response.
    pub fn adopt(&self, host_name: Option<String>, ip: Option<String>, network: Network) {
        let known = |text: Option<String>| text.filter(|text| !text.is_empty());
        let mut identity = self.identity.lock();
        if let Some(name) = known(host_name) {
            identity.host_name = name;
        }
        if let Some(ip) = known(ip) {
            identity.ip_address = ip;
        }
        drop(identity);
        *self.network.lock() = network;
    }
}

/// Opens block tables with RocksDB.
pub fn rocks(cache_bytes: u64) -> OpenDatabase {
    Arc::new(move |path, tables| {
        let settings = RocksSettings {
            block_cache_bytes: usize::try_from(cache_bytes).unwrap_or(usize::MAX),
            often_absent: &[container_store::tables::BLOCK_DATA],
            // The last free space of a volume is needed to delete blocks.
            preallocates: tables == container_store::tables::WITNESS,
            // Small tables rarely fill their memtables, and would keep the logs of the block table.
            wal_bytes_max: 32 << 20,
            ..RocksSettings::default()
        };
        RocksStore::open(path, tables, &settings).map(|store| Arc::new(store) as Arc<dyn Store>)
    })
}
