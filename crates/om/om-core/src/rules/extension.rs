//! Data that the leader passes to apply in addition to the fields of a request.
//!
//! It follows the leader's settings in the field `agreed` of the entry, where older members ignore it. Apply may use it
//! from [`crate::FeatureLevel::OBJECT_MODEL`] on.

use bytes::Bytes;
use prost::Message;

/// The leader's additions to a log entry. The field numbers follow those of
/// [`crate::rules::reserved::ReservationChange`], and avoid those of [`om_proto::extended::Extended`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Extension {
    /// The time of the leader in milliseconds since 1970, for requests that have no field for it.
    #[prost(uint64, optional, tag = "102")]
    pub now: Option<u64>,
    /// MD5 of the lifecycle rules by which the leader found versions expired.
    #[prost(bytes = "vec", optional, tag = "103")]
    pub rules_digest: Option<Vec<u8>>,
    /// A key conversion step, which the entry carries instead of a request body.
    #[prost(message, optional, tag = "104")]
    pub conversion: Option<crate::rules::conversion::Step>,
    /// A snapshot purge or migration step, which the entry carries instead of a request body.
    #[prost(message, optional, tag = "106")]
    pub snapshot: Option<crate::rules::snapshots::Step>,
    /// The synced lengths of the open files that a snapshot or a restore copies.
    #[prost(message, optional, tag = "115")]
    pub open_files: Option<crate::rules::snapshots::open_files::OpenFiles>,
}

impl Extension {
    /// Encodes the extension for the field `agreed` of a request.
    pub fn encoded(&self) -> Bytes {
        self.encode_to_vec().into()
    }
}
