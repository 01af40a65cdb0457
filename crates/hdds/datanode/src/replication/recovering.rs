//! Finds replicas whose reconstruction was abandoned (`StaleRecoveringContainerScrubbingService`).
//! A RECOVERING replica is not reported to SCM and blocks another on its datanode. As UNHEALTHY it
//! is reported, and deleted once that is safe.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use container_store::{ContainerStore, ReplicaState};
use hdds_types::ContainerId;
use rustc_hash::FxHashMap;

/// Marks RECOVERING replicas as UNHEALTHY once nothing is written to them for a timeout.
pub struct Scrubber {
    timeout: Duration,
    /// The writes and blocks of each RECOVERING replica, and since when they are unchanged.
    progress: FxHashMap<ContainerId, ((u64, i64), Instant)>,
}

impl Scrubber {
    /// Creates a scrubber that allows a reconstruction to make no progress for `timeout`.
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, progress: FxHashMap::default() }
    }

    /// Checks the progress of each RECOVERING EC replica, and marks stalled ones UNHEALTHY. Blocks
    /// on the disk.
    pub fn run(&mut self, store: &ContainerStore, now: Instant) {
        let before = std::mem::take(&mut self.progress);
        for container in store.writable_containers() {
            if container.state() != ReplicaState::Recovering || container.replica_index() == 0 {
                continue;
            }
            let done = (container.counters.writes.load(Ordering::Relaxed), container.blocks());
            let unchanged = before.get(&container.id()).filter(|(then, _)| *then == done);
            let since = unchanged.map_or(now, |(_, since)| *since);
            if now - since >= self.timeout {
                store.report_corrupt(&container, "its reconstruction timed out");
            } else {
                self.progress.insert(container.id(), (done, since));
            }
        }
    }
}
