//! AWS request signatures: parses them, and builds the string to sign that client and gateway both
//! compute.
//!
//! ```text
//!  version 4   headers or query   HMAC-SHA256 under a key derived for one day, region and service
//!  version 2   headers or query   HMAC-SHA1 under the secret itself; older SDKs presign URLs with it
//! ```

use std::collections::BTreeMap;
use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, NaiveDateTime, TimeDelta, Utc};
use http::HeaderMap;
use http::request::Parts;
use s3_signature::{ALGORITHM, Scope, TIME_FORMAT, string_to_sign};
use s3s::{S3Error, S3ErrorCode, S3Result};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::authn::caller::{INCOMPLETE_QUERY, MALFORMED_CREDENTIAL, malformed_query, scope};
use crate::http::query;

/// The maximum clock skew between client and gateway, in minutes.
const SKEW_MINUTES: i64 = 15;
/// The query parameters that Signature Version 2 includes in the string to sign.
const SUBRESOURCES: [&str; 36] = [
    "accelerate",
    "acl",
    "analytics",
    "cors",
    "delete",
    "encryption",
    "inventory",
    "legal-hold",
    "lifecycle",
    "location",
    "logging",
    "metrics",
    "notification",
    "object-lock",
    "ownershipControls",
    "partNumber",
    "policy",
    "policyStatus",
    "publicAccessBlock",
    "replication",
    "requestPayment",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "retention",
    "tagging",
    "torrent",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];

/// The signature version of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Kind {
    /// SigV4. The request time is kept because the signatures of body chunks cover it.
    V4 { scope: Scope, time: String },
    /// The legacy Signature Version 2, which uses HMAC-SHA1.
    V2,
}

/// The parsed signature of a request, with the data needed to verify it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Signed {
    /// The access key of the signer.
    pub id: String,
    /// The signature version.
    pub kind: Kind,
    /// The string to sign, which the gateway computed from the request.
    pub text: String,
    /// The signature as the client sent it.
    pub signature: String,
    /// The payload hash that was signed (`x-amz-content-sha256`); only for SigV4 in the
    /// `Authorization` header.
    pub payload: Option<String>,
}

fn s3_error(code: S3ErrorCode, text: &str) -> S3Error {
    S3Error::with_message(code, text.to_owned())
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Returns the request time from `X-Amz-Date` or `Date`, in the SigV4 format.
fn time_of(headers: &HeaderMap) -> S3Result<String> {
    let given = header(headers, "x-amz-date").or_else(|| header(headers, "date"));
    let given = given.ok_or_else(|| {
        s3_error(S3ErrorCode::AccessDenied, "a valid Date or X-Amz-Date header is required")
    })?;
    let time = DateTime::parse_from_rfc2822(given).map(|time| time.to_utc());
    Ok(time.map_or_else(|_| given.to_owned(), |time| time.format(TIME_FORMAT).to_string()))
}

fn check_clock(time: &str, now: DateTime<Utc>) -> S3Result<()> {
    let signed = NaiveDateTime::parse_from_str(time, TIME_FORMAT);
    let signed = signed.map_err(|_| {
        s3_error(S3ErrorCode::AccessDenied, "a valid Date or X-Amz-Date header is required")
    })?;
    if (signed.and_utc() - now).abs() > TimeDelta::minutes(SKEW_MINUTES) {
        let text = "the clock skew between client and gateway exceeds 15 minutes";
        return Err(s3_error(S3ErrorCode::RequestTimeTooSkewed, text));
    }
    Ok(())
}

/// Rejects unsigned `x-amz-*` headers, because they change what a request does. With one added
/// header, a URL that was presigned for an upload could copy any object.
fn check_all_signed(headers: &HeaderMap, names: &str) -> S3Result<()> {
    let mut own = headers
        .keys()
        .map(|name| name.as_str())
        .filter(|name| name.starts_with("x-amz-") && *name != "x-amz-content-sha256");
    match own.find(|name| !names.split(';').any(|signed| signed.eq_ignore_ascii_case(name))) {
        Some(name) => {
            Err(s3_error(S3ErrorCode::AccessDenied, &format!("the header {name} is not signed")))
        }
        None => Ok(()),
    }
}

fn of_header(parts: &Parts, path: &str, given: &str, now: DateTime<Utc>) -> S3Result<Signed> {
    let malformed = || {
        s3_error(
            S3ErrorCode::AuthorizationHeaderMalformed,
            "Credential, SignedHeaders and Signature are required",
        )
    };
    let (kind, rest) = given.trim().split_once(' ').ok_or_else(malformed)?;
    if kind == "AWS" {
        let (id, signature) = rest.rsplit_once(':').ok_or_else(malformed)?;
        let date =
            header(&parts.headers, "date").filter(|_| !parts.headers.contains_key("x-amz-date"));
        check_clock(&time_of(&parts.headers)?, now)?;
        let text = text_of_v2(parts, path, date.unwrap_or_default());
        let (id, signature) = (id.trim().to_owned(), signature.trim().to_owned());
        return Ok(Signed { id, kind: Kind::V2, text, signature, payload: None });
    }
    let field = |name: &str| {
        let mut fields = rest.split(',').map(str::trim);
        fields.find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
    };
    let credential = field("Credential").ok_or_else(malformed)?;
    let scope_of_key = Scope::of(credential).ok_or_else(malformed)?;
    let names = field("SignedHeaders").ok_or_else(malformed)?;
    let signature = field("Signature").ok_or_else(malformed)?.to_owned();
    let time = time_of(&parts.headers)?;
    check_clock(&time, now)?;
    scope_of_key
        .validate(&time)
        .map_err(|text| s3_error(S3ErrorCode::AuthorizationHeaderMalformed, text))?;
    check_all_signed(&parts.headers, names)?;
    let payload = header(&parts.headers, "x-amz-content-sha256").unwrap_or("UNSIGNED-PAYLOAD");
    let text = string_to_sign(parts, &time, &scope_of_key, names, payload);
    Ok(Signed {
        id: scope(credential).ok_or_else(malformed)?,
        kind: Kind::V4 { scope: scope_of_key, time },
        text,
        signature,
        payload: Some(payload.to_owned()),
    })
}

fn of_query(parts: &Parts, path: &str) -> S3Result<Option<Signed>> {
    let query = parts.uri.query().unwrap_or_default();
    let get = |wanted: &str| {
        let mut pairs = form_urlencoded::parse(query.as_bytes());
        pairs
            .find(|(name, _)| name.eq_ignore_ascii_case(wanted))
            .map(|(_, value)| value.into_owned())
    };
    let malformed = || malformed_query(INCOMPLETE_QUERY);
    if let Some(credential) = get("X-Amz-Credential") {
        let scope_of_key =
            Scope::of(&credential).ok_or_else(|| malformed_query(MALFORMED_CREDENTIAL))?;
        let time = get("X-Amz-Date").ok_or_else(malformed)?;
        let names = get("X-Amz-SignedHeaders").ok_or_else(malformed)?;
        scope_of_key.validate(&time).map_err(malformed_query)?;
        check_all_signed(&parts.headers, &names)?;
        let payload = header(&parts.headers, "x-amz-content-sha256").unwrap_or("UNSIGNED-PAYLOAD");
        let text = string_to_sign(parts, &time, &scope_of_key, &names, payload);
        return Ok(Some(Signed {
            id: scope(&credential).ok_or_else(malformed)?,
            kind: Kind::V4 { scope: scope_of_key, time },
            text,
            signature: get("X-Amz-Signature").ok_or_else(malformed)?,
            payload: None,
        }));
    }
    let Some(id) = get("AWSAccessKeyId") else { return Ok(None) };
    let text = text_of_v2(parts, path, &get("Expires").ok_or_else(malformed)?);
    let signature = get("Signature").ok_or_else(malformed)?;
    Ok(Some(Signed { id, kind: Kind::V2, text, signature, payload: None }))
}

/// Builds the string to sign of Signature Version 2. `date` is the expiry of a presigned URL, or
/// the date of the request.
fn text_of_v2(parts: &Parts, path: &str, date: &str) -> String {
    let mut given: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, value) in &parts.headers {
        let value = String::from_utf8_lossy(value.as_bytes()).trim().to_owned();
        given.entry(name.as_str().to_owned()).or_default().push(value);
    }
    let query = parts.uri.query().unwrap_or_default();
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        // A presigned URL carries headers, such as the session token, in its query.
        if query::is_header(&name) {
            given.entry(name.to_ascii_lowercase()).or_insert_with(|| vec![value.into_owned()]);
        }
    }
    let one = |name: &str| given.get(name).map(|values| values.join(",")).unwrap_or_default();
    let mut text =
        format!("{}\n{}\n{}\n{date}\n", parts.method, one("content-md5"), one("content-type"));
    for (name, values) in given.iter().filter(|(name, _)| name.starts_with("x-amz-")) {
        let _ = writeln!(text, "{name}:{}", values.join(","));
    }
    text.push_str(path);
    if !path.trim_start_matches('/').contains('/') && !path.ends_with('/') {
        // The canonical path of a bucket ends with a slash.
        text.push('/');
    }
    let query = form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes());
    let mut pairs: Vec<_> = query.filter(|(name, _)| SUBRESOURCES.contains(&&**name)).collect();
    pairs.sort_unstable();
    for (position, (name, value)) in pairs.into_iter().enumerate() {
        text.push(if position == 0 { '?' } else { '&' });
        text.push_str(&name);
        if !value.is_empty() {
            let _ = write!(text, "={value}");
        }
    }
    text
}

/// Parses the signature of a request and computes its string to sign. Returns `None` if the request
/// is not signed. `bucket_in_host` is the bucket of a request in virtual-hosted style.
///
/// # Errors
/// The signature is malformed or omits a header, or the request time is too far from `now`.
pub fn of(
    parts: &Parts,
    bucket_in_host: Option<&str>,
    now: DateTime<Utc>,
) -> S3Result<Option<Signed>> {
    // Signature Version 2 signs the bucket as part of the path, also in virtual-hosted style.
    let path = match bucket_in_host {
        Some(bucket) => format!("/{bucket}{}", parts.uri.path()),
        None => parts.uri.path().to_owned(),
    };
    match header(&parts.headers, "authorization").filter(|given| !given.is_empty()) {
        Some(given) => of_header(parts, &path, given, now).map(Some),
        None => of_query(parts, &path),
    }
}

/// Parses the signature of a POST Object form, whose fields `get` looks up. The string to sign is
/// the `policy` field as it was sent.
pub fn of_form(get: impl Fn(&str) -> Option<String>) -> Option<Signed> {
    let text = get("policy")?;
    if let (Some(credential), Some(signature)) = (get("x-amz-credential"), get("x-amz-signature")) {
        let (id, scope) = (scope(&credential)?, Scope::of(&credential)?);
        let time = get("x-amz-date").unwrap_or_default();
        return Some(Signed { id, kind: Kind::V4 { scope, time }, text, signature, payload: None });
    }
    let (id, signature) = (get("awsaccesskeyid")?, get("signature")?);
    Some(Signed { id, kind: Kind::V2, text, signature, payload: None })
}

impl Signed {
    /// Whether the client's signature equals the expected signature `right`.
    pub fn is(&self, right: &[u8]) -> bool {
        let given = match self.kind {
            Kind::V4 { .. } => hex::decode(&self.signature).ok(),
            Kind::V2 => STANDARD.decode(&self.signature).ok(),
        };
        // Compare in constant time, so that timing reveals nothing about the expected signature.
        given.is_some_and(|given| given.ct_eq(right).into())
    }
}

/// Builds the string to sign of an `aws-chunked` chunk from the previous signature `before` and the
/// chunk's SHA-256 `sum`.
pub fn text_of_chunk(time: &str, scope: &Scope, before: &str, sum: &[u8]) -> String {
    let nothing = hex::encode(Sha256::digest(b""));
    let sum = hex::encode(sum);
    format!("{ALGORITHM}-PAYLOAD\n{time}\n{}\n{before}\n{nothing}\n{sum}", scope.text())
}

/// Builds the string to sign of the trailers that follow the last `aws-chunked` chunk.
pub fn text_of_trailers(time: &str, scope: &Scope, before: &str, sum: &[u8]) -> String {
    format!("{ALGORITHM}-TRAILER\n{time}\n{}\n{before}\n{}", scope.text(), hex::encode(sum))
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn now() -> DateTime<Utc> {
        "2013-05-24T00:00:00Z".parse().unwrap()
    }

    /// The example of the documentation of AWS: GET Object.
    #[test]
    fn version_4_signs_what_aws_documents() {
        let request = Request::get("/test.txt")
            .header("host", "examplebucket.s3.amazonaws.com")
            .header("range", "bytes=0-9")
            .header("x-amz-date", "20130524T000000Z")
            .header(
                "x-amz-content-sha256",
                "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
            )
            .header(
                "authorization",
                "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,\
                 SignedHeaders=host;range;x-amz-content-sha256;x-amz-date,\
                 Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41",
            );
        let parts = request.body(()).unwrap().into_parts().0;
        let signed = of(&parts, None, now()).unwrap().unwrap();
        assert_eq!(signed.id, "AKIAIOSFODNN7EXAMPLE");
        assert_eq!(
            signed.text,
            "AWS4-HMAC-SHA256\n20130524T000000Z\n20130524/us-east-1/s3/aws4_request\n\
             7344ae5b7ee6c3e7e6b0fe0640412a37625d1fbfff95c48bbb2dc43964946972"
        );
        let late = now() + TimeDelta::minutes(16);
        let code = of(&parts, None, late).unwrap_err().code().clone();
        assert_eq!(code, S3ErrorCode::RequestTimeTooSkewed);
        assert!(signed.is(&hex::decode(&signed.signature).unwrap()));
        assert!(!signed.is(&[0; 32]) && !signed.is(&[]));
    }

    /// The example of the documentation of AWS: a download by a host of the bucket's.
    #[test]
    fn version_2_signs_what_aws_documents() {
        let request = Request::get("/photos/puppy.jpg?acl&x=1")
            .header("host", "awsexamplebucket1.us-west-1.s3.amazonaws.com")
            .header("date", "Tue, 27 Mar 2007 19:36:42 +0000")
            .header("x-amz-meta-b", "2")
            .header("x-amz-meta-a", "1")
            .header("authorization", "AWS AKIAIOSFODNN7EXAMPLE:qgk2+6Sv9/oM7G3qLEjTH1a1l1g=");
        let parts = request.body(()).unwrap().into_parts().0;
        let bucket = Some("awsexamplebucket1");
        assert!(of(&parts, bucket, now()).is_err(), "it is too old by now");
        let signed = of(&parts, bucket, "2007-03-27T19:40:00Z".parse().unwrap()).unwrap().unwrap();
        assert_eq!(
            signed.text,
            "GET\n\n\nTue, 27 Mar 2007 19:36:42 +0000\nx-amz-meta-a:1\nx-amz-meta-b:2\n\
             /awsexamplebucket1/photos/puppy.jpg?acl"
        );
    }
}
