//! The log entry for `removeAllExpiredCertificates`. It has no arguments: each Java SCM decides by
//! its own clock.
//!
//! Apply must not read a clock, so an Ozonide leader appends the serial numbers in a field that
//! Java Ozone and earlier releases ignore.

pub(super) use hdds_proto::scm_log::ExpiredCertificates as Expired;

pub(super) const METHOD: &str = "removeAllExpiredCertificates";
