//! Server-side encryption.

pub(crate) mod counter_mode;
pub(crate) mod customer_keys;
pub(crate) mod encryption;
pub(crate) mod master_keys;
pub(crate) mod object_key;
pub(crate) mod secret;
pub(crate) mod segments;
