//! A log entry while it is applied.

use om_proto::OmResponse;
use prost::Message;

use crate::namespace::{At, Namespace};
use crate::rules::extension::Extension;
use crate::rules::snapshots::checkpoints::CheckpointEffect;

/// The context in which a handler applies one log entry.
pub struct Transaction<'a, 'n> {
    /// The Raft term and index of the entry.
    pub at: At,
    /// The user who sent the request.
    pub user: &'a str,
    /// The request came through an S3 gateway.
    pub is_s3: bool,
    /// The field `agreed` of the entry.
    pub(crate) agreed: &'a [u8],
    /// The namespace before the entry, which also collects the entry's edits.
    pub ns: &'a mut Namespace<'n>,
    /// The response to the client.
    pub reply: &'a mut OmResponse,
    /// An action that each OM performs in addition to the row changes.
    pub effect: Option<Effect>,
}

impl Transaction<'_, '_> {
    /// The data that the leader added to the entry; empty below the feature level at which all
    /// members use it.
    pub(crate) fn extension(&self) -> Extension {
        let extension = self.ns.has_object_model().then(|| Extension::decode(self.agreed).ok());
        extension.flatten().unwrap_or_default()
    }
}

/// An action that the OM server performs after it has applied an entry's rows.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Flush everything up to this entry, and reject further writes.
    Prepare,
    /// Accept writes again.
    CancelPrepare,
    /// Use this release's layout version from now on. The client with this id polls the progress.
    Finalize(String),
    /// Snapshots in Java Ozone's format change.
    Checkpoints(CheckpointEffect),
}
