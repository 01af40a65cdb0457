//! Connects an Ozone Manager to the cluster time.

use cluster_clock::Peer;
use hdds_client::addresses::{self, ScmPort};
use ozone_config::Configuration;
use ozone_http::PageClient;

use crate::settings::Settings;

/// The file beside `om.db` that has the last cluster time.
pub(crate) const FILE: &str = "om-clock";

/// The other OMs, and the SCMs, which also report the clocks of datanodes.
pub(crate) fn peers(
    conf: &Configuration,
    settings: &Settings,
    pages: &PageClient,
) -> anyhow::Result<Vec<Peer>> {
    let others = settings.members.iter().filter(|member| member.node != settings.node);
    let mut peers: Vec<_> = others.map(|om| Peer::Direct(om.pages(pages).to_string())).collect();
    for scm in addresses::scm_nodes(conf)? {
        let (host, ids) = (scm.require(ScmPort::Client)?.host, Some((&*scm.service, &*scm.node)));
        let address = addresses::SCM_HTTP.address(conf, &host, ids, pages.is_secure())?;
        peers.push(Peer::Relay(address.to_string()));
    }
    Ok(peers)
}
