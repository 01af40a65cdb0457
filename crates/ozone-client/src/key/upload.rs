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
    /// The key that it will make.
    pub key: String,
    /// Its id.
    pub id: String,
    /// Milliseconds since 1970.
    pub begun: i64,
    /// Who began it, where the Ozone Manager says so.
    pub owner: Option<String>,
}

/// A part that is there.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UploadedPart {
    /// Its number, from 1.
    pub number: u32,
    /// Bytes.
    pub size: u64,
    /// Milliseconds since 1970.
    pub modification_time: i64,
    /// What identifies its data.
    pub etag: String,
    /// Its checksums, where the Ozone Manager tells them.
    pub checksums: BTreeMap<String, String>,
}

/// Some of the parts of an upload.
#[derive(Clone, Default, Debug)]
pub struct UploadedParts {
    /// By number.
    pub parts: Vec<UploadedPart>,
    /// There are more.
    pub has_more: bool,
    /// Who began the upload, where the Ozone Manager says so.
    pub owner: Option<String>,
    /// What the key will have, where the Ozone Manager tells it.
    pub properties: BTreeMap<String, String>,
}

/// Where a part belongs.
#[derive(Clone, Copy, Debug)]
pub struct PartOf<'a> {
    /// Volume.
    pub volume: &'a str,
    /// Bucket.
    pub bucket: &'a str,
    /// The key that the upload will make.
    pub key: &'a str,
    /// The upload.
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
        let response = self.om.submit(request).await?;
        let begun = response.initiate_multi_part_upload_response;
        begun
            .map(|begun| begun.multipart_upload_id)
            .ok_or(ClientError::Malformed("the upload's id"))
    }

    /// Opens a part for writing. One of the same number is replaced when it is closed.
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

    /// Makes the key out of these parts, by number and ETag; returns its ETag.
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

    /// The same, and keeps checksums with the key; returns also which version it is, where the bucket keeps them.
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
        let response = self.om.submit(request).await?;
        let done = response.complete_multi_part_upload_response.unwrap_or_default();
        let etag = done.hash.ok_or(ClientError::Malformed("the ETag of the upload"))?;
        Ok((etag, done.version_id))
    }

    /// Gives up an upload with all its parts.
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
    /// As there.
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
        let response = self.om.submit(request).await?;
        let found = response.list_multipart_upload_parts_response.unwrap_or_default();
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
        let response = self.om.submit(request).await?;
        let found = response.list_multipart_uploads_response.unwrap_or_default();
        let uploads = found.uploads_list.into_iter().map(|upload| {
            let ec = upload.ec_replication_config.as_ref();
            let replication = convert::replication(upload.r#type, upload.factor, ec);
            let (key, id, owner) = (upload.key_name, upload.upload_id, upload.owner);
            (Upload { key, id, begun: upload.creation_time.cast_signed(), owner }, replication)
        });
        Ok((uploads.collect(), found.is_truncated.unwrap_or_default()))
    }
}
