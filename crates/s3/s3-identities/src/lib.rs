//! Manages S3 users, access keys, roles and OpenID Connect providers, for the commands, the gateway and the console.
//!
//! ```text
//!  YAML file, environment ─► manifest: validated as a whole ─► apply ─► Identities ─► OM
//! ```
//! Start reading at [`Identities`], then [`manifest`].

mod client;
pub mod manifest;
pub mod times;

pub use client::{Identities, is_unsupported, new_key};
