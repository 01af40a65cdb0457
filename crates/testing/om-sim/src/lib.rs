//! The namespace in one thread, with real bytes and work that is half done (`docs/development/testing.md`).
//!
//! ```text
//!  generate ─► steps ─► run ─► actions ─► ozone-client, fsck, the services' planners ─► cluster: om-core, scm-core, blocks
//!                ▲       │        └─► oracle: what was acknowledged                        │
//!             shrink ◄───┴─ check ◄──────┴──────────────── observe ◄───────────────────────┘
//! ```
//! An action is an async function over the real client. It passes a *pause point* before every request and every log
//! entry, and a step can leave it at any of them. The oracle is updated in the same step as the last request.
//!
//! To add an action: a variant in `step.rs`, an arm in `actions.rs`, a line in `generate.rs`, and its effect in `oracle.rs`.
//! `disks.rs` runs block volumes in the same cluster.

mod actions;
mod check;
mod cluster;
mod disks;
mod ending;
mod generate;
mod observe;
mod oracle;
mod pause;
mod run;
mod shrink;
mod step;
mod world;

pub use disks::run_disks;
pub use oracle::{Rule, Violation};
pub use run::{Report, replay, run};
pub use shrink::shrink;
pub use step::{Action, Layout, Replication, Setup, Step};
