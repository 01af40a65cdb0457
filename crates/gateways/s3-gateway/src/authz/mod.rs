//! Authorization: whether a user may perform an operation.
//!
//! `admission` splits a request into policy actions (`actions`) and condition keys, `target` and
//! `decision` look up the bucket and the object, and [`s3_authz::authorize`] decides.

pub(crate) mod acl;
pub(crate) mod actions;
pub(crate) mod admission;
mod bucket_access;
pub(crate) mod cache;
pub(crate) mod condition_keys;
pub(crate) mod decision;
pub mod explain;
pub(crate) mod grants;
mod guards;
mod ranger;
pub(crate) mod target;
