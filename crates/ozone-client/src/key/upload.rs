//! Multipart uploads: parts of a key, written in any order and at the same time.

use std::collections::BTreeMap;

use hdds_proto::convert;
use hdds_types::ReplicationConfig;
use om_proto::{
    KeyArgs, ListMultipartUploadsRequest, MultipartInfoInitiateRequest,
    MultipartUploadAbortRequest, MultipartUploadCompleteRequest, MultipartUploadListPartsRequest,
    OmRequest, Part, Type,
};

use super::writer::{Condition, NewKey};
use super::{KeyWriter, key_args};
use crate::bucket::pairs;
use crate::volume::metadata;
use crate::{ClientError, OzoneClient, names};

/// An upload that is neither completed nor aborted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Upload {
    /// The name of the key that the upload creates.
    pub key: String,
    /// The id that the Ozone Manager assigned to the upload.
    pub id: String,
    /// When the upload was initiated, in milliseconds since 1970.
    pub begun: i64,
    /// The user who initiated the upload, if the Ozone Manager reports it.
    pub owner: Option<String>,
}

/// A committed part of a multipart upload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UploadedPart {
    /// The part number, starting at 1.
    pub number: u32,
    /// The part's size, in bytes.
    pub size: u64,
    /// When the part was written, in milliseconds since 1970.
    pub modification_time: i64,
    /// The ETag that identifies the part's data.
    pub etag: String,
    /// The part's checksums, if the Ozone Manager reports them.
    pub checksums: BTreeMap<String, String>,
}

/// One page of the parts of a multipart upload.
#[derive(Clone, Default, Debug)]
pub struct UploadedParts {
    /// The parts, sorted by part number.
    pub parts: Vec<UploadedPart>,
    /// Whether more parts follow this page.
    pub has_more: bool,
    /// The user who initiated the upload, if the Ozone Manager reports it.
    pub owner: Option<String>,
    /// The metadata that the completed key will have, if the Ozone Manager reports it.
    pub properties: BTreeMap<String, String>,
}

/// Identifies a multipart upload.
#[derive(Clone, Copy, Debug)]
pub struct PartOf<'a> {
    /// The volume that contains the bucket.
    pub volume: &'a str,
    /// The bucket in which the upload creates its key.
    pub bucket: &'a str,
    /// The key that the upload will make.
    pub key: &'a str,
    /// The id that the Ozone Manager assigned to the upload.
    pub id: &'a str,
}

impl PartOf<'_> {
    pub(super) fn args(&self) -> KeyArgs {
        KeyArgs {
            multipart_upload_id: Some(self.id.to_owned()),
            ..key_args(self.volume, self.bucket, self.key)
        }
    }
}

impl OzoneClient {
    /// Begins an upload; returns its id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn begin_upload(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        new: NewKey,
        tags: BTreeMap<String, String>,
    ) -> Result<String, ClientError> {
        names::check_new_key(key)?;
        let mut args = KeyArgs {
            owner_name: Some(self.writer()),
            metadata: pairs(new.metadata),
            tags: pairs(tags),
            ..key_args(volume, bucket, key)
        };
        if let Some(replication) = new.replication {
            super::writer::put_replication(&mut args, replication);
        }
        let request = OmRequest {
            cmd_type: Type::InitiateMultiPartUpload.into(),
            initiate_multi_part_upload_request: Some(Box::new(MultipartInfoInitiateRequest {
                key_args: args,
            })),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        let begun = response.initiate_multi_part_upload_response.take();
        begun
            .map(|begun| begun.multipart_upload_id)
            .ok_or(ClientError::Malformed("the upload's id"))
    }

    /// Opens a part for writing. Closing the writer replaces any earlier part with the same number.
    ///
    /// # Errors
    /// `NO_SUCH_MULTIPART_UPLOAD_ERROR`, or see [`ClientError`].
    pub async fn create_part(
        &self,
        part: PartOf<'_>,
        number: u32,
        size: u64,
    ) -> Result<KeyWriter, ClientError> {
        let args = KeyArgs {
            data_size: (size > 0).then_some(size),
            is_multipart_key: Some(true),
            multipart_number: Some(number),
            sort_datanodes: Some(false),
            ..part.args()
        };
        self.create_in(args).await
    }

    /// Completes a multipart upload from `parts`, given by number and ETag, and returns the key's
    /// ETag.
    ///
    /// # Errors
    /// `INVALID_PART`, `INVALID_PART_ORDER`, `ENTITY_TOO_SMALL`, or see [`ClientError`].
    pub async fn complete_upload(
        &self,
        upload: PartOf<'_>,
        parts: Vec<(u32, String)>,
        condition: Condition,
    ) -> Result<String, ClientError> {
        let no_sums = BTreeMap::new();
        let done = self.complete_upload_version(upload, parts, condition, no_sums).await;
        done.map(|(etag, _)| etag)
    }

    /// Completes a multipart upload and stores `checksums` with the key. Returns the ETag and, if
    /// the bucket has versioning, the version id.
    ///
    /// # Errors
    /// See [`Self::complete_upload`].
    pub async fn complete_upload_version(
        &self,
        upload: PartOf<'_>,
        parts: Vec<(u32, String)>,
        condition: Condition,
        checksums: BTreeMap<String, String>,
    ) -> Result<(String, Option<String>), ClientError> {
        let part = |(part_number, etag): (u32, String)| Part {
            part_number,
            part_name: etag.clone(),
            e_tag: Some(etag),
        };
        let mut args = KeyArgs { metadata: pairs(checksums), ..upload.args() };
        condition.put_into(&mut args);
        let request = OmRequest {
            cmd_type: Type::CompleteMultiPartUpload.into(),
            complete_multi_part_upload_request: Some(Box::new(MultipartUploadCompleteRequest {
                key_args: args,
                parts_list: parts.into_iter().map(part).collect(),
            })),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        let done = response.complete_multi_part_upload_response.take().unwrap_or_default();
        let etag = done.hash.ok_or(ClientError::Malformed("the ETag of the upload"))?;
        Ok((etag, done.version_id))
    }

    /// Aborts a multipart upload and discards its parts.
    ///
    /// # Errors
    /// `NO_SUCH_MULTIPART_UPLOAD_ERROR`, or see [`ClientError`].
    pub async fn abort_upload(&self, upload: PartOf<'_>) -> Result<(), ClientError> {
        let request = OmRequest {
            cmd_type: Type::AbortMultiPartUpload.into(),
            abort_multi_part_upload_request: Some(Box::new(MultipartUploadAbortRequest {
                key_args: upload.args(),
            })),
            ..Default::default()
        };
        self.om.submit(request).await.map(drop)
    }

    /// One page of the parts of an upload, those after a number.
    ///
    /// # Errors
    /// `NO_SUCH_MULTIPART_UPLOAD_ERROR`, or see [`ClientError`].
    pub async fn list_parts(
        &self,
        upload: PartOf<'_>,
        after: u32,
        count_max: u32,
    ) -> Result<UploadedParts, ClientError> {
        Ok(self.list_parts_with_replication(upload, after, count_max).await?.0)
    }

    /// As [`Self::list_parts`], with the upload's replication config.
    ///
    /// # Errors
    /// See [`Self::list_parts`].
    pub async fn list_parts_with_replication(
        &self,
        upload: PartOf<'_>,
        after: u32,
        count_max: u32,
    ) -> Result<(UploadedParts, Option<ReplicationConfig>), ClientError> {
        let request = OmRequest {
            cmd_type: Type::ListMultiPartUploadParts.into(),
            list_multipart_upload_parts_request: Some(Box::new(MultipartUploadListPartsRequest {
                volume: upload.volume.to_owned(),
                bucket: upload.bucket.to_owned(),
                key: upload.key.to_owned(),
                upload_id: upload.id.to_owned(),
                part_numbermarker: Some(after),
                max_parts: Some(count_max),
                tell_all: Some(true),
            })),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        let found = response.list_multipart_upload_parts_response.take().unwrap_or_default();
        let parts = found.parts_list.into_iter().map(|part| UploadedPart {
            number: part.part_number,
            size: part.size,
            modification_time: part.modification_time.cast_signed(),
            etag: part.e_tag.unwrap_or(part.part_name),
            checksums: metadata(part.checksums),
        });
        let ec = found.ec_replication_config.as_ref();
        let replication =
            found.r#type.and_then(|kind| convert::replication(kind, found.factor, ec));
        let parts = UploadedParts {
            parts: parts.collect(),
            has_more: found.is_truncated.unwrap_or_default(),
            owner: found.owner,
            properties: metadata(found.upload_properties),
        };
        Ok((parts, replication))
    }

    /// One page of the uploads of a bucket whose keys begin with `prefix`, those after a key and an id; and whether there
    /// are more.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list_uploads(
        &self,
        volume: &str,
        bucket: &str,
        prefix: &str,
        after: (&str, &str),
        count_max: u32,
    ) -> Result<(Vec<Upload>, bool), ClientError> {
        let page = self.list_uploads_with_replication(volume, bucket, prefix, after, count_max);
        let (uploads, has_more) = page.await?;
        Ok((uploads.into_iter().map(|(upload, _)| upload).collect(), has_more))
    }

    pub(super) async fn list_uploads_with_replication(
        &self,
        volume: &str,
        bucket: &str,
        prefix: &str,
        after: (&str, &str),
        count_max: u32,
    ) -> Result<(Vec<(Upload, Option<ReplicationConfig>)>, bool), ClientError> {
        let marker = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let request = OmRequest {
            cmd_type: Type::ListMultipartUploads.into(),
            list_multipart_uploads_request: Some(Box::new(ListMultipartUploadsRequest {
                volume: volume.to_owned(),
                bucket: bucket.to_owned(),
                prefix: prefix.to_owned(),
                key_marker: marker(after.0),
                upload_id_marker: marker(after.1),
                max_uploads: Some(i32::try_from(count_max).unwrap_or(i32::MAX)),
                with_pagination: Some(true),
                tell_owners: Some(true),
            })),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        let found = response.list_multipart_uploads_response.take().unwrap_or_default();
        let uploads = found.uploads_list.into_iter().map(|upload| {
            let ec = upload.ec_replication_config.as_ref();
            let replication = convert::replication(upload.r#type, upload.factor, ec);
            let (key, id, owner) = (upload.key_name, upload.upload_id, upload.owner);
            (Upload { key, id, begun: upload.creation_time.cast_signed(), owner }, replication)
        });
        Ok((uploads.collect(), found.is_truncated.unwrap_or_default()))
    }
}
