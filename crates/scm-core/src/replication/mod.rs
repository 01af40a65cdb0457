//! Every container has as many good copies as it should, in the right racks (`ReplicationManager`).
//!
//! ```text
//!  reports, lost nodes ─► examine ─► Plan: health, steps with reasons ─► carry out ─► orders to datanodes
//!  a pass over all ───────▲  ▲                                            │           calls for the log
//!                            └──────── under way, until reported ◄────────┘
//! ```
//! * [`examine`](crate::Core::examine) looks at one container and changes nothing: the same plan is carried out, counted and
//!   shown to operators.
//! * Nothing else orders copies of containers to be made, closed or deleted. Every deletion passes the check in `deletion.rs`.
//! * Closing what was left open and removing copies of deleted containers happens at once; copying and deleting surplus wait
//!   until SCM has left safe mode for a while and everybody has reported.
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
