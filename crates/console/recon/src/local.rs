//! The datanodes of `ozone local run`: only that command knows their names, and that they share one disk.

use anyhow::Context;
use hdds_client::addresses::HostPort;
use ozone_config::Configuration;

const DATANODES: &str = "ozonide.recon.local.datanodes";

/// The names of the datanodes, by the addresses of their web ports. The list is empty in any other cluster.
pub struct LocalDatanodes(Vec<(HostPort, String)>);

impl LocalDatanodes {
    pub fn read(conf: &Configuration) -> anyhow::Result<Self> {
        let parse = |text: String| {
            let pair = text.split_once('=');
            let pair = pair.and_then(|(name, at)| Some((HostPort::parse(at, 9882)?, name.into())));
            pair.with_context(|| format!("{DATANODES} must list name=address, got {text}"))
        };
        conf.list(DATANODES)?.into_iter().map(parse).collect::<Result<_, _>>().map(Self)
    }

    pub fn name(&self, node: &cluster_status::Datanode) -> Option<&str> {
        let found = self.0.iter().find(|(address, _)| node.http.as_ref() == Some(address));
        found.map(|(_, name)| name.as_str())
    }

    /// Combines the capacity or the free space of each datanode into that of the cluster. Local datanodes share a disk, so theirs is not summed.
    pub fn total(&self, bytes: impl Iterator<Item = i64>) -> i64 {
        bytes.fold(0, if self.0.is_empty() { i64::saturating_add } else { i64::max })
    }
}
