//! Drives many Raft groups in one process.
//!
//! ```text
//!  write ──► retry cache ──► prepare ──► mailbox ─┐            ┌─► log writer of the disk ──┐
//!  peers' requests, answers ────────► mailbox ────┤  Actor:    ├─► write_bulk ──────────────┤ durable
//!  disk reached, bulk written, applied ► mailbox ─┼─► step  ───┼─► peers (append streams)   │
//!  tick (one for all groups) ───────► mailbox ────┘  the core  └─► Applier ──► apply ──► replies
//!                                                                    ▲                      │
//!                                                                    └── committed, durable ┘
//! ```
//!
//! One task owns a group and steps its [`ratis_core::Core`]. It drains its mailbox in batches, so
//! that many writes share an append, a sync, an `apply` call and a wake-up. "Bulk" in identifiers
//! means an entry's state machine data (`stateMachineData`), such as the bytes of a chunk.
//!
//! Invariants:
//! - The loop never blocks and never awaits anything but its mailbox and state machine data writes.
//! - `apply` sees only entries that are committed **and** on this node's disk with their data.
//! - An entry is written to the log after or with its state machine data, so that every entry found
//!   after a crash is complete. Replication to peers does not wait for that.
//! - A (client, call) is applied at most once per retry-cache lifetime, across leader changes.
//! - A log is deleted only after its state machine has taken all of it, the uncommitted tail
//!   included ([`removal`]).
//! - A vote is synced before any action that depends on it.
//! - A fatal error (disk error, failed data write, state machine panic) stops its group and fails
//!   that group's pending requests. Other groups are unaffected.
//!
//! Start reading at [`MultiRaft`], then `group.rs` (the shared handle), `actor.rs` (the event
//! loop), `effects.rs` and `apply.rs`; [`state_machine`] is the contract with users.

mod actor;
mod address;
mod apply;
mod clients;
mod clock;
mod disk_trouble;
mod durability;
mod effects;
mod engine;
mod error;
mod force;
mod gate;
mod give_way;
mod group;
mod group_changes;
mod handlers;
mod hung_disks;
mod info;
mod lease;
mod linger;
mod links;
mod look;
mod metrics;
mod open;
mod persistence;
pub mod removal;
mod retry_cache;
mod settings;
mod silence;
mod snapshots;
pub mod stall_detector;
mod state_machine;
mod types;
mod watches;

pub use durability::Durability;
pub use engine::MultiRaft;
pub use error::{RaftError, StartError};
pub use force::force_sole_member;
pub use look::{has_log, look_behind};
pub use open::{Stored, open_stored};
pub use ratis_core::{PeerId, Role, TermIndex};
pub use ratis_log::Workload;
pub use removal::FinalLog;
pub use settings::RaftSettings;
pub use silence::SilentFollower;
pub use stall_detector::StallDetector;
pub use state_machine::{
    Committed, Context, KnownReply, StateMachine, StateMachineError, StateMachines, Transaction,
};
pub use types::{ClientRequest, GroupId, GroupInfo, Leadership, LogProgress, Reply};
