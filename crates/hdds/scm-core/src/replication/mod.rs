//! Keeps every container at its required number of healthy replicas, in the right racks
//! (`ReplicationManager`).
//!
//! ```text
//!  reports, lost nodes ─► examine ─► Plan: health, steps with reasons ─► execute ───► commands to datanodes
//!  periodic full pass ────▲  ▲                                            │           calls for the log
//!                            └────────── pending, until reported ◄────────┘
//! ```
//! * [`examine`](crate::Core::examine) checks one container and changes nothing: the same plan is
//!   executed, counted and shown to operators.
//! * No other module commands replicas to be created, closed or deleted. Every deletion passes the
//!   check in `deletion.rs`.
//! * Replicas that were left open are closed, and replicas of deleted containers removed, at once.
//!   Replication and the deletion of surplus replicas wait for a while after safe mode, until all
//!   datanodes have reported.
//!
//! Start reading at `examine.rs`, then `manager.rs`.

mod closed;
mod compare;
mod deletion;
mod divergence;
mod erasure_coded;
#[cfg(test)]
mod erasure_coded_tests;
mod examine;
mod explain;
mod force_close;
mod health;
mod life_cycle;
mod manager;
mod pending;
mod reconstruction;
mod repair;
mod retry;
#[cfg(test)]
mod safety_tests;
#[cfg(test)]
mod simulation;
mod stuck;
#[cfg(test)]
mod tests;

pub use deletion::DeleteReason;
pub use divergence::Reconciliation;
pub use examine::{Copying, Plan, Planned, Step};
pub use health::Health;
pub use manager::{Manager, Totals};
pub(crate) use pending::{Kind, PendingOp};
pub use reconstruction::Reconstruction;
pub use repair::Repair;
