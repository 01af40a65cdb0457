//! The log entries of the background work on snapshots.
//!
//! A step travels in the field `agreed` of a `SetKeyProperties` without a body, where no client can put one.

use om_proto::{OmRequest, Type};

use super::migration;
use super::state_of;
use crate::error::Failure;
use crate::namespace::layout::Bucket;
pub use crate::rows::schemas::om_log::SnapshotStep as Step;
pub(super) use crate::rows::schemas::om_log::snapshot_step::Action;
use crate::rules::extension::Extension;
use crate::rules::transaction::Transaction;

impl Step {
    pub(super) fn new(bucket: &Bucket, action: Action) -> Self {
        let (volume, bucket) = bucket.names();
        Self { volume: volume.to_owned(), bucket: bucket.to_owned(), action: Some(action) }
    }

    /// The request that logs the step.
    pub fn into_request(self) -> OmRequest {
        let agreed = Some(Extension { snapshot: Some(self), ..Extension::default() }.encoded());
        OmRequest { cmd_type: Type::SetKeyProperties.into(), agreed, ..OmRequest::default() }
    }

    pub(crate) fn apply(self, tx: &mut Transaction<'_, '_>) -> Result<(), Failure> {
        let bucket = tx.ns.bucket(&self.volume, &self.bucket)?;
        let Some(state) = state_of(tx.ns, &bucket)? else { return Ok(()) };
        match (self.action, state.is_migrating) {
            (Some(Action::Purge(purge)), false) => purge.apply(tx, bucket, state),
            (Some(Action::OldRows(rows)), true) => Ok(rows.apply(tx.ns, &bucket)?),
            (Some(Action::WaitingRows(rows)), true) => Ok(rows.apply(tx.ns)?),
            (Some(Action::FinishMigration(())), true) => Ok(migration::finish(tx, &bucket, state)?),
            _ => Ok(()),
        }
    }
}
