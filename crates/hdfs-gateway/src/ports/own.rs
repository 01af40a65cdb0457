//! The data port of this gateway, and those of its peers.

use std::net::SocketAddr;
use std::sync::Arc;

use hdds_client::Pipeline;

use super::datanode;
use super::peers::Peers;
use super::routes::Routes;
use crate::proto::{Advertisement, Datanode};
use crate::settings::Hdfs;
use crate::users::Users;

pub struct OwnPort {
    pub peers: Peers,
    pub(super) is_colocated: bool,
    address: SocketAddr,
    advertised_host: Option<String>,
    routes: Routes,
    uses_hostnames: bool,
    /// The UUID of the datanode that this gateway runs in.
    uuid: Option<String>,
}

impl OwnPort {
    pub fn new(
        users: Arc<Users>,
        address: SocketAddr,
        settings: &Hdfs,
        uuid: Option<String>,
    ) -> Self {
        let advertised_host = settings.advertised_host.clone();
        Self {
            peers: Peers::new(users, address, advertised_host.clone(), uuid.clone()),
            is_colocated: settings.is_colocated,
            address,
            advertised_host,
            routes: Routes::default(),
            uses_hostnames: settings.uses_hostnames,
            uuid,
        }
    }

    /// This gateway, at an address that `client` can reach.
    pub fn datanode_for(&self, client: SocketAddr) -> Datanode {
        let mut ip = self.address.ip();
        if ip.is_unspecified() && self.advertised_host.is_none() {
            ip = self.routes.source_for(client.ip()).unwrap_or(ip);
        }
        let host = self.advertised_host.clone().unwrap_or_else(|| ip.to_string());
        datanode(&host, &host, self.address.port().into(), self.uuid.as_deref())
    }

    pub async fn peer_of(&self, own: &Datanode) -> Option<Datanode> {
        let Advertisement { host, data_port, datanode: uuid, .. } = self.peers.successor().await?;
        let host = if host.is_empty() { &own.id.ip } else { &host };
        Some(datanode(host, host, data_port, uuid.as_deref()))
    }

    /// With colocated gateways, those beside the replicas, the client's own host first. Then this one.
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
            datanode(ip, &node.host, self.address.port().into(), None)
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
