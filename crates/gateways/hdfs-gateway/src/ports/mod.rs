//! The data ports that a gateway sends its clients to.

mod datanodes;
mod own;
mod peers;
mod routes;

use std::net::SocketAddr;
use std::sync::Arc;

use hdds_client::Pipeline;
use prost::Message;

pub use self::datanodes::{DatanodePorts, Directory, Port, id_of};
pub use self::own::OwnPort;
use crate::exception::{Class, Result};
use crate::proto::{Advertisement, Datanode, Token, datanode};

pub enum DataPorts {
    Own(Box<OwnPort>),
    /// The ports of the datanodes. A gateway in an Ozone Manager uses these, because no file data may enter its process.
    OfDatanodes(Arc<DatanodePorts>),
}

/// The ports for one request of a reader.
pub enum ReaderPorts<'a> {
    Own { port: &'a OwnPort, own: Datanode, peer: Option<Box<Datanode>> },
    OfDatanodes(Arc<Directory>),
}

/// A data port as clients see it. Without a UUID, its address identifies it.
fn datanode(ip: &str, host: &str, data_port: u32, uuid: Option<&str>) -> Datanode {
    let uuid = uuid.map_or_else(|| format!("{ip}-{data_port}"), str::to_owned);
    let (ip, host) = (ip.to_owned(), host.to_owned());
    let id = datanode::Id { ip, host, uuid, data_port, ..datanode::Id::default() };
    Datanode { id, rack: "/default-rack".to_owned() }
}

impl DataPorts {
    pub fn own(&self) -> Result<&OwnPort> {
        match self {
            Self::Own(port) => Ok(port),
            Self::OfDatanodes(_) => Err(Class::Io.with("An Ozone Manager has no data port")),
        }
    }

    /// Returns what heartbeats advertise about this gateway, whose RPC port is `rpc`; `None` until its datanode has registered.
    pub fn advertisement(&self, rpc: SocketAddr) -> Option<Vec<u8>> {
        match self {
            Self::Own(port) => port.advertisement(rpc),
            Self::OfDatanodes(_) => {
                let own = Advertisement { is_in_om: Some(true), ..Advertisement::default() };
                let identifier = own.encode_to_vec().into();
                Some(Token { identifier, ..Token::default() }.encode_to_vec())
            }
        }
    }

    /// Whether the ports for a block depend on where its replicas are.
    pub fn follow_replicas(&self) -> bool {
        match self {
            Self::Own(port) => port.is_colocated,
            Self::OfDatanodes(_) => true,
        }
    }

    /// Returns all data ports that `client` can use.
    pub fn all(&self, client: SocketAddr) -> Vec<Datanode> {
        match self {
            Self::Own(port) => vec![port.datanode_for(client)],
            Self::OfDatanodes(ports) => {
                ports.directory().ports().iter().map(|port| port.node.clone()).collect()
            }
        }
    }

    pub async fn for_reader(&self, client: SocketAddr) -> Result<ReaderPorts<'_>> {
        match self {
            Self::Own(port) => {
                let own = port.datanode_for(client);
                let peer = if port.is_colocated { None } else { port.peer_of(&own).await };
                Ok(ReaderPorts::Own { port, own, peer: peer.map(Box::new) })
            }
            Self::OfDatanodes(ports) => ports.for_reader().await.map(ReaderPorts::OfDatanodes),
        }
    }
}

impl ReaderPorts<'_> {
    /// The ports for a block that is stored on `replicas`, those on the client's own host first.
    pub fn of_block(&self, replicas: Option<&Pipeline>, client: SocketAddr) -> Vec<Datanode> {
        let client = client.ip().to_canonical();
        match self {
            Self::Own { port, own, peer } => {
                let beside = port.beside(replicas, own, &client.to_string());
                beside.into_iter().chain(peer.as_deref().cloned()).collect()
            }
            Self::OfDatanodes(directory) => directory.of_block(replicas, client),
        }
    }
}
