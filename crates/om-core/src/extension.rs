//! What the leader tells apply beyond the fields of a request.
//!
//! It follows the leader's settings in the field `agreed` of the entry, where older members ignore it. Apply may use it
//! from [`crate::FeatureLevel::OBJECT_MODEL`] on.

use bytes::Bytes;
use prost::Message;

/// Its field numbers follow those of [`crate::reserved::ReservationChange`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Extension {
    /// The time of the leader in milliseconds since 1970, for requests that have no field for it.
    #[prost(uint64, optional, tag = "102")]
    pub now: Option<u64>,
    /// MD5 of the lifecycle rules by which the leader found versions expired.
    #[prost(bytes = "vec", optional, tag = "103")]
    pub rules_digest: Option<Vec<u8>>,
    /// What the entry does, in place of the body of its request.
    #[prost(message, optional, tag = "104")]
    pub conversion: Option<crate::conversion::Step>,
    /// The same for a client's request that Ozone's protocol does not have.
    #[prost(oneof = "om_proto::extended::Extended", tags = "105, 107, 108")]
    pub request: Option<om_proto::extended::Extended>,
    /// The same for the background work on snapshots.
    #[prost(message, optional, tag = "106")]
    pub snapshot: Option<crate::snapshots::Step>,
}

impl Extension {
    /// For the field `agreed` of a request.
    pub fn encoded(&self) -> Bytes {
        self.encode_to_vec().into()
    }
}
