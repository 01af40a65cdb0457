//! Conditional requests: `If-Match`, `If-None-Match`, `If-Modified-Since` and
//! `If-Unmodified-Since`.

use chrono::DateTime;
use http::header::{ETAG, LAST_MODIFIED};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use ozone_client::OzoneClient;
use ozone_client::key::{Condition, Key};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::api::summary;
use crate::http::headers::http_date;
use crate::http::operation::Operation;
use crate::service::{Service, time};

/// The separator of an ETag list. `s3s` parses only one ETag, so a list is passed through it as a
/// single ETag whose members are joined by this character.
const SEPARATOR: char = ',';
/// The placeholder for a malformed member of an ETag list. It matches no object.
const NO_MATCH: &str = "-";

/// Rewrites the value of `If-Match` or `If-None-Match` for `s3s`; `None` if it is one ETag or `*` already.
pub(crate) fn normalize(value: &str) -> Option<String> {
    if !value.contains(SEPARATOR) && ETagCondition::parse_http_header(value.as_bytes()).is_ok() {
        return None;
    }
    let mut is_quoted = false;
    let members = value.split(|letter| {
        is_quoted ^= letter == '"';
        letter == SEPARATOR && !is_quoted
    });
    let members: Vec<&str> = members.map(str::trim).collect();
    if members.contains(&"*") {
        return Some("*".to_owned());
    }
    let is_in_etag = |letter: char| letter.is_ascii_graphic() && !matches!(letter, '"' | SEPARATOR);
    let etags = members.into_iter().map(|member| {
        let etag = member.strip_prefix("W/").unwrap_or(member).trim_matches('"');
        if !etag.is_empty() && etag.chars().all(is_in_etag) { etag } else { NO_MATCH }
    });
    Some(format!("\"{}\"", etags.collect::<Vec<_>>().join(",")))
}

/// Whether an `If-Match` or `If-None-Match` value is `*` or lists `etag`.
pub(crate) fn matches(condition: &ETagCondition, etag: &str) -> bool {
    match condition {
        ETagCondition::Any => true,
        ETagCondition::ETag(list) => list.value().split(SEPARATOR).any(|member| member == etag),
    }
}

/// Returns the name of the conditional header to report if this request fails with 412, or `None`
/// if that is ambiguous.
pub(crate) fn name(operation: Operation, headers: &HeaderMap) -> Option<&'static str> {
    const OF_COPY: [&str; 6] = [
        "If-Match",
        "If-None-Match",
        "x-amz-copy-source-If-Match",
        "x-amz-copy-source-If-None-Match",
        "x-amz-copy-source-If-Unmodified-Since",
        "x-amz-copy-source-If-Modified-Since",
    ];
    let candidates: &[&str] = match operation {
        _ if operation.is_copy() => &OF_COPY,
        _ if operation.is_read() => &["If-Match", "If-Unmodified-Since"],
        _ => &["If-Match", "If-None-Match"],
    };
    let mut sent = candidates.iter().copied().filter(|name| headers.contains_key(*name));
    // A read is never ambiguous, because it ignores the date condition if it has an ETag condition.
    sent.next().filter(|_| operation.is_read() || sent.next().is_none())
}

/// The conditional headers of a read, or of the source of a copy.
pub(crate) struct Conditions {
    pub if_match: Option<ETagCondition>,
    pub if_none_match: Option<ETagCondition>,
    pub if_modified_since: Option<Timestamp>,
    pub if_unmodified_since: Option<Timestamp>,
}

impl Conditions {
    /// Evaluates the conditions against a key. As in HTTP, an ETag condition takes precedence over
    /// a date condition.
    pub fn check(&self, key: &Key) -> S3Result<()> {
        let etag = key.summary.etag.as_deref().unwrap_or_default();
        let is = |condition: &ETagCondition| matches(condition, etag);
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

/// Parses an ETag condition from a header, for operations in which `s3s` does not parse it.
pub(crate) fn in_header(headers: &HeaderMap, name: &HeaderName) -> S3Result<Option<ETagCondition>> {
    let found = headers.get(name).map(|value| ETagCondition::parse_http_header(value.as_bytes()));
    found.transpose().map_err(|_| {
        S3Error::with_message(S3ErrorCode::InvalidArgument, format!("{name} must be an ETag or *"))
    })
}

/// Builds the 304 response, with the `ETag` and `Last-Modified` headers that HTTP caches need.
fn not_modified(key: &Key) -> S3Error {
    let date = DateTime::from_timestamp_millis(key.summary.modification_time).unwrap_or_default();
    let etag = key.summary.etag.as_deref().unwrap_or_default();
    let reported = [(ETAG, format!("\"{etag}\"")), (LAST_MODIFIED, http_date(date))];
    let headers = reported
        .into_iter()
        .filter_map(|(name, value)| Some((name, HeaderValue::try_from(value).ok()?)));
    let mut error = S3Error::with_message(S3ErrorCode::NotModified, "Not Modified");
    error.set_status_code(StatusCode::NOT_MODIFIED);
    error.set_headers(HeaderMap::from_iter(headers));
    error
}

impl Service {
    /// Converts the conditional headers of a write to the condition that the OM enforces. If the OM
    /// cannot evaluate them, the gateway does, and the OM then requires the key to be unchanged.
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
            (Some(ETagCondition::ETag(etag)), None)
                if !etag.value().contains(SEPARATOR)
                    && !om_proto::object::is_derived_etag(etag.value()) =>
            {
                Ok(Condition::ETag(etag.into_value()))
            }
            (Some(condition), None) => {
                let found = self.find(client, bucket, name).await?;
                generation_if(matches(&condition, &etag_of(&found)), &found)
            }
            (None, Some(condition)) => match self.find(client, bucket, name).await {
                Ok(found) => generation_if(!matches(&condition, &etag_of(&found)), &found),
                Err(error) if error.code() == &S3ErrorCode::NoSuchKey => Ok(Condition::Absent),
                Err(error) => Err(error),
            },
            _ => {
                let text = "a conditional write must not have both If-Match and If-None-Match";
                Err(S3Error::with_message(S3ErrorCode::NotImplemented, text))
            }
        }
    }
}

fn etag_of(key: &Key) -> String {
    summary::of_key(key).etag.unwrap_or_default()
}

/// Returns the condition that `key` is unchanged at the write, or `PreconditionFailed` unless
/// `holds`.
fn generation_if(holds: bool, key: &Key) -> S3Result<Condition> {
    let condition = holds.then_some(Condition::Generation(key.generation));
    condition.ok_or_else(|| S3Error::new(S3ErrorCode::PreconditionFailed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_matches_each_of_its_members_and_nothing_else() {
        let names_b = |value: &str| {
            let value = normalize(value).unwrap_or_else(|| value.to_owned());
            matches(&value.parse().unwrap(), "b")
        };
        for value in ["b", "\"b\"", "\"a\", \"b\"", "W/\"b\",not_it", "\"a\", *"] {
            assert!(names_b(value), "{value}");
        }
        for value in ["not_it", "\"a,b\"", "\"a\", \"bb\"", "\"ü\"", "\"", ","] {
            assert!(!names_b(value), "{value}");
        }
    }
}
