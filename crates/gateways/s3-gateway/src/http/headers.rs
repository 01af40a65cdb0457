//! Validates request headers. Rejects headers that would be silently ignored, and hides from the
//! strict parsers of `s3s` the values that HTTP allows but they do not.

use std::borrow::Cow;

use chrono::{DateTime, NaiveDateTime, Utc};
use http::{HeaderMap, HeaderName, HeaderValue};
use s3s::dto::{Range, Timestamp, TimestampFormat};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::http::errors::{bad_request, excerpt, invalid_argument, not_implemented};
use crate::http::operation::{Operation, Payload};
use crate::http::xml_schema::{LEGAL_HOLD_STATES, LOCK_MODES, OBJECT_OWNERSHIPS};
use crate::http::{checksums, conditions};

/// The prefixes of headers that protect data or make a request conditional. Even a read rejects an
/// unknown header with such a prefix: it is a typing error or a feature that the gateway lacks, and
/// the client relies on it. A write rejects every unknown `x-amz-*` header.
const FAMILIES: [&str; 9] = [
    "x-amz-bucket-",
    "x-amz-checksum-",
    "x-amz-copy-source",
    "x-amz-grant-",
    "x-amz-if-",
    "x-amz-object-lock-",
    "x-amz-rename-",
    "x-amz-server-side-encryption",
    "x-amz-write-",
];

/// The headers of the API whose values `s3s` or a handler validates.
const VALIDATED_LATER: &[&str] = &[
    "x-amz-acl",
    "x-amz-bucket-namespace",
    "x-amz-bucket-object-lock-enabled",
    "x-amz-bucket-object-lock-token",
    "x-amz-bypass-governance-retention",
    "x-amz-checksum-mode",
    "x-amz-confirm-remove-self-bucket-access",
    "x-amz-copy-source",
    "x-amz-copy-source-range",
    "x-amz-copy-source-server-side-encryption-customer-algorithm",
    "x-amz-copy-source-server-side-encryption-customer-key",
    "x-amz-copy-source-server-side-encryption-customer-key-md5",
    "x-amz-expected-bucket-owner",
    "x-amz-grant-full-control",
    "x-amz-grant-read",
    "x-amz-grant-read-acp",
    "x-amz-grant-write",
    "x-amz-grant-write-acp",
    "x-amz-if-match-last-modified-time",
    "x-amz-mfa",
    "x-amz-object-lock-retain-until-date",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-bucket-key-enabled",
    "x-amz-server-side-encryption-context",
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-server-side-encryption-customer-key-md5",
    "x-amz-skip-destination-validation",
    "x-amz-source-expected-bucket-owner",
    "x-amz-storage-class",
    "x-amz-tagging",
];

/// The headers and form fields of signatures and signed bodies.
const OF_SIGNATURE: &[&str] = &[
    "x-amz-algorithm",
    "x-amz-content-sha256",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-decoded-content-length",
    "x-amz-expires",
    "x-amz-region-set",
    "x-amz-security-token",
    "x-amz-signature",
    "x-amz-signedheaders",
];

/// Headers that request no behavior and are safe to ignore. `docs/s3/requests.md` lists the clients
/// that send them.
const IGNORED: &[&str] = &[
    "x-amz-api-version",
    "x-amz-cf-id",
    "x-amz-delete-marker",
    "x-amz-expiration",
    "x-amz-foo",
    "x-amz-id-2",
    "x-amz-missing-meta",
    "x-amz-mp-parts-count",
    "x-amz-request-id",
    "x-amz-tagging-count",
    "x-amz-te",
    "x-amz-trace-id",
    "x-amz-user-agent",
    "x-amz-version-id",
];
/// The prefix of the headers in which SDKs report their own state, such as the attempt number.
const OF_SDK: &str = "x-amz-sdk-";

/// The validation rule for the value of a request header.
#[derive(Clone, Copy)]
enum Rule {
    Any,
    Unsupported,
    Integer,
    OneOf(&'static [&'static str]),
    /// One of these values in any letter case, because SDKs differ in the case they send.
    OneOfAnyCase(&'static [&'static str]),
    ListOf(&'static [&'static str]),
    ChecksumAlgorithm,
    Trailers,
    RedirectLocation,
    /// Any value. The header is stored with the object and returned unchanged.
    Stored,
    /// A single byte range. The header is ignored if it has any other value.
    Range,
    /// An HTTP date. The header is ignored if it has any other value.
    Date,
    ETags,
}

fn rule(operation: Operation, name: &str) -> Rule {
    use Operation as Op;
    let is_conditional_write =
        matches!(operation, Op::PutObject | Op::CopyObject | Op::CompleteMultipartUpload);
    // Some clients repeat the condition of a multipart upload in each of its requests. It is
    // enforced only at completion.
    let may_ignore_condition = operation.is_read()
        || matches!(operation, Op::CreateMultipartUpload | Op::UploadPart | Op::UploadPartCopy);
    match name {
        "if-match" if operation == Op::DeleteObject => Rule::ETags,
        "if-match" | "if-none-match" if is_conditional_write || may_ignore_condition => Rule::ETags,
        "if-unmodified-since" if operation.is_read() => Rule::Date,
        "if-match" | "if-none-match" | "if-unmodified-since" => Rule::Unsupported,
        "content-range" if operation == Op::PutObject => Rule::Unsupported,
        "range" => Rule::Range,
        "if-modified-since"
        | "x-amz-copy-source-if-modified-since"
        | "x-amz-copy-source-if-unmodified-since" => Rule::Date,
        "x-amz-copy-source-if-match" | "x-amz-copy-source-if-none-match" => Rule::ETags,
        "cache-control"
        | "content-disposition"
        | "content-encoding"
        | "content-language"
        | "content-type"
        | "expires" => Rule::Stored,
        "x-amz-trailer" | "trailer" => Rule::Trailers,
        _ if !name.starts_with("x-amz-") => Rule::Any,
        _ if name.starts_with("x-amz-meta-") => Rule::Stored,
        _ => rule_of_api(operation, name),
    }
}

fn rule_of_api(operation: Operation, name: &str) -> Rule {
    match name {
        "x-amz-metadata-directive" | "x-amz-tagging-directive" => Rule::OneOf(&["COPY", "REPLACE"]),
        "x-amz-object-annotation-directive" => Rule::OneOf(&["COPY", "EXCLUDE"]),
        "x-amz-object-ownership" => Rule::OneOf(OBJECT_OWNERSHIPS),
        "x-amz-object-lock-mode" => Rule::OneOf(LOCK_MODES),
        "x-amz-object-lock-legal-hold" => Rule::OneOf(LEGAL_HOLD_STATES),
        "x-amz-transition-default-minimum-object-size" => {
            Rule::OneOf(&["varies_by_storage_class", "all_storage_classes_128K"])
        }
        "x-amz-request-payer" => Rule::OneOfAnyCase(&["requester"]),
        "x-amz-checksum-type" => Rule::OneOfAnyCase(&["COMPOSITE", "FULL_OBJECT"]),
        "x-amz-checksum-mode" if operation.is_read() => Rule::OneOfAnyCase(&["ENABLED"]),
        "x-amz-checksum-algorithm" | "x-amz-sdk-checksum-algorithm" => Rule::ChecksumAlgorithm,
        "x-amz-object-attributes" => {
            Rule::ListOf(&["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"])
        }
        "x-amz-optional-object-attributes" => Rule::ListOf(&["RestoreStatus"]),
        "x-amz-mp-object-size"
        | "x-amz-max-parts"
        | "x-amz-part-number-marker"
        | "x-amz-if-match-size" => Rule::Integer,
        "x-amz-website-redirect-location" => Rule::RedirectLocation,
        "x-amz-copy-source-range" if operation == Operation::CopyObject => Rule::Unsupported,
        _ if checksums::named(name).is_some() => {
            let is_verified = match operation.payload() {
                Payload::None => {
                    !operation.is_copy() && operation != Operation::CreateMultipartUpload
                }
                _ => true,
            };
            if is_verified { Rule::Any } else { Rule::Unsupported }
        }
        _ if [OF_SIGNATURE, VALIDATED_LATER, IGNORED].iter().any(|names| names.contains(&name)) => {
            Rule::Any
        }
        _ if name.starts_with(OF_SDK) => Rule::Any,
        _ if operation.is_read() && !FAMILIES.iter().any(|family| name.starts_with(family)) => {
            Rule::Any
        }
        _ => Rule::Unsupported,
    }
}

/// How a valid header is changed before `s3s` parses the request.
enum Edit {
    Replace(String),
    Remove,
    /// The header is hidden from `s3s`, and restored for the handler.
    Withhold,
}

/// Validates the headers and normalizes them for `s3s`. Returns those that `s3s` must not see.
///
/// # Errors
/// A header is not supported or has an invalid value.
pub fn prepare(operation: Operation, headers: &mut HeaderMap) -> S3Result<HeaderMap> {
    let mut edits: Vec<(HeaderName, Edit)> = Vec::new();
    for name in headers.keys() {
        let rule = rule(operation, name.as_str());
        if matches!(rule, Rule::Any) {
            continue;
        }
        let (value, is_repeated) = joined(headers, name)?;
        let edit = match rule {
            Rule::Stored => is_withheld(name, &value, is_repeated).then_some(Edit::Withhold),
            // `s3s` treats an empty header as absent, so policies must not see it either.
            _ if value.is_empty() => Some(Edit::Remove),
            Rule::ETags => conditions::normalize(&value).map(Edit::Replace),
            _ => apply(rule, operation, name.as_str(), &value)?,
        };
        edits.extend(edit.map(|edit| (name.clone(), edit)));
    }
    if matches!(
        operation,
        Operation::PutObject | Operation::UploadPart | Operation::CompleteMultipartUpload
    ) && let [first, second, ..] = checksums::of_request(headers)[..]
    {
        let text = format!("a request must have one checksum algorithm, got {first} and {second}");
        return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
    }
    let mut withheld = HeaderMap::new();
    for (name, edit) in edits {
        match edit {
            Edit::Replace(value) => drop(headers.insert(name, header_value(&value)?)),
            Edit::Remove => drop(headers.remove(name)),
            Edit::Withhold => {
                let value = header_value(&joined(headers, &name)?.0)?;
                headers.remove(&name);
                withheld.insert(name, value);
            }
        }
    }
    Ok(withheld)
}

fn header_value(text: &str) -> S3Result<HeaderValue> {
    HeaderValue::from_bytes(text.as_bytes()).map_err(S3Error::internal_error)
}

/// Joins all values of a header with commas. Also returns whether the header was repeated.
fn joined<'a>(headers: &'a HeaderMap, name: &HeaderName) -> S3Result<(Cow<'a, str>, bool)> {
    let mut values = headers.get_all(name).into_iter().map(|value| {
        let text = std::str::from_utf8(value.as_bytes());
        text.map_err(|_| invalid_argument(format!("the header {name} is not UTF-8")))
    });
    let mut list = Cow::Borrowed(values.next().transpose()?.unwrap_or_default());
    let mut is_repeated = false;
    for value in values {
        list.to_mut().extend([",", value?]);
        is_repeated = true;
    }
    Ok((list, is_repeated))
}

/// Whether a header must be hidden from `s3s`, which requires a single ASCII value, requires a date
/// in `Expires`, decodes RFC 2047, and parses a multipart POST as a form.
fn is_withheld(name: &HeaderName, value: &str, is_repeated: bool) -> bool {
    is_repeated
        || !value.is_ascii()
        || value.contains("=?")
        || *name == http::header::EXPIRES
        || value.get(..10).is_some_and(|start| start.eq_ignore_ascii_case("multipart/"))
}

fn apply(rule: Rule, operation: Operation, name: &str, value: &str) -> S3Result<Option<Edit>> {
    let invalid =
        |rule: &str| invalid_argument(format!("{name} must be {rule}, got {}", excerpt(value)));
    let items = || value.split(',').map(str::trim);
    match rule {
        Rule::Unsupported => Err(not_implemented(format!("the header {name} of {operation:?}"))),
        Rule::Integer if value.parse::<u64>().is_err() => Err(invalid("a non-negative integer")),
        Rule::OneOf(values) if !values.contains(&value) => Err(invalid(&values.join(" or "))),
        Rule::OneOfAnyCase(values) if !values.contains(&value) => {
            let known = values.iter().find(|known| known.eq_ignore_ascii_case(value));
            let known = known.ok_or_else(|| invalid(&values.join(" or ")))?;
            Ok(Some(Edit::Replace((*known).to_owned())))
        }
        Rule::ListOf(values) if !items().all(|item| values.contains(&item)) => {
            Err(invalid(&format!("a list of {}", values.join(", "))))
        }
        Rule::ChecksumAlgorithm if checksums::of_algorithm(value).is_none() => {
            let text = format!("{name} names no checksum algorithm: {}", excerpt(value));
            Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text))
        }
        Rule::Trailers => validate_trailers(name, items()).map(|()| None),
        Rule::RedirectLocation
            if !["/", "http://", "https://"].iter().any(|start| value.starts_with(start)) =>
        {
            Err(bad_request("InvalidRedirectLocation", format!("got {}", excerpt(value))))
        }
        Rule::Range if Range::parse(value).is_err() => Ok(Some(Edit::Remove)),
        Rule::Date if Timestamp::parse(TimestampFormat::HttpDate, value).is_err() => {
            Ok(Some(parse_date(value).map_or(Edit::Remove, |time| Edit::Replace(http_date(time)))))
        }
        _ => Ok(None),
    }
}

/// Validates announced trailers. `x-amz-trailer` may name only checksums; `Trailer` may name none,
/// because HTTP's own trailers are not read.
fn validate_trailers<'a>(header: &str, mut names: impl Iterator<Item = &'a str>) -> S3Result<()> {
    let is_checksum = |name: &&str| checksums::named(name).is_some();
    let unsupported = match header {
        "trailer" => names.find(is_checksum),
        _ => names.find(|name| !is_checksum(name)),
    };
    unsupported.map_or(Ok(()), |name| {
        let text = format!("{header} does not support {}", excerpt(name));
        Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text))
    })
}

/// Parses a date in one of the three formats of RFC 9110, or with a numeric time zone.
fn parse_date(text: &str) -> Option<DateTime<Utc>> {
    let obsolete = ["%A, %d-%b-%y %H:%M:%S GMT", "%a %b %e %H:%M:%S %Y"];
    let obsolete =
        || obsolete.iter().find_map(|form| NaiveDateTime::parse_from_str(text, form).ok());
    let rfc_2822 = DateTime::parse_from_rfc2822(text).ok().map(|time| time.to_utc());
    rfc_2822.or_else(|| obsolete().map(|time| time.and_utc()))
}

/// Formats a time as an HTTP date.
pub fn http_date(time: DateTime<Utc>) -> String {
    time.format("%a, %d %b %Y %H:%M:%S GMT").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What `s3s` sees and what is withheld from it.
    fn prepared(operation: Operation, name: &str, value: &str) -> S3Result<(HeaderMap, HeaderMap)> {
        let mut headers = HeaderMap::from_iter([(name.parse().unwrap(), header_value(value)?)]);
        prepare(operation, &mut headers).map(|withheld| (headers, withheld))
    }

    #[test]
    fn a_header_that_would_be_dropped_is_rejected() {
        for (operation, name, value) in [
            (Operation::PutObject, "x-amz-write-offset-bytes", "10"),
            (Operation::PutObject, "x-amz-object-lock-legalhold", "ON"),
            (Operation::PutObject, "x-amz-checksum-blake3", "AAAA"),
            (Operation::PutObject, "content-range", "bytes 3-5/6"),
            (Operation::CopyObject, "x-amz-checksum-crc32", "AAAAAA=="),
            (Operation::DeleteObject, "if-none-match", "*"),
            (Operation::PutObjectTagging, "if-match", "\"a\""),
        ] {
            let error = prepared(operation, name, value).unwrap_err();
            assert_eq!(error.code(), &S3ErrorCode::NotImplemented, "{name}");
        }
        assert!(prepared(Operation::PutObject, "x-amz-unknown", "1").is_err());
        assert!(prepared(Operation::GetObject, "x-amz-unknown", "1").is_ok());
        assert!(prepared(Operation::GetObject, "x-amz-if-unknown", "1").is_err());
    }

    #[test]
    fn the_manual_lists_every_ignored_header() {
        let manual = include_str!("../../../../../docs/s3/requests.md");
        let (_, table) = manual.split_once("## Ignored headers").unwrap();
        for name in IGNORED {
            assert!(table.contains(&format!("`{name}`")), "{name}");
        }
    }

    #[test]
    fn every_date_format_of_http_counts_and_anything_else_is_ignored() {
        let seen = |value| prepared(Operation::GetObject, "if-modified-since", value).unwrap().0;
        for value in [
            "Sunday, 06-Nov-94 08:49:37 GMT",
            "Sun Nov  6 08:49:37 1994",
            "Sun, 06 Nov 1994 09:49:37 +0100",
        ] {
            assert_eq!(seen(value)["if-modified-since"], "Sun, 06 Nov 1994 08:49:37 GMT");
        }
        assert!(seen("yesterday").is_empty());
    }

    #[test]
    fn a_stored_header_that_s3s_would_reject_is_withheld() {
        for (name, value) in [("expires", "0"), ("content-disposition", "inline; filename=ü")] {
            let (seen, withheld) = prepared(Operation::PutObject, name, value).unwrap();
            assert!(seen.is_empty());
            assert_eq!(withheld[name].as_bytes(), value.as_bytes());
        }
    }
}
