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

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;
use container_store::Container;
use hadoop_rpc::server::{Protocol, RpcServer, ServerSettings};
use hdds_client::addresses::HostPort;
use hdds_client::disk_balancer;
use hdds_proto::hdds::DiskBalancerRunningStatus as Status;
use hdds_types::OperationalState;
use ozone_config::{Configuration, Unit};
use ozone_metrics::Records;
use parking_lot::Mutex;

use crate::background::every;
pub(crate) use protocol::NAME as PROTOCOL_NAME;

use crate::node::{Node, Services};
use crate::pace::Pace;
use choose::{Disks, Move};
pub use config::BalancerConfig;

/// Name of its port among those of a datanode.
pub const PORT: &str = "CLIENT_RPC";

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

    fn disks(&self, services: &Services) -> Disks {
        let left = self.left.lock().iter().map(|(_, old)| old.clone()).collect::<Vec<_>>();
        Disks::of(&services.store, &left)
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

/// Opens the client RPC port and starts the disk balancer, unless it is disabled. Datanodes that share a host without a
/// configured port get a random one.
///
/// # Errors
/// The port is taken.
pub async fn start(node: &Arc<Node>, services: &Arc<Services>) -> anyhow::Result<RpcServer> {
    let settings = &node.disk_balancer.settings;
    let on = |port| SocketAddr::from((node.settings.bind_address, port));
    let security = node.security.as_ref().and_then(|security| security.server_security.clone());
    let limits = ServerSettings { io_threads: 1, security, ..ServerSettings::default() };
    let mut protocols: Vec<(&'static str, Arc<dyn Protocol>)> = Vec::new();
    protocols.extend(node.reconfig.get().map(|server| (ozone_reconfig::PROTOCOL, server.clone())));
    if settings.is_on {
        protocols
            .push((protocol::NAME, Arc::new(protocol::DiskBalancerProtocol::new(node, services))));
    }
    let listen = RpcServer::start(on(settings.port), limits.clone(), protocols.clone()).await;
    let server = match listen {
        Err(error) if error.kind() == ErrorKind::AddrInUse && !settings.insists_on_port => {
            RpcServer::start(on(0), limits, protocols).await?
        }
        listening => listening.with_context(|| port_is_taken(settings.port))?,
    };
    if settings.is_on {
        every(node, services, settings.interval, turn);
    }
    Ok(server)
}

/// Fails if [`start`] would not get its port.
pub(crate) async fn check_port(node: &Node) -> anyhow::Result<()> {
    let settings = &node.disk_balancer.settings;
    if settings.insists_on_port {
        let bound =
            tokio::net::TcpListener::bind((node.settings.bind_address, settings.port)).await;
        bound.with_context(|| port_is_taken(settings.port))?;
    }
    Ok(())
}

fn port_is_taken(port: u16) -> String {
    format!("cannot listen on port {port} (hdds.datanode.client.port)")
}

/// Everything that can be done now.
fn turn(node: &Node, services: &Services) {
    let balancer = &node.disk_balancer;
    remove_left(balancer, services);
    let serves = node.identity.lock().state == OperationalState::InService;
    let status = balancer.config.lock().status;
    match (status, serves) {
        (Status::Running, false) => balancer.set_status(Status::Paused),
        (Status::Paused, true) => balancer.set_status(Status::Running),
        _ => {}
    }
    while balancer.runs() && !node.stop.is_cancelled() {
        let config = balancer.config.lock().clone();
        let mut disks = balancer.disks(services);
        let moves = disks.choose(&services.store, &config);
        if moves.is_empty() {
            if config.stops_when_even && disks.are_even(&config) {
                tracing::info!("the volumes are balanced; stopping the disk balancer");
                balancer.set_status(Status::Stopped);
            }
            return;
        }
        if !carry_out(node, services, &moves, config.megabytes_per_second << 20) {
            // What failed may work a minute later.
            return;
        }
    }
}

/// True if one worked at least.
fn carry_out(node: &Node, services: &Services, moves: &[Move], rate: u64) -> bool {
    let balancer = &node.disk_balancer;
    let pace = Pace::new(rate);
    let pace = |bytes: u64| pace.wait(bytes, || balancer.runs() && !node.stop.is_cancelled());
    let worked = std::thread::scope(|scope| {
        let started: Vec<_> = moves
            .iter()
            .map(|one| scope.spawn(|| services.store.relocate(&one.container, &one.to, &pace)))
            .collect();
        let ended = started.into_iter().map(|one| one.join().ok());
        ended.zip(moves).filter(|(ended, one)| note(balancer, one, ended.as_ref())).count()
    });
    worked > 0
}

fn note(
    balancer: &DiskBalancer,
    one: &Move,
    ended: Option<&Result<Arc<Container>, container_store::StoreError>>,
) -> bool {
    match ended {
        Some(Ok(moved)) => {
            balancer.moved.fetch_add(1, Ordering::Relaxed);
            balancer.bytes.fetch_add(moved.bytes_used(), Ordering::Relaxed);
            let until = Instant::now() + balancer.settings.deletion_delay;
            balancer.left.lock().push((until, one.container.clone()));
            true
        }
        other => {
            balancer.failed.fetch_add(1, Ordering::Relaxed);
            let error = other.and_then(|ended| ended.as_ref().err()).map(ToString::to_string);
            tracing::warn!(container = %one.container.id(), error, "the disk balancer failed to move a container");
            false
        }
    }
}

fn remove_left(balancer: &DiskBalancer, services: &Services) {
    let now = Instant::now();
    let mut left = balancer.left.lock();
    let (due, later) = std::mem::take(&mut *left).into_iter().partition(|(at, _)| *at <= now);
    *left = later;
    drop(left);
    let due: Vec<(Instant, Arc<Container>)> = due;
    for (_, container) in due {
        if let Err(error) = services.store.remove_moved(&container) {
            tracing::warn!(container = %container.id(), %error, "failed to delete the source replica of a moved container; the next start retries");
        }
    }
}
