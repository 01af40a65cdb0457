//! A daemon's credentials in a secure cluster: its login, certificate and token secret keys.
//!
//! ```text
//!  SecuritySettings::read ─► logged_in ─► configuration with which the daemon's clients log in
//!                         └► server_security ─► authentication on the RPC ports
//!  ScmSecurityClient (9961) ─► certificate ─► Credentials: TLS of gRPC ports
//!                           └► SecretKeySource ─► keys that tokens are signed with and checked against
//! ```
//! Without security, the settings in this module are `None`.

mod certificates;
mod scm;
mod secret_keys;
mod settings;

pub use certificates::{Holder, Member, follow_authority, keep_certificate, renew_certificates};
pub use scm::{ScmSecurityClient, SecurityError};
pub use secret_keys::SecretKeySource;
pub use settings::{SecuritySettings, Service};
