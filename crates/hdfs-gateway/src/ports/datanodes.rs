//! The gateways in datanodes, as one in an Ozone Manager knows them from their heartbeats.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use hdds_client::Pipeline;
use hdds_client::addresses::HostPort;
use rand::seq::IndexedRandom;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{datanode, peers};
use crate::exception::{Class, Result};
use crate::proto::{Advertisement, Datanode};
use crate::users::Users;

const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// After its start, an Ozone Manager has heard from all running gateways within this time.
const DISCOVERY_TIME: Duration = Duration::from_secs(7);
const ADDRESS_LIFETIME: Duration = Duration::from_secs(30);
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);
const RESOLVED_AT_ONCE: usize = 32;

/// The gateway in one datanode.
#[derive(Clone)]
pub struct Port {
    advertised: Advertisement,
    /// Its data port, with the UUID of the datanode.
    pub node: Datanode,
    pub rpc: SocketAddr,
    expiry: Instant,
}

/// The running ones.
#[derive(Default)]
pub struct Directory {
    /// In the order of [`Port::position`], so each is followed by its peer.
    ports: Vec<Port>,
    by_uuid: HashMap<String, usize>,
}

pub struct DatanodePorts {
    directory: watch::Sender<Arc<Directory>>,
    started: Instant,
    uses_hostnames: bool,
}

impl Port {
    /// `ip` is the address of its advertised host, if clients should use that instead of the name.
    pub fn new(advertised: Advertisement, rpc: SocketAddr, ip: Option<IpAddr>) -> Self {
        let Advertisement { host, data_port, datanode: uuid, .. } = &advertised;
        let ip = ip.map_or_else(|| host.clone(), |ip| ip.to_string());
        let node = datanode(&ip, host, *data_port, uuid.as_deref());
        // Spread out, so that no refresh resolves all names.
        let expiry = Instant::now() + ADDRESS_LIFETIME.mul_f64(rand::random_range(0.5..1.0));
        Self { advertised, node, rpc, expiry }
    }

    pub fn position(&self) -> (&str, u32) {
        (&self.advertised.host, self.advertised.data_port)
    }

    pub fn is_on(&self, host: IpAddr) -> bool {
        self.rpc.ip() == host
    }
}

impl Directory {
    pub fn new(mut ports: Vec<Port>) -> Self {
        ports.sort_by(|one, other| one.position().cmp(&other.position()));
        let by_uuid = ports.iter().enumerate().map(|(at, it)| (it.node.id.uuid.clone(), at));
        Self { by_uuid: by_uuid.collect(), ports }
    }

    pub fn ports(&self) -> &[Port] {
        &self.ports
    }

    pub fn find(&self, uuid: &str) -> Option<&Port> {
        self.by_uuid.get(uuid).map(|at| &self.ports[*at])
    }

    /// The ports in the replicas' datanodes, and one more, since every port can serve every block.
    pub(super) fn of_block(&self, replicas: Option<&Pipeline>, client: IpAddr) -> Vec<Datanode> {
        let replicas = replicas.map(Pipeline::read_order).unwrap_or_default();
        let mut ports: Vec<_> = replicas.iter().filter_map(|node| self.find(&node.uuid)).collect();
        ports.sort_by_key(|port| !port.is_on(client));
        let mut drawn = self.ports.choose_multiple(&mut rand::rng(), ports.len() + 1);
        ports.extend(drawn.find(|other| ports.iter().all(|it| it.rpc != other.rpc)));
        ports.into_iter().map(|port| port.node.clone()).collect()
    }
}

impl DatanodePorts {
    pub fn new(uses_hostnames: bool) -> Self {
        Self { directory: watch::Sender::default(), started: Instant::now(), uses_hostnames }
    }

    pub fn directory(&self) -> Arc<Directory> {
        self.directory.borrow().clone()
    }

    /// Waits for a directory that is not empty.
    pub async fn await_any(&self, deadline: Instant) -> Result<Arc<Directory>> {
        let mut changes = self.directory.subscribe();
        match timeout_at(deadline, changes.wait_for(|it| !it.ports.is_empty())).await {
            Ok(Ok(directory)) => Ok(directory.clone()),
            _ => Err(Class::Io.with(
                "No datanode serves the HDFS data port. Start the datanodes with ozonide.hdfs.embedded=true, and with the \
                 ozonide.hdfs.root and token secret of the Ozone Managers",
            )),
        }
    }

    pub(super) async fn for_reader(&self) -> Result<Arc<Directory>> {
        let discovered = self.started + DISCOVERY_TIME;
        self.await_any(discovered.max(Instant::now() + 2 * REFRESH_INTERVAL)).await
    }

    /// Completes when a gateway has stopped, or its heartbeats have.
    pub async fn until_lost(&self, port: &Port) {
        let mut changes = self.directory.subscribe();
        let _ = changes.wait_for(|it| it.find(&port.node.id.uuid).is_none()).await;
    }

    /// Keeps the directory current.
    pub async fn watch(self: Arc<Self>, users: Arc<Users>) {
        loop {
            if let Some((running, _)) = peers::running(&users).await {
                let known = self.directory();
                let embedded = running.into_iter().filter(|it| it.datanode.is_some());
                let ports = futures_util::stream::iter(embedded)
                    .map(|advertised| self.port_of(advertised, &known))
                    .buffer_unordered(RESOLVED_AT_ONCE);
                let ports: Vec<_> = ports.collect().await;
                let directory = Directory::new(ports.into_iter().flatten().collect());
                self.directory.send_replace(Arc::new(directory));
            }
            sleep(REFRESH_INTERVAL).await;
        }
    }

    /// A failed name lookup keeps the earlier addresses.
    async fn port_of(&self, advertised: Advertisement, known: &Directory) -> Option<Port> {
        let known = known.find(advertised.datanode()).filter(|it| it.advertised == advertised);
        if known.is_some_and(|it| Instant::now() < it.expiry) {
            return known.cloned();
        }
        let resolve = async |address: Option<HostPort>| {
            timeout(RESOLVE_TIMEOUT, address?.resolve()).await.ok()?.ok()
        };
        let Some(rpc) = resolve(HostPort::parse(advertised.rpc_address(), 0)).await else {
            let address = advertised.rpc_address();
            tracing::warn!(address, "failed to resolve the HDFS gateway of a datanode");
            return known.cloned();
        };
        let host = HostPort { host: advertised.host.clone(), port: 0 };
        let ip = resolve(Some(host).filter(|_| !self.uses_hostnames)).await;
        Some(Port::new(advertised, rpc, ip.map(|it| it.ip())))
    }
}
