//! The key of one encrypted object, and what HKDF-SHA256 derives from it.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use om_proto::object::{ENCRYPTION_FORMAT, SEGMENTED};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce};
use ring::hkdf::{self, HKDF_SHA256};
use ring::rand::SystemRandom;
use s3s::{S3Error, S3ErrorCode, S3Result};

/// The property with the object's salt, in hexadecimal.
pub const SALT: &str = "Encryption-Salt";
/// The property with a value that only the right key derives.
pub const KEY_CHECK: &str = "Encryption-Key-Check";
/// The length of a salt in bytes.
pub const SALT_BYTES: usize = 16;

/// A random value that makes a derived key unique.
pub type Salt = [u8; SALT_BYTES];

/// Generates a random salt.
///
/// # Errors
/// The operating system's random source failed.
pub fn new_salt() -> S3Result<Salt> {
    let salt = ring::rand::generate(&SystemRandom::new());
    salt.map(ring::rand::Random::expose)
        .map_err(|_| S3Error::with_message(S3ErrorCode::InternalError, "failed to generate a salt"))
}

/// The root key of one encrypted object, from which the keys for its parts, ETags and properties
/// are derived.
#[derive(Clone)]
pub struct ObjectKey(hkdf::Prk);

impl ObjectKey {
    /// Derives the object key from a salt and `material`, which is the SSE-C key or the object's
    /// data key.
    pub fn new(material: &[u8; 32], salt: &Salt) -> Self {
        Self(hkdf::Salt::new(HKDF_SHA256, salt).extract(material))
    }

    /// Derives the key of a new object, and adds the format, salt and key check value to the
    /// object's properties.
    pub fn create(
        material: &[u8; 32],
        salt: &Salt,
        properties: &mut BTreeMap<String, String>,
    ) -> Self {
        let key = Self::new(material, salt);
        properties.insert(ENCRYPTION_FORMAT.to_owned(), SEGMENTED.to_owned());
        properties.insert(SALT.to_owned(), hex::encode(salt));
        properties.insert(KEY_CHECK.to_owned(), key.check_value());
        key
    }

    /// Whether this key matches the key check value in an object's properties.
    pub fn belongs_to(&self, properties: &BTreeMap<String, String>) -> bool {
        properties.get(KEY_CHECK) == Some(&self.check_value())
    }

    fn check_value(&self) -> String {
        self.derive_hex(&[b"key check"])
    }

    /// Derives 128 bits for the HKDF context `info`, and returns them in hexadecimal.
    fn derive_hex(&self, info: &[&[u8]]) -> String {
        let mut bytes = [0; 32];
        let derived = self.0.expand(info, HKDF_SHA256).and_then(|okm| okm.fill(&mut bytes));
        derived.expect("HKDF can derive one block");
        hex::encode(&bytes[..16])
    }

    fn derive_key(&self, info: &[&[u8]]) -> LessSafeKey {
        let derived = self.0.expand(info, &AES_256_GCM).expect("HKDF can derive one block");
        LessSafeKey::new(derived.into())
    }

    /// The key for the segments of one upload of a part.
    pub fn part_key(&self, part: u32, salt: &Salt) -> LessSafeKey {
        self.derive_key(&[b"part", &part.to_be_bytes(), salt])
    }

    /// An ETag that reveals nothing about the data. A part that is sent again with the same data gets the same one,
    /// which clients rely on when they retry.
    pub fn etag(&self, part: u32, md5: &str) -> String {
        self.derive_hex(&[b"etag", &part.to_be_bytes(), md5.as_bytes()])
    }

    /// Encrypts the value of a property: Base64 of salt, ciphertext and tag. The salt gives each value its own key,
    /// so the nonce is constant.
    ///
    /// # Errors
    /// The random source failed.
    pub fn encrypt_value(&self, name: &str, value: &str) -> S3Result<String> {
        let (salt, mut data) = (new_salt()?, value.as_bytes().to_vec());
        let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
        self.derive_key(&[b"value", &salt])
            .seal_in_place_append_tag(nonce, Aad::from(name), &mut data)
            .expect("a property is far below the limit of AES-GCM");
        Ok(STANDARD.encode([&salt[..], &data].concat()))
    }

    /// The inverse of [`Self::encrypt_value`]; `None` if authentication fails.
    pub fn decrypt_value(&self, name: &str, encrypted: &str) -> Option<String> {
        let mut bytes = STANDARD.decode(encrypted).ok()?;
        let (salt, data) = bytes.split_at_mut_checked(SALT_BYTES)?;
        let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
        let key = self.derive_key(&[b"value", salt]);
        String::from_utf8(key.open_in_place(nonce, Aad::from(name), data).ok()?.to_vec()).ok()
    }
}
