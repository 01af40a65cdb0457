//! Container management: creation on open pipelines, replica reports, closing and reconciliation.

mod allocate;
mod close;
mod reconcile;
mod report;
#[cfg(test)]
mod tests;

pub use allocate::Choice;
pub use reconcile::NotComparable;
pub use report::{REPLICAS_PER_STEP, named_containers};
