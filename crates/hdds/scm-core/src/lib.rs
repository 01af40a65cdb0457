//! The state and logic of the Storage Container Manager (SCM), deterministic and without I/O.
//!
//! ```text
//!  heartbeat, report, admin request, clock tick ─► Core ─► response
//!                                                   │
//!           ReplicatedCall (log/) ◄─ outbox ────────┤   the `scm` crate replicates the calls through Raft
//!                       │                           │
//!                       └─► Ledger::apply ──────────┘   every SCM, in log order: state + table rows
//!                           then Core::settled              the leader only: commands to datanodes
//! ```
//! * [`Ledger`] is the replicated state (containers, pipelines, sequence ids, deleted blocks,
//!   settings of services); it changes in [`Ledger::apply`] and nowhere else.
//! * [`Core`] adds what each SCM observes for itself: datanodes, replicas, pipeline reports, safe
//!   mode, close deadlines, and the proposed calls that are not applied yet.
//!
//! Invariants: no clock (time is an argument, [`Millis`]), no random source but the seeded
//! [`rng::Rng`], no thread, no I/O. The cost of a heartbeat is proportional to its reports; it
//! never scans all containers. Start reading at [`Core`], then `node/`, `pipeline/`, `container/`,
//! `block/`.

#[cfg(any(test, feature = "planted-bugs"))]
pub mod bugs;
/// Whether a test has injected one of these bugs to check that the simulation detects it; always
/// `false` outside tests.
macro_rules! planted {
        ($core:expr, $($bug:ident)|+) => {{
        #[cfg(any(test, feature = "planted-bugs"))]
        let planted = matches!($core.planted, Some($(crate::bugs::Bug::$bug)|+));
        #[cfg(not(any(test, feature = "planted-bugs")))]
        let planted = false;
        planted
    }};
}

pub mod balancer;
pub mod block;
pub mod container;
pub use hdds_proto::convert;
mod core;
pub mod ledger;
pub mod log;
pub mod node;
pub mod pipeline;
pub mod placement;
mod recovery;
pub mod replication;
pub mod rng;
mod rules;
pub mod safe_mode;
pub mod tables;
#[cfg(test)]
mod test_world;
pub mod topology;
mod waiting;

pub use crate::core::{Core, Identity};
pub use ledger::{Ledger, Rejection};
pub use log::ReplicatedCall;
pub use recovery::RecoveryPlan;
pub use rules::{Rules, UnknownContainer};

/// A duration in milliseconds, or a time in milliseconds since the epoch (UTC). The current time
/// comes from the server's clock, which never goes back.
pub type Millis = u64;

/// An error that callers receive as an `SCMException` with a result code.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
#[error("{message}")]
pub struct ScmError {
    /// The result code, sent as `Status` in the block protocol on port 9863.
    pub code: hdds_proto::block::Status,
    /// The error message: what failed, and what the caller can do about it.
    pub message: String,
}

impl ScmError {
    /// Creates an error with this result code and message.
    pub fn new(code: hdds_proto::block::Status, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}
