//! Block allocation for writers, id sequences, and block deletion.

mod allocate;
mod archive;
mod deletion;
mod ids;
mod reclaim;
#[cfg(test)]
mod reclaim_tests;
mod stats;
mod striped;
#[cfg(test)]
mod tests;

pub use allocate::{AllocatedBlock, Allocation, BlockRequest};
pub use deletion::{DeletedKeyBlock, Deletion};
pub use ids::IdStock;
pub(crate) use ids::LOCAL_IDS_PER_SECOND_MAX;
pub use stats::{DatanodeDeletionStats, DeletionStats};
