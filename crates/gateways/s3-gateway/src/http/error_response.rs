//! Error responses with the messages and elements of AWS.

use std::fmt::Write as _;

use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use quick_xml::escape::partial_escape;
use s3s::path::S3Path;
use s3s::xml::Deserializer;
use s3s::{Body, S3Error, S3ErrorCode};

use crate::http::xml::{self, IllegalCharacters};

/// The resource and precondition that an error response may name. Clients read these XML elements.
#[derive(Default)]
pub struct Subject {
    pub path: Option<S3Path>,
    /// The conditional header that a 412 response names as failed.
    pub condition: Option<&'static str>,
}

/// AWS's standard message for each error code. Codes whose message depends on the cause, such as
/// `InvalidArgument`, are not listed.
const MESSAGES: &[(&str, &str)] = &[
    ("AccessControlListNotSupported", "The bucket does not allow ACLs"),
    ("AccessDenied", "Access Denied"),
    ("AccessForbidden", "CORSResponse: This CORS request is not allowed."),
    ("AuthorizationHeaderMalformed", "The authorization header is malformed"),
    (
        "BadDigest",
        "The Content-MD5 or checksum value that you specified did not match what the server received.",
    ),
    ("BucketAlreadyExists", "The requested bucket name is not available."),
    ("BucketNotEmpty", "The bucket you tried to delete is not empty"),
    ("EntityTooLarge", "Your proposed upload exceeds the maximum allowed size"),
    ("EntityTooSmall", "Your proposed upload is smaller than the minimum allowed size"),
    ("ExpiredToken", "The provided token has expired."),
    (
        "IncompleteBody",
        "You did not provide the number of bytes specified by the Content-Length HTTP header",
    ),
    ("InternalError", "We encountered an internal error. Please try again."),
    ("InvalidAccessKeyId", "The AWS Access Key Id you provided does not exist in our records."),
    ("InvalidBucketName", "The specified bucket is not valid."),
    ("InvalidDigest", "The Content-MD5 you specified was invalid."),
    ("InvalidPart", "One or more of the specified parts could not be found."),
    ("InvalidPartOrder", "The list of parts was not in ascending order."),
    ("InvalidRange", "The requested range is not satisfiable"),
    (
        "InvalidRedirectLocation",
        "The website redirect location must have a prefix of 'http://' or 'https://' or '/'.",
    ),
    ("InvalidStorageClass", "The storage class you specified is not valid"),
    ("InvalidToken", "The provided token is malformed or otherwise invalid."),
    ("InvalidURI", "Couldn't parse the specified URI."),
    ("KeyTooLongError", "Your key is too long"),
    (
        "MalformedACLError",
        "The XML you provided was not well-formed or did not validate against our published schema",
    ),
    (
        "MalformedPOSTRequest",
        "The body of your POST request is not well-formed multipart/form-data.",
    ),
    (
        "MalformedTrailerError",
        "The request contained trailing data that was not well-formed or did not conform to our published schema.",
    ),
    (
        "MalformedXML",
        "The XML you provided was not well-formed or did not validate against our published schema",
    ),
    ("MaxMessageLengthExceeded", "Your request was too big."),
    (
        "MaxPostPreDataLengthExceededError",
        "Your POST request fields preceding the upload file were too large.",
    ),
    ("MetadataTooLarge", "Your metadata headers exceed the maximum allowed metadata size"),
    ("MethodNotAllowed", "The specified method is not allowed against this resource."),
    ("MissingContentLength", "You must provide the Content-Length HTTP header."),
    ("MissingRequestBodyError", "Request Body is empty"),
    ("MissingSecurityHeader", "Your request was missing a required header"),
    ("NoSuchBucket", "The specified bucket does not exist"),
    ("NoSuchBucketPolicy", "The bucket policy does not exist"),
    ("NoSuchCORSConfiguration", "The CORS configuration does not exist"),
    ("NoSuchKey", "The specified key does not exist."),
    ("NoSuchLifecycleConfiguration", "The lifecycle configuration does not exist"),
    (
        "NoSuchObjectLockConfiguration",
        "The specified object does not have a ObjectLock configuration",
    ),
    ("NoSuchPublicAccessBlockConfiguration", "The public access block configuration was not found"),
    ("NoSuchTagSet", "The TagSet does not exist"),
    (
        "NoSuchUpload",
        "The specified upload does not exist. The upload ID may be invalid, or the upload may have been aborted or completed.",
    ),
    ("NoSuchVersion", "The specified version does not exist."),
    ("NoSuchWebsiteConfiguration", "The specified bucket does not have a website configuration"),
    ("NotImplemented", "A header you provided implies functionality that is not implemented"),
    (
        "ObjectLockConfigurationNotFoundError",
        "Object Lock configuration does not exist for this bucket",
    ),
    ("OwnershipControlsNotFoundError", "The bucket ownership controls were not found"),
    ("PreconditionFailed", "At least one of the pre-conditions you specified did not hold"),
    (
        "RequestHeaderSectionTooLarge",
        "Your request header section exceeds the maximum allowed size.",
    ),
    (
        "RequestTimeTooSkewed",
        "The difference between the request time and the current time is too large.",
    ),
    (
        "RequestTimeout",
        "Your socket connection to the server was not read from or written to within the timeout period.",
    ),
    (
        "ServerSideEncryptionConfigurationNotFoundError",
        "The server side encryption configuration was not found",
    ),
    ("ServiceUnavailable", "Service is unable to handle request."),
    (
        "SignatureDoesNotMatch",
        "The request signature we calculated does not match the signature you provided.",
    ),
    ("SlowDown", "Please reduce your request rate."),
    ("TooManyBuckets", "You have attempted to create more buckets than allowed"),
    (
        "XAmzContentSHA256Mismatch",
        "The provided 'x-amz-content-sha256' header does not match what was computed.",
    ),
];

/// AWS's own message for an expired URL, whose code is `AccessDenied`.
pub const EXPIRED: &str = "Request has expired";

/// Returns the text of the `Message` element, and that of the `Detail` element if the cause is
/// reported separately.
fn message<'a>(
    code: &str,
    status: StatusCode,
    cause: Option<&'a str>,
) -> (String, Option<&'a str>) {
    let standard = MESSAGES.iter().find(|(known, _)| *known == code).map(|(_, text)| *text);
    // Clients compare the whole message of 404 and 412 errors, so the cause is not appended to it.
    let is_exact = matches!(status, StatusCode::NOT_FOUND | StatusCode::PRECONDITION_FAILED);
    match (standard, cause.filter(|cause| !cause.is_empty())) {
        (Some(standard), cause) if is_exact || cause.is_none() => (standard.to_owned(), cause),
        (Some(standard), Some(cause)) if cause != EXPIRED && !cause.starts_with(standard) => {
            (format!("{standard} ({cause})"), None)
        }
        (_, Some(cause)) => (cause.to_owned(), None),
        (_, None) => (words(code), None),
    }
}

/// Splits an error code into words: `InvalidArgument` becomes "Invalid Argument".
fn words(code: &str) -> String {
    let mut text = String::new();
    for letter in code.chars() {
        if letter.is_ascii_uppercase() && text.ends_with(|last: char| last.is_ascii_lowercase()) {
            text.push(' ');
        }
        text.push(letter);
    }
    text
}

/// Builds the HTTP response for an S3 error, with an XML body in AWS's format.
pub fn render(error: &S3Error, subject: &Subject, request_id: &str) -> Response<Body> {
    let status = error.status_code().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let code = error.code().as_str();
    let (message, detail) = message(code, status, error.message());
    let path = subject.path.as_ref();
    let is_about_key = matches!(code, "NoSuchKey" | "NoSuchVersion");
    let is_about_bucket =
        code.contains("Bucket") || status == StatusCode::NOT_FOUND && !is_about_key;
    let mut document = String::from(r#"<?xml version="1.0" encoding="UTF-8"?><Error>"#);
    for (name, value) in [
        ("Code", Some(code)),
        ("Message", Some(&*message)),
        ("BucketName", path.and_then(S3Path::get_bucket_name).filter(|_| is_about_bucket)),
        ("Key", path.and_then(S3Path::get_object_key).filter(|_| is_about_key)),
        ("Condition", subject.condition.filter(|_| status == StatusCode::PRECONDITION_FAILED)),
        ("Detail", detail),
        ("RequestId", Some(request_id)),
    ] {
        if let Some(value) = value {
            let _ = write!(document, "<{name}>{}</{name}>", partial_escape(value));
        }
    }
    document.push_str("</Error>");
    let document = xml::escape(document.into(), IllegalCharacters::Replace);
    let mut response = Response::new(Body::from(document));
    *response.status_mut() = status;
    *response.headers_mut() = error.headers().cloned().unwrap_or_default();
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    response
}

/// Recovers the error from an error response that `s3s` has built.
pub fn parse(response: &Response<Body>) -> Option<S3Error> {
    let document = response.body().bytes()?;
    let mut error = S3Error::new(S3ErrorCode::InternalError);
    let parsed = Deserializer::new(&document).named_element("Error", |reader| {
        reader.for_each_element(|reader, name| {
            let text: String = reader.content()?;
            match name {
                b"Code" => error.set_code(text.parse().unwrap_or(S3ErrorCode::InternalError)),
                b"Message" => error.set_message(text),
                b"RequestId" => error.set_request_id(text),
                _ => {}
            }
            Ok(())
        })
    });
    parsed.ok()?;
    error.set_status_code(response.status());
    error.set_headers(response.headers().clone());
    Some(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(code: S3ErrorCode, cause: &'static str) -> String {
        let sent = S3Error::with_message(code, cause).to_http_response().unwrap();
        let subject =
            Subject { path: Some(S3Path::object("b", "k<")), condition: Some("If-Match") };
        let response = render(&parse(&sent).unwrap(), &subject, "7");
        assert_eq!(response.status(), sent.status());
        String::from_utf8(response.body().bytes().unwrap().into()).unwrap()
    }

    #[test]
    fn a_message_begins_with_the_sentence_of_aws() {
        for (code, cause, expected) in [
            (
                S3ErrorCode::AccessDenied,
                "by policy",
                "<Message>Access Denied (by policy)</Message><R",
            ),
            (S3ErrorCode::AccessDenied, EXPIRED, "<Message>Request has expired</Message>"),
            (S3ErrorCode::InvalidArgument, "", "<Message>Invalid Argument</Message>"),
            (S3ErrorCode::NoSuchBucket, "s3v/b", "not exist</Message><BucketName>b</BucketName>"),
            (S3ErrorCode::NoSuchKey, "", "not exist.</Message><Key>k&lt;</Key>"),
            (S3ErrorCode::PreconditionFailed, "", "<Condition>If-Match</Condition>"),
        ] {
            let text = text(code, cause);
            assert!(text.contains(expected), "{text}");
        }
    }
}
