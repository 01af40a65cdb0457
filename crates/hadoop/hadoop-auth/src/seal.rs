//! The SASL security layer, which signs or encrypts a connection's messages after authentication.

use ozone_config::{ConfigError, Configuration};

use crate::AuthError;
use crate::digest::DigestSeal;
use crate::gssapi::GssSeal;

const KEY: &str = "hadoop.rpc.protection";

/// The SASL quality of protection for messages after authentication (`hadoop.rpc.protection`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Protection {
    /// Authentication only: messages are neither signed nor encrypted.
    Authentication,
    /// Messages are signed, so tampering is detected.
    Integrity,
    /// Messages are signed and encrypted.
    Privacy,
}

impl Protection {
    /// All protection levels, from weakest to strongest.
    pub const ALL: [Self; 3] = [Self::Authentication, Self::Integrity, Self::Privacy];

    /// Reads the protection levels that a server offers, or that a client accepts in order of
    /// preference.
    ///
    /// # Errors
    /// A value is not `authentication`, `integrity` or `privacy`.
    pub fn read(conf: &Configuration) -> Result<Vec<Self>, ConfigError> {
        let found = Self::listed(conf, KEY)?;
        Ok(if found.is_empty() { vec![Self::Authentication] } else { found })
    }

    /// Reads the protection levels in the setting `key`, which may be none.
    ///
    /// # Errors
    /// See [`Self::read`].
    pub fn listed(conf: &Configuration, key: &str) -> Result<Vec<Self>, ConfigError> {
        let mut found = Vec::new();
        for name in conf.list(key)? {
            let one = match name.to_ascii_lowercase().as_str() {
                "authentication" => Self::Authentication,
                "integrity" => Self::Integrity,
                "privacy" => Self::Privacy,
                _ => return Err(conf.malformed(key, &name, "authentication, integrity, privacy")),
            };
            if !found.contains(&one) {
                found.push(one);
            }
        }
        Ok(found)
    }

    /// Returns this level's bit in the GSSAPI security layer mask (RFC 4752).
    pub(crate) fn bit(self) -> u8 {
        match self {
            Self::Authentication => 1,
            Self::Integrity => 2,
            Self::Privacy => 4,
        }
    }

    /// Returns this level's `qop` name in DIGEST-MD5 (RFC 2831).
    pub(crate) fn qop(self) -> &'static str {
        match self {
            Self::Authentication => "auth",
            Self::Integrity => "auth-int",
            Self::Privacy => "auth-conf",
        }
    }
}

/// Wraps outgoing and unwraps incoming SASL messages. Messages must be processed in wire order.
pub enum Seal {
    /// The security layer of a Kerberos (GSSAPI) connection.
    Gss(Box<GssSeal>),
    /// The security layer of a token (DIGEST-MD5) connection.
    Digest(Box<DigestSeal>),
}

impl std::fmt::Debug for Seal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Gss(_) => "Seal::Gss",
            Self::Digest(_) => "Seal::Digest",
        })
    }
}

impl Seal {
    /// Maximum number of plaintext bytes per wrapped token, because either side may reject tokens
    /// above 64 KiB.
    pub const PLAIN_BYTES_MAX: usize = (64 << 10) - 256;

    /// Signs or encrypts `plain` and returns the token to send.
    ///
    /// # Errors
    /// Wrapping failed, and the connection cannot be used any more.
    pub fn wrap(&mut self, plain: &[u8]) -> Result<Vec<u8>, AuthError> {
        match self {
            Self::Gss(seal) => seal.wrap(plain),
            Self::Digest(seal) => Ok(seal.wrap(plain)),
        }
    }

    /// Verifies a received token and returns its plaintext.
    ///
    /// # Errors
    /// The token was modified, replayed, out of sequence, or not created by the peer.
    pub fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, AuthError> {
        match self {
            Self::Gss(seal) => seal.unwrap(token),
            Self::Digest(seal) => seal.unwrap(token),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protection_is_a_list_in_the_order_of_preference() {
        let read = |value: &str| {
            let mut conf = Configuration::default();
            conf.set(KEY, value);
            Protection::read(&conf)
        };
        assert_eq!(
            Protection::read(&Configuration::default()).unwrap(),
            [Protection::Authentication]
        );
        assert_eq!(
            read("Privacy, integrity,privacy").unwrap(),
            [Protection::Privacy, Protection::Integrity]
        );
        assert!(read("private").unwrap_err().to_string().contains("private"));
    }
}
