//! The Storage Container Manager server.
//!
//! ```text
//!  9861 datanodes ─┐                    ┌─► settled ─► commands to datanodes, next calls
//!  9863 OM ────────┼─► rpc ─► Shared ───┤
//!  9860 admin ─────┘     (scm_core::Core│behind one lock, held for microseconds)
//!  clock ─► services ──────────┘        └─► calls ─► driver ─► Raft log ─► machine: Ledger::apply
//!                                                                   └─► batch ─► scm.db, now and then
//! ```
//! Every change of the replicated state is a [`scm_core::ReplicatedCall`] in the Raft log of the group that is
//! named after the cluster. Applied calls are in memory at once; their table rows collect in a batch
//! that is written together with the log index it reaches. Reads never touch the disk.
//!
//! Invariants: nobody waits for Raft or disk while holding the lock; a block is handed out without a
//! log entry of its own; a restart replays the log from the index in the tables; nothing on the disk changes
//! before it is sure that this version can go on with what is there (`log_check.rs`).
//! Several SCMs are one ring (`ha/`), in which each hears all datanodes, and the leader alone orders them about.
//! Start reading at [`Scm`], then `parts.rs`, `shared.rs`, `machine.rs`, `rpc/`.

mod authorization;
mod clock;
mod database;
mod diagnosis;
mod ha;
mod http;
mod leadership;
mod log_check;
mod machine;
mod metrics;
mod parts;
mod prepare;
mod reconfig;
pub mod recovery;
mod replicate;
mod restore;
mod rpc;
mod security;
mod server;
mod services;
mod settings;
mod shared;
mod state;
mod storage;

#[cfg(test)]
mod takeover_tests;
#[cfg(test)]
mod tests;

pub use prepare::{Preparation, Uninitialized, prepare};
pub use server::Scm;
pub use settings::ScmSettings;
pub use storage::{Initialized, begins_service, bootstrap, init, init_with};
