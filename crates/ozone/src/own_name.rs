//! Delays a daemon's start until the host names that it needs resolve to this machine.
//!
//! A machine can boot before its DNS, and the name of a replaced pod is missing or has the old address for as long as caches keep it.

use std::net::IpAddr;
use std::time::Duration;

use hdds_client::addresses::{self, HostPort};
use ozone_config::Configuration;
use tokio::time::{Instant, sleep};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// A setting, and the hosts of which one must be this machine.
type Needed = (&'static str, Vec<String>);

/// Waits for the names, but at most for `limit`, and not at all if a setting is malformed. The daemon's start then reports the error.
pub async fn wait(conf: &Configuration, daemon: &str, limit: Duration) {
    let (began, mut warned) = (Instant::now(), None::<Instant>);
    for (key, hosts) in needed(conf, daemon).unwrap_or_default() {
        // A wrong IP address does not become right by waiting for DNS.
        let has_name =
            hosts.iter().any(|it| it.trim_matches(['[', ']']).parse::<IpAddr>().is_err());
        while has_name && began.elapsed() < limit && !has_local(hosts.clone()).await {
            if warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                warned = Some(Instant::now());
                let (hosts, left) =
                    (hosts.join(" or "), limit.saturating_sub(began.elapsed()).as_secs());
                tracing::warn!(
                    "waiting up to {left} s for {hosts} ({key}) to resolve to an address of this machine"
                );
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}

async fn has_local(hosts: Vec<String>) -> bool {
    let is_local = |host| addresses::is_local(&HostPort { host, port: 0 });
    tokio::task::spawn_blocking(move || hosts.into_iter().any(is_local)).await.unwrap_or(true)
}

fn needed(conf: &Configuration, daemon: &str) -> anyhow::Result<Vec<Needed>> {
    let mut needed = match daemon {
        "om" => vec![("ozone.om.address", om_hosts(conf)?)],
        // An SCM listens on all addresses, and needs its name only to find out which member it is.
        "scm" if conf.get("ozone.scm.node.id")?.is_none() => {
            let nodes = addresses::scm_nodes(conf)?.into_iter();
            let hosts = Vec::from_iter(nodes.filter_map(|it| Some(it.client?.host)));
            Vec::from_iter((hosts.len() > 1).then_some(("ozone.scm.address", hosts)))
        }
        _ => Vec::new(),
    };
    for key in bind_keys(daemon) {
        let address = conf.get(key)?.and_then(|text| HostPort::parse(&text, 0));
        needed.extend(address.filter(|it| !it.host.is_empty()).map(|it| (*key, vec![it.host])));
    }
    Ok(needed)
}

fn om_hosts(conf: &Configuration) -> anyhow::Result<Vec<String>> {
    let (services, own) = (addresses::om_services(conf)?, conf.get("ozone.om.node.id")?);
    let mut nodes = if services.is_empty() { addresses::om_nodes(conf, None)? } else { Vec::new() };
    for service in &services {
        let members = addresses::om_nodes(conf, Some(service))?;
        nodes.extend(members.into_iter().filter(|it| own.is_none() || it.node == own));
    }
    Ok(nodes.into_iter().map(|it| it.rpc.host).collect())
}

fn bind_keys(daemon: &str) -> &'static [&'static str] {
    match daemon {
        "scm" => &[
            "ozone.scm.client.bind.host",
            "ozone.scm.datanode.bind.host",
            "ozone.scm.block.client.bind.host",
        ],
        "datanode" => &["ozonide.datanode.bind.host"],
        "s3g" => &["ozone.s3g.http-bind-host"],
        "recon" => &["ozone.recon.http-bind-host"],
        "hdfs" => &["ozonide.hdfs.address", "ozonide.hdfs.data-address"],
        "nbd" => &["ozonide.nbd.address"],
        _ => &[],
    }
}
