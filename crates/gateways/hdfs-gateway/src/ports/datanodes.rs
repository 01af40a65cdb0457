//! The directory of the gateways in datanodes, which a gateway in an Ozone Manager builds from their heartbeats.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use hdds_client::Pipeline;
use hdds_client::addresses::HostPort;
use md5::{Digest, Md5};
use rand::seq::IndexedRandom;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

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
    /// See [`id_of`].
    pub id: u64,
    /// The gateway's data port, with the UUID of the datanode.
    pub node: Datanode,
    pub rpc: SocketAddr,
    expiry: Instant,
}

/// The running gateways in datanodes.
#[derive(Default)]
pub struct Directory {
    ports: Vec<Port>,
    by_id: HashMap<u64, usize>,
}

pub struct DatanodePorts {
    directory: watch::Sender<Arc<Directory>>,
    started: Instant,
}

/// The number by which a lease names the gateway in the datanode with this UUID.
pub fn id_of(uuid: &str) -> u64 {
    (u128::from_be_bytes(Md5::digest(uuid).into()) as u64).max(1)
}

impl Port {
    pub fn new(advertised: Advertisement, rpc: SocketAddr) -> Self {
        let Advertisement { host, data_port, .. } = &advertised;
        let mut node =
            datanode(host, advertised.host_name(), *data_port, Some(advertised.datanode()));
        node.id.rpc_port = rpc.port().into();
        // The expiry is randomized, so that no single refresh resolves all names.
        let expiry = Instant::now() + ADDRESS_LIFETIME.mul_f64(rand::random_range(0.5..1.0));
        Self { id: id_of(advertised.datanode()), advertised, node, rpc, expiry }
    }

    pub fn is_draining(&self) -> bool {
        self.advertised.is_draining()
    }

    pub fn is_on(&self, host: IpAddr) -> bool {
        self.rpc.ip() == host
    }
}

impl Directory {
    pub fn new(ports: Vec<Port>) -> Self {
        Self { by_id: ports.iter().enumerate().map(|(at, it)| (it.id, at)).collect(), ports }
    }

    pub fn ports(&self) -> &[Port] {
        &self.ports
    }

    pub fn find(&self, id: u64) -> Option<&Port> {
        self.by_id.get(&id).map(|at| &self.ports[*at])
    }

    /// Returns the ports in the replicas' datanodes, the client's host first, and one random other port, since every port can serve every block.
    pub(super) fn of_block(&self, replicas: Option<&Pipeline>, client: IpAddr) -> Vec<Datanode> {
        let replicas = replicas.map(Pipeline::read_order).unwrap_or_default();
        let mut ports: Vec<_> =
            replicas.iter().filter_map(|node| self.find(id_of(&node.uuid))).collect();
        ports.sort_by_key(|port| !port.is_on(client));
        let mut drawn = self.ports.choose_multiple(&mut rand::rng(), ports.len() + 1);
        ports.extend(drawn.find(|other| ports.iter().all(|it| it.rpc != other.rpc)));
        ports.into_iter().map(|port| port.node.clone()).collect()
    }
}

impl Default for DatanodePorts {
    fn default() -> Self {
        Self { directory: watch::Sender::default(), started: Instant::now() }
    }
}

impl DatanodePorts {
    pub fn directory(&self) -> Arc<Directory> {
        self.directory.borrow().clone()
    }

    /// Waits for a directory that is not empty.
    pub async fn await_any(&self, deadline: Instant) -> Result<Arc<Directory>> {
        let mut changes = self.directory.subscribe();
        match timeout_at(deadline, changes.wait_for(|it| !it.ports.is_empty())).await {
            Ok(Ok(directory)) => Ok(directory.clone()),
            _ => Err(Class::Io.with(
                "No datanode has reported an HDFS data port to this Ozone Manager. Datanodes need ozonide.hdfs.embedded=true, and its \
                 ozonide.hdfs.root and token secret",
            )),
        }
    }

    pub(super) async fn for_reader(&self) -> Result<Arc<Directory>> {
        let discovered = self.started + DISCOVERY_TIME;
        self.await_any(discovered.max(Instant::now() + 2 * REFRESH_INTERVAL)).await
    }

    /// Waits for a gateway to appear: until `deadline` if there is one, and otherwise until all running gateways should have been discovered.
    pub async fn await_gateway(&self, id: u64, deadline: Option<Instant>) {
        let (mut changes, discovered) = (self.directory.subscribe(), self.started + DISCOVERY_TIME);
        let known = changes.wait_for(|it| it.find(id).is_some());
        let _ = timeout_at(deadline.unwrap_or(discovered), known).await;
    }

    /// Completes when a gateway has stopped, or its heartbeats have ceased.
    pub async fn until_lost(&self, port: &Port) {
        let mut changes = self.directory.subscribe();
        let _ = changes.wait_for(|it| it.find(port.id).is_none()).await;
    }

    /// Keeps the directory current.
    pub async fn watch(self: Arc<Self>, users: Arc<Users>) {
        loop {
            if let Some(peers::Listed { running, .. }) = peers::list(&users).await {
                let known = self.directory();
                let embedded = running.into_iter().filter(|it| it.datanode.is_some());
                let ports = futures_util::stream::iter(embedded)
                    .map(|advertised| port_of(advertised, &known))
                    .buffer_unordered(RESOLVED_AT_ONCE);
                let ports: Vec<_> = ports.collect().await;
                let directory = Directory::new(ports.into_iter().flatten().collect());
                self.directory.send_replace(Arc::new(directory));
            }
            aligned_timers::tick(REFRESH_INTERVAL).await;
        }
    }
}

/// Resolves the address of a gateway, unless the known one is still valid. If the name lookup fails, the known address is kept.
async fn port_of(advertised: Advertisement, known: &Directory) -> Option<Port> {
    let known = known.find(id_of(advertised.datanode())).filter(|it| it.advertised == advertised);
    if known.is_some_and(|it| Instant::now() < it.expiry) {
        return known.cloned();
    }
    let address = HostPort::parse(advertised.rpc_address(), 0)?;
    if let Ok(Ok(rpc)) = timeout(RESOLVE_TIMEOUT, address.resolve()).await {
        return Some(Port::new(advertised, rpc));
    }
    tracing::warn!(%address, "failed to resolve the HDFS gateway of a datanode");
    known.cloned()
}
