//! The log entry for `removeAllExpiredCertificates`. It has no arguments: each Java SCM decides by
//! its own clock.
//!
//! Apply must not read a clock, so an Ozonide leader appends the serial numbers in a field that
//! Java Ozone and earlier releases ignore.

use bytes::Bytes;
use prost::Message;

pub(super) const METHOD: &str = "removeAllExpiredCertificates";

/// Ozonide's extension of `SCMRatisRequestProto` with the serial numbers of the expired
/// certificates.
#[derive(Message)]
pub(super) struct Expired {
    #[prost(bytes = "bytes", repeated, tag = "1000")]
    pub serials: Vec<Bytes>,
}
