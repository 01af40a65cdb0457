//! The layout of an S3 object's data: its parts, and the overhead of server-side encryption.
//!
//! Both are properties of the key, because every tool that copies or rewrites a key keeps its properties, and none
//! keeps its block list.

use hdds_proto::hdds::KeyValue;
use md5::{Digest, Md5};

use crate::{KeyInfo, KeyLocation};

/// The property that holds the ETag of an object or part, without quotes.
pub const ETAG: &str = "ETag";
/// Ends a [derived](derive_etag) ETag. The dash keeps clients from treating the ETag as an MD5, and the lack of a number keeps them from
/// reading a part count.
const DERIVED: &str = "-key";
/// The property that holds the part numbers and stored sizes of a multipart object, such as
/// `1-9:5242880 12:17`. It has the prefix [`crate::s3::CHECKSUM`] because in every release
/// `CompleteMultipartUpload` stores only such properties.
pub const PART_SIZES: &str = "x-amz-checksum-Part-Sizes";
/// The property that holds the id of the upload that created a multipart object.
pub const UPLOAD_ID: &str = "x-amz-checksum-Upload-Id";
/// The properties that the completion of an upload adds.
pub const OF_UPLOAD: [&str; 2] = [PART_SIZES, UPLOAD_ID];

/// The property that names the format of an object with authenticated encryption.
pub const ENCRYPTION_FORMAT: &str = "Encryption-Format";
/// The only value of [`ENCRYPTION_FORMAT`]: each part is a sequence of segments.
pub const SEGMENTED: &str = "AES256-GCM-HKDF-64KB";
/// Plaintext bytes in each segment of a part but the last.
pub const SEGMENT_BYTES: u64 = 64 << 10;
/// Bytes that a stored segment has beyond its plaintext.
pub const SEGMENT_OVERHEAD: u64 = 32;
/// Each encrypted object has one of these properties; earlier versions wrote the last two.
pub const OF_ENCRYPTED: [&str; 3] = [ENCRYPTION_FORMAT, "Encryption-IV", "Customer-Key-IV"];

/// The property that gives the key offset of the first listed block. Only responses whose block
/// list is limited to a range have it.
pub const FIRST_BLOCK_OFFSET: &str = "First-Block-Offset";
/// The offset that marks a suffix range, which selects the last bytes of an object.
pub const SUFFIX: u64 = u64::MAX;

/// A key up to this size in bytes keeps all its blocks in a range response, because the gateway may
/// read it whole to verify the range.
pub const WHOLE_BYTES_MAX: u64 = 1 << 20;
const PART_NUMBER_MAX: u32 = 10_000;

/// The number of a part, and its size in bytes.
pub type Part = (u32, u64);

/// Whether the properties with these names are those of an object with server-side encryption.
pub fn is_encrypted<'a>(mut names: impl Iterator<Item = &'a String>) -> bool {
    names.any(|name| OF_ENCRYPTED.contains(&name.as_str()))
}

/// Encodes part numbers and sizes as the value of [`PART_SIZES`].
pub fn encode_parts(parts: &[Part]) -> String {
    let runs = parts.chunk_by(|a, b| a.0.checked_add(1) == Some(b.0) && a.1 == b.1);
    let runs = runs.map(|run| match (run[0], run[run.len() - 1].0) {
        ((first, size), last) if first == last => format!("{first}:{size}"),
        ((first, size), last) => format!("{first}-{last}:{size}"),
    });
    runs.collect::<Vec<_>>().join(" ")
}

/// Whether an ETag is that of a multipart object.
pub fn is_multipart_etag(etag: &str) -> bool {
    etag.rsplit_once('-').is_some_and(|(_, count)| count.parse::<u32>().is_ok())
}

/// The parts in a value of [`PART_SIZES`]. `None` unless they describe an object with this ETag and stored size: an
/// older gateway copies the property to objects that it writes in one piece.
pub fn decode_parts(text: &str, etag: &str, stored_size: u64) -> Option<Vec<Part>> {
    let (mut parts, mut total) = (Vec::<Part>::new(), 0_u64);
    for run in text.split(' ') {
        let (numbers, size) = run.split_once(':')?;
        let (first, last) = numbers.split_once('-').unwrap_or((numbers, numbers));
        let (first, last): (u32, u32) = (first.parse().ok()?, last.parse().ok()?);
        let (size, before) = (size.parse().ok()?, parts.last().map_or(0, |part| part.0));
        if first <= before || last < first || last > PART_NUMBER_MAX {
            return None;
        }
        total = total.checked_add(u64::from(last - first + 1).checked_mul(size)?)?;
        parts.extend((first..=last).map(|number| (number, size)));
    }
    (total == stored_size && is_multipart_etag(etag)).then_some(parts)
}

pub(crate) fn property<'a>(key: &'a KeyInfo, name: &str) -> Option<&'a str> {
    key.metadata.iter().find(|pair| pair.key == name)?.value.as_deref()
}

/// The parts of a key with their stored sizes; none if it was written in one piece. Where they are not recorded, the
/// block list has them.
pub fn parts(key: &KeyInfo) -> Vec<Part> {
    let recorded = property(key, PART_SIZES).zip(property(key, ETAG));
    if let Some(parts) = recorded.and_then(|(text, etag)| decode_parts(text, etag, key.data_size)) {
        return parts;
    }
    let newest = key.key_location_list.last();
    let Some(list) = newest.filter(|list| list.is_multipart_key.unwrap_or_default()) else {
        return Vec::new();
    };
    let parts = list.key_locations.chunk_by(|a, b| a.part_number == b.part_number);
    let parts = parts.map(|blocks| {
        let size = blocks.iter().fold(0_u64, |size, block| size.saturating_add(block.length));
        (blocks[0].part_number.unwrap_or_default().unsigned_abs(), size)
    });
    parts.collect()
}

/// Adds [`PART_SIZES`] to an encrypted multipart object that lacks it, such as one of an earlier version: it cannot be
/// decrypted without its parts. The Ozone Manager does this in its responses, so that a copy or rewrite by any client
/// stays readable.
pub fn record_encrypted_parts(key: &mut KeyInfo) {
    if is_encrypted(key.metadata.iter().map(|pair| &pair.key))
        && property(key, PART_SIZES).is_none()
    {
        record_parts(key);
    }
}

fn record_parts(key: &mut KeyInfo) {
    let parts = parts(key);
    if !parts.is_empty() {
        key.metadata.retain(|pair| pair.key != PART_SIZES);
        key.metadata
            .push(KeyValue { key: PART_SIZES.to_owned(), value: Some(encode_parts(&parts)) });
    }
}

/// The stored size of a part in the format [`SEGMENTED`].
pub fn stored_size(plaintext_size: u64) -> u64 {
    plaintext_size.saturating_add(plaintext_size.div_ceil(SEGMENT_BYTES) * SEGMENT_OVERHEAD)
}

/// The inverse of [`stored_size`]; `None` for a size that no part can have.
pub fn plaintext_size(stored: u64) -> Option<u64> {
    let segments = stored.div_ceil(SEGMENT_BYTES + SEGMENT_OVERHEAD);
    stored.checked_sub(segments * SEGMENT_OVERHEAD).filter(|size| stored_size(*size) == stored)
}

/// The plaintext size of an object in the format [`SEGMENTED`], from its parts, if it has any, and its stored size.
pub fn total_plaintext_size(parts: &[Part], stored: u64) -> Option<u64> {
    if parts.is_empty() {
        return plaintext_size(stored);
    }
    parts.iter().try_fold(0_u64, |total, part| total.checked_add(plaintext_size(part.1)?))
}

/// The size of an object as S3 reports it.
pub fn size(key: &KeyInfo) -> u64 {
    let encrypted = property(key, ENCRYPTION_FORMAT);
    encrypted
        .and_then(|_| total_plaintext_size(&parts(key), key.data_size))
        .unwrap_or(key.data_size)
}

/// The bytes in the blocks of a key's latest block list. Data is missing if a closed key has a larger size.
pub fn block_bytes(key: &KeyInfo) -> u64 {
    let blocks = key.key_location_list.last().into_iter().flat_map(|list| &list.key_locations);
    blocks.fold(0, |sum, block| sum.saturating_add(block.length))
}

/// Limits the block list of a response to the blocks that a range of the object needs. A `GetKeyInfo` names the range
/// as the offset and length of its only key location, which other Ozone Managers ignore.
pub fn limit_to_range(key: &mut KeyInfo, range: &KeyLocation) {
    // Keys of an encrypted bucket keep their whole list, because decryption needs the positions of
    // all blocks.
    let is_simple = key.key_location_list.len() == 1
        && key.key_location_list[0].key_locations.len() > 1
        && key.file_encryption_info.is_none();
    // Only the whole list shows a reader that blocks are missing, and so that the offsets are wrong.
    if !is_simple || key.data_size <= WHOLE_BYTES_MAX || block_bytes(key) < key.data_size {
        return;
    }
    record_parts(key);
    let size = size(key);
    let start =
        if range.offset == SUFFIX { size.saturating_sub(range.length) } else { range.offset };
    // A stored offset is at most the whole overhead behind its plaintext offset, and segments are read whole.
    let overhead = key.data_size.saturating_sub(size);
    let margin = if overhead > 0 { SEGMENT_BYTES } else { 0 };
    let end = start.saturating_add(range.length).saturating_add(overhead).saturating_add(margin);
    let (start, mut at, mut skipped) = (start.saturating_sub(margin), 0_u64, 0);
    key.key_location_list[0].key_locations.retain(|block| {
        let begins = at;
        at = at.saturating_add(block.length);
        if at <= start {
            skipped = at;
        }
        at > start && begins < end
    });
    let value = Some(skipped.to_string());
    key.metadata.push(KeyValue { key: FIRST_BLOCK_OFFSET.to_owned(), value });
}

/// The ETag of a key that has none, from fields that both listings and lookups return. The OM stores it before a client sets the
/// modification time, which then no longer tells one write from another.
pub fn derive_etag(creation_time: u64, modification_time: u64, size: u64) -> String {
    let fields = [creation_time, modification_time, size].map(u64::to_be_bytes);
    hex::encode(Md5::digest(fields.as_flattened())) + DERIVED
}

/// Whether an ETag is of that kind. The OM may not have it, and so cannot compare it.
pub fn is_derived_etag(etag: &str) -> bool {
    etag.ends_with(DERIVED)
}
