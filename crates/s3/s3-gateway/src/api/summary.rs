//! Computes the size and ETag that S3 reports for a key.
//!
//! The stored size of an encrypted object exceeds its plaintext size, and a key that was written
//! through another API has no stored ETag.

use md5::{Digest, Md5};
use om_proto::object::{self, ENCRYPTION_FORMAT, PART_SIZES};
use ozone_client::key::{Key, KeySummary};

/// The suffix of a derived ETag. The dash keeps clients from treating the ETag as an MD5, and the
/// lack of a number keeps them from reading a part count.
const DERIVED: &str = "-key";

/// Whether an ETag was derived by the gateway. Such an ETag is not stored, so the OM cannot compare
/// it.
pub(crate) fn is_derived(etag: &str) -> bool {
    etag.ends_with(DERIVED)
}

/// Derives an ETag for a key without one, from fields that both listings and lookups return. A
/// directory gets the ETag of an empty object.
fn derive(summary: &KeySummary) -> String {
    if !summary.is_file {
        return hex::encode(Md5::digest([]));
    }
    let digest = Md5::new()
        .chain_update(summary.creation_time.to_be_bytes())
        .chain_update(summary.modification_time.to_be_bytes())
        .chain_update(summary.data_size.to_be_bytes());
    hex::encode(digest.finalize()) + DERIVED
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
