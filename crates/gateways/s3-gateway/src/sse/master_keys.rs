//! The master keys from which the keys of SSE-S3 and SSE-KMS objects are derived. They are in a
//! file that all gateways have, or in a KMS.

use std::collections::BTreeMap;

use hadoop_kms::{EncryptedKey, KmsAddress, KmsClient, KmsSettings};
use hmac::{Hmac, KeyInit, Mac};
use ozone_config::Configuration;
use ozone_daemon::master_keys::MasterKeys;
use s3s::{S3Error, S3ErrorCode, S3Result};
use sha2::Sha256;

const FILE: &str = "ozonide.s3.encryption.keys.file";

/// The source of the master keys for SSE-S3 and SSE-KMS.
pub enum KeyProvider {
    /// No master keys are configured, so SSE-S3 and SSE-KMS are unavailable.
    None,
    /// Master keys from a local file, by name. `usual` names the default key.
    File { keys: BTreeMap<String, [u8; 32]>, usual: String },
    /// Master keys in a Hadoop KMS.
    Kms(KmsClient),
}

/// The data key of a new object, and the values to store so that it can be recovered.
pub struct NewObjectKey {
    /// The 256-bit data key.
    pub key: [u8; 32],
    /// The name of the master key that protects the data key.
    pub master: String,
    /// The encrypted key from the KMS, with its key version and IV; `None` for a master key from a
    /// file.
    pub sealed: Option<String>,
}

fn s3_error(code: &'static str, text: impl Into<String>) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), text.into());
    error.set_status_code(http::StatusCode::BAD_REQUEST);
    error
}

/// Logs and builds the error for an object that was encrypted under a different master key of the
/// same name.
pub fn incorrect(master: &str) -> S3Error {
    tracing::error!(
        master,
        "failed to decrypt object: it was encrypted under another master key of this name"
    );
    let text = format!("the object was encrypted under another master key with the name {master}");
    s3_error("KMS.IncorrectKeyException", text)
}

fn derive(master: &[u8], beginning: &[u8; 16]) -> [u8; 32] {
    let mut mac = Hmac::<Sha256>::new_from_slice(master).expect("HMAC takes keys of any length");
    mac.update(b"object of S3");
    mac.update(beginning);
    mac.finalize().into_bytes().into()
}

impl From<MasterKeys> for KeyProvider {
    fn from(MasterKeys { keys, usual }: MasterKeys) -> Self {
        Self::File { keys, usual }
    }
}

impl KeyProvider {
    /// Loads the master keys from the configured file, or else sets up a client for the configured
    /// KMS.
    ///
    /// # Errors
    /// The file cannot be read, is accessible to other users, or holds no keys.
    pub fn load(conf: &Configuration) -> anyhow::Result<Self> {
        if let Some(keys) = MasterKeys::load(conf, FILE)? {
            return Ok(keys.into());
        }
        let Some(path) = KmsAddress::configured(conf)? else { return Ok(Self::None) };
        let user = ozone_client::user::current();
        let (address, settings) = (KmsAddress::parse(&path)?, KmsSettings::load(conf)?);
        Ok(Self::Kms(KmsClient::new(conf, address, &user, settings)?))
    }

    /// Whether no master keys are configured, so that SSE-S3 and SSE-KMS are unavailable.
    pub fn is_none(&self) -> bool {
        matches!(self, Self::None)
    }

    fn missing() -> S3Error {
        let text = format!(
            "SSE-S3 and SSE-KMS require master keys; set {FILE} or hadoop.security.key.provider.path"
        );
        S3Error::with_message(S3ErrorCode::NotImplemented, text)
    }

    /// Creates the data key of a new object from the master key `master` and the object's salt
    /// `beginning`.
    ///
    /// # Errors
    /// The master key does not exist, or the KMS request failed.
    pub async fn make(&self, master: Option<&str>, beginning: &[u8; 16]) -> S3Result<NewObjectKey> {
        match self {
            Self::None => Err(Self::missing()),
            Self::File { keys, usual } => {
                let master = master.unwrap_or(usual);
                let key = keys.get(master).ok_or_else(|| {
                    s3_error("KMS.NotFoundException", format!("master key {master} does not exist"))
                })?;
                Ok(NewObjectKey {
                    key: derive(key, beginning),
                    master: master.to_owned(),
                    sealed: None,
                })
            }
            Self::Kms(kms) => {
                let master = master.ok_or_else(|| {
                    s3_error("KMS.NotFoundException", "the request must specify a KMS key ID")
                })?;
                let made = kms.generate(master, 1).await.map_err(kms_failure)?;
                let made = made.into_iter().next().ok_or_else(Self::missing)?;
                let key = derive(&kms.decrypt(&made).await.map_err(kms_failure)?.0, beginning);
                let sealed = [made.version_name, hex::encode(made.iv), hex::encode(made.material)];
                Ok(NewObjectKey { key, master: master.to_owned(), sealed: Some(sealed.join(" ")) })
            }
        }
    }

    /// Recovers the data key of a stored object. `beginning` is its salt or IV.
    ///
    /// # Errors
    /// The master key no longer exists, or is not available to this gateway.
    pub async fn find(
        &self,
        master: &str,
        sealed: Option<&str>,
        beginning: &[u8; 16],
    ) -> S3Result<[u8; 32]> {
        let gone = || {
            s3_error(
                "KMS.NotFoundException",
                format!(
                    "failed to decrypt the object: master key {master} is no longer configured"
                ),
            )
        };
        match (self, sealed) {
            (Self::File { keys, .. }, None) => {
                keys.get(master).map(|key| derive(key, beginning)).ok_or_else(gone)
            }
            (Self::Kms(kms), Some(sealed)) => {
                let mut words = sealed.split(' ');
                let (version, iv, material) = (words.next(), words.next(), words.next());
                let bytes = |text: Option<&str>| hex::decode(text?).ok();
                let encrypted = EncryptedKey {
                    key_name: master.to_owned(),
                    version_name: version.unwrap_or_default().to_owned(),
                    iv: bytes(iv).ok_or_else(gone)?,
                    material: bytes(material).ok_or_else(gone)?,
                };
                Ok(derive(&kms.decrypt(&encrypted).await.map_err(kms_failure)?.0, beginning))
            }
            _ => Err(gone()),
        }
    }
}

fn kms_failure(error: hadoop_kms::KmsError) -> S3Error {
    S3Error::with_message(S3ErrorCode::ServiceUnavailable, format!("KMS request failed: {error}"))
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    fn read(text: &str) -> anyhow::Result<KeyProvider> {
        MasterKeys::read(text).map(KeyProvider::from)
    }

    #[tokio::test]
    async fn a_file_of_keys_gives_each_object_one_that_is_found_again() {
        let key = STANDARD.encode([5; 32]);
        let text = format!(
            "\u{feff}# keys of 2026\r\n\r\nfirst = {key}\r\nsecond={}\r\n",
            STANDARD.encode([6; 32])
        );
        let key_provider = read(&text).unwrap();
        let made = key_provider.make(None, &[1; 16]).await.unwrap();
        assert_eq!((made.master.as_str(), &made.sealed), ("first", &None));
        assert_eq!(key_provider.find("first", None, &[1; 16]).await.unwrap(), made.key);
        assert_ne!(key_provider.find("first", None, &[2; 16]).await.unwrap(), made.key);
        assert_ne!(key_provider.find("second", None, &[1; 16]).await.unwrap(), made.key);
        assert!(key_provider.find("third", None, &[1; 16]).await.is_err());
        assert!(key_provider.make(Some("third"), &[1; 16]).await.is_err());
        for wrong in ["", "# none", "first", "first = short", &format!("a={key}\na={key}")] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
