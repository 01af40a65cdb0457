//! The process that a gateway runs in.

use std::sync::Arc;

use hadoop_rpc::server::LocalServer;
use hdds_client::Transport;
use hdds_client::addresses::om_services;
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::{ConfigError, Configuration};

use crate::settings::EMBEDDED;

/// Gives the reason while clients must turn to another Ozone Manager.
pub type StandbyReason = Box<dyn Fn() -> Option<String> + Send + Sync>;

/// The process of a gateway.
#[non_exhaustive]
pub enum Host {
    /// One of its own, or one that it only shares.
    Own,
    /// The gateway serves the NameNode port while this member leads, and has no data port.
    OzoneManager {
        /// The id of its service.
        service: String,
        /// Its node id.
        node: String,
        /// Its RPC server.
        server: LocalServer,
        /// Whether it leads.
        standby_reason: StandbyReason,
    },
    /// The gateway serves the data port, and the calls that Ozone Managers forward.
    Datanode(InDatanode),
}

/// What a gateway needs of its datanode.
pub struct InDatanode {
    /// The id of the datanode.
    pub uuid: String,
    /// Reads its replicas.
    pub transport: Arc<dyn Transport>,
    /// `None` until it has registered.
    pub registration: Box<dyn Fn() -> Option<Registration> + Send + Sync>,
}

/// A datanode as SCM knows it.
pub struct Registration {
    /// Its IP address.
    pub ip: String,
    /// Its host name.
    pub host_name: String,
    /// It is neither being decommissioned nor in maintenance.
    pub is_in_service: bool,
}

impl Host {
    /// Whether Ozone Managers and datanodes run gateways.
    ///
    /// # Errors
    /// The setting is malformed.
    pub fn is_embedding(conf: &Configuration) -> Result<bool, ConfigError> {
        conf.boolean(EMBEDDED, false)
    }

    /// A client that reaches this daemon within the process, and all others over the network.
    pub(crate) fn client(&self, conf: &Configuration) -> anyhow::Result<OzoneClient> {
        let address = match self {
            Self::OzoneManager { service, .. } if om_services(conf)?.contains(service) => {
                OmAddress::Named(service.clone(), None)
            }
            Self::OzoneManager { server, .. } => {
                OmAddress::Named(server.address().ip().to_string(), Some(server.address().port()))
            }
            _ => OmAddress::Configured,
        };
        let client = OzoneClient::new(conf, &address)?;
        match self {
            Self::Own => {}
            Self::OzoneManager { node, server, .. } => client.om().set_local(node, server.clone()),
            Self::Datanode(InDatanode { uuid, transport, .. }) => {
                client.datanodes().set_local(uuid.clone(), transport.clone());
            }
        }
        Ok(client)
    }
}
