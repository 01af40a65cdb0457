//! Care for data that nobody reads: every closed container is read whole from time to time, and held against its checksums.
//!
//! ```text
//!  scan ─► each block, each chunk ─► sound ─► the tree of its checksums, by which replicas are compared
//!                                └─► damaged ─► UNHEALTHY ─► SCM replaces the replica
//! ```

mod cells;
mod diff;
mod recount;
mod repair;
mod scan;
pub(crate) mod tree;

pub use diff::{BlockDiff, Missing};
pub(crate) use recount::block_of;
pub use scan::{Scanned, is_corruption};
