//! The disk balancer, which moves containers from fuller to emptier volumes of this datanode
//! (`DiskBalancerService`).
//!
//! ```text
//!  operator ─► protocol.rs ─► BalancerConfig ─► diskBalancer.info
//!  every minute ─► choose.rs: fullest volume, emptiest volume, container ─► ContainerStore::relocate
//! ```
//! The source replica of a move is kept for some minutes, because clients may still be reading it.

mod choose;
mod config;
mod protocol;
mod service;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use container_store::{Container, ContainerStore};
use hdds_client::addresses::HostPort;
use hdds_client::disk_balancer;
use hdds_proto::hdds::DiskBalancerRunningStatus as Status;
use ozone_config::{Configuration, Unit};
use ozone_metrics::Records;
use parking_lot::Mutex;

use choose::Disks;
pub use config::BalancerConfig;
pub(crate) use service::check_port;
pub use service::start;

/// The name of the client RPC port in the datanode's details.
pub const PORT: &str = "CLIENT_RPC";

/// The name of the disk balancer protocol in RPC headers.
pub(crate) const PROTOCOL_NAME: &str = "org.apache.hadoop.hdds.protocol.DiskBalancerProtocol";

/// The disk balancer's startup settings, from `hdds.datanode.disk.balancer.*`.
#[derive(Clone, Debug)]
pub struct BalancerSettings {
    /// `enabled`, true: whether the disk balancer can be started.
    pub is_on: bool,
    /// The file that persists the current configuration. It is in `info.dir`, or else in the
    /// metadata directory.
    pub file: PathBuf,
    /// The configuration that applies until an operator changes it.
    pub config: BalancerConfig,
    /// `service.interval`, 60 s: the time between balancing rounds.
    pub interval: Duration,
    /// `replica.deletion.delay`, 5 min: how long the source replica of a move is kept for readers.
    pub deletion_delay: Duration,
    /// The RPC port for operators: from `hdds.datanode.client.address`, else
    /// `hdds.datanode.client.port`, 19864.
    pub port: u16,
    /// Whether the port was configured explicitly, which forbids falling back to a free port.
    pub insists_on_port: bool,
}

impl BalancerSettings {
    /// Reads the keys named above.
    ///
    /// # Errors
    /// A value is malformed.
    pub fn load(conf: &Configuration, metadata: &std::path::Path) -> anyhow::Result<Self> {
        const CLIENT_PORT: &str = "hdds.datanode.client.port";
        const ADDRESS: &str = "hdds.datanode.client.address";
        let time = |key, default| conf.duration(key, default, Unit::Milliseconds);
        let dir =
            conf.get("hdds.datanode.disk.balancer.info.dir")?.filter(|dir| !dir.trim().is_empty());
        let dir = dir.map_or_else(|| metadata.to_owned(), |dir| PathBuf::from(dir.trim()));
        let port = conf.integer(CLIENT_PORT, disk_balancer::PORT)?;
        let address = conf.get(ADDRESS)?.filter(|address| !address.trim().is_empty());
        let address = address.map(|text| {
            HostPort::parse(text.trim(), port)
                .ok_or_else(|| conf.malformed(ADDRESS, &text, "host:port"))
        });
        let address = address.transpose()?;
        let is_random = conf.boolean("hdds.container.ipc.random.port", false)?;
        Ok(Self {
            is_on: conf.boolean("hdds.datanode.disk.balancer.enabled", true)?,
            file: dir.join("diskBalancer.info"),
            config: BalancerConfig::read(conf)?,
            interval: time(
                "hdds.datanode.disk.balancer.service.interval",
                Duration::from_secs(60),
            )?,
            deletion_delay: time(
                "hdds.datanode.disk.balancer.replica.deletion.delay",
                Duration::from_secs(300),
            )?,
            port: match address {
                _ if is_random => 0,
                Some(address) => address.port,
                None => port,
            },
            insists_on_port: conf.is_set(CLIENT_PORT) || conf.is_set(ADDRESS),
        })
    }
}

/// The source replica of a finished move, which stays for its readers until a time.
struct Leftover {
    until: Instant,
    source: Arc<Container>,
    moved: Arc<Container>,
}

/// The disk balancer's current configuration, and its statistics since startup.
pub struct DiskBalancer {
    settings: BalancerSettings,
    config: Mutex<BalancerConfig>,
    left: Mutex<Vec<Leftover>>,
    moved: AtomicU64,
    failed: AtomicU64,
    bytes: AtomicU64,
}

impl DiskBalancer {
    /// Creates the disk balancer with its last saved configuration. It is stopped if that cannot be
    /// read.
    pub fn new(settings: BalancerSettings) -> Self {
        let config = match BalancerConfig::load(&settings.file) {
            Ok(config) => config.unwrap_or_else(|| settings.config.clone()),
            Err(error) => {
                tracing::warn!(path = %settings.file.display(), "failed to read the disk balancer configuration; the disk balancer is stopped: {error:#}");
                BalancerConfig { status: Status::Stopped, ..settings.config.clone() }
            }
        };
        Self {
            config: Mutex::new(config),
            settings,
            left: Mutex::default(),
            moved: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
        }
    }

    /// Applies `change` to the configuration and saves the result.
    fn update_config(
        &self,
        change: impl FnOnce(&mut BalancerConfig) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut config = self.config.lock();
        let mut changed = config.clone();
        change(&mut changed)?;
        if changed != *config {
            changed.save(&self.settings.file)?;
            *config = changed;
        }
        Ok(())
    }

    fn set_status(&self, status: Status) {
        let set = self.update_config(|config| {
            config.status = status;
            Ok(())
        });
        if let Err(error) = set {
            tracing::warn!("failed to save the disk balancer configuration: {error:#}");
        }
    }

    fn disks(&self, store: &ContainerStore) -> Disks {
        let left = self.left.lock().iter().map(|it| it.source.clone()).collect::<Vec<_>>();
        Disks::of(store, &left)
    }

    fn runs(&self) -> bool {
        self.config.lock().status == Status::Running
    }

    /// Adds the counts of moves and moved bytes to the metrics.
    pub fn collect(&self, records: &mut Records) {
        let mut record = records.record("DiskBalancerServiceMetrics");
        record.counter("SuccessCount", self.moved.load(Ordering::Relaxed));
        record.counter("FailureCount", self.failed.load(Ordering::Relaxed));
        record.counter("SuccessBytes", self.bytes.load(Ordering::Relaxed));
    }
}
