//! Pipelines are created in advance, opened when every member has reported them, and closed when a
//! member fails.
//!
//! ```text
//!  create ─► AddPipeline ─► createPipeline to members ─► reports ─► OPEN
//!  close  ─► containers CLOSING, state CLOSED ─(destroy timeout)─► removed, closePipeline to members
//! ```
//! `tuning.rs` decides the number of pipelines, and `load.rs` chooses their members.

mod close;
mod create;
mod explain;
mod load;
mod report;
mod shortage;
#[cfg(test)]
mod tests;
mod tuning;
mod view;

pub use create::PlacementError;
pub use tuning::{PipelineLimit, Tuning};
