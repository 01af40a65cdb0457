//! Versioning: the lookup of object versions, and the versioning configuration of buckets.
//!
//! The OM stores noncurrent versions beside the current one, which is the only version that APIs
//! other than S3 see. Objects in buckets without versioning have the version id `null`.

use http::{HeaderMap, HeaderValue, StatusCode};
use om_proto::Status;
use om_proto::s3::{
    NULL_VERSION, OBJECT_LOCK, VERSION_ID, VERSION_POSITION, VERSIONING, VERSIONS_SUSPENDED,
};
use ozone_client::key::KeyPart;
use ozone_client::key::versions::Version;
use ozone_client::{ClientError, OzoneClient};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::object_names::has_name;
use crate::http::errors;
use crate::service::Service;

/// The property that a bucket has once `MfaDelete` was set, which can only be to `Disabled`.
const MFA_DELETE: &str = "s3.mfa-delete";

/// Returns the version id to report in a response. An object written without versioning gets none,
/// unless the request named a version.
pub(crate) fn shown(version: &Version, asked: Option<&str>) -> Option<String> {
    let is_kept = [VERSION_ID, VERSION_POSITION];
    let is_kept = is_kept.iter().any(|name| version.key.metadata.contains_key(*name));
    (is_kept || asked.is_some()).then(|| version.id.clone())
}

/// Builds the error for reading a delete marker: 405 if the request named its version id, and 404
/// otherwise.
fn deleted(marker: &Version, is_asked_for: bool) -> S3Error {
    let (code, status) = if is_asked_for {
        (S3ErrorCode::MethodNotAllowed, StatusCode::METHOD_NOT_ALLOWED)
    } else {
        (S3ErrorCode::NoSuchKey, StatusCode::NOT_FOUND)
    };
    let mut error = S3Error::with_message(code, "the version is a delete marker");
    error.set_status_code(status);
    let mut headers = HeaderMap::new();
    headers.insert("x-amz-delete-marker", HeaderValue::from_static("true"));
    if let Ok(id) = HeaderValue::try_from(&marker.id) {
        headers.insert("x-amz-version-id", id);
    }
    error.set_headers(headers);
    error
}

/// Rejects a malformed version id. The longer ids of other object stores are accepted, and match no
/// version.
pub(crate) fn check_version_id(id: &str) -> S3Result<()> {
    let is_digit = |c: u8| matches!(c, b'0'..=b'9' | b'a'..=b'f');
    let is_foreign = (26..=64).contains(&id.len())
        && id.bytes().all(|c| c.is_ascii_alphanumeric() || b"._-+".contains(&c));
    if id == NULL_VERSION || id.len() == 16 && id.bytes().all(is_digit) || is_foreign {
        return Ok(());
    }
    let text = format!("Invalid version id specified: {id:?}");
    Err(S3Error::with_message(S3ErrorCode::InvalidArgument, text))
}

impl Service {
    /// Looks up the version `asked` of an object, or else its current version, and returns it with
    /// its parts.
    pub(crate) async fn find_version(
        &self,
        client: &OzoneClient,
        (bucket, name): (&str, &str),
        asked: Option<&str>,
    ) -> S3Result<(Version, Vec<KeyPart>)> {
        let found =
            client.key_version(self.volume(), bucket, name, asked.unwrap_or_default()).await;
        self.existing(client, (bucket, name), asked, found).await
    }

    /// Looks up the version for a tagging or Object Lock request. A delete marker has neither tags
    /// nor locks, and yields 405 even if the request does not name its version id.
    pub(crate) async fn find_properties(
        &self,
        client: &OzoneClient,
        (bucket, name): (&str, &str),
        asked: Option<&str>,
    ) -> S3Result<Version> {
        let found =
            client.key_version(self.volume(), bucket, name, asked.unwrap_or_default()).await;
        match found {
            Ok((marker, _)) if marker.is_marker && has_name(&marker.key.summary, name) => {
                Err(deleted(&marker, true))
            }
            found => Ok(self.existing(client, (bucket, name), asked, found).await?.0),
        }
    }

    /// Returns the S3 error for a failed change of tags or Object Lock. The OM reports both a
    /// missing version and a delete marker as a missing key, so the version is looked up to
    /// distinguish them.
    pub(crate) async fn failed_change(
        &self,
        client: &OzoneClient,
        object_path: (&str, &str),
        asked: Option<&str>,
        error: ClientError,
    ) -> S3Error {
        if error.status() == Some(Status::KeyNotFound)
            && let Err(reason) = Box::pin(self.find_properties(client, object_path, asked)).await
            && *reason.code() != S3ErrorCode::AccessDenied
        {
            return reason;
        }
        errors::of(error)
    }

    /// Converts the result of an OM lookup to S3 semantics. Fails for a delete marker, for a
    /// directory that is not an object, and for a key whose name differs from `name`
    /// ([`super::object_names`]).
    pub(crate) async fn existing(
        &self,
        client: &OzoneClient,
        (bucket, name): (&str, &str),
        asked: Option<&str>,
        found: Result<(Version, Vec<KeyPart>), ClientError>,
    ) -> S3Result<(Version, Vec<KeyPart>)> {
        asked.map_or(Ok(()), check_version_id)?;
        let missing = || match asked {
            Some(_) => {
                S3Error::with_message(S3ErrorCode::NoSuchVersion, "the version does not exist")
            }
            None => S3Error::new(S3ErrorCode::NoSuchKey),
        };
        let (version, parts) = found.map_err(|error| match error.status() {
            Some(Status::KeyNotFound | Status::InvalidKeyName) => missing(),
            _ => errors::of(error),
        })?;
        if !has_name(&version.key.summary, name) {
            return Err(missing());
        }
        if version.is_marker {
            return Err(deleted(&version, asked.is_some()));
        }
        if !version.key.summary.is_file
            && !Box::pin(self.is_directory_object(client, bucket, &version.key)).await?
        {
            return Err(missing());
        }
        Ok((version, parts))
    }

    pub(crate) async fn get_bucket_versioning(
        &self,
        request: S3Request<GetBucketVersioningInput>,
    ) -> S3Result<S3Response<GetBucketVersioningOutput>> {
        let bucket = self.find_bucket(&request, &request.input.bucket).await?;
        let status = bucket.metadata.get(VERSIONING).cloned().map(BucketVersioningStatus::from);
        let mfa_delete = bucket.metadata.get(MFA_DELETE).cloned().map(MFADeleteStatus::from);
        Ok(S3Response::new(GetBucketVersioningOutput { status, mfa_delete }))
    }

    pub(crate) async fn put_bucket_versioning(
        &self,
        request: S3Request<PutBucketVersioningInput>,
    ) -> S3Result<S3Response<PutBucketVersioningOutput>> {
        let PutBucketVersioningInput { bucket, versioning_configuration, .. } = &request.input;
        if versioning_configuration.mfa_delete.as_ref().is_some_and(|mfa| mfa.as_str() == "Enabled")
        {
            let text = "MFA delete is not supported";
            return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
        }
        let status = versioning_configuration.status.as_ref().map(BucketVersioningStatus::as_str);
        let known = [BucketVersioningStatus::ENABLED, BucketVersioningStatus::SUSPENDED];
        let status = status.filter(|status| known.contains(status)).ok_or_else(|| {
            let text = "the versioning status must be Enabled or Suspended";
            S3Error::with_message(S3ErrorCode::MalformedXML, text)
        })?;
        let found = self.find_bucket(&request, bucket).await?;
        if status == VERSIONS_SUSPENDED && found.metadata.contains_key(OBJECT_LOCK) {
            let text = "versioning cannot be suspended on a bucket with Object Lock";
            return Err(S3Error::with_message(S3ErrorCode::InvalidBucketState, text));
        }
        self.check_versions(&self.client(&request)?, bucket).await?;
        let mut changed = vec![(VERSIONING, status.to_owned())];
        if versioning_configuration.mfa_delete.is_some() {
            changed.push((MFA_DELETE, MFADeleteStatus::DISABLED.to_owned()));
        }
        self.configure_all(&request, bucket, &changed).await?;
        Ok(S3Response::new(PutBucketVersioningOutput::default()))
    }

    /// Fails with `NotImplemented` unless the OM supports versioning. Java OMs do not.
    pub(crate) async fn check_versions(&self, client: &OzoneClient, bucket: &str) -> S3Result<()> {
        if client.knows_versions(self.volume(), bucket).await {
            return Ok(());
        }
        let text = "the Ozone Manager of this cluster does not support versioning";
        Err(S3Error::with_message(S3ErrorCode::NotImplemented, text))
    }
}
