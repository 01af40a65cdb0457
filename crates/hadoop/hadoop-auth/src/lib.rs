//! Authentication: Kerberos, Hadoop's principal-to-user mapping, and SASL mechanisms.
//!
//! ```text
//!  keytab or ticket cache ─► Login ─► GssapiClient ◄── tokens ──► GssapiServer ◄─ Acceptor ◄─ keytab
//!  delegation token ───────────────► DigestClient ◄── tokens ──► DigestServer ◄─ password of the token
//!                                         │                          │
//!                                         └──────── Seal ────────────┘  protects subsequent messages
//!  alice@EXAMPLE.COM ─► NameRules ─► alice
//! ```
//! Only the Kerberos client in [`Login`] uses the network; call it on a thread that may block.
//! Message framing and sequencing are handled by `hadoop-rpc` and `ozone-http`.
//!
//! Start reading at [`Login`] for clients, at [`Acceptor`] for servers.

mod acceptor;
pub mod digest;
mod error;
pub mod gssapi;
pub mod http;
pub mod keys;
mod login;
mod names;
mod principal;
mod seal;
mod ticket;
pub mod writable;

pub use acceptor::Acceptor;
pub use error::AuthError;
pub use login::{LOGIN_KEYTAB, LOGIN_PRINCIPAL, Login};
pub use names::NameRules;
pub use principal::ServicePrincipal;
pub use seal::{Protection, Seal};

/// The authentication method of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Method {
    /// No authentication: the cluster trusts the user name that the client sends.
    Claim,
    /// Kerberos authentication (`hadoop.security.authentication`).
    Kerberos,
    /// Authentication with per-user keys from a key file (`ozonide.security.key.file`).
    Keys,
}

/// Returns the authentication method that the configuration specifies.
///
/// # Errors
/// The setting is neither `simple` nor `kerberos`, or is `kerberos` while a key file is also set.
pub fn method(conf: &ozone_config::Configuration) -> Result<Method, ozone_config::ConfigError> {
    const KEY: &str = "hadoop.security.authentication";
    let value = conf.string(KEY, "simple")?;
    let has_keys = conf.get(keys::KEY_FILE)?.is_some_and(|path| !path.is_empty());
    match (value.trim().to_ascii_lowercase().as_str(), has_keys) {
        ("" | "simple", false) => Ok(Method::Claim),
        ("" | "simple", true) => Ok(Method::Keys),
        ("kerberos", false) => Ok(Method::Kerberos),
        ("kerberos", true) => {
            Err(conf.malformed(KEY, &value, "simple, since ozonide.security.key.file is set"))
        }
        _ => Err(conf.malformed(KEY, &value, "simple or kerberos")),
    }
}

/// Whether the configuration requires callers to authenticate.
///
/// # Errors
/// See [`method`].
pub fn is_proven(conf: &ozone_config::Configuration) -> Result<bool, ozone_config::ConfigError> {
    Ok(method(conf)? != Method::Claim)
}
