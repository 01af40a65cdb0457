//! The keys and MACs of AWS signatures, for the S3 gateway, its clients and the Ozone Manager.
//!
//! The OM holds the secrets and derives signing keys from them; the gateway verifies requests with those keys, and derives
//! the keys of temporary credentials itself.

mod v4;

use hmac::{Hmac, KeyInit, Mac};
use sha1::Sha1;
use sha2::Sha256;

pub use crate::v4::{ALGORITHM, Scope, TIME_FORMAT, sign, string_to_sign};

/// A SigV4 signing key: it is valid for one day, region and service.
#[derive(Clone)]
pub struct SigningKey(Vec<u8>);

impl SigningKey {
    /// Derives it from a secret access key. `day` has the form `20261222`.
    pub fn derive(secret: &str, day: &str, region: &str, service: &str) -> Self {
        let first = Self(format!("AWS4{secret}").into_bytes());
        [day, region, service, "aws4_request"]
            .into_iter()
            .fold(first, |key, step| Self(key.sign(step)))
    }

    /// A key that was derived elsewhere.
    pub fn from_bytes(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }

    /// The inverse of [`Self::from_bytes`].
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    /// The signature of a string to sign.
    pub fn sign(&self, text: &str) -> Vec<u8> {
        mac::<Hmac<Sha256>>(&self.0, text)
    }
}

/// The SigV2 signature of a string to sign.
pub fn sign_v2(secret: &str, text: &str) -> Vec<u8> {
    mac::<Hmac<Sha1>>(secret.as_bytes(), text)
}

fn mac<M: Mac + KeyInit>(key: &[u8], text: &str) -> Vec<u8> {
    let mut mac = M::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.update(text.as_bytes());
    mac.finalize().into_bytes().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signing_key_is_that_of_the_example_of_aws() {
        let secret = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
        let key = SigningKey::derive(secret, "20120215", "us-east-1", "iam").into_bytes();
        assert_eq!(
            hex::encode(key),
            "f4780e2d9f65fa895f9c67b32ce1baf0b0d8a43505a000a1a9e090d414db404d"
        );
    }

    #[test]
    fn a_signature_of_version_2_is_the_hmac_of_rfc_2202() {
        let signature = sign_v2("Jefe", "what do ya want for nothing?");
        assert_eq!(hex::encode(signature), "effcdf6ae5eb2fa2d27416d5f184df9c259a7c79");
    }
}
