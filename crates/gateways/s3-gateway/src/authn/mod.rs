//! Authentication: which user sent a request.

pub(crate) mod caller;
pub(crate) mod credential;
mod last_use;
pub(crate) mod sessions;
pub(crate) mod signature;
pub(crate) mod signing_keys;
pub(crate) mod tenants;
