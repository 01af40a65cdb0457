//! Signed requests to one bucket.

use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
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

/// How long a store may take to answer, and a second more for so many bytes that are sent.
const PATIENCE: Duration = Duration::from_secs(60);
const BYTES_PER_SECOND_MIN: u64 = 100_000;
/// Of an answer in XML: a page of the longest names.
const TEXT_BYTES_MAX: usize = 16 << 20;
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

pub(crate) type Body = UnsyncBoxBody<Bytes, anyhow::Error>;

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
    host: String,
    credentials: Credentials,
    client: HttpClient<Body>,
}

/// A request about a bucket, or a key of it.
pub(crate) struct Call {
    method: Method,
    path: String,
    query: Vec<String>,
    pub headers: HeaderMap,
    body: Body,
    length: u64,
}

/// `name=value`, as queries and tags have it.
pub(crate) fn pair(name: &str, value: &str) -> String {
    format!("{}={}", utf8_percent_encode(name, IN_QUERY), utf8_percent_encode(value, IN_QUERY))
}

/// The text of a child.
pub(crate) fn field<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
    node.children().find(|child| child.tag_name().name() == name)?.text()
}

impl Call {
    pub fn new(method: Method, key: &str) -> Self {
        let path = if key.is_empty() {
            String::new()
        } else {
            format!("/{}", utf8_percent_encode(key, IN_PATH))
        };
        Self {
            method,
            path,
            query: Vec::new(),
            headers: HeaderMap::new(),
            body: Body::default(),
            length: 0,
        }
    }

    pub fn with<'a>(mut self, name: &str, value: impl Into<Option<&'a str>>) -> Self {
        self.query.extend(value.into().map(|value| pair(name, value)));
        self
    }

    /// With data that the store has to refuse unless they have this MD5.
    pub fn body(mut self, body: Body, length: u64, md5: Option<&[u8]>) -> anyhow::Result<Self> {
        if let Some(md5) = md5 {
            self.headers.insert("content-md5", STANDARD.encode(md5).parse()?);
        }
        Ok(Self { body, length, ..self })
    }

    pub fn xml(self, text: String) -> anyhow::Result<Self> {
        let (length, md5) = (text.len() as u64, Md5::digest(&text));
        self.body(Full::from(text).map_err(Into::into).boxed_unsync(), length, Some(&md5))
    }
}

impl Store {
    /// The bucket at `http://host/bucket` or `https://bucket.host`.
    ///
    /// # Errors
    /// That is no such address.
    pub fn new(conf: &Configuration, url: &str, credentials: Credentials) -> anyhow::Result<Self> {
        let url = url.trim().trim_end_matches('/');
        ensure!(!url.contains('@'), "keys do not belong into the address of a bucket: see --help");
        let uri = url.parse::<Uri>().ok().filter(|uri| {
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.query().is_none()
                && uri.path().matches('/').count() == 1
        });
        let uri = uri.with_context(|| format!("{url} is not of the form https://HOST/BUCKET"))?;
        let host = uri.authority().map(ToString::to_string).unwrap_or_default();
        Ok(Self {
            url: url.to_owned(),
            host,
            credentials,
            client: http_client(conf, uri.scheme_str() == Some("https"))?,
        })
    }

    /// The answer, whatever its status.
    pub(crate) async fn exchange(&self, call: Call) -> anyhow::Result<Response<Incoming>> {
        let mark = if call.query.is_empty() { "" } else { "?" };
        let (mut parts, body) = Request::new(call.body).into_parts();
        parts.uri = format!("{}{}{mark}{}", self.url, call.path, call.query.join("&")).parse()?;
        (parts.method, parts.headers) = (call.method, call.headers);
        parts.headers.insert(HOST, self.host.parse()?);
        let Credentials { id, secret, token, region } = &self.credentials;
        if let Some(token) = token {
            parts.headers.insert("x-amz-security-token", token.parse()?);
        }
        s3_gateway::sign(&mut parts, id, secret, region)?;
        if matches!(parts.method, Method::PUT | Method::POST) {
            parts.headers.insert(CONTENT_LENGTH, call.length.into());
        }
        let patience = PATIENCE + Duration::from_secs(call.length / BYTES_PER_SECOND_MIN);
        let answer = timeout(patience, self.client.request(Request::from_parts(parts, body))).await;
        answer
            .with_context(|| format!("{} does not answer", self.url))?
            .with_context(|| self.url.clone())
    }

    /// An answer that says yes.
    pub(crate) async fn send(&self, call: Call) -> anyhow::Result<Response<Incoming>> {
        self.accepted(self.exchange(call).await?).await
    }

    async fn accepted(&self, answer: Response<Incoming>) -> anyhow::Result<Response<Incoming>> {
        let status = answer.status();
        if status.is_success() {
            return Ok(answer);
        }
        self.read(answer).await?;
        bail!("{} answers {status}", self.url)
    }

    /// The body of an answer, unless it is an error, which may come with status 200.
    async fn read(&self, answer: Response<Incoming>) -> anyhow::Result<String> {
        let body =
            timeout(PATIENCE, Limited::new(answer.into_body(), TEXT_BYTES_MAX).collect()).await?;
        let text = String::from_utf8_lossy(&body.map_err(|error| anyhow!(error))?.to_bytes())
            .trim_start()
            .to_owned();
        if text.contains("<Error")
            && let Ok(document) = Document::parse(&text)
        {
            let [code, message] = ["Code", "Message"]
                .map(|name| field(document.root_element(), name).unwrap_or_default());
            bail!("{} answers {code}: {message}", self.url);
        }
        Ok(text)
    }

    pub(crate) async fn text(&self, call: Call) -> anyhow::Result<String> {
        self.read(self.send(call).await?).await
    }

    /// A setting of the bucket; `None` if it is not set, or the store knows none of this kind.
    pub(crate) async fn setting(&self, name: &str) -> anyhow::Result<Option<String>> {
        let answer = self.exchange(Call::new(Method::GET, "").with(name, "")).await?;
        if matches!(
            answer.status(),
            StatusCode::NOT_FOUND | StatusCode::NOT_IMPLEMENTED | StatusCode::METHOD_NOT_ALLOWED
        ) {
            return Ok(None);
        }
        self.read(self.accepted(answer).await.with_context(|| format!("the bucket's {name}"))?)
            .await
            .map(Some)
    }
}
