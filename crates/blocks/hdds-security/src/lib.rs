//! Secret keys, the tokens signed with them, and the cluster's certificates.
//!
//! ```text
//!  SCM makes SecretKey, hands it to OM and datanodes
//!      OM ─ sign ─► BlockToken ─► client ─► datanode ─ check ─► block
//!  SCM is an Authority: KeyPair + request ─ sign ─► certificate ─► Store on the daemon's disk ─► Credentials for TLS
//! ```
//! Formats on the wire and on disk are those of Java Ozone, in both directions. A secret is in no message, log or `Debug` output.
//!
//! Start reading at [`SecretKeys`] and [`token`]; for certificates at [`certificate::Store`].

pub mod certificate;
pub mod rotation;
mod secret_key;
mod secret_keys;
pub mod token;

pub use secret_key::{
    SecretKey, SecretKeyError, read_file as read_secret_keys, write_file as write_secret_keys,
};
pub use secret_keys::SecretKeys;
