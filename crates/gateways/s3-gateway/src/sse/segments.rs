//! Authenticated encryption of object data: the STREAM construction over AES-256-GCM.
//!
//! ```text
//!  part     segment 0 │ segment 1 │ … │ last segment       an object written in one piece is part 0
//!  segment  salt (16) │ ciphertext (up to 64 KB) │ tag (16)
//!  key      HKDF(object key, part number, salt)            the salt is random for each upload of a part
//!  nonce    index of the segment (11) │ 1 if it is the last, else 0
//! ```
//! Every segment repeats the salt, so a range needs only the segments that it overlaps.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use om_proto::object::{SEGMENT_BYTES, SEGMENT_OVERHEAD, stored_size};
use ozone_client::key::KeyPart;
use ring::aead::{Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce};

use crate::sse::object_key::{ObjectKey, SALT_BYTES, Salt};

#[expect(clippy::cast_possible_truncation, reason = "64 KB")]
const SEGMENT: usize = SEGMENT_BYTES as usize;
const OVERHEAD: usize = SALT_BYTES + MAX_TAG_LEN;
const _: () = assert!(OVERHEAD as u64 == SEGMENT_OVERHEAD);

fn nonce(index: u64, is_last: bool) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[3..11].copy_from_slice(&index.to_be_bytes());
    nonce[11] = u8::from(is_last);
    Nonce::assume_unique_for_key(nonce)
}

/// Encrypts one part.
pub struct Encryptor {
    key: LessSafeKey,
    salt: Salt,
    index: u64,
    /// Buffered plaintext of at most one segment, held until it is known whether that segment is
    /// the last.
    pending: Vec<u8>,
}

impl Encryptor {
    /// Creates an encryptor for part number `part`. The salt must never have been used with this
    /// key.
    pub fn new(key: &ObjectKey, part: u32, salt: Salt) -> Self {
        Self { key: key.part_key(part, &salt), salt, index: 0, pending: Vec::new() }
    }

    /// Adds plaintext, and returns the encrypted segments that it completes.
    pub fn update(&mut self, mut data: &[u8]) -> Bytes {
        let count = (self.pending.len() + data.len()).saturating_sub(1) / SEGMENT;
        let mut stored = Vec::with_capacity(count * (SEGMENT + OVERHEAD));
        for _ in 0..count {
            let (now, later) = data.split_at(SEGMENT - self.pending.len());
            self.seal(now, false, &mut stored);
            data = later;
        }
        self.pending.extend_from_slice(data);
        stored.into()
    }

    /// Returns the encrypted last segment, or no bytes for an empty part.
    pub fn finish(mut self) -> Bytes {
        let mut stored = Vec::with_capacity(self.pending.len() + OVERHEAD);
        if !self.pending.is_empty() {
            self.seal(&[], true, &mut stored);
        }
        stored.into()
    }

    /// Encrypts the pending plaintext and `rest` as one segment, and appends it to `stored`.
    fn seal(&mut self, rest: &[u8], is_last: bool, stored: &mut Vec<u8>) {
        stored.extend_from_slice(&self.salt);
        let start = stored.len();
        stored.append(&mut self.pending);
        stored.extend_from_slice(rest);
        let (nonce, data) = (nonce(self.index, is_last), &mut stored[start..]);
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::empty(), data);
        stored
            .extend_from_slice(tag.expect("a segment is far below the limit of AES-GCM").as_ref());
        self.index += 1;
    }
}

/// A segment failed authentication.
#[derive(PartialEq, Eq, Debug)]
pub struct Corrupt;

/// The range of one part that the decryptor has yet to return.
struct Span {
    part: KeyPart,
    /// Offsets in the part's plaintext; never empty.
    wanted: Range<u64>,
}

/// Decrypts a range of an object.
pub struct Decryptor {
    key: ObjectKey,
    spans: VecDeque<Span>,
    /// The salt and key of the current part. Both come from the first segment read, so segments
    /// from another upload of the part fail authentication.
    part_key: Option<(Salt, LessSafeKey)>,
    stored: BytesMut,
}

impl Decryptor {
    /// Creates a decryptor for a plaintext range of an object; `parts` has plaintext sizes. Also
    /// returns the stored range whose bytes must be passed to [`Self::push`].
    pub fn new(key: ObjectKey, parts: &[KeyPart], range: &Range<u64>) -> (Self, Range<u64>) {
        let (mut spans, mut stored) = (VecDeque::new(), 0..0);
        let (mut start, mut stored_start) = (0, 0);
        for part in parts {
            let (from, until) = (range.start.max(start), range.end.min(start + part.size));
            if from < until {
                let wanted = from - start..until - start;
                if spans.is_empty() {
                    let skipped = wanted.start - wanted.start % SEGMENT_BYTES;
                    stored.start = stored_start + stored_size(skipped);
                }
                let end = wanted.end.next_multiple_of(SEGMENT_BYTES).min(part.size);
                stored.end = stored_start + stored_size(end);
                spans.push_back(Span { part: *part, wanted });
            }
            start += part.size;
            stored_start += stored_size(part.size);
        }
        (Self { key, spans, part_key: None, stored: BytesMut::new() }, stored)
    }

    /// Buffers the next stored bytes for decryption by [`Self::pull`].
    pub fn push(&mut self, stored: &[u8]) {
        self.stored.extend_from_slice(stored);
    }

    /// Whether the whole range has been returned.
    pub fn is_done(&self) -> bool {
        self.spans.is_empty()
    }

    /// The plaintext of the next segment; `None` until all its bytes were pushed.
    ///
    /// # Errors
    /// The segment was changed, or belongs to another position, part or object.
    pub fn pull(&mut self) -> Result<Option<Bytes>, Corrupt> {
        let Some(Span { part, wanted }) = self.spans.front_mut() else { return Ok(None) };
        let index = wanted.start / SEGMENT_BYTES;
        let start = index * SEGMENT_BYTES;
        let end = part.size.min(start + SEGMENT_BYTES);
        let offset = |at: u64| usize::try_from(at.min(end) - start).unwrap_or(SEGMENT);
        if self.stored.len() < offset(end) + OVERHEAD {
            return Ok(None);
        }
        let mut segment = self.stored.split_to(offset(end) + OVERHEAD);
        let salt: Salt = segment.split_to(SALT_BYTES)[..].try_into().map_err(|_| Corrupt)?;
        let (first_salt, key) =
            self.part_key.get_or_insert_with(|| (salt, self.key.part_key(part.number, &salt)));
        let nonce = nonce(index, end == part.size);
        if salt != *first_salt || key.open_in_place(nonce, Aad::empty(), &mut segment).is_err() {
            return Err(Corrupt);
        }
        let plaintext = segment.freeze().slice(offset(wanted.start)..offset(wanted.end));
        wanted.start = end;
        if wanted.is_empty() {
            self.spans.pop_front();
            self.part_key = None;
        }
        Ok(Some(plaintext))
    }
}

#[cfg(test)]
#[expect(clippy::cast_possible_truncation, reason = "the test objects are small")]
mod tests {
    use super::*;

    const STORED: usize = SEGMENT + OVERHEAD;

    fn key() -> ObjectKey {
        ObjectKey::new(&[7; 32], &[9; 16])
    }

    fn plaintext(length: usize) -> Vec<u8> {
        (0..251_u8).cycle().take(length).collect()
    }

    fn encrypt(part: u32, salt: u8, data: &[u8], step: usize) -> Vec<u8> {
        let mut encryptor = Encryptor::new(&key(), part, [salt; 16]);
        let mut pieces: Vec<Bytes> =
            data.chunks(step).map(|piece| encryptor.update(piece)).collect();
        pieces.push(encryptor.finish());
        pieces.concat()
    }

    fn decrypt(stored: &[u8], parts: &[(u32, usize)], range: Range<usize>) -> Option<Vec<u8>> {
        let parts = parts.iter().map(|&(number, size)| KeyPart { number, size: size as u64 });
        let range = range.start as u64..range.end as u64;
        let (mut decryptor, needed) = Decryptor::new(key(), &parts.collect::<Vec<_>>(), &range);
        assert!(
            needed.end - needed.start <= stored_size(range.end - range.start) + 3 * STORED as u64
        );
        let mut plaintext = Vec::new();
        for piece in stored[needed.start as usize..needed.end as usize].chunks(50_000) {
            decryptor.push(piece);
            while let Some(piece) = decryptor.pull().ok()? {
                plaintext.extend_from_slice(&piece);
            }
        }
        assert!(decryptor.is_done());
        Some(plaintext)
    }

    #[test]
    fn the_stored_bytes_do_not_depend_on_how_the_plaintext_arrives() {
        for length in [0, 1, SEGMENT - 1, SEGMENT, SEGMENT + 1, 3 * SEGMENT] {
            let whole = encrypt(0, 1, &plaintext(length), usize::MAX);
            assert_eq!(whole.len() as u64, stored_size(length as u64));
            for step in [1000, SEGMENT, SEGMENT + 1] {
                assert_eq!(encrypt(0, 1, &plaintext(length), step), whole, "{length} {step}");
            }
        }
    }

    /// The expected bytes come from Python's `cryptography`, following the description of the format.
    #[test]
    fn the_format_is_stable() {
        assert_eq!(
            hex::encode(encrypt(3, 1, b"hello", 2)),
            "01010101010101010101010101010101902e6322da9c90f63f8edfab63217c09d4c41549e2"
        );
    }

    #[test]
    fn any_range_of_a_multipart_object_is_read_from_its_own_segments() {
        let parts = [(2, 2 * SEGMENT), (5, 4 * SEGMENT + 7), (6, 1), (9, 0)];
        let data = plaintext(6 * SEGMENT + 8);
        let (mut stored, mut rest) = (Vec::new(), &data[..]);
        for (number, size) in parts {
            stored.extend(encrypt(number, 1, rest.split_off(..size).unwrap(), 70_000));
        }
        let edges =
            [0, 1, SEGMENT - 1, SEGMENT, 2 * SEGMENT, 2 * SEGMENT + 1, 6 * SEGMENT + 7, data.len()];
        for (at, start) in edges.into_iter().enumerate() {
            for end in edges[at..].iter().copied() {
                let read = decrypt(&stored, &parts, start..end).unwrap();
                assert!(read == data[start..end], "{start}..{end}");
            }
        }
    }

    #[test]
    fn a_changed_salt_ciphertext_or_tag_is_rejected() {
        let size = SEGMENT + 10;
        let stored = encrypt(0, 1, &plaintext(size), size);
        for at in [0, SALT_BYTES, STORED - 1, STORED, STORED + SALT_BYTES, stored.len() - 1] {
            let mut changed = stored.clone();
            changed[at] ^= 1;
            assert_eq!(decrypt(&changed, &[(0, size)], 0..size), None, "{at}");
        }
    }

    #[test]
    fn reordered_truncated_and_mixed_segments_are_rejected() {
        let size = 3 * SEGMENT;
        let (stored, again) =
            (encrypt(1, 1, &plaintext(size), size), encrypt(1, 2, &plaintext(size), size));
        let [a, b, c] = [0, 1, 2].map(|index| &stored[index * STORED..][..STORED]);
        assert!(decrypt(&stored, &[(1, size)], 0..size).is_some());
        assert_eq!(decrypt(&[b, a, c].concat(), &[(1, size)], 0..1), None);
        assert_eq!(decrypt(&[a, b].concat(), &[(1, 2 * SEGMENT)], 0..2 * SEGMENT), None);
        assert_eq!(decrypt(&[a, &again[STORED..]].concat(), &[(1, size)], 0..size), None);
        assert_eq!(decrypt(&stored, &[(2, size)], 0..1), None);
    }
}
