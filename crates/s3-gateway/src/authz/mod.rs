//! Authorization: whether a user may perform an operation.

pub(crate) mod acl;
pub(crate) mod admission;
pub(crate) mod cache;
pub(crate) mod condition_keys;
pub mod explain;
pub(crate) mod grants;
