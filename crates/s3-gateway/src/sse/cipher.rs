//! Data of encrypted objects: AES-256 in counter mode, so that stored bytes are as many as those in clear, and reading may begin anywhere.
//!
//! Each part of an upload counts from a beginning of its own, since nobody knows how long those before it will be. A part that is uploaded
//! twice is encrypted twice with the same stream: who has both from the disks of datanodes can compare them.

use aes::Aes256;
use aes::cipher::{KeyIvInit, StreamCipher, StreamCipherSeek};
use bytes::{Bytes, BytesMut};
use ctr::Ctr128BE;
use ozone_client::key::KeyPart;

type Stream = Ctr128BE<Aes256>;

/// What the data of an object are encrypted with.
#[derive(Clone)]
pub struct Secret {
    /// The key.
    pub key: [u8; 32],
    /// Where its stream begins.
    pub beginning: [u8; 16],
}

/// Encrypts, or decrypts, which is the same.
pub struct Cipher {
    secret: Secret,
    /// Boxed: it is large, and most objects need none.
    stream: Box<Stream>,
    /// Bytes of the part that is under way.
    left: u64,
    /// Those behind it, the next one last.
    parts: Vec<KeyPart>,
}

impl Secret {
    fn stream(&self, part: u32) -> Box<Stream> {
        let mut beginning = self.beginning;
        for (byte, of_part) in beginning.iter_mut().zip(part.to_be_bytes()) {
            *byte ^= of_part;
        }
        Box::new(Stream::new(&self.key.into(), &beginning.into()))
    }

    /// From a place in an object on, which was uploaded in these parts.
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

    /// A part that is being uploaded.
    pub fn cipher_of_part(&self, number: u32) -> Cipher {
        let (secret, stream) = (self.clone(), self.stream(number));
        Cipher { secret, stream, left: u64::MAX, parts: Vec::new() }
    }
}

impl Cipher {
    /// The next bytes of the data; in place, if nobody else has them.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_that_were_encrypted_alone_are_read_as_one_from_anywhere() {
        let secret = Secret { key: [7; 32], beginning: [9; 16] };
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
