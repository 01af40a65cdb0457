//! The query of a request: headers that presigned URLs carry there, and the parameters of each operation.

use std::borrow::Cow;

use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::authn::caller::is_signature_parameter;
use crate::http::checksums;
use crate::http::errors::{excerpt, invalid_argument, not_implemented};
use crate::http::operation::{Operation, is_served_subresource, is_subresource};

/// The percent-decoded names and values of a request's query parameters.
pub type Parameters<'a> = Vec<(Cow<'a, str>, Cow<'a, str>)>;

pub fn parse(uri: &Uri) -> Parameters<'_> {
    form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()).collect()
}

/// The URI without the parameters whose names match.
pub fn without(uri: &Uri, matches: impl Fn(&str) -> bool) -> S3Result<Uri> {
    let is_kept =
        |pair: &&str| form_urlencoded::parse(pair.as_bytes()).any(|(name, _)| !matches(&name));
    let kept: Vec<&str> = uri.query().unwrap_or_default().split('&').filter(is_kept).collect();
    let mark = if kept.is_empty() { "" } else { "?" };
    let text = format!("{}{mark}{}", uri.path(), kept.join("&"));
    text.parse().map_err(|_| S3Error::new(S3ErrorCode::InvalidURI))
}

/// Whether a query parameter stands for the header of its name. Both signature versions cover all such parameters.
pub fn is_header(name: &str) -> bool {
    name.get(..6).is_some_and(|start| start.eq_ignore_ascii_case("x-amz-"))
        || name.eq_ignore_ascii_case("content-md5")
        || name.eq_ignore_ascii_case("content-type")
}

/// Moves the headers that the query carries to the headers, where handlers and policies look for them.
///
/// # Errors
/// One is not a valid header, or has two different values.
pub fn move_headers(parts: &mut Parts) -> S3Result<()> {
    let is_moved = |name: &str| is_header(name) && !is_signature_parameter(name);
    let mut moved = HeaderMap::new();
    for (name, value) in parse(&parts.uri).iter().filter(|(name, _)| is_moved(name)) {
        let invalid = || invalid_argument(format!("{} is not a valid header", excerpt(name)));
        let header = HeaderName::try_from(&**name).map_err(|_| invalid())?;
        let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| invalid())?;
        let sent = parts.headers.get(&header);
        // A `Content-Type` header overrides the query: Signature Version 2 covers the header, and
        // HTTP clients add one by default.
        let sent_wins = header == http::header::CONTENT_TYPE && sent.is_some();
        if moved.contains_key(&header) || sent.is_some_and(|sent| *sent != value && !sent_wins) {
            return Err(invalid_argument(format!("{header} is given more than once")));
        }
        let value = sent.cloned().unwrap_or(value);
        moved.insert(header, value);
    }
    if moved.is_empty() {
        return Ok(());
    }
    parts.uri = without(&parts.uri, is_moved)?;
    // The SDK for JavaScript presigns the checksum of a body that it does not have yet. AWS ignores it.
    for name in checksums::NAMES {
        if moved.get(name).is_some_and(|value| checksums::is_of_empty_body(name, value)) {
            moved.remove(name);
            moved.remove("x-amz-sdk-checksum-algorithm");
        }
    }
    for (name, value) in &moved {
        parts.headers.entry(name).or_insert_with(|| value.clone());
    }
    Ok(())
}

/// Removes an empty `versionId` from a call about retention or a legal hold, where Go clients send it for the current
/// version. This precedes authorization, so that policies and handlers see the same request.
pub fn drop_empty_version_of_lock(uri: &mut Uri) -> S3Result<()> {
    if !uri.query().is_some_and(|query| query.contains("versionId")) {
        return Ok(());
    }
    let parameters = parse(uri);
    if parameters.iter().any(|(name, _)| name == "retention" || name == "legal-hold")
        && parameters.iter().all(|(name, value)| name != "versionId" || value.is_empty())
    {
        *uri = without(uri, |name| name == "versionId")?;
    }
    Ok(())
}

/// Validates the query parameters against those that the operation defines.
///
/// A write rejects unknown parameters, so that `DELETE /bucket?some-configuration` does not delete
/// the bucket. A read may carry parameters that mean nothing in S3, as links do to bypass caches.
/// Names that begin with `x-` are meant for access logs, and are ignored.
///
/// # Errors
/// A parameter is not supported or has an invalid value.
pub fn validate(operation: Operation, parameters: &Parameters<'_>) -> S3Result<()> {
    for (name, value) in parameters {
        if operation.parameters().any(|known| known == name) {
            validate_value(name, value)?;
            continue;
        }
        if is_served_subresource(name) {
            let text = format!("the method and path name no operation with ?{name}");
            return Err(S3Error::with_message(S3ErrorCode::InvalidRequest, text));
        }
        if name == "partNumber" && matches!(operation, Operation::PutObject | Operation::CopyObject)
        {
            return Err(invalid_argument("partNumber requires uploadId"));
        }
        let is_for_logs = name.get(..2).is_some_and(|start| start.eq_ignore_ascii_case("x-"));
        let is_misspelled = operation.parameters().any(|known| known.eq_ignore_ascii_case(name));
        if is_misspelled || is_subresource(name) || !operation.is_read() && !is_for_logs {
            let what = format!("the query parameter {} of {operation:?}", excerpt(name));
            return Err(not_implemented(what));
        }
    }
    let is_part = matches!(operation, Operation::UploadPart | Operation::UploadPartCopy);
    if is_part && !parameters.iter().any(|(name, _)| name == "partNumber") {
        return Err(invalid_argument("uploadId requires partNumber"));
    }
    Ok(())
}

fn validate_value(name: &str, value: &str) -> S3Result<()> {
    let is_in_id = |byte: u8| byte.is_ascii_alphanumeric() || b"._-+/=".contains(&byte);
    let rule = match name {
        "encoding-type" if !value.is_empty() && value != "url" => {
            "Invalid Encoding Method specified in Request"
        }
        "list-type" if !matches!(value, "1" | "2") => "Invalid List Type specified in Request",
        "versionId" if value.is_empty() => "Version id cannot be the empty string",
        "versionId" | "version-id-marker" if !value.bytes().all(is_in_id) => {
            "Invalid version id specified"
        }
        _ => return Ok(()),
    };
    Err(invalid_argument(format!("{rule}: {name} is {}", excerpt(value))))
}

/// Returns the headers that `response-*` parameters override in the response to GET and HEAD.
///
/// # Errors
/// A parameter's value is not a valid header value.
pub fn response_overrides(
    operation: Operation,
    parameters: &Parameters<'_>,
) -> S3Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, value) in parameters {
        let Some(header) = name.strip_prefix("response-") else { continue };
        if operation.parameters().any(|known| known == name) {
            let invalid = || invalid_argument(format!("{name} is not a valid header value"));
            let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| invalid())?;
            headers.insert(HeaderName::try_from(header).map_err(|_| invalid())?, value);
        }
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn moved(uri: &str, headers: &[(&str, &str)]) -> S3Result<Parts> {
        let request = headers
            .iter()
            .fold(Request::put(uri), |request, (name, value)| request.header(*name, *value));
        let mut parts = request.body(()).unwrap().into_parts().0;
        move_headers(&mut parts).map(|()| parts)
    }

    #[test]
    fn headers_in_the_query_become_headers() {
        let parts = moved("/b/k?X-Amz-Acl=private&partNumber=1&x-amz-tagging=a%3Db", &[]).unwrap();
        assert_eq!(parts.uri, "/b/k?partNumber=1");
        assert_eq!(parts.headers["x-amz-acl"], "private");
        assert_eq!(parts.headers["x-amz-tagging"], "a=b");
    }

    #[test]
    fn a_header_has_one_value_wherever_it_is_given() {
        assert!(moved("/b/k?x-amz-acl=private", &[("x-amz-acl", "private")]).is_ok());
        assert!(moved("/b/k?x-amz-acl=private", &[("x-amz-acl", "public-read")]).is_err());
        assert!(moved("/b/k?x-amz-acl=private&X-AMZ-ACL=public-read", &[]).is_err());
        assert!(moved("/b/k?x-amz-meta-a=1%0D%0Ab:2", &[]).is_err());
    }

    #[test]
    fn only_the_presigned_checksum_of_an_empty_body_is_ignored() {
        assert!(moved("/b/k?x-amz-checksum-crc32=AAAAAA%3D%3D", &[]).unwrap().headers.is_empty());
        assert_eq!(moved("/b/k?x-amz-checksum-crc32=NhCmhg%3D%3D", &[]).unwrap().headers.len(), 1);
    }

    #[test]
    fn a_write_names_only_what_it_understands_and_a_read_no_other_subresource() {
        let accepts =
            |operation, uri: &str| validate(operation, &parse(&uri.parse().unwrap())).is_ok();
        assert!(accepts(Operation::DeleteObject, "/b/k?versionId=null&x-id=DeleteObject"));
        assert!(!accepts(Operation::DeleteObject, "/b/k?versionid=1"));
        assert!(!accepts(Operation::DeleteBucket, "/b?anything"));
        assert!(accepts(Operation::GetObject, "/b/k?v=3"));
        assert!(!accepts(Operation::GetObject, "/b/k?versionid=1"));
        assert!(!accepts(Operation::GetObject, "/b/k?annotation"));
    }
}
