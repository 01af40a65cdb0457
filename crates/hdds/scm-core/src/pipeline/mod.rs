//! Pipelines are created in advance, opened when every member has reported them, and closed when a
//! member fails.
//!
//! ```text
//!  create ─► AddPipeline ─► createPipeline to members ─► reports ─► OPEN
//!  close  ─► containers CLOSING, state CLOSED ─(destroy timeout)─► removed, closePipeline to members
//! ```
//! `tuning.rs` decides the number of pipelines, and `load.rs` chooses their members. `substitute.rs`
//! keeps one writable when all of these have an unavailable member.

mod close;
mod create;
mod explain;
mod load;
mod report;
mod shortage;
mod substitute;
#[cfg(test)]
mod substitute_tests;
#[cfg(test)]
mod tests;
mod tuning;
mod view;

pub use create::PlacementError;
pub(crate) use substitute::Substitutes;
pub use tuning::{PipelineLimit, Tuning};
