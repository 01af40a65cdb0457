//! Keys from which those of objects are made: of a file that all gateways have, or of a key management server.

use std::collections::BTreeMap;

use hadoop_kms::{EncryptedKey, KmsAddress, KmsClient, KmsSettings};
use hmac::{Hmac, KeyInit, Mac};
use ozone_config::Configuration;
use ozone_daemon::master_keys::MasterKeys;
use s3s::{S3Error, S3ErrorCode, S3Result};
use sha2::Sha256;

const FILE: &str = "ozonide.s3.encryption.keys.file";

/// Where master keys are.
pub enum KeyProvider {
    /// Nowhere: nothing can be encrypted by the server.
    None,
    /// Here, by their names; one is for who names none.
    File { keys: BTreeMap<String, [u8; 32]>, usual: String },
    /// On a server of Hadoop's.
    Kms(KmsClient),
}

/// The key of a new object, and what has to be kept to find it again.
pub struct NewObjectKey {
    /// The key.
    pub key: [u8; 32],
    /// The name of its master key.
    pub master: String,
    /// What the server has encrypted, if there is one.
    pub sealed: Option<String>,
}

fn s3_error(code: &'static str, text: impl Into<String>) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), text.into());
    error.set_status_code(http::StatusCode::BAD_REQUEST);
    error
}

/// The master key of this name is not the one that encrypted an object.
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
    /// As the configuration says.
    ///
    /// # Errors
    /// The file cannot be read, is open to others, or holds no keys.
    pub fn load(conf: &Configuration) -> anyhow::Result<Self> {
        if let Some(keys) = MasterKeys::load(conf, FILE)? {
            return Ok(keys.into());
        }
        let Some(path) = KmsAddress::configured(conf)? else { return Ok(Self::None) };
        let user = ozone_client::user::current();
        let (address, settings) = (KmsAddress::parse(&path)?, KmsSettings::load(conf)?);
        Ok(Self::Kms(KmsClient::new(conf, address, &user, settings)?))
    }

    /// Nothing can be encrypted.
    pub fn is_none(&self) -> bool {
        matches!(self, Self::None)
    }

    fn missing() -> S3Error {
        let text = format!(
            "SSE-S3 and SSE-KMS require master keys; set {FILE} or hadoop.security.key.provider.path"
        );
        S3Error::with_message(S3ErrorCode::NotImplemented, text)
    }

    /// Makes the key of an object whose stream begins there.
    ///
    /// # Errors
    /// There is no such master key.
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

    /// Finds the key of an object again.
    ///
    /// # Errors
    /// Its master key is gone, or not for this gateway.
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
