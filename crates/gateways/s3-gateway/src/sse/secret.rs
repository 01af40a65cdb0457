//! The secret of an encrypted object in either format, and the encryption of its ETag and
//! checksums.

use std::collections::BTreeMap;

use bytes::Bytes;
use om_proto::object::{self, OF_UPLOAD};
use om_proto::s3::CHECKSUM;
use s3s::S3Result;

use crate::http::part_checksums;
use crate::sse::object_key::{ObjectKey, new_salt};
use crate::sse::{counter_mode, segments};

/// The prefix of an encrypted checksum value. It cannot begin a plain value, because Base64 has no
/// colon.
const ENCRYPTED: &str = "encrypted:";

/// The key material with which an object's data is encrypted.
#[derive(Clone)]
pub enum Secret {
    /// Authenticated encryption, which all new objects and uploads use.
    Segmented {
        /// The root key from which the keys of the object's parts are derived.
        key: Box<ObjectKey>,
        /// Whether the ETag and checksums are concealed. SSE-S3 leaves them plain, because clients
        /// compare its ETag with the MD5 of the data.
        hides_digests: bool,
    },
    /// Unauthenticated AES-CTR, for an object or upload that an earlier release created.
    CounterMode(counter_mode::Key),
}

/// Encrypts an object or a part.
pub enum Encryptor {
    /// Encrypts in the authenticated format of [`Secret::Segmented`].
    Segmented(Box<segments::Encryptor>),
    /// Encrypts in the legacy format of [`Secret::CounterMode`].
    CounterMode(counter_mode::Cipher),
}

impl Encryptor {
    /// Encrypts the next plaintext bytes, and returns the ciphertext that is ready to be stored.
    pub fn update(&mut self, data: Bytes) -> Bytes {
        match self {
            Self::Segmented(encryptor) => encryptor.update(&data),
            Self::CounterMode(cipher) => cipher.apply(data),
        }
    }

    /// Returns the remaining ciphertext at the end of the object or part.
    pub fn finish(self) -> Bytes {
        match self {
            Self::Segmented(encryptor) => encryptor.finish(),
            Self::CounterMode(_) => Bytes::new(),
        }
    }
}

/// Whether a property holds one or more checksums of the data.
fn is_checksum(name: &str) -> bool {
    let is_description = [part_checksums::TYPE, "x-amz-checksum-algorithm"].contains(&name);
    name.starts_with(CHECKSUM) && !is_description && !OF_UPLOAD.contains(&name)
}

impl Secret {
    /// Creates the encryptor for one upload of a part. An object that is not a multipart upload is
    /// part 0.
    ///
    /// # Errors
    /// The random source failed.
    pub fn encryptor(&self, part: u32) -> S3Result<Encryptor> {
        Ok(match self {
            Self::Segmented { key, .. } => {
                Encryptor::Segmented(Box::new(segments::Encryptor::new(key, part, new_salt()?)))
            }
            Self::CounterMode(key) => Encryptor::CounterMode(key.cipher_of_part(part)),
        })
    }

    /// Returns the stored size in bytes of `size` bytes of plaintext.
    pub fn stored_size(&self, size: u64) -> u64 {
        match self {
            Self::Segmented { .. } => object::stored_size(size),
            Self::CounterMode(_) => size,
        }
    }

    fn key_of_digests(&self) -> Option<&ObjectKey> {
        match self {
            Self::Segmented { key, hides_digests: true } => Some(key),
            _ => None,
        }
    }

    /// Returns the ETag of a part whose plaintext has this MD5: the MD5 itself, or a keyed value if
    /// digests are concealed.
    pub fn etag(&self, part: u32, md5: String) -> String {
        self.key_of_digests().map(|key| key.etag(part, &md5)).unwrap_or(md5)
    }

    /// Encrypts the checksums among properties that are about to be stored.
    ///
    /// # Errors
    /// The random source failed.
    pub fn encrypt_checksums(&self, properties: &mut BTreeMap<String, String>) -> S3Result<()> {
        let Some(key) = self.key_of_digests() else { return Ok(()) };
        for (name, value) in properties.iter_mut().filter(|(name, _)| is_checksum(name)) {
            *value = format!("{ENCRYPTED}{}", key.encrypt_value(name, value)?);
        }
        Ok(())
    }
}

/// Decrypts the checksums among stored properties, and removes those for which the key is missing.
pub fn decrypt_checksums(secret: Option<&Secret>, properties: &mut BTreeMap<String, String>) {
    let key = secret.and_then(Secret::key_of_digests);
    properties.retain(|name, value| {
        let Some(encrypted) = value.strip_prefix(ENCRYPTED).filter(|_| is_checksum(name)) else {
            return true;
        };
        let decrypted = key.and_then(|key| key.decrypt_value(name, encrypted));
        decrypted.map(|decrypted| *value = decrypted).is_some()
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(material: u8) -> Secret {
        let key = Box::new(ObjectKey::new(&[material; 32], &[1; 16]));
        Secret::Segmented { key, hides_digests: true }
    }

    #[test]
    fn a_part_that_is_sent_again_gets_another_key_stream_and_the_same_etag() {
        let stored = || {
            let mut encryptor = secret(1).encryptor(1).unwrap();
            assert!(encryptor.update(Bytes::from_static(&[0; 32])).is_empty());
            encryptor.finish().slice(16..48)
        };
        assert_ne!(stored(), stored());
        let etag = |material, part| secret(material).etag(part, "md5".to_owned());
        assert_eq!(etag(1, 1), etag(1, 1));
        assert_ne!(etag(1, 1), etag(1, 2));
        assert_ne!(etag(1, 1), etag(2, 1));
    }

    #[test]
    fn checksums_are_readable_only_with_the_key() {
        let pairs = [("x-amz-checksum-crc32", "DUoRhQ=="), (part_checksums::TYPE, "FULL_OBJECT")];
        let plain = BTreeMap::from(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let mut stored = plain.clone();
        secret(1).encrypt_checksums(&mut stored).unwrap();
        assert!(!stored["x-amz-checksum-crc32"].contains("DUoRhQ"));
        let read = |secret: Option<Secret>| {
            let mut properties = stored.clone();
            decrypt_checksums(secret.as_ref(), &mut properties);
            properties
        };
        assert_eq!(read(Some(secret(1))), plain);
        for wrong in [None, Some(secret(2))] {
            assert_eq!(read(wrong).into_keys().collect::<Vec<_>>(), [part_checksums::TYPE]);
        }
    }
}
