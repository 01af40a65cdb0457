//! Requests about the server rather than the namespace.

pub mod delegation_token;
pub mod echo;
pub mod finalize;
pub mod guards;
pub mod prepare;
pub mod quota_repair;
pub mod s3_secret;
pub mod s3_signature;
pub mod s3_users;
pub mod s3_volume;
pub(crate) mod snapshot_property;
pub mod user_policy;
