//! The parts of a key that a multipart upload created.

use std::collections::BTreeMap;

use om_proto::object::{self, PART_SIZES};
use om_proto::{KeyInfo, Status};

use super::Key;
use crate::{ClientError, OmError, OzoneClient};

/// A part of a key that was uploaded in parts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyPart {
    /// The part number in the multipart upload.
    pub number: u32,
    /// The part's size, in bytes.
    pub size: u64,
}

/// Returns the parts of a multipart key; empty for any other key.
pub(super) fn parts(info: &KeyInfo) -> Vec<KeyPart> {
    object::parts(info).into_iter().map(|(number, size)| KeyPart { number, size }).collect()
}

impl OzoneClient {
    /// As [`Self::key`], with the parts in which it was uploaded; none if it was written in one piece.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn key_with_parts(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
    ) -> Result<(Key, Vec<KeyPart>), ClientError> {
        let info = self.key_info(volume, bucket, key, None, false).await?;
        let parts = parts(&info);
        Ok((Key::from_wire(info), parts))
    }

    /// Returns the metadata for a copy or rewrite of `key`. If the part sizes of a multipart object
    /// exist only in its block list, which a copy does not keep, they are added to the metadata.
    ///
    /// # Errors
    /// The key was overwritten since it was looked up, or see [`ClientError`].
    pub async fn metadata_with_parts(
        &self,
        key: &Key,
    ) -> Result<BTreeMap<String, String>, ClientError> {
        let (summary, mut metadata) = (&key.summary, key.metadata.clone());
        let is_multipart = summary.etag.as_deref().is_some_and(object::is_multipart_etag);
        if !is_multipart || metadata.contains_key(PART_SIZES) {
            return Ok(metadata);
        }
        let name = &summary.name;
        let info = self.key_info(&summary.volume, &summary.bucket, name, None, false).await?;
        if info.update_id.unwrap_or_default() != key.generation {
            let text = format!("Failed to copy key {name}: it was modified concurrently");
            return Err(OmError::new(Status::AtomicWriteConflict, text).into());
        }
        let parts = object::parts(&info);
        if !parts.is_empty() {
            metadata.insert(PART_SIZES.to_owned(), object::encode_parts(&parts));
        }
        Ok(metadata)
    }
}
