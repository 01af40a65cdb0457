//! Computes the size and ETag that S3 reports for a key.
//!
//! The stored size of an encrypted object exceeds its plaintext size, and a key that was written
//! through another API has no stored ETag.

use md5::{Digest, Md5};
use om_proto::object::{self, ENCRYPTION_FORMAT, PART_SIZES};
use ozone_client::key::{Key, KeySummary};

/// The ETag of a key without one. A directory gets that of an empty object.
fn derive(summary: &KeySummary) -> String {
    if !summary.is_file {
        return hex::encode(Md5::digest([]));
    }
    let [created, modified] =
        [summary.creation_time, summary.modification_time].map(i64::cast_unsigned);
    object::derive_etag(created, modified, summary.data_size)
}

/// Adds a derived ETag to a summary that has none. This suffices for a listing entry, which already
/// has the plaintext size.
pub(crate) fn with_etag(mut summary: KeySummary) -> KeySummary {
    if summary.etag.is_none() {
        summary.etag = Some(derive(&summary));
    }
    summary
}

/// Returns the summary of a looked-up key as S3 reports it: with an ETag and the plaintext size.
pub(crate) fn of_key(key: &Key) -> KeySummary {
    let mut summary = with_etag(key.summary.clone());
    if key.metadata.contains_key(ENCRYPTION_FORMAT) {
        let stored = key.summary.data_size;
        let recorded = key.metadata.get(PART_SIZES).zip(summary.etag.as_ref());
        let parts = recorded.and_then(|(text, etag)| object::decode_parts(text, etag, stored));
        let size = object::total_plaintext_size(&parts.unwrap_or_default(), stored);
        summary.data_size = size.unwrap_or(stored);
    }
    summary
}
