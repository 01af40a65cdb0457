//! Moves containers from full disks of this datanode to empty ones (`DiskBalancerService`).
//!
//! ```text
//!  operator ─► protocol.rs ─► Orders ─► diskBalancer.info
//!  every minute ─► choose.rs: fullest disk, emptiest disk, container ─► ContainerStore::relocate
//! ```
//! What a move leaves on the old disk stays for some minutes: clients may be reading it.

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

/// Name of its port among those of a datanode.
pub const PORT: &str = "CLIENT_RPC";

/// Its name in RPC headers.
pub(crate) const PROTOCOL_NAME: &str = "org.apache.hadoop.hdds.protocol.DiskBalancerProtocol";

/// What operators set; see `hdds.datanode.disk.balancer.*`.
#[derive(Clone, Debug)]
pub struct BalancerSettings {
    /// `enabled`, true: it can be started.
    pub is_on: bool,
    /// `info.dir`, else the metadata directory: what was ordered last.
    pub file: PathBuf,
    /// What holds until somebody orders something else.
    pub config: BalancerConfig,
    /// `service.interval`, 60 s.
    pub interval: Duration,
    /// `replica.deletion.delay`, 5 min.
    pub deletion_delay: Duration,
    /// That of `hdds.datanode.client.address`, else `hdds.datanode.client.port`, 19864: where operators call.
    pub port: u16,
    /// The port was set: another one is no good.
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

/// What it does, and has done since the start.
pub struct DiskBalancer {
    settings: BalancerSettings,
    config: Mutex<BalancerConfig>,
    /// Copies that moves left on their old disks, and when they may go.
    left: Mutex<Vec<(Instant, Arc<Container>)>>,
    moved: AtomicU64,
    failed: AtomicU64,
    bytes: AtomicU64,
}

impl DiskBalancer {
    /// Goes on as it was ordered last.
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

    /// Changes the orders, and notes them.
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
        let left = self.left.lock().iter().map(|(_, old)| old.clone()).collect::<Vec<_>>();
        Disks::of(store, &left)
    }

    fn runs(&self) -> bool {
        self.config.lock().status == Status::Running
    }

    /// Adds its figures to a page of metrics.
    pub fn collect(&self, records: &mut Records) {
        let mut record = records.record("DiskBalancerServiceMetrics");
        record.counter("SuccessCount", self.moved.load(Ordering::Relaxed));
        record.counter("FailureCount", self.failed.load(Ordering::Relaxed));
        record.counter("SuccessBytes", self.bytes.load(Ordering::Relaxed));
    }
}
