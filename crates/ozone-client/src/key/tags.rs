//! Tags of a key, as S3 has them.

use std::collections::BTreeMap;

use om_proto::{
    DeleteObjectTaggingRequest, GetObjectTaggingRequest, KeyArgs, OmRequest,
    PutObjectTaggingRequest, Type,
};

use super::key_args;
use crate::bucket::pairs;
use crate::{ClientError, OzoneClient};

impl OzoneClient {
    /// The tags of a key.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn key_tags(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
    ) -> Result<BTreeMap<String, String>, ClientError> {
        let get = GetObjectTaggingRequest { key_args: key_args(volume, bucket, key) };
        let request = OmRequest {
            cmd_type: Type::GetObjectTagging.into(),
            get_object_tagging_request: Some(Box::new(get)),
            ..Default::default()
        };
        let mut response = self.om.submit(request).await?;
        let tags = response.get_object_tagging_response.take().map(|found| found.tags);
        Ok(crate::volume::metadata(tags.unwrap_or_default()))
    }

    /// Replaces the tags of a key. An empty map deletes all tags.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn set_key_tags(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        tags: BTreeMap<String, String>,
    ) -> Result<(), ClientError> {
        let args = key_args(volume, bucket, key);
        let request = if tags.is_empty() {
            OmRequest {
                cmd_type: Type::DeleteObjectTagging.into(),
                delete_object_tagging_request: Some(Box::new(DeleteObjectTaggingRequest {
                    key_args: args,
                })),
                ..Default::default()
            }
        } else {
            OmRequest {
                cmd_type: Type::PutObjectTagging.into(),
                put_object_tagging_request: Some(Box::new(PutObjectTaggingRequest {
                    key_args: KeyArgs { tags: pairs(tags), ..args },
                })),
                ..Default::default()
            }
        };
        self.om.submit(request).await.map(drop)
    }
}
