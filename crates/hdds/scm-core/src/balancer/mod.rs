//! The container balancer, which moves containers from fuller to emptier datanodes
//! (`ContainerBalancer`).
//!
//! ```text
//!  start ─► iteration: move a container from the fullest datanode to an emptier one ─► … ─► limits are reached
//!        ─► every move has finished or timed out ─► pause ─► the next iteration
//!  a move: low-priority replication ─► new replica reported ─► the replication manager deletes the source replica
//! ```
//! The settings of a run are replicated in Java Ozone's format, so a new leader resumes it.

mod form;
mod run;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use hdds_types::ContainerId;

use crate::Millis;
use crate::node::NodeIndex;

pub use form::{containers, words};
pub(crate) use run::Balancer;
pub use run::Run;

/// The settings and limits of a container balancer run.
#[derive(Clone, PartialEq, Debug)]
pub struct Balancing {
    /// A datanode counts as balanced if its utilization is within this many percentage points of
    /// the cluster's.
    pub threshold: f64,
    /// The maximum number of iterations; `None` runs until nothing is left to move.
    pub iterations: Option<u32>,
    /// The maximum percentage of datanodes that take part in one iteration.
    pub nodes_percent_max: u32,
    /// The maximum bytes moved in one iteration.
    pub bytes_max: u64,
    /// The maximum bytes moved to one datanode in one iteration.
    pub entering_bytes_max: u64,
    /// The maximum bytes moved away from one datanode in one iteration.
    pub leaving_bytes_max: u64,
    /// The pause between two iterations.
    pub pause_ms: Millis,
    /// The timeout for moving one container, including the deletion of the source replica.
    pub move_timeout_ms: Millis,
    /// The timeout for the replication step of a move. It must be less than `move_timeout_ms`.
    pub copy_timeout_ms: Millis,
    /// Whether the balancer prefers targets in the source datanode's rack.
    pub near: bool,
    /// If not empty, the only containers that the balancer may move.
    pub only_containers: BTreeSet<ContainerId>,
    /// The containers that the balancer must not move.
    pub other_containers: BTreeSet<ContainerId>,
    /// If not empty, the host names or IP addresses of the only datanodes to balance.
    pub only_nodes: Vec<String>,
    /// The host names or IP addresses of the datanodes excluded from balancing.
    pub other_nodes: Vec<String>,
}

impl Default for Balancing {
    /// Returns Java Ozone's default balancer settings.
    fn default() -> Self {
        const MINUTE: Millis = 60_000;
        Self {
            threshold: 10.0,
            iterations: Some(10),
            nodes_percent_max: 20,
            bytes_max: 500 << 30,
            entering_bytes_max: 26 << 30,
            leaving_bytes_max: 26 << 30,
            pause_ms: 70 * MINUTE,
            move_timeout_ms: 65 * MINUTE,
            copy_timeout_ms: 50 * MINUTE,
            near: false,
            only_containers: BTreeSet::new(),
            other_containers: BTreeSet::new(),
            only_nodes: Vec::new(),
            other_nodes: Vec::new(),
        }
    }
}

impl Balancing {
    /// Validates the settings and returns the error message; `None` if they are valid.
    pub fn error(&self, container_bytes: u64) -> Option<String> {
        let too_small = |bytes: u64, name: &str| {
            (bytes <= container_bytes).then(|| {
                format!(
                    "{name} should be greater than the size of a container, {container_bytes} bytes"
                )
            })
        };
        if !(0.0..100.0).contains(&self.threshold) {
            return Some(format!(
                "Threshold should be specified in the range [0.0, 100.0), not {}",
                self.threshold
            ));
        }
        if self.nodes_percent_max > 100 {
            return Some(
                "Max datanodes percentage to involve per iteration should be in the range [0, 100]"
                    .to_owned(),
            );
        }
        if self.iterations == Some(0) {
            return Some("Number of iterations must be positive, or -1 for unlimited".to_owned());
        }
        if self.copy_timeout_ms >= self.move_timeout_ms {
            return Some("Move replication timeout should be less than move timeout".to_owned());
        }
        too_small(self.bytes_max, "Max size to move per iteration")
            .or_else(|| too_small(self.entering_bytes_max, "Max size entering a target"))
            .or_else(|| too_small(self.leaving_bytes_max, "Max size leaving a source"))
    }
}

/// How a balancer iteration ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ending {
    /// Every scheduled move has finished, failed or timed out.
    Completed,
    /// The balancer was stopped during the iteration.
    Interrupted,
    /// The iteration found no container to move.
    Balanced,
}

impl Ending {
    /// Returns Java Ozone's name for this iteration result.
    pub fn name(self) -> &'static str {
        match self {
            Self::Completed => "ITERATION_COMPLETED",
            Self::Interrupted => "ITERATION_INTERRUPTED",
            Self::Balanced => "CAN_NOT_BALANCE_ANY_MORE",
        }
    }
}

/// The statistics of one balancer iteration.
#[derive(Clone, Default, Debug)]
pub struct Iteration {
    /// The iteration's number within its run, starting at 1.
    pub number: u32,
    /// When the iteration began, by the monotonic clock.
    pub began: Millis,
    /// When and how the iteration ended; `None` while it runs.
    pub ended: Option<(Millis, Ending)>,
    /// The bytes of all moves scheduled in this iteration.
    pub bytes_scheduled: u64,
    /// The bytes of the moves that have completed.
    pub bytes_moved: u64,
    /// The number of container moves scheduled.
    pub scheduled: u64,
    /// The number of container moves that have completed.
    pub moved: u64,
    /// The number of moves that ended without a replica on the target.
    pub failed: u64,
    /// The number of moves that timed out.
    pub late: u64,
    /// The bytes scheduled to move to each target datanode.
    pub entering: BTreeMap<NodeIndex, u64>,
    /// The bytes scheduled to move away from each source datanode.
    pub leaving: BTreeMap<NodeIndex, u64>,
}
