//! `If-Match` and its kin.

use chrono::DateTime;
use http::header::{ETAG, LAST_MODIFIED};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use ozone_client::OzoneClient;
use ozone_client::key::{Condition, Key};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::service::{Service, time};

/// Conditions of a read.
pub(crate) struct Conditions {
    pub if_match: Option<ETagCondition>,
    pub if_none_match: Option<ETagCondition>,
    pub if_modified_since: Option<Timestamp>,
    pub if_unmodified_since: Option<Timestamp>,
}

impl Conditions {
    /// As HTTP has them: an ETag counts more than a date.
    pub fn check(&self, key: &Key) -> S3Result<()> {
        let etag = key.summary.etag.as_deref().unwrap_or_default();
        let is = |condition: &ETagCondition| match condition {
            ETagCondition::Any => true,
            ETagCondition::ETag(wanted) => wanted.value() == etag,
        };
        let modified = time(key.summary.modification_time);
        let since = |date: &Timestamp| modified > *date;
        let failed = match (&self.if_match, &self.if_unmodified_since) {
            (Some(condition), _) => !is(condition),
            (None, Some(date)) => since(date),
            (None, None) => false,
        };
        if failed {
            return Err(S3Error::new(S3ErrorCode::PreconditionFailed));
        }
        let unchanged = match (&self.if_none_match, &self.if_modified_since) {
            (Some(condition), _) => is(condition),
            (None, Some(date)) => !since(date),
            (None, None) => false,
        };
        if unchanged {
            return Err(not_modified(key));
        }
        Ok(())
    }
}

/// The condition in a header of a call for which s3s does not read it.
pub(crate) fn in_header(headers: &HeaderMap, name: &HeaderName) -> S3Result<Option<ETagCondition>> {
    let found = headers.get(name).map(|value| ETagCondition::parse_http_header(value.as_bytes()));
    found.transpose().map_err(|_| {
        S3Error::with_message(S3ErrorCode::InvalidArgument, format!("{name} is an ETag or *"))
    })
}

/// Caches go on with what they have, and want to know what that is.
fn not_modified(key: &Key) -> S3Error {
    let date = DateTime::from_timestamp_millis(key.summary.modification_time).unwrap_or_default();
    let etag = key.summary.etag.as_deref().unwrap_or_default();
    let told = [
        (ETAG, format!("\"{etag}\"")),
        (LAST_MODIFIED, date.format("%a, %d %b %Y %H:%M:%S GMT").to_string()),
    ];
    let headers = told
        .into_iter()
        .filter_map(|(name, value)| Some((name, HeaderValue::try_from(value).ok()?)));
    let mut error = S3Error::with_message(S3ErrorCode::NotModified, "Not Modified");
    error.set_status_code(StatusCode::NOT_MODIFIED);
    error.set_headers(HeaderMap::from_iter(headers));
    error
}

impl Service {
    /// What must hold for a write. What the Ozone Manager cannot compare is compared here, and the object must then still be the same.
    pub(crate) async fn write_condition(
        &self,
        client: &OzoneClient,
        (bucket, name): (&str, &str),
        if_match: Option<ETagCondition>,
        if_none_match: Option<ETagCondition>,
    ) -> S3Result<Condition> {
        match (if_match, if_none_match) {
            (None, None) => Ok(Condition::None),
            (None, Some(ETagCondition::Any)) => Ok(Condition::Absent),
            (Some(ETagCondition::ETag(etag)), None) => Ok(Condition::ETag(etag.into_value())),
            (Some(ETagCondition::Any), None) => {
                Ok(Condition::Generation(self.find(client, bucket, name).await?.generation))
            }
            (None, Some(ETagCondition::ETag(etag))) => {
                match self.find(client, bucket, name).await {
                    Ok(found) if found.summary.etag.as_deref() == Some(etag.value()) => {
                        Err(S3Error::new(S3ErrorCode::PreconditionFailed))
                    }
                    Ok(found) => Ok(Condition::Generation(found.generation)),
                    Err(error) if error.code() == &S3ErrorCode::NoSuchKey => Ok(Condition::Absent),
                    Err(error) => Err(error),
                }
            }
            _ => {
                let text = "a write can depend on If-Match or on If-None-Match, not on both";
                Err(S3Error::with_message(S3ErrorCode::NotImplemented, text))
            }
        }
    }
}
