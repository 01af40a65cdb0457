//! RSA key pairs. Java Ozone's SCM signs certificate requests for no other key type.

use ozone_transport::rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rcgen::PKCS_RSA_SHA256;
use rsa::PrivateKey;
use rsa::pkcs8::{DecodePrivateKey, EncodePrivateKey, EncodePublicKey, LineEnding};

use super::CertificateError;

/// An RSA private key with its public key.
pub struct KeyPair {
    pem: String,
    key: rcgen::KeyPair,
}

impl std::fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KeyPair")
    }
}

impl KeyPair {
    /// Generates an RSA key pair of length `bits` (`hdds.key.len`). This takes about a second of
    /// CPU time, so do not call it on an async thread.
    ///
    /// # Errors
    /// The key length is out of range.
    pub fn generate(bits: usize) -> Result<Self, CertificateError> {
        let bad =
            |error: &dyn std::fmt::Display| CertificateError::new(format!("RSA key: {error}"));
        let key = PrivateKey::new(&mut getrandom::SysRng, bits).map_err(|error| bad(&error))?;
        let pem = key.to_pkcs8_pem(LineEnding::LF).map_err(|error| bad(&error))?;
        Self::from_pem(&pem)
    }

    /// Parses the contents of `private.pem`.
    ///
    /// # Errors
    /// The text is not an RSA key in PKCS#8.
    pub fn from_pem(pem: &str) -> Result<Self, CertificateError> {
        let key = rcgen::KeyPair::from_pkcs8_pem_and_sign_algo(pem, &PKCS_RSA_SHA256)?;
        Ok(Self { pem: pem.to_owned(), key })
    }

    pub(super) fn signer(&self) -> &rcgen::KeyPair {
        &self.key
    }

    /// Returns the private key in the DER form that the TLS library takes.
    pub fn to_tls(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.key.serialize_der()).into()
    }

    /// Returns the private key in PEM, as stored in `private.pem`.
    pub fn private_pem(&self) -> &str {
        &self.pem
    }

    /// Returns the public key in PEM, as stored in `public.pem`.
    ///
    /// # Errors
    /// The private key is corrupt.
    pub fn public_pem(&self) -> Result<String, CertificateError> {
        let bad =
            |error: &dyn std::fmt::Display| CertificateError::new(format!("RSA key: {error}"));
        let key = PrivateKey::from_pkcs8_pem(&self.pem).map_err(|error| bad(&error))?;
        key.to_public_key().to_public_key_pem(LineEnding::LF).map_err(|error| bad(&error))
    }
}
