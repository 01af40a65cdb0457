//! The log entries of the background work on snapshots.
//!
//! A step travels in the field `agreed` of a `SetKeyProperties` without a body, where no client can put one.

use om_proto::{OmRequest, Type};
use prost::{Message, Oneof};

use super::migration::{self, OldRows, WaitingRows};
use super::purge::Purge;
use super::state_of;
use crate::error::Failure;
use crate::namespace::layout::Bucket;
use crate::rules::extension::Extension;
use crate::rules::transaction::Transaction;

/// One idempotent step of a snapshot purge or migration, as a log entry.
#[derive(Clone, PartialEq, Message)]
pub struct Step {
    #[prost(string, tag = "1")]
    volume: String,
    #[prost(string, tag = "2")]
    bucket: String,
    #[prost(oneof = "Action", tags = "3, 4, 5, 6")]
    action: Option<Action>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(super) enum Action {
    #[prost(message, tag = "3")]
    Purge(Purge),
    #[prost(message, tag = "4")]
    OldRows(OldRows),
    #[prost(message, tag = "5")]
    WaitingRows(WaitingRows),
    #[prost(message, tag = "6")]
    FinishMigration(()),
}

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
