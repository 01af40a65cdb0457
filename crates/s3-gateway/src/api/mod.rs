//! The operations of S3, by resource.

pub(crate) mod attributes;
pub(crate) mod buckets;
pub(crate) mod configuration;
pub(crate) mod deletion;
pub(crate) mod lifecycle;
pub(crate) mod listing;
pub(crate) mod lock;
pub(crate) mod objects;
pub(crate) mod properties;
pub(crate) mod storage;
pub(crate) mod tags;
pub(crate) mod uploads;
pub(crate) mod versions;
