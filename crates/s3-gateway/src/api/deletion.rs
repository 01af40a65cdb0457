//! Deleting objects and their versions: one or many, whatever they are or only if they are what the client has seen.

use http::StatusCode;
use om_proto::Status;
use om_proto::s3::{NULL_VERSION, VERSIONING};
use ozone_client::{ClientError, OmError, OzoneClient};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::http::errors;
use crate::http::unsupported::refuse_subresources;
use crate::service::Service;

/// As in general purpose buckets of AWS, the only condition is the ETag of the newest version.
fn check_condition(has_etag: bool, has_version: bool, has_other: bool) -> S3Result<()> {
    if has_other || has_etag && has_version {
        let text = "a deletion can depend on the ETag of the newest version (If-Match), and on nothing else";
        return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
    }
    Ok(())
}

/// Why a version stays.
fn refused(error: OmError) -> S3Error {
    errors::of(ClientError::Om(error))
}

impl Service {
    pub(crate) async fn delete_object(
        &self,
        request: S3Request<DeleteObjectInput>,
    ) -> S3Result<S3Response<DeleteObjectOutput>> {
        refuse_subresources(&request.uri, &["versionId"])?;
        let client = self.client(&request)?;
        let input = &request.input;
        let has_other =
            input.if_match_size.is_some() || input.if_match_last_modified_time.is_some();
        check_condition(input.if_match.is_some(), input.version_id.is_some(), has_other)?;
        let bypass = input.bypass_governance_retention == Some(true);
        let output = match input.version_id.clone() {
            None => {
                let (bucket, key) = (&*input.bucket, &*input.key);
                let version_id = match &input.if_match {
                    Some(wanted) => Box::pin(self.delete_if(&request, bucket, key, wanted)).await?,
                    None => self.delete(&client, bucket, key).await?,
                };
                let delete_marker = version_id.is_some().then_some(true);
                DeleteObjectOutput { delete_marker, version_id, ..DeleteObjectOutput::default() }
            }
            Some(id) => {
                let versions = vec![(input.key.clone(), id.clone())];
                let deleted =
                    self.delete_versions(&client, &input.bucket, versions, bypass).await?;
                let is_marker = deleted.into_iter().next().transpose().map_err(refused)?;
                DeleteObjectOutput {
                    delete_marker: (is_marker == Some(true)).then_some(true),
                    version_id: Some(id),
                    ..DeleteObjectOutput::default()
                }
            }
        };
        Ok(S3Response::with_status(output, StatusCode::NO_CONTENT))
    }

    /// One that is not there is no error. Returns the mark that stays where versions are kept.
    async fn delete(
        &self,
        client: &OzoneClient,
        bucket: &str,
        key: &str,
    ) -> S3Result<Option<String>> {
        match client.delete_object(self.volume(), bucket, key).await {
            Err(error)
                if !matches!(
                    error.status(),
                    Some(Status::KeyNotFound | Status::FileNotFound | Status::DirectoryNotEmpty)
                ) =>
            {
                Err(errors::of(error))
            }
            deleted => Ok(deleted.ok().flatten()),
        }
    }

    /// Deletes the object if it is there and, unless any will do, has this ETag.
    async fn delete_if<T>(
        &self,
        request: &S3Request<T>,
        bucket: &str,
        key: &str,
        wanted: &ETagCondition,
    ) -> S3Result<Option<String>> {
        let client = self.client(request)?;
        let (reader, etag) = match wanted {
            ETagCondition::Any => (client.clone(), None),
            // The answer tells what the object holds.
            ETagCondition::ETag(etag) => {
                let source =
                    CopySource::Bucket { bucket: bucket.into(), key: key.into(), version_id: None };
                (self.admit_source(request, &source).await?, Some(etag.value()))
            }
        };
        // Ozone Managers of Java do not compare, and ours do not tell a mark of deletion from nothing.
        let found = reader.key_version(self.volume(), bucket, key, "").await;
        let (newest, _) = found.map_err(errors::of)?;
        let summary = &newest.key.summary;
        if newest.is_marker || etag.is_some_and(|etag| summary.etag.as_deref() != Some(etag)) {
            return Err(S3Error::new(S3ErrorCode::PreconditionFailed));
        }
        if !summary.is_file && !key.ends_with('/') {
            return Err(S3Error::new(S3ErrorCode::NoSuchKey));
        }
        client.delete_object_if(self.volume(), bucket, key, etag).await.map_err(errors::of)
    }

    async fn delete_versions(
        &self,
        client: &OzoneClient,
        bucket: &str,
        versions: Vec<(String, String)>,
        bypass: bool,
    ) -> S3Result<Vec<Result<bool, OmError>>> {
        let is_null = |(_, id): &(String, String)| id == NULL_VERSION;
        if versions.iter().all(is_null) {
            // Ozone Managers of Java know no versions, and objects of other buckets have but one.
            let found = client.bucket(self.volume(), bucket).await.map_err(errors::of)?;
            if !found.metadata.contains_key(VERSIONING) {
                let mut deleted = Vec::with_capacity(versions.len());
                for (key, _) in versions {
                    self.delete(client, bucket, &key).await?;
                    deleted.push(Ok(false));
                }
                return Ok(deleted);
            }
        }
        let deleted = client.delete_versions(self.volume(), bucket, versions, bypass).await;
        deleted.map_err(errors::of)
    }

    pub(crate) async fn delete_objects(
        &self,
        mut request: S3Request<DeleteObjectsInput>,
    ) -> S3Result<S3Response<DeleteObjectsOutput>> {
        let client = self.client(&request)?;
        let mut objects = std::mem::take(&mut request.input.delete.objects);
        let DeleteObjectsInput { bucket, delete, bypass_governance_retention, .. } = &request.input;
        if objects.is_empty() || objects.len() > 1000 {
            return Err(S3Error::new(S3ErrorCode::MalformedXML));
        }
        for object in &objects {
            let has_other = object.size.is_some() || object.last_modified_time.is_some();
            check_condition(object.e_tag.is_some(), object.version_id.is_some(), has_other)?;
        }
        let conditional: Vec<_> = objects.extract_if(.., |object| object.e_tag.is_some()).collect();
        let is_plain = |object: &ObjectIdentifier| object.version_id.is_none();
        let (plain, versions): (Vec<_>, Vec<_>) = objects.into_iter().partition(is_plain);
        let names: Vec<String> = plain.into_iter().map(|object| object.key).collect();
        let (mut deleted, mut errors) = (Vec::new(), Vec::new());
        let left = |key: String, version_id: Option<String>, error: &S3Error| Error {
            code: Some(error.code().as_str().to_owned()),
            key: Some(key),
            message: error.message().map(str::to_owned),
            version_id,
        };
        let marked = |key: String, marker: Option<String>| DeletedObject {
            key: Some(key),
            delete_marker: marker.is_some().then_some(true),
            delete_marker_version_id: marker,
            ..DeletedObject::default()
        };
        let at_once = match names.is_empty() {
            true => None,
            false => client.delete_objects(self.volume(), bucket, names.clone()).await.ok(),
        };
        let mut single = Vec::new();
        if let Some(mut markers) = at_once {
            deleted.extend(names.into_iter().map(|key| {
                let marker = markers.remove(&key);
                marked(key, marker)
            }));
        } else {
            // Which of them it is, and why.
            single.extend(names.into_iter().map(|key| (key, None)));
        }
        single.extend(conditional.into_iter().map(|object| (object.key, object.e_tag)));
        for (key, etag) in single {
            let outcome = match etag {
                None => self.delete(&client, bucket, &key).await,
                Some(etag) => {
                    let is_any = etag.value() == "*";
                    let wanted =
                        if is_any { ETagCondition::Any } else { ETagCondition::ETag(etag) };
                    self.delete_if(&request, bucket, &key, &wanted).await
                }
            };
            match outcome {
                Ok(marker) => deleted.push(marked(key, marker)),
                Err(error) if error.code() == &S3ErrorCode::NoSuchBucket => return Err(error),
                Err(error) => errors.push(left(key, None, &error)),
            }
        }
        if !versions.is_empty() {
            let pair =
                |object: ObjectIdentifier| (object.key, object.version_id.unwrap_or_default());
            let versions: Vec<(String, String)> = versions.into_iter().map(pair).collect();
            let bypass = *bypass_governance_retention == Some(true);
            let outcomes = self.delete_versions(&client, bucket, versions.clone(), bypass).await?;
            for ((key, id), outcome) in versions.into_iter().zip(outcomes) {
                match outcome {
                    Ok(is_marker) => deleted.push(DeletedObject {
                        key: Some(key),
                        delete_marker: is_marker.then_some(true),
                        delete_marker_version_id: is_marker.then(|| id.clone()),
                        version_id: Some(id),
                    }),
                    Err(error) => errors.push(left(key, Some(id), &refused(error))),
                }
            }
        }
        if delete.quiet == Some(true) {
            deleted.clear();
        }
        Ok(S3Response::new(DeleteObjectsOutput {
            deleted: Some(deleted),
            errors: Some(errors),
            ..DeleteObjectsOutput::default()
        }))
    }
}
