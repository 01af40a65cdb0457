//! Manages S3 users, access keys, groups, named policies, roles and OpenID Connect providers, for the commands, the gateway and the console.
//!
//! ```text
//!  MinIO's exports ─► minio ─► YAML file, environment ─► manifest: validated as a whole ─► Plan ─► Identities ─► OM
//! ```
//! Start reading at [`Identities`], then [`manifest`].

mod client;
pub mod manifest;
mod mentions;
pub mod minio;
pub mod times;

pub use client::{Identities, Removal, is_unsupported, new_key};
