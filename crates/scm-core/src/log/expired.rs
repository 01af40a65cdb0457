//! The entry of `removeAllExpiredCertificates`. It has no arguments: each Java SCM decides by its own clock.
//!
//! Apply must not read a clock, so our leader appends the serial numbers in a field that Java Ozone and earlier releases ignore.

use bytes::Bytes;
use prost::Message;

pub(super) const METHOD: &str = "removeAllExpiredCertificates";

/// Extends `SCMRatisRequestProto`.
#[derive(Message)]
pub(super) struct Expired {
    #[prost(bytes = "bytes", repeated, tag = "1000")]
    pub serials: Vec<Bytes>,
}
