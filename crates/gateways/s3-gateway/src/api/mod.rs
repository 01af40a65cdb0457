//! The handlers of the S3 operations, grouped by resource or feature.

pub(crate) mod attributes;
pub(crate) mod bucket_overview;
mod buckets;
pub(crate) mod completion;
pub(crate) mod configuration;
pub(crate) mod copies;
pub(crate) mod data;
pub(crate) mod deletion;
pub(crate) mod directories;
pub(crate) mod directory_deletion;
pub(crate) mod documents;
mod folders;
pub(crate) mod lifecycle;
pub(crate) mod listing;
pub(crate) mod lock;
pub(crate) mod object_names;
pub(crate) mod objects;
pub(crate) mod properties;
pub(crate) mod reads;
pub(crate) mod storage;
pub(crate) mod summary;
pub(crate) mod tags;
pub(crate) mod upload_listing;
pub(crate) mod uploads;
pub(crate) mod version_listing;
pub(crate) mod versions;
