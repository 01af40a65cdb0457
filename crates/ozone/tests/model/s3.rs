//! Just enough of an S3 client: signed requests, and the text of XML elements.

use std::fmt::Write;
use std::net::SocketAddr;

use anyhow::{Context, ensure};
use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use http_body_util::{BodyExt, Full};
use ozone_client::s3_secret::S3Secret;
use ozone_http::HttpClient;

#[derive(Clone)]
pub struct Credentials {
    pub key: S3Secret,
    pub session_token: Option<String>,
}

impl From<S3Secret> for Credentials {
    fn from(key: S3Secret) -> Self {
        Self { key, session_token: None }
    }
}

#[derive(Clone)]
pub struct Request {
    pub client: HttpClient<Full<Bytes>>,
    pub gateway: SocketAddr,
    pub credentials: Option<Credentials>,
    pub method: Method,
    /// Path and query.
    pub target: String,
    pub headers: HeaderMap,
    pub body: Bytes,
}

pub struct Response {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Request {
    pub fn query(mut self, name: &str, value: &str) -> Self {
        let separator = if self.target.contains('?') { '&' } else { '?' };
        let value: String = form_urlencoded::byte_serialize(value.as_bytes()).collect();
        write!(self.target, "{separator}{name}={value}").unwrap();
        self
    }

    pub fn version(self, id: Option<&str>) -> Self {
        id.into_iter().fold(self, |request, id| request.query("versionId", id))
    }

    pub fn header<'a>(mut self, name: &str, value: impl Into<Option<&'a str>>) -> Self {
        if let Some(value) = value.into() {
            self.headers.insert(name.parse::<http::HeaderName>().unwrap(), value.parse().unwrap());
        }
        self
    }

    pub fn body(self, body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..self }
    }

    /// Any response but a server error.
    pub async fn send(self) -> anyhow::Result<Response> {
        let what = format!("{} {}", self.method, self.target);
        let length = self.body.len();
        let (mut parts, body) = http::Request::new(Full::new(self.body)).into_parts();
        parts.uri = format!("http://{}{}", self.gateway, self.target).parse()?;
        (parts.method, parts.headers) = (self.method, self.headers);
        parts.headers.insert(http::header::HOST, self.gateway.to_string().parse()?);
        if let Some(Credentials { key, session_token }) = &self.credentials {
            if let Some(token) = session_token {
                parts.headers.insert("x-amz-security-token", token.parse()?);
            }
            s3_signature::sign(
                &mut parts,
                &key.access_id,
                &key.secret,
                "us-east-1",
                chrono::Utc::now(),
            )?;
        }
        parts.headers.insert(http::header::CONTENT_LENGTH, length.into());
        let response = self.client.request(http::Request::from_parts(parts, body)).await;
        let (parts, body) = response.with_context(|| what.clone())?.into_parts();
        let body = body.collect().await.with_context(|| format!("the body of {what}"))?.to_bytes();
        let response = Response { status: parts.status, headers: parts.headers, body };
        let is_internal =
            response.status.is_server_error() && response.status != StatusCode::NOT_IMPLEMENTED;
        ensure!(!is_internal, "{what}: {}", response.text());
        Ok(response)
    }

    /// A successful response.
    pub async fn expect(self) -> anyhow::Result<Response> {
        let what = format!("{} {}", self.method, self.target);
        let response = self.send().await?;
        ensure!(response.status.is_success(), "{what}: {} {}", response.status, response.text());
        Ok(response)
    }
}

impl Response {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The children of the root element that have one of these names, in the order of the document.
    pub fn elements(&self, names: &[&str]) -> anyhow::Result<Vec<Element>> {
        let text = self.text();
        let document = roxmltree::Document::parse(&text).with_context(|| text.clone())?;
        let wanted =
            document.root_element().children().filter(|it| names.contains(&it.tag_name().name()));
        let field = |node: roxmltree::Node<'_, '_>| {
            Some((node.tag_name().name().to_owned(), node.text()?.to_owned()))
        };
        let element = |node: roxmltree::Node<'_, '_>| Element {
            name: node.tag_name().name().to_owned(),
            fields: node.descendants().filter_map(field).collect(),
        };
        Ok(wanted.map(element).collect())
    }

    /// The text of a child of the root element; empty if there is none.
    pub fn field(&self, name: &str) -> anyhow::Result<String> {
        Ok(self.elements(&[name])?.first().map_or("", |it| it.field(name)).to_owned())
    }
}

pub struct Element {
    pub name: String,
    fields: Vec<(String, String)>,
}

impl Element {
    /// The text of the first descendant with this name; empty if there is none.
    pub fn field(&self, name: &str) -> &str {
        self.fields.iter().find(|field| field.0 == name).map_or("", |field| &field.1)
    }
}
