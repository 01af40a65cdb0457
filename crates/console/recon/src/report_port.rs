//! The port on which Java's Recon receives the reports of datanodes.
//!
//! The console needs no reports. But deployments that were made for Recon probe this port, so it is open and rejects every protocol.
//! Datanodes take that rejection as normal.

use std::net::{IpAddr, SocketAddr};

use hadoop_rpc::server::{RpcServer, ServerSettings};
use hdds_client::addresses::recon_address_for_datanodes;
use ozone_config::Configuration;

/// Opens the port on the console's `ip`, if the configuration names a Recon.
pub(crate) async fn open(conf: &Configuration, ip: IpAddr) -> Option<RpcServer> {
    let address = SocketAddr::new(ip, recon_address_for_datanodes(conf).ok()??.port);
    let audience = ozone_http::Audience::anybody();
    let settings = ServerSettings { io_threads: 1, audience, ..ServerSettings::default() };
    // A failure is only logged, because a Java Recon beside the console may have the port.
    let opened = RpcServer::start(address, settings, Vec::new()).await;
    opened
        .inspect_err(|error| tracing::info!(%address, %error, "failed to open the port of Recon"))
        .ok()
}
