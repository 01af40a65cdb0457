//! Authentication: which user sent a request.

pub(crate) mod caller;
pub(crate) mod credential;
pub(crate) mod sessions;
pub(crate) mod signature;
pub(crate) mod signing_keys;
pub(crate) mod tenants;
