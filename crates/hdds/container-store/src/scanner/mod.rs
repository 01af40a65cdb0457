//! The scanner and the repair of replicas. Every closed container is periodically read in full and
//! its checksums are verified.
//!
//! ```text
//!  scan ─► each block, each chunk ─► intact ─► checksum tree, by which replicas are compared
//!                                └─► corrupt ─► UNHEALTHY ─► SCM replaces the replica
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
