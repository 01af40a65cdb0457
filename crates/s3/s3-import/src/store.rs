//! Signed requests to one bucket.

use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HOST};
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use md5::{Digest, Md5};
use ozone_config::Configuration;
use ozone_http::{HttpClient, http_client};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use roxmltree::{Document, Node};
use tokio::time::timeout;

use crate::origin::BucketId;
use crate::retry::{self, Interrupted, Pacer};

/// How long a store may take to answer, and a second more for so many bytes that are sent.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
const BYTES_PER_SECOND_MIN: u64 = 100_000;
/// Of an answer in XML: a page of the longest names.
const TEXT_BYTES_MAX: usize = 16 << 20;
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

type Body = UnsyncBoxBody<Bytes, anyhow::Error>;

/// Who asks a store.
pub struct Credentials {
    /// The access key.
    pub id: String,
    /// Its secret.
    pub secret: String,
    /// Of a temporary key.
    pub token: Option<String>,
    /// The region that is signed for.
    pub region: String,
}

/// A bucket of some S3 store.
pub struct Store {
    url: String,
    service_url: String,
    host: String,
    credentials: Credentials,
    client: HttpClient<Body>,
    pacer: Pacer,
}

/// A request about a bucket, or a key of it.
#[derive(Clone)]
pub(crate) struct S3Request {
    method: Method,
    /// Whether it is about all buckets of the store.
    is_for_service: bool,
    path: String,
    query: Vec<String>,
    pub headers: HeaderMap,
    document: Bytes,
}

/// Data that are streamed as the body of a request.
pub(crate) struct Payload {
    pub body: Body,
    pub length: u64,
}

/// An error response.
#[derive(Default, Debug, thiserror::Error)]
#[error("{url} returned {reason}")]
pub(crate) struct Rejected {
    pub url: String,
    pub status: StatusCode,
    /// S3's code and message, or the status.
    pub reason: String,
    pub is_delete_marker: bool,
}

impl Rejected {
    pub fn is_throttled(&self) -> bool {
        is_throttling(self.status) || self.reason.starts_with("SlowDown")
    }

    pub fn is_bad_digest(&self) -> bool {
        self.reason.starts_with("BadDigest")
    }

    pub fn is_denied(&self) -> bool {
        matches!(self.status, StatusCode::FORBIDDEN | StatusCode::NOT_IMPLEMENTED)
    }
}

fn is_throttling(status: StatusCode) -> bool {
    matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS)
}

/// The status of the response that caused an error.
pub(crate) fn status_of(error: &anyhow::Error) -> Option<StatusCode> {
    error.downcast_ref::<Rejected>().map(|rejected| rejected.status)
}

pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// `name=value`, as queries and tags have it.
pub(crate) fn pair(name: &str, value: &str) -> String {
    format!("{}={}", utf8_percent_encode(name, IN_QUERY), utf8_percent_encode(value, IN_QUERY))
}

/// The text of a child.
pub(crate) fn field<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    node.children().find(|child| child.tag_name().name() == name)?.text()
}

impl S3Request {
    pub fn new(method: Method, key: &str) -> Self {
        let path = if key.is_empty() {
            String::new()
        } else {
            format!("/{}", utf8_percent_encode(key, IN_PATH))
        };
        let (query, headers, document) = Default::default();
        Self { method, is_for_service: false, path, query, headers, document }
    }

    pub fn with<'a>(mut self, name: &str, value: impl Into<Option<&'a str>>) -> Self {
        self.query.extend(value.into().map(|value| pair(name, value)));
        self
    }

    pub fn has(&self, parameter: &str) -> bool {
        self.query.iter().any(|pair| pair.split('=').next() == Some(parameter))
    }

    /// The store has to reject a body that has another MD5.
    pub fn content_md5(mut self, md5: &[u8]) -> anyhow::Result<Self> {
        self.headers.insert("content-md5", STANDARD.encode(md5).parse()?);
        Ok(self)
    }

    pub fn xml(self, text: String) -> anyhow::Result<Self> {
        let call = self.content_md5(&Md5::digest(&text))?;
        Ok(Self { document: text.into(), ..call })
    }
}

impl Store {
    /// The bucket at `http://host/bucket` or `https://bucket.host`.
    ///
    /// # Errors
    /// That is no such address.
    pub fn new(conf: &Configuration, url: &str, credentials: Credentials) -> anyhow::Result<Self> {
        let url = url.trim().trim_end_matches('/');
        ensure!(!url.contains('@'), "the bucket URL must not contain credentials: see --help");
        let uri = url.parse::<Uri>().ok().filter(|uri| {
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.query().is_none()
                && uri.path().matches('/').count() == 1
        });
        let uri = uri.with_context(|| format!("{url} is not of the form https://HOST/BUCKET"))?;
        let host = uri.authority().map(ToString::to_string).unwrap_or_default();
        Ok(Self {
            url: url.to_owned(),
            service_url: format!("{}://{host}/", uri.scheme_str().unwrap_or_default()),
            host,
            credentials,
            client: http_client(conf, uri.scheme_str() == Some("https"))?,
            pacer: Pacer::default(),
        })
    }

    /// What identifies the bucket. A store that hides the creation date is known by its host name.
    pub(crate) async fn bucket_id(&self) -> anyhow::Result<BucketId> {
        let uri: Uri = self.url.parse()?;
        let (name, host) = (uri.path().trim_matches('/'), uri.host().unwrap_or_default());
        let list = S3Request { is_for_service: true, ..S3Request::new(Method::GET, "") };
        let list = list.with("prefix", name);
        let text = retry::on_failure(async || match self.text(&list).await {
            Err(error)
                if status_of(&error).is_some_and(|it| matches!(it.as_u16(), 400..=499 | 501)) =>
            {
                Ok(String::new())
            }
            text => text,
        });
        let text = text.await.context("failed to list the buckets of the source")?;
        let created = Document::parse(&text).ok().and_then(|document| {
            let bucket = document.descendants().find(|it| field(*it, "Name") == Some(name))?;
            Some(field(bucket, "CreationDate")?.to_owned())
        });
        Ok(BucketId { name: name.to_owned(), created: created.unwrap_or_else(|| host.to_owned()) })
    }

    /// The response, whatever its status.
    async fn exchange(
        &self,
        call: &S3Request,
        payload: Option<Payload>,
    ) -> anyhow::Result<Response<Incoming>> {
        self.pacer.wait().await;
        let is_upload = payload.is_some();
        let Payload { body, length } = payload.unwrap_or_else(|| Payload {
            body: Full::new(call.document.clone()).map_err(Into::into).boxed_unsync(),
            length: call.document.len() as u64,
        });
        let mark = if call.query.is_empty() { "" } else { "?" };
        let (mut parts, body) = Request::new(body).into_parts();
        let url = if call.is_for_service { &self.service_url } else { &self.url };
        parts.uri = format!("{url}{}{mark}{}", call.path, call.query.join("&")).parse()?;
        (parts.method, parts.headers) = (call.method.clone(), call.headers.clone());
        parts.headers.insert(HOST, self.host.parse()?);
        let Credentials { id, secret, token, region } = &self.credentials;
        if let Some(token) = token {
            parts.headers.insert("x-amz-security-token", token.parse()?);
        }
        s3_signature::sign(&mut parts, id, secret, region, chrono::Utc::now())?;
        if matches!(parts.method, Method::PUT | Method::POST) {
            parts.headers.insert(CONTENT_LENGTH, length.into());
        }
        let limit = RESPONSE_TIMEOUT + Duration::from_secs(length / BYTES_PER_SECOND_MIN);
        let response = timeout(limit, self.client.request(Request::from_parts(parts, body))).await;
        let response = response.with_context(|| format!("request to {} timed out", self.url))?;
        let response = response.with_context(|| self.url.clone());
        let response = if is_upload { response.context(Interrupted) } else { response }?;
        self.pacer.record(is_throttling(response.status()));
        Ok(response)
    }

    /// Sends a request once. An error response is a [`Rejected`].
    pub(crate) async fn attempt(
        &self,
        call: &S3Request,
        payload: Option<Payload>,
    ) -> anyhow::Result<Response<Incoming>> {
        let response = self.exchange(call, payload).await?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let is_delete_marker = header(response.headers(), "x-amz-delete-marker") == Some("true");
        let text = body_text(response).await.unwrap_or_default();
        let reason = error_in(&text).unwrap_or_else(|| status.to_string());
        Err(Rejected { url: self.url.clone(), status, reason, is_delete_marker }.into())
    }

    /// A successful response; throttling is waited out.
    pub(crate) async fn send(&self, call: &S3Request) -> anyhow::Result<Response<Incoming>> {
        retry::while_throttled(async || self.attempt(call, None).await).await
    }

    pub(crate) async fn head(&self, call: &S3Request) -> anyhow::Result<HeaderMap> {
        Ok(self.send(call).await?.into_parts().0.headers)
    }

    /// The body of a successful response. An error can also come with status 200.
    pub(crate) async fn text(&self, call: &S3Request) -> anyhow::Result<String> {
        retry::while_throttled(async || {
            let text = body_text(self.attempt(call, None).await?).await?;
            match error_in(&text) {
                Some(reason) => {
                    Err(Rejected { url: self.url.clone(), reason, ..Rejected::default() }.into())
                }
                None => Ok(text),
            }
        })
        .await
    }

    /// A setting of the bucket; `None` if it is not set, or the store has none of this kind.
    pub(crate) async fn setting(&self, name: &str) -> anyhow::Result<Option<String>> {
        match self.text(&S3Request::new(Method::GET, "").with(name, "")).await {
            Err(error)
                if matches!(status_of(&error).map(|it| it.as_u16()), Some(404 | 405 | 501)) =>
            {
                Ok(None)
            }
            // Java Ozone ignores a subresource that it does not know, and lists the bucket.
            Ok(text) if text.contains("<ListBucketResult") => Ok(None),
            text => text.map(Some).with_context(|| format!("failed to read the bucket's {name}")),
        }
    }
}

pub(crate) async fn body_text(response: Response<Incoming>) -> anyhow::Result<String> {
    let body = Limited::new(response.into_body(), TEXT_BYTES_MAX).collect();
    let body = timeout(RESPONSE_TIMEOUT, body).await?.map_err(|error| anyhow!(error))?;
    Ok(String::from_utf8_lossy(&body.to_bytes()).trim_start().to_owned())
}

/// The code and message of an error document.
pub(crate) fn error_in(text: &str) -> Option<String> {
    let document = text.contains("<Error").then(|| Document::parse(text).ok())??;
    let root = Some(document.root_element()).filter(|root| root.tag_name().name() == "Error")?;
    let [code, message] = ["Code", "Message"].map(|name| field(root, name).unwrap_or_default());
    Some(format!("{code}: {message}"))
}
