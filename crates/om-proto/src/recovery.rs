//! Messages with which administrators query and release the hold after a restore. Java Ozone has none of them.

use hdds_proto::recovery::Epoch;
use prost::Message;

/// The RPC method of `OMAdminProtocol` that queries the epoch and releases the hold.
pub const METHOD: &str = "getEpoch";

/// Asks the OM leader to announce its epoch to SCM.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct EpochRequest {
    /// Whether to release this OM's own hold, which applies if SCM does not keep holds.
    #[prost(bool, tag = "1")]
    pub releases: bool,
}

/// The current epoch of the OM service, which identifies its history, and its hold state.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct EpochResponse {
    /// The current epoch of the OM service.
    #[prost(message, required, tag = "1")]
    pub epoch: Epoch,
    /// Whether the service is on hold, and so deletes nothing on its own.
    #[prost(bool, tag = "2")]
    pub is_on_hold: bool,
    /// The owner id under which the service allocates containers.
    #[prost(string, tag = "3")]
    pub owner: String,
    /// The id of the cluster that the service belongs to.
    #[prost(string, tag = "4")]
    pub cluster_id: String,
}
