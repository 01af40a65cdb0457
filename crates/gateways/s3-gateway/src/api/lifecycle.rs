//! Bucket lifecycle configuration, and the response headers that announce expirations. The OM
//! applies the rules, using the `s3-lifecycle` crate.

mod validate;

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use http::StatusCode;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, utf8_percent_encode};
use s3_lifecycle::{DAY, Object, PROPERTY, Rules};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::configuration::{self, missing, to_text};
use crate::http::errors::{excerpt, invalid_argument};
use crate::service::{Service, time};
use validate::{malformed, read};

/// The bucket property that holds the lifecycle configuration as the client sent it.
const AS_GIVEN: &str = s3_identities::manifest::Setting::Lifecycle.property();
/// The bucket property that holds `x-amz-transition-default-minimum-object-size`. Both of its
/// values have the same effect on transitions to `STANDARD_IA`.
const MINIMUM_SIZE: &str = "s3.lifecycle-minimum-object-size";
/// All bucket properties of a lifecycle configuration.
pub(super) const PROPERTIES: [&str; 3] = [AS_GIVEN, PROPERTY, MINIMUM_SIZE];
/// The characters that are percent-encoded in the rule id of `x-amz-expiration`: all but letters,
/// digits and `-_.~`.
const AS_IS: AsciiSet = NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// The latest date that an HTTP header can hold, in milliseconds since 1970: the last second of the
/// year 9999.
const DATE_MAX_MS: u64 = 253_402_300_799_000;

fn rules(properties: &BTreeMap<String, String>) -> Option<Rules> {
    Rules::read(properties.get(PROPERTY).filter(|text| !text.is_empty())?, DAY).ok()
}

/// Validates a configuration, and returns the properties that hold it.
pub(super) fn properties(
    mut given: BucketLifecycleConfiguration,
) -> S3Result<[(&'static str, String); 2]> {
    let rules = read(&mut given)?;
    Ok([(AS_GIVEN, to_text(&given)?), (PROPERTY, rules.to_text())])
}

fn minimum_size(given: Option<&str>) -> S3Result<TransitionDefaultMinimumObjectSize> {
    const DEFAULT: &str = TransitionDefaultMinimumObjectSize::ALL_STORAGE_CLASSES_128K;
    const VARIES: &str = TransitionDefaultMinimumObjectSize::VARIES_BY_STORAGE_CLASS;
    match given.unwrap_or_default() {
        "" | DEFAULT => Ok(TransitionDefaultMinimumObjectSize::from_static(DEFAULT)),
        VARIES => Ok(TransitionDefaultMinimumObjectSize::from_static(VARIES)),
        other => Err(invalid_argument(format!(
            "x-amz-transition-default-minimum-object-size must be {DEFAULT} or {VARIES}, got {}",
            excerpt(other)
        ))),
    }
}

/// Returns when a multipart upload was initiated, in milliseconds since 1970. The upload id begins
/// with a version 7 UUID that holds this time.
fn initiated(upload_id: &str) -> Option<u64> {
    let uuid = uuid::Uuid::try_parse(upload_id.get(..uuid::fmt::Hyphenated::LENGTH)?).ok()?;
    let (seconds, nanoseconds) = uuid.get_timestamp()?.to_unix();
    Some(seconds * 1000 + u64::from(nanoseconds / 1_000_000))
}

/// Formats the `x-amz-expiration` header for an object that was written at `written` (milliseconds
/// since 1970). Returns `None` if no rule expires the object.
fn expiration(
    properties: &BTreeMap<String, String>,
    (name, size, tags): (&str, u64, &BTreeMap<String, String>),
    written: i64,
) -> Option<String> {
    let rules = rules(properties)?;
    let tags: Vec<(&str, &str)> =
        tags.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let (end, id) = rules.expiry(Object { name, size, tags: &tags }, written.cast_unsigned())?;
    let end: DateTime<Utc> = DateTime::from_timestamp_millis(end.cast_signed())?;
    let id = utf8_percent_encode(id, &AS_IS);
    Some(format!("expiry-date=\"{}\", rule-id=\"{id}\"", end.format("%a, %d %b %Y %H:%M:%S GMT")))
}

impl Service {
    /// Returns the `x-amz-expiration` header of an object, if a lifecycle rule of the bucket
    /// expires it.
    pub(crate) async fn expiration(
        &self,
        bucket: &str,
        object: (&str, u64, &BTreeMap<String, String>),
        written: i64,
    ) -> Option<String> {
        expiration(&self.bucket_for_all(bucket).await.ok()?.metadata, object, written)
    }

    /// Returns when a lifecycle rule will abort a multipart upload, and the rule's id escaped for
    /// use in a header.
    pub(crate) async fn abort_rule(
        &self,
        bucket: &str,
        key: &str,
        upload_id: &str,
    ) -> Option<(Timestamp, String)> {
        let rules = rules(&self.bucket_for_all(bucket).await.ok()?.metadata)?;
        let (end, id) = rules.upload_abort(key, initiated(upload_id)?)?;
        let date = time(end.min(DATE_MAX_MS).cast_signed());
        Some((date, utf8_percent_encode(id, CONTROLS).to_string()))
    }

    pub(crate) async fn put_bucket_lifecycle_configuration(
        &self,
        request: S3Request<PutBucketLifecycleConfigurationInput>,
    ) -> S3Result<S3Response<PutBucketLifecycleConfigurationOutput>> {
        let bucket = &request.input.bucket;
        let given = request.input.lifecycle_configuration.clone();
        let given = given.ok_or_else(|| malformed("the lifecycle configuration is missing"))?;
        let [as_given, rules] = properties(given)?;
        let size = request.input.transition_default_minimum_object_size.as_ref();
        let size = minimum_size(size.map(TransitionDefaultMinimumObjectSize::as_str))?;
        let found = self.find_bucket(&request, bucket).await?;
        if found.source.is_some() {
            let text = "the bucket is a link; set the lifecycle configuration on its source bucket";
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
        }
        if found.layout == om_proto::BucketLayoutProto::FileSystemOptimized {
            let text =
                "lifecycle rules are not supported in buckets of the layout FILE_SYSTEM_OPTIMIZED";
            return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
        }
        self.check_versions(&self.client(&request)?, bucket).await?;
        let changed = [as_given, rules, (MINIMUM_SIZE, size.as_str().to_owned())];
        self.configure_all(&request, bucket, &changed).await?;
        Ok(S3Response::new(PutBucketLifecycleConfigurationOutput {
            transition_default_minimum_object_size: Some(size),
        }))
    }

    pub(crate) async fn get_bucket_lifecycle_configuration(
        &self,
        request: S3Request<GetBucketLifecycleConfigurationInput>,
    ) -> S3Result<S3Response<GetBucketLifecycleConfigurationOutput>> {
        let properties = self.find_bucket(&request, &request.input.bucket).await?.metadata;
        let found: Option<BucketLifecycleConfiguration> =
            configuration::read(&properties, AS_GIVEN)?;
        let size = minimum_size(properties.get(MINIMUM_SIZE).map(String::as_str));
        let code = S3ErrorCode::NoSuchLifecycleConfiguration;
        let found = found.ok_or_else(|| missing(code, "lifecycle rules"))?;
        Ok(S3Response::new(GetBucketLifecycleConfigurationOutput {
            rules: Some(found.rules),
            transition_default_minimum_object_size: size.ok(),
        }))
    }

    pub(crate) async fn delete_bucket_lifecycle(
        &self,
        request: S3Request<DeleteBucketLifecycleInput>,
    ) -> S3Result<S3Response<DeleteBucketLifecycleOutput>> {
        let bucket = &request.input.bucket;
        let nothing = PROPERTIES.map(|name| (name, String::new()));
        self.configure_all(&request, bucket, &nothing).await?;
        let output = DeleteBucketLifecycleOutput::default();
        Ok(S3Response::with_status(output, StatusCode::NO_CONTENT))
    }
}

#[cfg(test)]
mod tests {
    use s3_lifecycle::Rule;

    use super::*;

    #[test]
    fn an_end_is_reported_with_the_rule_that_wants_it() {
        let rule =
            Rule { id: "old \"logs\"".into(), expires_after_days: Some(1), ..Rule::default() };
        let rules = Rules { rules: vec![rule], day: DAY };
        let metadata = BTreeMap::from([(PROPERTY.to_owned(), rules.to_text())]);
        let written = 1_700_000_000_000;
        let reported = expiration(&metadata, ("a", 1, &BTreeMap::new()), written).unwrap();
        let end = "Thu, 16 Nov 2023 00:00:00 GMT";
        assert_eq!(reported, format!("expiry-date=\"{end}\", rule-id=\"old%20%22logs%22\""));
        assert_eq!(expiration(&BTreeMap::new(), ("a", 1, &BTreeMap::new()), written), None);
    }
}
