//! Latency and outages, for runs whose clients work in the background. Runs with pause points have neither.

use std::time::Duration;

use om_core::Failure;
use om_proto::Status;
use om_proto::disks::DiskRequest;
use scm_core::rng::Rng;
use tokio::time::{Instant, sleep, sleep_until};

use super::Cluster;

#[derive(Default)]
pub struct Outages {
    /// Draws the latency of each message to and from the OM.
    pub latencies: Option<Rng>,
    /// Until this time, requests to the OM wait.
    pub om_down_until: Option<Instant>,
    /// Until this time, reads from the datanodes fail.
    pub datanodes_down_until: Option<Instant>,
    /// Until this time, the datanodes accept only blocks that may use their reserved space.
    pub datanodes_full_until: Option<Instant>,
}

impl Outages {
    /// Rejects an allocation on full datanodes, as the OM does.
    pub(super) fn check_space(&self, client_id: &str) -> Result<(), Failure> {
        let is_full = self.datanodes_full_until.is_some_and(|end| end > Instant::now());
        if is_full && DiskRequest::of(client_id) != Some(DiskRequest::WithReserve) {
            let message = "FAILED_TO_FIND_NODES_WITH_SPACE: 3 out of space";
            return Err(Failure::new(Status::ScmInSafeMode, message));
        }
        Ok(())
    }
}

impl Cluster {
    /// Waits while a message travels to or from the OM.
    pub(super) async fn transit(&self) {
        let millis = self.lock().outages.latencies.as_mut().map(|rng| {
            let longest = if rng.below(40) == 0 { 150 } else { 3 };
            rng.below(longest) as u64
        });
        if let Some(millis) = millis {
            sleep(Duration::from_millis(millis)).await;
        }
        let end = self.lock().outages.om_down_until;
        if let Some(end) = end.filter(|end| *end > Instant::now()) {
            sleep_until(end).await;
        }
    }

    pub(super) fn are_datanodes_down(&self) -> bool {
        self.lock().outages.datanodes_down_until.is_some_and(|end| end > Instant::now())
    }
}
