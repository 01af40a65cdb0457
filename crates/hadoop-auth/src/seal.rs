//! What protects the bytes of a connection once both sides know each other.

use ozone_config::{ConfigError, Configuration};

use crate::AuthError;
use crate::digest::DigestSeal;
use crate::gssapi::GssSeal;

const KEY: &str = "hadoop.rpc.protection";

/// How much is protected after the proof: `hadoop.rpc.protection`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Protection {
    /// Nothing more.
    Authentication,
    /// Messages are signed, so tampering is detected.
    Integrity,
    /// Messages are signed and encrypted.
    Privacy,
}

impl Protection {
    /// All, the weakest first.
    pub const ALL: [Self; 3] = [Self::Authentication, Self::Integrity, Self::Privacy];

    /// What a server offers, and a client prefers in this order.
    ///
    /// # Errors
    /// A value is none of the three.
    pub fn read(conf: &Configuration) -> Result<Vec<Self>, ConfigError> {
        let mut found = Vec::new();
        for name in conf.list(KEY)? {
            let one = match name.to_ascii_lowercase().as_str() {
                "authentication" => Self::Authentication,
                "integrity" => Self::Integrity,
                "privacy" => Self::Privacy,
                _ => return Err(conf.malformed(KEY, &name, "authentication, integrity, privacy")),
            };
            if !found.contains(&one) {
                found.push(one);
            }
        }
        if found.is_empty() {
            found.push(Self::Authentication);
        }
        Ok(found)
    }

    /// Its bit in the mask of GSSAPI (RFC 4752).
    pub(crate) fn bit(self) -> u8 {
        match self {
            Self::Authentication => 1,
            Self::Integrity => 2,
            Self::Privacy => 4,
        }
    }

    /// Its name in DIGEST-MD5 (RFC 2831).
    pub(crate) fn qop(self) -> &'static str {
        match self {
            Self::Authentication => "auth",
            Self::Integrity => "auth-int",
            Self::Privacy => "auth-conf",
        }
    }
}

/// Protects what is sent and opens what comes, in the order in which it travels.
pub enum Seal {
    /// After Kerberos.
    Gss(Box<GssSeal>),
    /// After a token.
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
    /// Most bytes to wrap at once: each side may refuse tokens above 64 KiB.
    pub const PLAIN_BYTES_MAX: usize = (64 << 10) - 256;

    /// The token that carries these bytes.
    ///
    /// # Errors
    /// The connection cannot go on.
    pub fn wrap(&mut self, plain: &[u8]) -> Result<Vec<u8>, AuthError> {
        match self {
            Self::Gss(seal) => seal.wrap(plain),
            Self::Digest(seal) => Ok(seal.wrap(plain)),
        }
    }

    /// The bytes that a token carries.
    ///
    /// # Errors
    /// It was changed, repeated, left out or never made by the other side.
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
