//! The clocks of this SCM, and the daemons that it compares the time of day with.

use std::collections::HashSet;
use std::time::Instant;

use cluster_clock::{ClusterClock, Peer};
use hdds_types::NodeHealth;
use ozone_http::PageClient;
use scm_core::{Core, Ledger, Millis};

use crate::ha::Member;
use crate::prompts::http_address;
use crate::settings::ScmSettings;

/// The file beside `scm.db` that has the last cluster time.
pub const FILE: &str = "scm-clock";
/// The number of datanodes whose clocks are read.
const DATANODES_MAX: usize = 7;

/// A monotonic clock that starts at the cluster time. Timeouts use it, so that setting the system clock
/// does not make datanodes stale. Stored records and responses use the cluster time.
#[derive(Clone, Debug)]
pub struct Clock {
    pub cluster: ClusterClock,
    started_ms: Millis,
    started: Instant,
}

impl Clock {
    pub fn start(cluster: ClusterClock) -> Self {
        Self { started_ms: cluster.now().latest_ms(), started: Instant::now(), cluster }
    }

    /// Returns the monotonic time in milliseconds.
    pub fn now(&self) -> Millis {
        self.started_ms + self.started.elapsed().as_millis() as Millis
    }

    /// Tells the ledger how to convert [`Self::now`] to the cluster time.
    pub fn set_wall(&self, ledger: &mut Ledger) {
        let wall = self.cluster.now();
        ledger.wall_ahead_ms = wall.latest_ms().wrapping_sub(self.now()).cast_signed();
        ledger.wall_doubt_ms = wall.doubt_ms();
    }
}

pub fn other_scms(settings: &ScmSettings, pages: &PageClient) -> Vec<Peer> {
    scms(settings.members.iter().filter(|it| it.node.node != settings.own.node.node), pages)
}

pub fn scms<'a>(members: impl Iterator<Item = &'a Member>, pages: &PageClient) -> Vec<Peer> {
    let addresses = members.map(|it| if pages.is_secure() { &it.https } else { &it.http });
    addresses.map(|address| Peer::Direct(address.to_string())).collect()
}

/// Chooses healthy datanodes to compare the time with, on as many hosts as possible.
pub fn datanodes(core: &Core, pages: &PageClient) -> Vec<Peer> {
    let mut hosts = HashSet::new();
    let healthy = core.nodes.iter().filter(|node| node.health == NodeHealth::Healthy);
    let (first, further): (Vec<_>, Vec<_>) =
        healthy.map(|node| &node.details).partition(|it| hosts.insert(it.ip_address.as_str()));
    let addresses = first.into_iter().chain(further).filter_map(|it| http_address(pages, it));
    addresses.take(DATANODES_MAX).map(Peer::Direct).collect()
}
