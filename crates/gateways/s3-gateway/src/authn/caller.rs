//! Identifies the caller by the access key in a request's signature, and removes the signature from
//! the request.

use std::net::IpAddr;
use std::sync::Arc;

use chrono::{DateTime, NaiveDateTime, TimeDelta, Utc};
use http::HeaderMap;
use http::header::AUTHORIZATION;
use http::request::Parts;
use ozone_client::OzoneClient;
use s3_signature::ALGORITHM;
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::authn::signature::Signed;
use crate::http::error_response::EXPIRED;
use crate::http::errors::invalid_argument;
use crate::http::query;

/// The user on whose behalf a request runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Caller {
    /// The user, as whom requests to the OM are made. Until the signature is verified, it is the access key.
    pub id: Arc<str>,
    /// The user who will own written objects, if different from `id`.
    pub writer: Option<Arc<str>>,
    /// The request's signature, if the OM must verify it with each request.
    pub signed: Option<Arc<Signed>>,
    /// The address of the client, for Ranger's policies.
    pub address: Option<IpAddr>,
}

impl Caller {
    /// Creates a caller with the access key `id`.
    pub fn new(id: impl Into<Arc<str>>) -> Self {
        Self { id: id.into(), writer: None, signed: None, address: None }
    }

    /// Returns a client that sends requests on behalf of this caller.
    pub fn client(&self, client: &OzoneClient) -> OzoneClient {
        let client = match &self.signed {
            Some(signed) => client
                .for_signed_text(&signed.id, &signed.text, &signed.signature)
                .standing_for(&self.id),
            None => client.for_access_id(&self.id),
        };
        client.for_client_at(self.address)
    }
}

/// Checks that the caller's access key is the one whose signature is verified. Used only if
/// signature verification is enabled.
///
/// # Errors
/// The request mixes fields of two kinds of signature, or lacks some.
pub fn check_signer(caller: Option<&Caller>, signed: Option<&Signed>) -> S3Result<()> {
    if caller.map(|caller| &*caller.id) == signed.map(|signed| signed.id.as_str()) {
        return Ok(());
    }
    Err(S3Error::with_message(
        S3ErrorCode::AccessDenied,
        "the request has an access key, but its signature is missing or incomplete",
    ))
}

/// The longest validity of a presigned URL in seconds: one week, as at AWS.
const PRESIGNED_SECONDS_MAX: i64 = 604_800;

/// The query parameters that carry the signature of a presigned URL, in lower case.
const SIGNED: [&str; 11] = [
    "x-amz-algorithm",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-expires",
    "x-amz-signedheaders",
    "x-amz-signature",
    "x-amz-security-token",
    "x-amz-content-sha256",
    "awsaccesskeyid",
    "signature",
    "expires",
];

/// Whether a query parameter belongs to the signature of a presigned URL.
pub fn is_signature_parameter(name: &str) -> bool {
    SIGNED.iter().any(|signed| name.eq_ignore_ascii_case(signed))
}

/// The error for a presigned URL that lacks a part of its signature or has an invalid one.
pub fn malformed_query(text: &'static str) -> S3Error {
    S3Error::with_message(S3ErrorCode::AuthorizationQueryParametersError, text)
}

/// The message for [`malformed_query`] if `X-Amz-Credential` is invalid.
pub const MALFORMED_CREDENTIAL: &str =
    "the credential must be KEY/YYYYMMDD/REGION/SERVICE/aws4_request";
/// The message for [`malformed_query`] if a signature parameter is missing.
pub const INCOMPLETE_QUERY: &str = "Query-string authentication version 4 requires the X-Amz-Algorithm, X-Amz-Credential, \
    X-Amz-Signature, X-Amz-Date, X-Amz-SignedHeaders, and X-Amz-Expires parameters; version 2 requires AWSAccessKeyId, Signature and Expires";

/// Removes the signature from a request without verifying it, and returns the caller that it names.
/// Returns `None` for an anonymous request.
///
/// # Errors
/// The signature is malformed, or a presigned URL has expired.
pub fn identify(parts: &mut Parts, now: DateTime<Utc>) -> S3Result<Option<Caller>> {
    let given = parts.headers.remove(AUTHORIZATION);
    let id = match given.filter(|header| !header.is_empty()) {
        Some(header) => {
            let is_signature = |name: &str| matches!(name, "X-Amz-Signature" | "AWSAccessKeyId");
            if query::parse(&parts.uri).iter().any(|(name, _)| is_signature(name)) {
                return Err(invalid_argument("Only one auth mechanism allowed"));
            }
            header.to_str().ok().and_then(from_header)
        }
        None => {
            let pairs: Vec<(String, String)> =
                form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes())
                    .into_owned()
                    .collect();
            let Some(id) = from_query(&pairs, now)? else { return Ok(None) };
            parts.uri = query::without(&parts.uri, is_signature_parameter)?;
            Some(id)
        }
    };
    let id = id.filter(|id| !id.is_empty() && !id.contains(char::is_control));
    let id = id.ok_or_else(|| S3Error::new(S3ErrorCode::AuthorizationHeaderMalformed))?;
    forget_signature(&mut parts.headers);
    Ok(Some(Caller::new(id)))
}

/// Extracts the access key from an `Authorization` header: `AWS4-HMAC-SHA256 Credential=KEY/…` or
/// `AWS KEY:signature`.
fn from_header(header: &str) -> Option<String> {
    let (kind, rest) = header.trim().split_once(' ')?;
    match kind {
        "AWS4-HMAC-SHA256" => {
            let mut parts = rest.split(',').map(str::trim);
            scope(parts.find_map(|part| part.strip_prefix("Credential="))?)
        }
        "AWS" => rest.rsplit_once(':').map(|(id, _)| id.trim().to_owned()),
        _ => None,
    }
}

/// Extracts the access key from the credential `KEY/date/region/service/aws4_request`. The access
/// key may contain slashes.
pub fn scope(credential: &str) -> Option<String> {
    let mut parts = credential.rsplitn(5, '/');
    let is_scope = parts.next() == Some("aws4_request");
    parts.nth(2).filter(|_| is_scope)?;
    parts.next().map(str::to_owned)
}

fn from_query(pairs: &[(String, String)], now: DateTime<Utc>) -> S3Result<Option<String>> {
    let get = |name: &str| {
        pairs
            .iter()
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| value.as_str())
    };
    let malformed = || malformed_query(INCOMPLETE_QUERY);
    let (id, end) = if let Some(credential) = get("X-Amz-Credential") {
        get("X-Amz-Signature").and(get("X-Amz-SignedHeaders")).ok_or_else(malformed)?;
        if get("X-Amz-Algorithm").ok_or_else(malformed)? != ALGORITHM {
            return Err(malformed_query("X-Amz-Algorithm only supports AWS4-HMAC-SHA256"));
        }
        let begun = get("X-Amz-Date").ok_or_else(malformed)?;
        let begun = NaiveDateTime::parse_from_str(begun, "%Y%m%dT%H%M%SZ")
            .map_err(|_| malformed_query("X-Amz-Date must be in the ISO8601 Long Format"))?;
        let seconds = get("X-Amz-Expires").ok_or_else(malformed)?.parse();
        let seconds = seconds.map_err(|_| malformed_query("X-Amz-Expires should be a number"))?;
        if !(0..=PRESIGNED_SECONDS_MAX).contains(&seconds) {
            // AWS returns 400 for an invalid expiry, but ceph/s3-tests expects 403.
            let mut error = malformed_query("X-Amz-Expires must be from 0 to 604800 seconds");
            error.set_status_code(http::StatusCode::FORBIDDEN);
            return Err(error);
        }
        let lasts = TimeDelta::try_seconds(seconds).ok_or_else(malformed)?;
        (
            scope(credential).ok_or_else(|| malformed_query(MALFORMED_CREDENTIAL))?,
            begun.and_utc().checked_add_signed(lasts),
        )
    } else if let Some(id) = get("AWSAccessKeyId") {
        let end = get("Expires").and_then(|text| text.parse().ok()).ok_or_else(malformed)?;
        (id.to_owned(), DateTime::from_timestamp(end, 0))
    } else if get("X-Amz-Signature").or(get("X-Amz-Algorithm")).is_some() {
        return Err(malformed());
    } else {
        return Ok(None);
    };
    if end.is_none_or(|end| end < now) {
        return Err(S3Error::with_message(S3ErrorCode::AccessDenied, EXPIRED));
    }
    Ok(Some(id))
}

fn forget_signature(headers: &mut HeaderMap) {
    for name in ["x-amz-content-sha256", "x-amz-date", "x-amz-security-token"] {
        headers.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use http::{Request, Uri};

    use super::*;

    fn call(uri: &str, authorization: Option<&str>) -> (S3Result<Option<Caller>>, Uri) {
        let mut request = Request::get(uri);
        if let Some(authorization) = authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let mut parts = request.body(()).unwrap().into_parts().0;
        let now = "2026-12-22T12:00:00Z".parse().unwrap();
        (identify(&mut parts, now), parts.uri)
    }

    fn id(found: (S3Result<Option<Caller>>, Uri)) -> String {
        found.0.unwrap().unwrap().id.to_string()
    }

    #[test]
    fn the_access_key_is_in_the_signature_of_either_version() {
        let v4 = "AWS4-HMAC-SHA256 Credential=al/ice/20261222/us-east-1/s3/aws4_request, SignedHeaders=host, Signature=ab";
        assert_eq!(id(call("/", Some(v4))), "al/ice");
        assert_eq!(id(call("/", Some("AWS bob:c2ln"))), "bob");
        for wrong in ["Bearer x", "AWS4-HMAC-SHA256 Credential=x", "AWS"] {
            let code = call("/", Some(wrong)).0.unwrap_err().code().clone();
            assert_eq!(code, S3ErrorCode::AuthorizationHeaderMalformed, "{wrong:?}");
        }
    }

    #[test]
    fn a_presigned_url_counts_until_it_expires() {
        let signed = |date: &str| {
            format!(
                "/b/k%20x?uploadId=u&X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=eve%2F20261222%2Fr%2Fs3%2Faws4_request\
                 &X-Amz-Date={date}&X-Amz-Expires=600&X-Amz-SignedHeaders=host&X-Amz-Signature=ab"
            )
        };
        let (caller, uri) = call(&signed("20261222T115500Z"), None);
        assert_eq!(
            (&*caller.unwrap().unwrap().id, uri.to_string().as_str()),
            ("eve", "/b/k%20x?uploadId=u")
        );
        let late = call(&signed("20261222T114000Z"), None).0.unwrap_err();
        assert_eq!(late.message(), Some("Request has expired"));
        assert_eq!(
            id(call("/b/k?AWSAccessKeyId=eve&Expires=1797940900&Signature=ab", None)),
            "eve"
        );
        assert_eq!(call("/b/k", None).0.unwrap(), None);
    }
}
