//! The size and ETag that S3 reports for a key.
//!
//! An encrypted object stores more bytes than it has, and a key that another API wrote has no stored ETag.

use md5::{Digest, Md5};
use om_proto::object::{self, ENCRYPTION_FORMAT, PART_SIZES};
use ozone_client::key::{Key, KeySummary};

/// Ends a derived ETag. Clients take no ETag with a dash for an MD5, and without a number it counts no parts.
const DERIVED: &str = "-key";

/// Whether the gateway derived an ETag, so that the Ozone Manager cannot compare it.
pub(crate) fn is_derived(etag: &str) -> bool {
    etag.ends_with(DERIVED)
}

/// An ETag from the fields that both listings and lookups return. A directory is an empty object.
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

/// For a row of a listing, which has the plaintext size already.
pub(crate) fn with_etag(mut summary: KeySummary) -> KeySummary {
    if summary.etag.is_none() {
        summary.etag = Some(derive(&summary));
    }
    summary
}

/// For a key with its properties.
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
