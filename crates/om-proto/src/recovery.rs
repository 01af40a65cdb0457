//! Messages with which administrators query and release the hold after a restore. Java Ozone has none of them.

use hdds_proto::recovery::Epoch;
use prost::Message;

/// The method of `OMAdminProtocol`.
pub const METHOD: &str = "getEpoch";

/// Has the leader announce its epoch to SCM.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct EpochRequest {
    /// Under an SCM that keeps no holds, ends the hold of this Ozone Manager.
    #[prost(bool, tag = "1")]
    pub releases: bool,
}

/// The history that the service is in.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct EpochResponse {
    /// Which one that is.
    #[prost(message, required, tag = "1")]
    pub epoch: Epoch,
    /// It deletes nothing on its own.
    #[prost(bool, tag = "2")]
    pub is_on_hold: bool,
    /// The id under which it allocates containers.
    #[prost(string, tag = "3")]
    pub owner: String,
    /// The cluster that it belongs to.
    #[prost(string, tag = "4")]
    pub cluster_id: String,
}
