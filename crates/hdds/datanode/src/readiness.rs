//! Decides whether this datanode is ready, for the readiness probe of an orchestrator.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use multiraft::{GroupInfo, MultiRaft};

use crate::address::has_moved;
use crate::node::Node;

/// After its first registration, a datanode waits this long for pipelines that have no leader. That exceeds the time for which DNS caches
/// keep a former address. If there is still no leader, the other members are probably down.
const LEADER_WAIT: Duration = Duration::from_secs(90);
/// A member that trails its leader by more entries would stall the writers if another member stopped.
const LAG_ENTRIES_MAX: u64 = 256;

/// Tells an orchestrator whether it may stop the next datanode: this one must have rejoined its pipelines since its start.
#[derive(Default)]
pub struct Rejoining {
    is_over: AtomicBool,
}

impl Rejoining {
    /// Checks readiness as [`of`] does, and also that the datanode has once rejoined all its pipelines.
    pub fn readiness(&self, node: &Node) -> Result<String, String> {
        let state = of(node)?;
        if let Some(services) = node.services().filter(|_| !self.is_over.load(Ordering::Relaxed)) {
            Self::check(node, &services.raft)?;
            self.is_over.store(true, Ordering::Relaxed);
        }
        Ok(state)
    }

    fn check(node: &Node, raft: &MultiRaft) -> Result<(), String> {
        let identity = node.identity.lock().clone();
        let (own, ip) = (&identity.id.to_string(), identity.ip_address.parse().ok());
        let needs_leaders = node.heartbeats.since_first_success().is_none_or(|it| it < LEADER_WAIT);
        // Do not wait for a pipeline in which this member has lost its log, stopped or moved. SCM closes such a pipeline, and a Java leader
        // never lets a moved member rejoin.
        let may_rejoin = |info: &GroupInfo| {
            info.stopped.is_none()
                && !info.is_abandoned()
                && !ip.is_some_and(|ip| has_moved(info, own, ip))
        };
        let groups = raft.groups().into_iter().filter_map(|id| raft.info(id)).filter(may_rejoin);
        for info in groups.filter(|it| needs_leaders || it.leadership.leader.is_some()) {
            let rejoining =
                |reason| format!("rejoining pipeline {}: {reason}", info.leadership.group);
            info.readiness_within(own, LAG_ENTRIES_MAX).map_err(rejoining)?;
        }
        Ok(())
    }
}

/// Checks that the datanode has a working volume and a recent heartbeat to any SCM, and returns a
/// status text.
///
/// # Errors
/// The reason why the datanode is not ready.
pub fn of(node: &Node) -> Result<String, String> {
    let services = node.services().ok_or_else(|| {
        node.claim
            .rejection()
            .unwrap_or_else(|| "waiting for SCM or for a usable volume".to_owned())
    })?;
    let reports = services.store.storage_reports();
    let (all, working) = (reports.len(), reports.iter().filter(|volume| !volume.failed()).count());
    if working == 0 {
        return Err("every volume has failed".to_owned());
    }
    let settings = &node.settings;
    match node.heartbeats.since_success() {
        None => Err("not registered with SCM yet".to_owned()),
        Some(silence)
            if silence
                > 2 * settings.heartbeat_interval + settings.scm_client.heartbeat_timeout =>
        {
            Err(format!("no heartbeat has reached an SCM for {} s", silence.as_secs()))
        }
        Some(_) => Ok(format!("registered, with {working} of {all} volumes")),
    }
}
