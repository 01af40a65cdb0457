//! The data port of this gateway, and those of its peers.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use hdds_client::Pipeline;
use hdds_client::addresses::HostPort;
use ozone_transport::BoundAddress;

use super::peers::Peers;
use super::routes::Routes;
use super::{datanode, id_of};
use crate::host::{InDatanode, Registration};
use crate::proto::{Advertisement, Datanode};
use crate::settings::Hdfs;
use crate::users::Users;

pub struct OwnPort {
    pub peers: Peers,
    /// The RPC port, which is set once the gateway listens on it.
    pub rpc_port: OnceLock<u16>,
    pub(super) is_colocated: bool,
    address: BoundAddress,
    advertised_host: Option<String>,
    routes: Routes,
    uses_hostnames: bool,
    /// The datanode that this gateway runs in.
    in_datanode: Option<InDatanode>,
}

impl OwnPort {
    pub fn new(
        users: Arc<Users>,
        address: BoundAddress,
        settings: &Hdfs,
        in_datanode: Option<InDatanode>,
    ) -> Self {
        Self {
            peers: Peers::new(users),
            rpc_port: OnceLock::new(),
            is_colocated: settings.is_colocated,
            address,
            advertised_host: settings.advertised_host.clone(),
            routes: Routes::default(),
            uses_hostnames: settings.uses_hostnames,
            in_datanode,
        }
    }

    fn uuid(&self) -> Option<&str> {
        self.in_datanode.as_ref().map(|it| &*it.uuid)
    }

    /// The id by which leases name this gateway; 0 unless it runs in a datanode.
    pub fn id(&self) -> u64 {
        self.uuid().map_or(0, id_of)
    }

    pub(super) fn advertisement(&self, rpc: SocketAddr) -> Option<Vec<u8>> {
        let bound = |it: SocketAddr| (!it.ip().is_unspecified()).then(|| it.ip().to_string());
        let host = self.advertised_host.clone().or_else(|| bound(self.address.get()));
        let mut own = Advertisement {
            data_port: self.address.get().port().into(),
            ..Advertisement::default()
        };
        let Some(datanode) = &self.in_datanode else {
            own.host = host.unwrap_or_else(ozone_daemon::host_name);
            return Some(self.peers.advertise(own));
        };
        let Registration { ip, host_name, is_in_service } = (datanode.registration)()?;
        let registered = if self.uses_hostnames { host_name.clone() } else { ip };
        let rpc =
            HostPort { host: bound(rpc).unwrap_or_else(|| registered.clone()), port: rpc.port() };
        (own.host, own.host_name) = (host.unwrap_or(registered), Some(host_name));
        (own.datanode, own.rpc_address) = (Some(datanode.uuid.clone()), Some(rpc.to_string()));
        own.is_draining = Some(!is_in_service);
        Some(self.peers.advertise(own))
    }

    /// This gateway, at an address that `client` can reach.
    pub fn datanode_for(&self, client: SocketAddr) -> Datanode {
        let mut ip = self.address.get().ip();
        if ip.is_unspecified() && self.advertised_host.is_none() {
            ip = self.routes.source_for(client.ip()).unwrap_or(ip);
        }
        let host = self.advertised_host.clone().unwrap_or_else(|| ip.to_string());
        let mut node = datanode(&host, &host, self.address.get().port().into(), self.uuid());
        node.id.rpc_port = self.rpc_port.get().map_or(0, |port| (*port).into());
        node
    }

    pub async fn peer_of(&self, own: &Datanode) -> Option<Datanode> {
        Some(peer_node(self.peers.successor().await?, own))
    }

    /// Returns a gateway that does not run now, but is expected back.
    pub async fn absent_peer_of(&self, own: &Datanode) -> Option<Datanode> {
        Some(peer_node(self.peers.absent_successor().await?, own))
    }

    /// Returns the colocated gateways on the replicas' hosts, if any, and this gateway. The one on the client's own host comes first.
    pub(super) fn beside(
        &self,
        replicas: Option<&Pipeline>,
        own: &Datanode,
        client: &str,
    ) -> Vec<Datanode> {
        let replicas = replicas.filter(|_| self.is_colocated);
        let mut nodes: Vec<_> = replicas.into_iter().flat_map(|it| &it.nodes).collect();
        // Even if it is reached by name, the client's host is recognized by the address that SCM has seen.
        nodes.sort_by_key(|node| node.ip != client);
        let beside = nodes.into_iter().map(|node| {
            let ip = if self.uses_hostnames { &node.host } else { &node.ip };
            datanode(ip, &node.host, self.address.get().port().into(), None)
        });
        // The RPC port is known only for this gateway.
        let beside = beside.map(|mut node| {
            node.id.rpc_port = if node.id.ip == own.id.ip { own.id.rpc_port } else { 0 };
            node
        });
        let mut datanodes: Vec<Datanode> = Vec::new();
        for node in beside.chain([own.clone()]) {
            if datanodes.iter().all(|known| known.id.ip != node.id.ip) {
                datanodes.push(node);
            }
        }
        datanodes.sort_by_key(|node| node.id.ip != client);
        datanodes
    }
}

fn peer_node(peer: Advertisement, own: &Datanode) -> Datanode {
    let host = if peer.host.is_empty() { &own.id.ip } else { &peer.host };
    datanode(host, host, peer.data_port, peer.datanode.as_deref())
}
