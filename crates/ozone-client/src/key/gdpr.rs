//! Keys of buckets under data protection law (GDPR): each is encrypted with a secret of its own, which the
//! Ozone Manager forgets when the key is deleted (`GDPRSymmetricKey`).
//!
//! The cipher is what Java calls `AES`: 128 bits, block by block, the last one padded as PKCS #5 says.

use std::collections::BTreeMap;

use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use aes::{Aes128, Block};
use bytes::{Bytes, BytesMut};
use rand::Rng;
use rand::distr::Alphanumeric;

use crate::ClientError;

/// The metadata key that marks a bucket, and the keys in it, as GDPR-enabled.
pub const FLAG: &str = "gdprEnabled";
/// The metadata key that holds a key's encryption secret.
const SECRET: &str = "secret";
/// The metadata key that names the cipher.
const ALGORITHM: &str = "algorithm";
/// The internal GDPR metadata keys, which are of no use to a key's users.
pub const INTERNAL: [&str; 3] = [FLAG, SECRET, ALGORITHM];
/// The only supported cipher.
const AES: &str = "AES";
/// The length of an AES block and of the secret, in bytes.
const BLOCK_BYTES: usize = 16;

/// Whether the metadata of a bucket or key enables GDPR encryption.
pub fn is_on(metadata: &BTreeMap<String, String>) -> bool {
    metadata.get(FLAG).is_some_and(|flag| flag.eq_ignore_ascii_case("true"))
}

/// Removes the secret and cipher name from metadata before it is shown to a user or copied to
/// another key.
pub fn forget_secret(metadata: &mut BTreeMap<String, String>) {
    metadata.remove(SECRET);
    metadata.remove(ALGORITHM);
}

/// Returns the encryptor for a new key if its metadata enables GDPR, and stores a new random secret
/// in that metadata.
pub(super) fn encryptor(metadata: &mut BTreeMap<String, String>) -> Option<Encryptor> {
    if !is_on(metadata) {
        return None;
    }
    let secret: String =
        rand::rng().sample_iter(&Alphanumeric).take(BLOCK_BYTES).map(char::from).collect();
    let cipher = Aes128::new_from_slice(secret.as_bytes()).ok()?;
    metadata.insert(SECRET.to_owned(), secret);
    metadata.insert(ALGORITHM.to_owned(), AES.to_owned());
    Some(Encryptor { cipher, rest: BytesMut::new() })
}

/// Returns the decryptor for a GDPR key, or `None` for any other key.
///
/// # Errors
/// The metadata has no valid AES secret.
pub(super) fn decryptor(
    metadata: &BTreeMap<String, String>,
) -> Result<Option<Decryptor>, ClientError> {
    if !is_on(metadata) {
        return Ok(None);
    }
    let cipher = match (metadata.get(SECRET), metadata.get(ALGORITHM).map(String::as_str)) {
        (Some(secret), Some(AES)) => Aes128::new_from_slice(secret.as_bytes()).ok(),
        _ => None,
    };
    let cipher = cipher.ok_or_else(|| broken("its metadata has no valid AES secret"))?;
    Ok(Some(Decryptor { cipher, rest: BytesMut::new() }))
}

fn broken(what: &str) -> ClientError {
    ClientError::Invalid(format!("failed to decrypt a key of a GDPR bucket: {what}"))
}

/// Encrypts the data of a GDPR key incrementally.
pub(super) struct Encryptor {
    cipher: Aes128,
    /// Buffered bytes that do not fill an AES block yet.
    rest: BytesMut,
}

impl Encryptor {
    /// Appends `data`, and returns the ciphertext of all complete AES blocks.
    pub fn update(&mut self, data: &[u8]) -> Bytes {
        self.rest.extend_from_slice(data);
        let complete = self.rest.len() - self.rest.len() % BLOCK_BYTES;
        let mut done = self.rest.split_to(complete);
        self.apply(&mut done);
        done.freeze()
    }

    /// Pads and encrypts the final AES block, which exists even if no data is buffered.
    pub fn finish(&mut self) -> Bytes {
        let padding = BLOCK_BYTES - self.rest.len();
        self.rest.resize(BLOCK_BYTES, u8::try_from(padding).unwrap_or_default());
        let mut last = self.rest.split();
        self.apply(&mut last);
        last.freeze()
    }

    fn apply(&self, data: &mut [u8]) {
        for block in data.chunks_exact_mut(BLOCK_BYTES) {
            if let Ok(block) = <&mut Block>::try_from(block) {
                self.cipher.encrypt_block(block);
            }
        }
    }
}

/// Decrypts the data of a GDPR key incrementally.
pub(super) struct Decryptor {
    cipher: Aes128,
    /// Buffered ciphertext. The last AES block is held back until the end, because it may contain
    /// padding.
    rest: BytesMut,
}

impl Decryptor {
    /// Appends `data`, and returns the plaintext of all AES blocks that cannot be the final one.
    pub fn update(&mut self, data: &[u8]) -> Bytes {
        self.rest.extend_from_slice(data);
        let certain = self.rest.len().saturating_sub(1) / BLOCK_BYTES * BLOCK_BYTES;
        let mut done = self.rest.split_to(certain);
        self.apply(&mut done);
        done.freeze()
    }

    /// Decrypts the final AES block and removes its padding.
    ///
    /// # Errors
    /// The data is truncated, or was not encrypted with this secret.
    pub fn finish(&mut self) -> Result<Bytes, ClientError> {
        let mut last = self.rest.split();
        if last.is_empty() {
            return Ok(Bytes::new());
        }
        if last.len() != BLOCK_BYTES {
            return Err(broken("the data are truncated"));
        }
        self.apply(&mut last);
        let padding = usize::from(last[BLOCK_BYTES - 1]);
        let is_padded = (1..=BLOCK_BYTES).contains(&padding)
            && last[BLOCK_BYTES - padding..].iter().all(|byte| usize::from(*byte) == padding);
        if !is_padded {
            return Err(broken("invalid padding: the data or the secret are corrupt"));
        }
        last.truncate(BLOCK_BYTES - padding);
        Ok(last.freeze())
    }

    fn apply(&self, data: &mut [u8]) {
        for block in data.chunks_exact_mut(BLOCK_BYTES) {
            if let Ok(block) = <&mut Block>::try_from(block) {
                self.cipher.decrypt_block(block);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn what_is_encrypted_comes_back_however_it_is_cut() {
        for size in [0_usize, 1, 15, 16, 17, 100, 4096] {
            let data: Vec<u8> = (0..size).map(|i| (i % 251) as u8).collect();
            for step in [1, 7, 16, 33, 5000] {
                let mut key = metadata(&[(FLAG, "true")]);
                let mut encryptor = encryptor(&mut key).unwrap();
                let mut stored = BytesMut::new();
                data.chunks(step).for_each(|part| stored.extend(encryptor.update(part)));
                stored.extend(encryptor.finish());
                assert_eq!(stored.len(), size / 16 * 16 + 16);
                let mut decryptor = decryptor(&key).unwrap().unwrap();
                let mut back = BytesMut::new();
                stored.chunks(step).for_each(|part| back.extend(decryptor.update(part)));
                back.extend(decryptor.finish().unwrap());
                assert_eq!(back, data);
            }
        }
    }

    #[test]
    fn the_cipher_is_that_of_java() {
        // printf hello | openssl enc -aes-128-ecb -K $(printf 0123456789abcdef | xxd -p)
        let key = metadata(&[(FLAG, "true"), (SECRET, "0123456789abcdef"), (ALGORITHM, AES)]);
        let mut decryptor = decryptor(&key).unwrap().unwrap();
        decryptor.update(&hex("674c7ef38e78cabd9cec9c125823a639"));
        assert_eq!(decryptor.finish().unwrap(), "hello");
    }

    fn hex(text: &str) -> Vec<u8> {
        let digit = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
        (0..text.len()).step_by(2).map(digit).collect()
    }

    #[test]
    fn keys_that_cannot_be_decrypted_are_rejected() {
        assert!(decryptor(&metadata(&[])).unwrap().is_none());
        assert!(decryptor(&metadata(&[(FLAG, "true")])).is_err());
        let other = metadata(&[(FLAG, "true"), (SECRET, "0123456789abcdef"), (ALGORITHM, "DES")]);
        assert!(decryptor(&other).is_err());
        let key = metadata(&[(FLAG, "true"), (SECRET, "0123456789abcdef"), (ALGORITHM, AES)]);
        for end in [&[1; 15][..], &[1; 16][..]] {
            let mut decryptor = decryptor(&key).unwrap().unwrap();
            decryptor.update(end);
            assert!(decryptor.finish().is_err());
        }
    }
}
