//! Object tagging: the validation of tags, and the operations that get, put and delete them.

use std::collections::BTreeMap;

use http::StatusCode;
use ozone_client::OzoneClient;
use ozone_client::key::versions::Changes;
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::versions;
use crate::http::errors;
use crate::notify::events::{self, Events};
use crate::service::Service;

/// The maximum number of tags on an object, as at AWS.
const TAGS_MAX: usize = 10;

/// Parses and validates the `x-amz-tagging` header, which has the form `a=1&b=2`.
pub(crate) fn tags_of(header: Option<&str>) -> S3Result<BTreeMap<String, String>> {
    let pairs = form_urlencoded::parse(header.unwrap_or_default().as_bytes()).into_owned();
    let tags: Vec<Tag> =
        pairs.map(|(key, value)| Tag { key: Some(key), value: Some(value) }).collect();
    checked(tags, TAGS_MAX)
}

/// Validates the keys and values of tags, and rejects more than `most` tags.
pub(crate) fn checked(tags: Vec<Tag>, most: usize) -> S3Result<BTreeMap<String, String>> {
    let count = tags.len();
    let reject = |text: &str| Err(S3Error::with_message(S3ErrorCode::InvalidTag, text.to_owned()));
    if count > most {
        return reject(&format!("at most {most} tags are allowed, got {count}"));
    }
    let pairs =
        tags.into_iter().map(|tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default()));
    let tags: BTreeMap<String, String> = pairs.collect();
    if tags.len() < count {
        return reject("tag keys must be unique");
    }
    let fits = |(key, value): (&String, &String)| {
        !key.is_empty() && key.chars().count() <= 128 && value.chars().count() <= 256
    };
    if !tags.iter().all(fits) {
        return reject("a tag key must have 1 to 128 characters, and a tag value at most 256");
    }
    let is_allowed = |letter: char| {
        letter.is_alphanumeric()
            || letter.is_whitespace() && !letter.is_control()
            || "+-=._:/@".contains(letter)
    };
    let mut texts = tags.keys().chain(tags.values());
    if let Some(text) = texts.find(|text| !text.chars().all(is_allowed)) {
        let text = errors::excerpt(text);
        return reject(&format!(
            "a tag may contain only letters, digits, spaces and +-=._:/@, got {text}"
        ));
    }
    if tags.keys().any(|key| key.starts_with("aws:")) {
        return reject("the prefix aws: is reserved for system tags");
    }
    Ok(tags)
}

impl Service {
    /// Replaces the tags of an object version. Returns the version id if the request named one.
    async fn tag(
        &self,
        client: &OzoneClient,
        (bucket, key): (&str, &str),
        version: Option<String>,
        tags: BTreeMap<String, String>,
    ) -> S3Result<Option<String>> {
        let changed = match &version {
            None => client.set_key_tags(self.volume(), bucket, key, tags).await.map(|()| None),
            Some(id) => {
                let changes = Changes { tags: Some(tags), ..Changes::default() };
                client.change_key(self.volume(), bucket, key, id, changes).await.map(Some)
            }
        };
        match changed {
            Ok(id) => Ok(id),
            Err(error) => {
                Err(self.failed_change(client, (bucket, key), version.as_deref(), error).await)
            }
        }
    }

    pub(crate) async fn get_object_tagging(
        &self,
        request: S3Request<GetObjectTaggingInput>,
    ) -> S3Result<S3Response<GetObjectTaggingOutput>> {
        let client = self.client(&request)?;
        let GetObjectTaggingInput { bucket, key, version_id, .. } = request.input;
        let asked = version_id.as_deref();
        let version = self.find_properties(&client, (&bucket, &key), asked).await?;
        let version_id = versions::shown(&version, asked);
        let tags = version.key.tags.into_iter();
        let tags = tags.map(|(key, value)| Tag { key: Some(key), value: Some(value) });
        Ok(S3Response::new(GetObjectTaggingOutput { tag_set: tags.collect(), version_id }))
    }

    pub(crate) async fn put_object_tagging(
        &self,
        request: S3Request<PutObjectTaggingInput>,
    ) -> S3Result<S3Response<PutObjectTaggingOutput>> {
        let client = self.client(&request)?;
        let PutObjectTaggingInput { bucket, key, tagging, version_id, .. } = request.input;
        let tags = checked(tagging.tag_set, TAGS_MAX)?;
        let version_id = self.tag(&client, (&bucket, &key), version_id, tags).await?;
        Events::of(&request.extensions).changed(events::PUT_TAGS, &key, version_id.as_deref());
        Ok(S3Response::new(PutObjectTaggingOutput { version_id }))
    }

    pub(crate) async fn delete_object_tagging(
        &self,
        request: S3Request<DeleteObjectTaggingInput>,
    ) -> S3Result<S3Response<DeleteObjectTaggingOutput>> {
        let client = self.client(&request)?;
        let DeleteObjectTaggingInput { bucket, key, version_id, .. } = request.input;
        let version_id = self.tag(&client, (&bucket, &key), version_id, BTreeMap::new()).await?;
        Events::of(&request.extensions).changed(events::DELETE_TAGS, &key, version_id.as_deref());
        let output = DeleteObjectTaggingOutput { version_id };
        Ok(S3Response::with_status(output, StatusCode::NO_CONTENT))
    }
}
