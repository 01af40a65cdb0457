//! The process that a gateway runs in.

use std::net::IpAddr;
use std::sync::Arc;

use hadoop_rpc::server::LocalServer;
use hdds_client::Transport;
use hdds_client::addresses::{HostPort, om_services};
use ozone_client::{OmAddress, OzoneClient};
use ozone_config::{ConfigError, Configuration};
use tokio::net::lookup_host;

use crate::settings::EMBEDDED;

/// Returns a reason while clients must fail over to another Ozone Manager, and `None` otherwise.
pub type StandbyReason = Box<dyn Fn() -> Option<String> + Send + Sync>;

/// The kind of process that a gateway runs in.
#[non_exhaustive]
pub enum Host {
    /// The gateway is not embedded in a daemon: it has a process of its own, or merely shares one.
    Own,
    /// The gateway is embedded in an Ozone Manager. It serves the NameNode port while that member is the leader, and has no data port.
    OzoneManager {
        /// The id of the Ozone Manager's service.
        service: String,
        /// The node id of the Ozone Manager.
        node: String,
        /// The Ozone Manager's RPC server, which the gateway calls within the process.
        server: LocalServer,
        /// Whether that server listens on all addresses of the machine.
        listens_on_all: bool,
        /// Returns a reason while the Ozone Manager is not the leader.
        standby_reason: StandbyReason,
    },
    /// The gateway is embedded in a datanode. It serves the data port, and the calls that Ozone Managers forward.
    Datanode(InDatanode),
}

/// What a gateway needs of its datanode.
pub struct InDatanode {
    /// The UUID of the datanode.
    pub uuid: String,
    /// Reads the datanode's replicas within the process.
    pub transport: Arc<dyn Transport>,
    /// Returns the datanode's registration with SCM, or `None` until it has registered.
    pub registration: Box<dyn Fn() -> Option<Registration> + Send + Sync>,
}

/// A datanode as SCM knows it.
pub struct Registration {
    /// The IP address of the datanode.
    pub ip: String,
    /// The host name of the datanode.
    pub host_name: String,
    /// Whether the datanode is neither being decommissioned nor in maintenance.
    pub is_in_service: bool,
}

/// The address by which proxy user rules know this machine: that of the `gateway`, or else of the host name.
async fn machine_address(gateway: &str) -> Option<IpAddr> {
    let mut all = Vec::new();
    let configured = HostPort::parse(gateway, 0).map(|it| it.host);
    for host in configured.into_iter().chain([ozone_daemon::host_name()]) {
        all.extend(lookup_host((host, 0)).await.into_iter().flatten().map(|it| it.ip()));
    }
    all.into_iter()
        .filter(|ip| !ip.is_unspecified())
        .min_by_key(|ip| (ip.is_loopback(), ip.is_ipv6()))
}

impl Host {
    /// Whether Ozone Managers and datanodes run gateways.
    ///
    /// # Errors
    /// The setting is malformed.
    pub fn is_embedding(conf: &Configuration) -> Result<bool, ConfigError> {
        conf.boolean(EMBEDDED, false)
    }

    /// Makes the gateway's calls appear to come from the machine's address. An Ozone Manager that listens on all addresses would otherwise
    /// see the loopback address.
    pub(crate) async fn calling_from_machine(mut self, gateway: &str) -> Self {
        if let Self::OzoneManager { server, listens_on_all: true, .. } = &mut self
            && let Some(ip) = machine_address(gateway).await
        {
            *server = server.clone().called_from(ip);
        }
        self
    }

    /// Returns a client that reaches this daemon within the process, and all others over the network.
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

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use hadoop_rpc::server::{CallContext, Protocol, RpcError, RpcServer, ServerSettings};
    use om_proto::gateways::LIST;
    use parking_lot::Mutex;

    use super::*;

    const OM_PROTOCOL: &str = "org.apache.hadoop.ozone.om.protocol.OzoneManagerProtocol";

    /// Remembers the address of its last caller.
    #[derive(Default)]
    struct Om(Mutex<String>);

    #[async_trait::async_trait]
    impl Protocol for Om {
        fn methods(&self) -> &'static [&'static str] {
            &[LIST]
        }

        async fn call(&self, context: CallContext, _: &str, _: Bytes) -> Result<Bytes, RpcError> {
            *self.0.lock() = context.remote.ip().to_string();
            Ok(Bytes::new())
        }
    }

    #[tokio::test]
    async fn an_om_on_all_addresses_sees_calls_come_from_the_address_of_its_gateway() {
        let (conf, om) = (Configuration::default(), Arc::new(Om::default()));
        let (address, settings) =
            (([127, 0, 0, 1], 0).into(), ServerSettings::read(&conf).unwrap());
        let protocol: Arc<dyn Protocol> = om.clone();
        let rpc = RpcServer::start(address, settings, vec![(OM_PROTOCOL, protocol)]).await.unwrap();
        for (listens_on_all, caller) in [(true, "192.0.2.7"), (false, "127.0.0.1")] {
            let host = Host::OzoneManager {
                service: String::new(),
                node: String::new(),
                server: rpc.local(),
                listens_on_all,
                standby_reason: Box::new(|| None),
            };
            let client = host.calling_from_machine("192.0.2.7:8020").await.client(&conf).unwrap();
            client.om().list_gateways().await.unwrap();
            assert_eq!(*om.0.lock(), caller);
        }
    }
}
