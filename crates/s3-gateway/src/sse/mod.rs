//! Server-side encryption.

pub(crate) mod cipher;
pub(crate) mod customer_keys;
pub(crate) mod encryption;
pub(crate) mod master_keys;
