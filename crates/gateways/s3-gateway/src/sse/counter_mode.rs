//! The encryption format of earlier releases: AES-256 in counter mode, without authentication. Such
//! objects can still be read, and multipart uploads that were begun in this format are completed in
//! it; nothing else is written in it.
//!
//! Each part has its own key stream, whose first counter block is the IV combined with the part
//! number.

use aes::Aes256;
use aes::cipher::{KeyIvInit, StreamCipher, StreamCipherSeek};
use bytes::{Bytes, BytesMut};
use ctr::Ctr128BE;
use md5::{Digest, Md5};
use ozone_client::key::KeyPart;

use crate::sse::segments::Corrupt;

type Stream = Ctr128BE<Aes256>;

/// The key and IV of an object that is encrypted in counter mode.
#[derive(Clone)]
pub struct Key {
    /// The AES-256 key.
    pub key: [u8; 32],
    /// The IV, from which the first counter block of each part is derived.
    pub beginning: [u8; 16],
}

/// Applies an object's key stream to its data. In counter mode, this both encrypts and decrypts.
pub struct Cipher {
    secret: Key,
    /// The key stream of the current part. It is boxed because it is large, and most objects need
    /// none.
    stream: Box<Stream>,
    /// The bytes that remain in the current part.
    left: u64,
    /// The parts after the current one, in reverse order.
    parts: Vec<KeyPart>,
}

impl Key {
    fn stream(&self, part: u32) -> Box<Stream> {
        let mut beginning = self.beginning;
        for (byte, of_part) in beginning.iter_mut().zip(part.to_be_bytes()) {
            *byte ^= of_part;
        }
        Box::new(Stream::new(&self.key.into(), &beginning.into()))
    }

    /// Returns a cipher positioned at byte `offset` of an object that consists of `parts`.
    pub fn cipher(&self, parts: &[KeyPart], offset: u64) -> Cipher {
        let (mut behind, mut offset) = (parts.iter().rev().copied().collect::<Vec<_>>(), offset);
        let mut part = behind.pop();
        while let Some(next) = part.filter(|part| part.size <= offset && !behind.is_empty()) {
            offset -= next.size;
            part = behind.pop();
        }
        let mut stream = self.stream(part.map_or(0, |part| part.number));
        stream.seek(offset);
        let left = part.map_or(u64::MAX, |part| part.size.saturating_sub(offset));
        Cipher { secret: self.clone(), stream, left, parts: behind }
    }

    /// Returns a cipher for uploading the part with this number.
    pub fn cipher_of_part(&self, number: u32) -> Cipher {
        let (secret, stream) = (self.clone(), self.stream(number));
        Cipher { secret, stream, left: u64::MAX, parts: Vec::new() }
    }
}

impl Cipher {
    /// Encrypts or decrypts the next bytes, in place unless the buffer is shared.
    pub fn apply(&mut self, data: Bytes) -> Bytes {
        let mut data = data.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
        let mut rest = &mut data[..];
        while !rest.is_empty() {
            if self.left == 0 {
                let Some(part) = self.parts.pop() else { break };
                (self.stream, self.left) = (self.secret.stream(part.number), part.size);
                continue;
            }
            let length = rest.len().min(usize::try_from(self.left).unwrap_or(usize::MAX));
            let (now, later) = rest.split_at_mut(length);
            self.stream.apply_keystream(now);
            self.left -= length as u64;
            rest = later;
        }
        data.freeze()
    }
}

/// Compares the plaintext of a whole object with its ETag, the only evidence that the key is the right one.
pub struct EtagCheck {
    expected: Vec<u8>,
    /// The number of parts that the ETag names; `None` for an object that was written in one piece.
    count: Option<usize>,
    /// The bytes that remain of each part, in reverse order: the current part is last.
    remaining: Vec<u64>,
    current: Md5,
    digests: Vec<u8>,
}

impl EtagCheck {
    /// Prepares the check of an object against `etag`. Returns `None` if the ETag is not a digest.
    pub fn new(etag: &str, parts: &[KeyPart], size: u64) -> Option<Self> {
        let (digest, count, remaining) = match etag.split_once('-') {
            None => (etag, None, vec![size]),
            Some((digest, count)) => {
                let sizes = parts.iter().rev().map(|part| part.size).filter(|size| *size > 0);
                (digest, Some(count.parse().ok()?), sizes.collect())
            }
        };
        let expected = hex::decode(digest).ok()?;
        Some(Self { expected, count, remaining, current: Md5::new(), digests: Vec::new() })
    }

    /// Hashes the next plaintext bytes, and compares the digest with the ETag at the end of the
    /// object.
    ///
    /// # Errors
    /// The object has ended and does not match its ETag.
    pub fn update(&mut self, mut data: &[u8]) -> Result<(), Corrupt> {
        while let Some(left) = self.remaining.last_mut() {
            let (now, later) =
                data.split_at(data.len().min(usize::try_from(*left).unwrap_or(usize::MAX)));
            self.current.update(now);
            (*left, data) = (*left - now.len() as u64, later);
            if *left > 0 {
                return Ok(());
            }
            self.digests.extend(self.current.finalize_reset());
            self.remaining.pop();
        }
        if self.matches() { Ok(()) } else { Err(Corrupt) }
    }

    fn matches(&self) -> bool {
        let Some(count) = self.count else { return self.digests == self.expected };
        let mut digests = self.digests.clone();
        // An empty last part has no block and is missing from the part list, so add its digest.
        if digests.len() / Md5::output_size() < count {
            digests.extend(Md5::digest([]));
        }
        // A Java OM computes the multipart ETag over the hexadecimal text of the parts' digests.
        let candidates = [Md5::digest(&digests), Md5::digest(hex::encode(&digests))];
        candidates.iter().any(|digest| digest[..] == self.expected[..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plaintext_that_does_not_have_the_etag_fails_at_its_last_byte() {
        let of_parts = |parts: &[&str]| {
            let digests: Vec<u8> = parts.iter().flat_map(Md5::digest).collect();
            format!("{}-{}", hex::encode(Md5::digest(digests)), parts.len())
        };
        let parts = [(1, 2), (4, 3)].map(|(number, size)| KeyPart { number, size });
        for (etag, parts) in [
            (hex::encode(Md5::digest("hello")), &[][..]),
            (of_parts(&["he", "llo"]), &parts),
            (of_parts(&["he", "llo", ""]), &parts),
        ] {
            for (last, expected) in [(b"o", Ok(())), (b"x", Err(Corrupt))] {
                let mut check = EtagCheck::new(&etag, parts, 5).unwrap();
                assert_eq!(check.update(b"hell"), Ok(()));
                assert_eq!(check.update(last), expected, "{etag}");
            }
        }
    }

    #[test]
    fn parts_that_were_encrypted_alone_are_read_as_one_from_anywhere() {
        let secret = Key { key: [7; 32], beginning: [9; 16] };
        let plain: Vec<u8> = (0..200_u8).collect();
        let parts = [(2, 33), (5, 1), (9, 166)].map(|(number, size)| KeyPart { number, size });
        let (mut stored, mut at) = (Vec::new(), 0);
        for part in &parts {
            let end = at + usize::try_from(part.size).unwrap();
            let piece = Bytes::copy_from_slice(&plain[at..end]);
            stored.extend_from_slice(&secret.cipher_of_part(part.number).apply(piece));
            at = end;
        }
        assert_ne!(stored, plain);
        for offset in [0, 1, 32, 33, 34, 35, 199] {
            for step in [1, 7, 200] {
                let mut cipher = secret.cipher(&parts, offset as u64);
                let pieces = stored[offset..].chunks(step).map(Bytes::copy_from_slice);
                let read: Vec<Bytes> = pieces.map(|piece| cipher.apply(piece)).collect();
                assert_eq!(read.concat(), plain[offset..], "{offset} {step}");
            }
        }
        let mut whole = secret.cipher(&[], 0);
        let stored = whole.apply(Bytes::from(plain.clone()));
        assert_eq!(secret.cipher(&[], 100).apply(stored.slice(100..)), plain[100..]);
    }
}
