//! Moves containers from full datanodes to empty ones (`ContainerBalancer`).
//!
//! ```text
//!  start ─► iteration: the fullest datanode gives a container to an emptier one ─► … ─► limits are reached
//!        ─► every move is done or late ─► pause ─► the next iteration
//!  a move: a copy that has time ─► it is there ─► the replication manager deletes the one that is too much
//! ```
//! What is to run is replicated, in Java's form: a new leader goes on with it.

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

/// What a run may do.
#[derive(Clone, PartialEq, Debug)]
pub struct Balancing {
    /// Datanodes that are as full as all together, give or take so many percent, are left alone.
    pub threshold: f64,
    /// `None`: until there is nothing to do.
    pub iterations: Option<u32>,
    /// Datanodes that take part in one iteration, in percent.
    pub nodes_percent_max: u32,
    /// Bytes in one iteration.
    pub bytes_max: u64,
    /// Bytes into one datanode in one iteration.
    pub entering_bytes_max: u64,
    /// Bytes out of one datanode in one iteration.
    pub leaving_bytes_max: u64,
    /// Between two iterations.
    pub pause_ms: Millis,
    /// For one container.
    pub move_timeout_ms: Millis,
    /// Of them, for its copy.
    pub copy_timeout_ms: Millis,
    /// Prefer targets in the rack of the source.
    pub near: bool,
    /// Only these containers; all if there are none.
    pub only_containers: BTreeSet<ContainerId>,
    /// Not these.
    pub other_containers: BTreeSet<ContainerId>,
    /// Only these hosts or addresses; all if there are none.
    pub only_nodes: Vec<String>,
    /// Not these.
    pub other_nodes: Vec<String>,
}

impl Default for Balancing {
    /// As Ozone has it.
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
    /// Why such a run would make no sense.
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

/// How an iteration ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ending {
    /// Everything that was scheduled is done, or given up.
    Completed,
    /// It was stopped.
    Interrupted,
    /// There was nothing to do.
    Balanced,
}

impl Ending {
    /// Its name in Java.
    pub fn name(self) -> &'static str {
        match self {
            Self::Completed => "ITERATION_COMPLETED",
            Self::Interrupted => "ITERATION_INTERRUPTED",
            Self::Balanced => "CAN_NOT_BALANCE_ANY_MORE",
        }
    }
}

/// What became of an iteration.
#[derive(Clone, Default, Debug)]
pub struct Iteration {
    /// From 1.
    pub number: u32,
    /// When it began, by the steady clock.
    pub began: Millis,
    /// And ended.
    pub ended: Option<(Millis, Ending)>,
    /// Bytes that are to move.
    pub bytes_scheduled: u64,
    /// Of them, moved.
    pub bytes_moved: u64,
    /// Containers that are to move.
    pub scheduled: u64,
    /// Of them, moved.
    pub moved: u64,
    /// Not moved: the copy was not made, or the old one had to stay.
    pub failed: u64,
    /// Given up for want of time.
    pub late: u64,
    /// Bytes into datanodes.
    pub entering: BTreeMap<NodeIndex, u64>,
    /// Bytes out of datanodes.
    pub leaving: BTreeMap<NodeIndex, u64>,
}
