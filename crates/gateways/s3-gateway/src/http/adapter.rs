//! The layer around `s3s`, which on its own drops parts of some requests and rejects others that are valid.
//!
//! ```text
//!  request  ► select the operation ► query ► headers ► checksums and XML of a document ► s3s ► handler
//!  response ◄ the errors of AWS, escaped control characters, response-* overrides      ◄ s3s ◄
//! ```
//! `docs/s3/requests.md` has the rules.

use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, HOST};
use http::request::Parts;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use percent_encoding::percent_decode_str;
use s3s::host::S3Host;
use s3s::path::{ParseS3PathError, S3Path, parse_virtual_hosted_style};
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, S3Error, S3ErrorCode, S3Result};

use crate::http::checksums::Sums;
use crate::http::context::RequestContext;
use crate::http::domains::Domains;
use crate::http::error_response::{self, Subject};
use crate::http::errors::{excerpt, not_implemented};
use crate::http::operation::{Operation, Payload, is_served_subresource, is_subresource};
use crate::http::xml::IllegalCharacters;
use crate::http::{checksum_elements, conditions, headers, keep_alive, post_object, query, xml};
use crate::resource::Resource;
use crate::service::Service;

/// The maximum length of an object key in bytes, as at AWS. `s3s` enforces it.
const KEY_BYTES_MAX: usize = 1024;

/// Validates requests, and passes them through `s3s` to the handlers of one volume.
pub struct Adapter {
    s3s: S3Service,
    domains: Option<Domains>,
    service: Service,
}

/// The data from a request that is needed to post-process the response of `s3s`.
struct Completion {
    operation: Operation,
    overrides: HeaderMap,
    illegal_characters: IllegalCharacters,
}

impl Adapter {
    /// Wraps `service` in an `s3s` service.
    ///
    /// # Errors
    /// `ozone.s3g.domain.name` has an invalid domain.
    pub fn new(service: Service) -> anyhow::Result<Self> {
        let names = &service.settings.domains;
        let (for_s3s, domains) = (Domains::new(names)?, Domains::new(names)?);
        let mut builder = S3ServiceBuilder::new(service.clone());
        if let Some(domains) = for_s3s {
            builder.set_host(domains);
        }
        Ok(Self { s3s: builder.build(), domains, service })
    }

    /// Serves an authenticated request whose body is decoded.
    pub async fn call(&self, request: Request<Body>) -> Response<Body> {
        let id = RequestContext::id_of(request.extensions());
        let mut subject = Subject::default();
        let served = self.serve(request, &mut subject).await;
        served.unwrap_or_else(|error| error_response::render(&error, &subject, &id))
    }

    async fn serve(
        &self,
        request: Request<Body>,
        subject: &mut Subject,
    ) -> S3Result<Response<Body>> {
        let (mut parts, body) = request.into_parts();
        let path = self.path(&parts)?;
        let completion = prepare(&mut parts, &path)?;
        let operation = completion.operation;
        // The error of a copy may concern its source, so do not name the target in it.
        subject.path = Some(path).filter(|_| !operation.is_copy());
        subject.condition = conditions::name(operation, &parts.headers);
        if !matches!(operation.payload(), Payload::Json | Payload::Xml(_)) {
            return self.invoke(parts, body, completion).await;
        }
        let served = Box::pin(async move {
            let body = document(operation, &mut parts, body).await?;
            self.invoke(parts, body.into(), completion).await
        });
        match served.await {
            Err(error) if error.status_code() == Some(StatusCode::BAD_REQUEST) => {
                Err(Box::pin(self.document_error(operation, subject, error)).await)
            }
            served => served,
        }
    }

    /// Adjusts the error for an invalid request body to match AWS: a missing bucket takes
    /// precedence, and a malformed ACL has its own error code.
    async fn document_error(
        &self,
        operation: Operation,
        subject: &Subject,
        mut error: S3Error,
    ) -> S3Error {
        if operation != Operation::CreateBucket
            && let Some(bucket) = subject.path.as_ref().and_then(S3Path::get_bucket_name)
            && let Err(missing) = self.service.bucket_for_all(bucket).await
            && *missing.code() == S3ErrorCode::NoSuchBucket
        {
            return missing;
        }
        if matches!(operation, Operation::PutBucketAcl | Operation::PutObjectAcl)
            && *error.code() == S3ErrorCode::MalformedXML
        {
            error.set_code(S3ErrorCode::MalformedACLError);
        }
        error
    }

    async fn invoke(
        &self,
        parts: Parts,
        body: Body,
        completion: Completion,
    ) -> S3Result<Response<Body>> {
        let operation = completion.operation;
        let response = keep_alive::call(&self.s3s, Request::from_parts(parts, body)).await;
        let response = response.map_err(|error| {
            tracing::error!(?error, ?operation, "failed to build a response");
            S3Error::new(S3ErrorCode::InternalError)
        })?;
        completion.apply(response)
    }

    /// The bucket that the host of a request names. With domains, any other host name without a port is a bucket's own.
    pub fn bucket_in_host(&self, parts: &Parts) -> S3Result<Option<String>> {
        let host = parts.headers.get(HOST).and_then(|host| host.to_str().ok());
        let host = host.or_else(|| parts.uri.authority().map(http::uri::Authority::as_str));
        let is_name =
            |host: &&str| host.parse::<SocketAddr>().is_err() && host.parse::<IpAddr>().is_err();
        let host = self.domains.as_ref().and_then(|domains| Some((domains, host.filter(is_name)?)));
        let host = host.map(|(domains, host)| domains.parse_host_header(host)).transpose()?;
        Ok(host.and_then(|host| host.bucket().map(str::to_owned)))
    }

    /// The bucket and key of [`Self::path`]; `None` if the request names no bucket, or is rejected for its path.
    pub fn resource(&self, parts: &Parts) -> Option<Resource> {
        match self.path(parts).ok()? {
            S3Path::Root => None,
            S3Path::Bucket { bucket } => {
                Some(Resource { bucket: bucket.into(), key: String::new() })
            }
            S3Path::Object { bucket, key } => {
                Some(Resource { bucket: bucket.into(), key: key.into() })
            }
        }
    }

    /// Parses the bucket and key of a request exactly as `s3s` does. Whatever grants a request must get them from here.
    pub fn path(&self, parts: &Parts) -> S3Result<S3Path> {
        let bucket = self.bucket_in_host(parts)?;
        let bucket = bucket.as_deref();
        let path = percent_decode_str(parts.uri.path()).decode_utf8();
        let path = path.map_err(|_| S3Error::new(S3ErrorCode::InvalidURI))?;
        parse_virtual_hosted_style(bucket, &path).map_err(|error| match error {
            ParseS3PathError::InvalidPath => S3Error::new(S3ErrorCode::InvalidURI),
            ParseS3PathError::InvalidBucketName => {
                let name = excerpt(bucket.or_else(|| path.split('/').nth(1)).unwrap_or_default());
                let text = format!(
                    "a bucket name must have 3 to 63 lowercase letters, digits, dots and hyphens, got {name}"
                );
                S3Error::with_message(S3ErrorCode::InvalidBucketName, text)
            }
            ParseS3PathError::KeyTooLong => {
                let text = format!("a key must not exceed {KEY_BYTES_MAX} bytes");
                S3Error::with_message(S3ErrorCode::KeyTooLongError, text)
            }
        })
    }
}

/// Selects the operation and validates query and headers for it.
fn prepare(parts: &mut Parts, path: &S3Path) -> S3Result<Completion> {
    query::drop_empty_version_of_lock(&mut parts.uri)?;
    let parameters = query::parse(&parts.uri);
    let has = |wanted: &str| {
        // `list-type=1` is the default, and must not select `ListObjectsV2`.
        parameters
            .iter()
            .any(|(name, value)| name == wanted && (name != "list-type" || value != "1"))
    };
    let has_copy_source = parts.headers.contains_key("x-amz-copy-source");
    let Some(operation) = Operation::select(&parts.method, path.into(), has, has_copy_source)
    else {
        return Err(match parameters.iter().find(|(name, _)| is_subresource(name)) {
            Some((name, _)) if is_served_subresource(name) => {
                S3Error::new(S3ErrorCode::MethodNotAllowed)
            }
            Some((name, _)) => not_implemented(format!("{} ?{name}", parts.method)),
            None if path.is_root() => S3Error::with_message(
                S3ErrorCode::MethodNotAllowed,
                "the path names no bucket; virtual-hosted style requires ozone.s3g.domain.name",
            ),
            None if parts.method == Method::POST && path.as_bucket().is_some() => {
                post_object::not_a_form(&parts.headers)
            }
            None => S3Error::new(S3ErrorCode::MethodNotAllowed),
        });
    };
    query::validate(operation, &parameters)?;
    let overrides = query::response_overrides(operation, &parameters)?;
    let lists_plain_keys =
        operation.parameters().any(|name| name == "encoding-type") && !has("encoding-type");
    let context = RequestContext::of_mut(&mut parts.extensions);
    context.operation = Some(operation);
    context.withheld_headers = headers::prepare(operation, &mut parts.headers)?;
    if overrides.contains_key(http::header::EXPIRES) {
        // `s3s` accepts only a date in `response-expires`, so hide the parameter from it.
        let shorter = query::without(&parts.uri, |name| name == "response-expires")?;
        context.withheld_uri = Some(std::mem::replace(&mut parts.uri, shorter));
    }
    let illegal_characters =
        if lists_plain_keys { IllegalCharacters::Reference } else { IllegalCharacters::Replace };
    Ok(Completion { operation, overrides, illegal_characters })
}

/// Reads an XML or JSON request body, verifies its checksums, and canonicalizes XML.
/// `body_limits.rs` bounds its size.
async fn document(operation: Operation, parts: &mut Parts, body: Body) -> S3Result<Bytes> {
    let incomplete = |text: String| S3Error::with_message(S3ErrorCode::IncompleteBody, text);
    let mut bytes = body.collect().await.map_err(|error| incomplete(error.to_string()))?.to_bytes();
    let length = parts.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok());
    if length.is_some_and(|length| length.parse() != Ok(bytes.len())) {
        return Err(incomplete(format!("the body has {} bytes", bytes.len())));
    }
    let context = RequestContext::of_mut(&mut parts.extensions);
    let mut sums = Sums::new(&parts.headers, context.trailers.clone());
    if operation == Operation::CompleteMultipartUpload {
        sums.ignore_checksum_headers();
    }
    sums.update(&bytes);
    sums.finish()?;
    if let Payload::Xml(root) = operation.payload()
        && !bytes.is_empty()
    {
        bytes = xml::canonical(&bytes, root)?;
        context.document = Some(bytes.clone());
        if operation == Operation::CompleteMultipartUpload {
            bytes = checksum_elements::pack(&bytes);
        }
    }
    parts.headers.insert(CONTENT_LENGTH, bytes.len().into());
    Ok(bytes)
}

impl Completion {
    fn apply(self, mut response: Response<Body>) -> S3Result<Response<Body>> {
        let (operation, status) = (self.operation, response.status());
        if status.is_client_error() || status.is_server_error() {
            let Some(error) = error_response::parse(&response) else { return Ok(response) };
            // An error without a request ID comes from `s3s`. Handlers set the ID and log their own
            // failures.
            if status == StatusCode::INTERNAL_SERVER_ERROR && error.request_id().is_none() {
                tracing::error!(?operation, %error, "failed to decode a request or encode a response");
            }
            return Err(error);
        }
        if matches!(operation, Operation::GetObject | Operation::HeadObject) {
            if status == StatusCode::OK && response.headers().contains_key(CONTENT_RANGE) {
                *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            }
            if status.is_success() && !self.overrides.is_empty() {
                response.headers_mut().extend(self.overrides);
            }
            return Ok(response);
        }
        let is_xml =
            response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == "application/xml");
        if let Some(mut document) = response.body().bytes().filter(|_| is_xml) {
            if operation == Operation::GetObjectAttributes {
                document = unquote_etag(&document);
            }
            if operation.returns_checksums() {
                document = checksum_elements::unpack(document);
            }
            *response.body_mut() = xml::escape(document, self.illegal_characters).into();
        }
        Ok(response)
    }
}

/// Removes the quotes around the ETag in a response. `GetObjectAttributes` is the only operation
/// that returns it unquoted.
fn unquote_etag(document: &[u8]) -> Bytes {
    let text = String::from_utf8_lossy(document).replace("&quot;", "\"");
    text.replace("<ETag>\"", "<ETag>").replace("\"</ETag>", "</ETag>").into()
}
