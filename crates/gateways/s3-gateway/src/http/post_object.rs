//! POST Object: browser uploads through an HTML form, whose last field is the file and whose policy
//! restricts the other fields.
//!
//! The form is converted to a `PutObject` request, with the fields as headers and the file as a
//! streamed body.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use chrono::NaiveDateTime;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, ETAG, LOCATION};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::StreamBody;
use hyper::body::Frame;
use multer::{Constraints, Field, Multipart, SizeLimit};
use ozone_http::axum;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::{Tagging, Timestamp};
use s3s::post_policy::{PostPolicy, PostPolicyCondition};
use s3s::xml::{Deserialize, Deserializer};
use s3s::{Body, S3Error, S3ErrorCode, S3Result};

use crate::api::listing::NameEncoding;
use crate::authn::caller::{Caller, check_signer, is_signature_parameter, scope};
use crate::authn::signature;
use crate::authn::signing_keys::{Freshness, Keys};
use crate::authz::condition_keys::Signing;
use crate::http::adapter::Adapter;
use crate::http::context::RequestContext;
use crate::http::errors::not_implemented;
use crate::http::operation::is_subresource;
use crate::http::{location, query, xml, xml_schema};

/// The maximum total size in bytes of the form fields before the file, as at AWS.
const FIELDS_BYTES_MAX: usize = 20 << 10;
const FILE: &str = "file";

/// The values of the form fields, by lowercase field name.
type Fields = BTreeMap<String, String>;

/// Returns the multipart boundary if the request is a POST Object form.
pub fn boundary(parts: &Parts) -> Option<String> {
    let kind = parts.headers.get(CONTENT_TYPE)?.to_str().ok()?;
    // A POST that names an operation is not a form: in `CreateMultipartUpload`, `Content-Type`
    // describes the object and not the request.
    let names_operation = || query::parse(&parts.uri).iter().any(|(name, _)| is_subresource(name));
    let is_form = parts.method == Method::POST && !names_operation();
    is_form.then(|| multer::parse_boundary(kind).ok()).flatten()
}

/// The error for a POST to a bucket that names no operation and has no [`boundary`].
pub fn not_a_form(headers: &HeaderMap) -> S3Error {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    if kind.to_ascii_lowercase().starts_with("multipart/form-data") {
        return malformed("its Content-Type has no boundary");
    }
    let text = "a POST to a bucket must have the Content-Type multipart/form-data";
    s3_error(S3ErrorCode::PreconditionFailed, text)
}

fn s3_error(code: S3ErrorCode, text: impl Into<String>) -> S3Error {
    S3Error::with_message(code, text.into())
}

fn malformed(error: impl std::fmt::Display) -> S3Error {
    s3_error(S3ErrorCode::MalformedPOSTRequest, format!("failed to parse the POST form: {error}"))
}

/// Serves a POST Object request: verifies the form, and stores its file by passing a `PutObject`
/// request to `put`.
///
/// # Errors
/// The form, its signature or its policy is invalid, or the policy does not allow the form.
pub async fn answer<F>(
    mut parts: Parts,
    body: axum::body::Body,
    boundary: String,
    keys: Option<&Keys>,
    adapter: &Adapter,
    put: impl FnOnce(Request<Body>) -> F,
) -> S3Result<Response<Body>>
where
    F: Future<Output = S3Result<Response<Body>>>,
{
    let limit = SizeLimit::new().per_field(FIELDS_BYTES_MAX as u64).for_field(FILE, u64::MAX);
    let mut form = Multipart::with_constraints(
        body.into_data_stream(),
        boundary,
        Constraints::new().size_limit(limit),
    );
    let (mut fields, file) = read_fields(&mut form).await?;
    let bucket = bucket_of(adapter, &parts)?;
    let (caller, policy) = signed_by(&fields)?;
    let signed = signature::of_form(|name| fields.get(name).cloned());
    if keys.is_some() {
        check_signer(caller.as_ref(), signed.as_ref())?;
    }
    let context = RequestContext::of_mut(&mut parts.extensions);
    context.caller = caller;
    if let (Some(keys), Some(signed)) = (keys, signed) {
        let token = fields.get("x-amz-security-token").map(String::as_str);
        context.sign_in(keys.check(&signed, token, Freshness::Cached).await?.credential);
        context.signing = Some(Signing::of_form(&signed));
    }
    if let Some(name) = file.file_name()
        && let Some(key) = fields.get_mut("key")
    {
        *key = key.replace("${filename}", name);
    }
    if let Some(policy) = &policy {
        check(policy, &fields, &bucket, SystemTime::now())?;
    }
    let key = fields.get("key").filter(|key| !key.is_empty());
    let key = key.ok_or_else(|| s3_error(S3ErrorCode::InvalidArgument, "the form has no key"))?;

    let body_rejection = Arc::new(OnceLock::new());
    let range = policy.as_ref().and_then(PostPolicy::content_length_range);
    let range = range.unwrap_or((0, u64::MAX));
    let data = measured(file.map_err(io::Error::other), range, Arc::clone(&body_rejection));
    // The request has path style and no host, so it reaches exactly the bucket and key that the policy has allowed.
    let path = format!("/{bucket}/{}", utf8_percent_encode(key, NON_ALPHANUMERIC));
    let location = format!(
        "{}{}/{}",
        location::origin(&parts.uri, &parts.headers, &parts.extensions),
        parts.uri.path().trim_end_matches('/'),
        NameEncoding::Url.encode(key)
    );
    let mut request =
        Request::new(Body::http_body_unsync(StreamBody::new(data.map_ok(Frame::data))));
    *request.method_mut() = Method::PUT;
    *request.uri_mut() = path.parse().map_err(|_| S3Error::new(S3ErrorCode::InvalidURI))?;
    *request.headers_mut() = headers(&fields)?;
    *request.extensions_mut() = parts.extensions;
    let answer = put(request).await?;
    match body_rejection.get() {
        Some(code) => Err(S3Error::new(code.clone())),
        None if answer.status() != StatusCode::OK => Ok(answer),
        None => success(&fields, (&bucket, key), &location, answer.headers()),
    }
}

/// Reads the form fields up to the file, and returns them with the unread file. Fields after the
/// file are ignored.
async fn read_fields(form: &mut Multipart<'static>) -> S3Result<(Fields, Field<'static>)> {
    let (mut fields, mut bytes) = (Fields::new(), 0);
    while let Some(field) = form.next_field().await.map_err(malformed)? {
        let name = field.name().unwrap_or_default().to_ascii_lowercase();
        if name == FILE {
            return Ok((fields, field));
        }
        let value = field.text().await.map_err(malformed)?;
        bytes += name.len() + value.len();
        if bytes > FIELDS_BYTES_MAX {
            return Err(S3Error::new(S3ErrorCode::MaxPostPreDataLengthExceededError));
        }
        if name.starts_with("x-amz-meta-")
            && let Some(before) = fields.get_mut(&name)
        {
            before.extend([",", &value]);
        } else if fields.insert(name.clone(), value.clone()).is_some_and(|before| before != value) {
            let text = format!("the form has two values for the field {name}");
            return Err(s3_error(S3ErrorCode::InvalidArgument, text));
        }
    }
    Err(s3_error(S3ErrorCode::InvalidArgument, "the form has no file"))
}

/// Returns the bucket that a form is sent to.
fn bucket_of(adapter: &Adapter, parts: &Parts) -> S3Result<String> {
    let text =
        "a form must be sent to a bucket; virtual-hosted style requires ozone.s3g.domain.name";
    let bucket = adapter.path(parts)?.as_bucket().map(str::to_owned);
    bucket.ok_or_else(|| s3_error(S3ErrorCode::MethodNotAllowed, text))
}

/// A form with one field of Signature Version 4 must have all of them, in their formats.
fn check_signature_fields(fields: &Fields) -> S3Result<()> {
    const NAMES: [&str; 4] =
        ["x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-signature"];
    if !NAMES.iter().any(|name| fields.contains_key(*name)) {
        return Ok(());
    }
    let value = |name: &str| fields.get(name).map_or("", String::as_str);
    let text = if let Some(name) = NAMES.iter().find(|name| value(name).is_empty()) {
        format!("a signed form must have the field {name}")
    } else if value("x-amz-algorithm") != "AWS4-HMAC-SHA256" {
        "x-amz-algorithm must be AWS4-HMAC-SHA256".to_owned()
    } else if NaiveDateTime::parse_from_str(value("x-amz-date"), "%Y%m%dT%H%M%SZ").is_err() {
        "x-amz-date must have the format YYYYMMDDTHHMMSSZ".to_owned()
    } else if value("x-amz-credential").split('/').count() < 5 {
        "x-amz-credential must have the format KEY/DATE/REGION/s3/aws4_request".to_owned()
    } else {
        return Ok(());
    };
    Err(s3_error(S3ErrorCode::InvalidArgument, text))
}

/// Returns the caller who signed the form, and its POST policy. Both are `None` for an anonymous
/// form, which a publicly writable bucket accepts.
fn signed_by(fields: &Fields) -> S3Result<(Option<Caller>, Option<PostPolicy>)> {
    check_signature_fields(fields)?;
    let Some(policy) = fields.get("policy") else {
        if fields.contains_key("signature") || fields.contains_key("x-amz-signature") {
            return Err(s3_error(S3ErrorCode::InvalidArgument, "a signed form needs a policy"));
        }
        return Ok((None, None));
    };
    let id = match fields.get("x-amz-credential") {
        Some(credential) => scope(credential),
        None => fields.get("awsaccesskeyid").cloned(),
    };
    let id = id.filter(|id| !id.is_empty() && !id.contains(char::is_control));
    let is_signed = fields.contains_key("signature") || fields.contains_key("x-amz-signature");
    let Some(id) = id.filter(|_| is_signed) else {
        let text = "the policy is not signed: the form needs an access key and a signature";
        return Err(s3_error(S3ErrorCode::InvalidArgument, text));
    };
    let text = STANDARD.decode(policy.trim()).unwrap_or_default();
    let expiration = serde_json::from_slice::<serde_json::Value>(&text).ok();
    let expiration = expiration.as_ref().and_then(|policy| policy.get("expiration")?.as_str());
    if expiration.is_some_and(|date| !date.contains('T')) {
        let text = "the expiration of the POST policy must be an ISO 8601 date";
        return Err(s3_error(S3ErrorCode::InvalidPolicyDocument, text));
    }
    let policy = PostPolicy::from_base64(policy);
    let policy = policy.map_err(|error| {
        s3_error(S3ErrorCode::InvalidPolicyDocument, format!("the policy is malformed: {error}"))
    })?;
    Ok((Some(Caller::new(id)), Some(policy)))
}

/// Checks a form against its POST policy: the policy has not expired, every condition holds, and
/// every field is covered by a condition.
fn check(policy: &PostPolicy, fields: &Fields, bucket: &str, now: SystemTime) -> S3Result<()> {
    let denied = |text: String| Err(s3_error(S3ErrorCode::AccessDenied, text));
    if policy.expiration < Timestamp::from(now) {
        return denied("the policy has expired".to_owned());
    }
    let value = |field: &str| match field {
        "bucket" => bucket,
        _ => fields.get(field).map_or("", String::as_str),
    };
    let mut named = Vec::new();
    for condition in &policy.conditions {
        let (field, holds) = match condition {
            PostPolicyCondition::Eq { field, value: wanted } => (field, value(field) == wanted),
            PostPolicyCondition::StartsWith { field, prefix } => {
                (field, value(field).starts_with(prefix.as_str()))
            }
            PostPolicyCondition::ContentLengthRange { .. } => continue,
        };
        if !holds {
            return denied(format!("the policy does not allow this value of {field}"));
        }
        named.push(field.as_str());
    }
    let is_free = |field: &str| {
        matches!(field, "policy" | "signature" | "awsaccesskeyid" | "x-amz-signature" | "submit")
            || field.starts_with("x-ignore-")
            || field.starts_with("x-amz-checksum-")
    };
    let mut given = fields.keys().map(String::as_str).chain(["bucket"]);
    match given.find(|field| !is_free(field) && !named.contains(field)) {
        Some(field) => denied(format!("the POST policy has no condition for the field {field}")),
        None => Ok(()),
    }
}

/// Wraps the file's data in a stream that fails if the size is outside the policy's
/// `content-length-range`.
fn measured(
    file: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    (least, most): (u64, u64),
    body_rejection: Arc<OnceLock<S3ErrorCode>>,
) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
    let state = (Box::pin(file), 0_u64, body_rejection);
    stream::try_unfold(state, move |(mut file, before, body_rejection)| async move {
        let piece = file.next().await.transpose()?;
        let size = before + piece.as_ref().map_or(0, |piece| piece.len() as u64);
        let code = match piece {
            _ if size > most => Some(S3ErrorCode::EntityTooLarge),
            None if size < least => Some(S3ErrorCode::EntityTooSmall),
            _ => None,
        };
        if let Some(code) = code {
            let _ = body_rejection.set(code);
            return Err(io::Error::other(
                "the file size is outside the content-length-range of the POST policy",
            ));
        }
        Ok(piece.map(|piece| (piece, (file, size, body_rejection))))
    })
}

fn headers(fields: &Fields) -> S3Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (field, value) in fields {
        let (name, value) = match field.as_str() {
            "acl" => ("x-amz-acl", value.clone()),
            "tagging" => ("x-amz-tagging", tags(value)?),
            "content-type"
            | "cache-control"
            | "content-disposition"
            | "content-encoding"
            | "content-language"
            | "content-md5"
            | "expires" => (field.as_str(), value.clone()),
            _ if field.starts_with("x-amz-copy-source") => {
                return Err(not_implemented(format!("the field {field}")));
            }
            _ if field.starts_with("x-amz-") && !is_signature_parameter(field) => {
                (field.as_str(), value.clone())
            }
            _ => continue,
        };
        let header = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value).ok());
        let (name, value) = header.ok_or_else(|| {
            malformed(format!("the form field {field} is not a valid HTTP header"))
        })?;
        headers.insert(name, value);
    }
    headers.remove(CONTENT_LENGTH);
    Ok(headers)
}

/// Converts the XML of the form field `tagging` to the URL-encoded value of `x-amz-tagging`.
fn tags(document: &str) -> S3Result<String> {
    let document = xml::canonical(document.as_bytes(), xml_schema::TAGGING)?;
    let mut reader = Deserializer::new(&document);
    let tagging = Tagging::deserialize(&mut reader);
    let tagging = tagging.map_err(|_| S3Error::new(S3ErrorCode::MalformedXML))?;
    let mut query = form_urlencoded::Serializer::new(String::new());
    for tag in tagging.tag_set {
        query.append_pair(&tag.key.unwrap_or_default(), &tag.value.unwrap_or_default());
    }
    Ok(query.finish())
}

/// Builds the response that the form requests with `success_action_redirect` or
/// `success_action_status`. `stored` holds the response headers of the `PutObject`.
fn success(
    fields: &Fields,
    (bucket, key): (&str, &str),
    location: &str,
    stored: &HeaderMap,
) -> S3Result<Response<Body>> {
    let etag_text = stored.get(ETAG).and_then(|etag| etag.to_str().ok()).unwrap_or_default();
    let mut answer = Response::new(Body::empty());
    let kept =
        stored.iter().filter(|(name, _)| **name == ETAG || name.as_str().starts_with("x-amz-"));
    answer.headers_mut().extend(kept.map(|(name, value)| (name.clone(), value.clone())));
    let redirect = fields.get("success_action_redirect").or_else(|| fields.get("redirect"));
    if let Some(to) = redirect.filter(|to| !to.is_empty()) {
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.extend_pairs([("bucket", bucket), ("key", key), ("etag", etag_text)]);
        let mark = if to.contains('?') { '&' } else { '?' };
        let to = utf8_percent_encode(to, percent_encoding::CONTROLS);
        let to =
            HeaderValue::try_from(format!("{to}{mark}{}", query.finish())).map_err(malformed)?;
        answer.headers_mut().insert(LOCATION, to);
        *answer.status_mut() = StatusCode::SEE_OTHER;
        return Ok(answer);
    }
    answer.headers_mut().insert(LOCATION, HeaderValue::try_from(location).map_err(malformed)?);
    *answer.status_mut() = match fields.get("success_action_status").map(String::as_str) {
        Some("200") => StatusCode::OK,
        Some("201") => {
            let mut text = Vec::new();
            let mut xml = s3s::xml::Serializer::new(&mut text);
            let rows =
                [("Location", location), ("Bucket", bucket), ("Key", key), ("ETag", etag_text)];
            let written = xml.decl().and_then(|()| {
                xml.element("PostResponse", |xml| {
                    rows.iter().try_for_each(|(name, value)| xml.content(name, *value))
                })
            });
            written.map_err(S3Error::internal_error)?;
            *answer.body_mut() =
                Body::from(xml::escape(text.into(), xml::IllegalCharacters::Replace));
            answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
            StatusCode::CREATED
        }
        _ => StatusCode::NO_CONTENT,
    };
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn checked(conditions: &str, fields: &[(&str, &str)]) -> Option<String> {
        let policy =
            format!("{{\"expiration\":\"2026-12-22T12:00:00Z\",\"conditions\":[{conditions}]}}");
        let policy = PostPolicy::from_json(&policy).unwrap();
        let fields = fields.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_797_940_000);
        let failure = check(&policy, &fields.collect(), "photos", now).err()?;
        Some(failure.message().unwrap_or_default().to_owned())
    }

    #[test]
    fn a_policy_speaks_of_every_field_and_each_is_as_it_says() {
        let policy = r#"{"bucket":"photos"},["starts-with","$key","a/"]"#;
        assert_eq!(checked(policy, &[("key", "a/1"), ("x-ignore-me", "x")]), None);
        assert!(checked(policy, &[("key", "b/1")]).unwrap().contains("value of key"));
        assert!(checked(policy, &[("key", "a/1"), ("acl", "x")]).unwrap().contains("field acl"));
        let open = r#"["starts-with","$key",""]"#;
        assert!(checked(open, &[("key", "a")]).unwrap().contains("field bucket"));
    }

    #[tokio::test]
    async fn a_file_of_another_size_than_allowed_ends_with_an_error() {
        for (range, code) in [
            ((0, 10), None),
            ((0, 9), Some(S3ErrorCode::EntityTooLarge)),
            ((11, 20), Some(S3ErrorCode::EntityTooSmall)),
        ] {
            let pieces =
                stream::iter([Ok(Bytes::from_static(b"hello")), Ok(Bytes::from_static(b"world"))]);
            let body_rejection = Arc::new(OnceLock::new());
            let read: io::Result<Vec<Bytes>> =
                measured(pieces, range, Arc::clone(&body_rejection)).try_collect().await;
            assert_eq!((read.is_err(), body_rejection.get()), (code.is_some(), code.as_ref()));
        }
    }

    #[test]
    fn tags_of_a_form_become_those_of_a_header() {
        let xml = "<Tagging><TagSet><Tag><Key>a b</Key><Value>ü</Value></Tag></TagSet></Tagging>";
        assert_eq!(tags(xml).unwrap(), "a+b=%C3%BC");
        assert!(tags("<Tagging>").is_err());
    }
}
