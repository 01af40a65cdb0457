//! Key stores and trust stores (PEM, PKCS 12, JKS), and passwords from Hadoop's credential providers (JCEKS).
//!
//! Start reading at [`Store`] and [`password`].

mod client;
mod elliptic;
mod jceks;
mod jks;
mod provider;
mod serialized;
mod store;

pub use client::{https_client, tls_client, tls_trusting, tls_without_trust};
pub use provider::password;
pub use store::{Contents, Own, Store};
