//! Pipelines: made ahead of use, opened when every member has reported, closed when one fails.
//!
//! ```text
//!  create ─► AddPipeline ─► createPipeline to members ─► reports ─► OPEN
//!  close  ─► containers CLOSING, state CLOSED ─(destroy timeout)─► removed, closePipeline to members
//! ```
//! How many there are is in `tuning.rs`, whom they connect in `load.rs`.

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
