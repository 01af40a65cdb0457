//! Signed requests to the S3 gateway, and presigned URLs.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context, ensure};
use chrono::{DateTime, Utc};
use hdds_client::addresses::HostPort;
use ozone_config::Configuration;
use ozone_gateway::relay;
use ozone_http::axum::body::Body;
use ozone_http::axum::http::{HeaderMap, Method, Request, Uri, header};
use ozone_http::axum::response::Response;
use ozone_http::{HttpClient, http_client};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3_signature::SigningKey;
use serde::Deserialize;
use sha2::{Digest, Sha256};

use crate::cluster::Cluster;
use crate::reply::Failure;

const PUBLIC_URL: &str = "ozonide.recon.s3.public.url";
/// The region in signatures. The gateway accepts any.
const REGION: &str = "us-east-1";
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Credentials {
    pub access_key: String,
    pub secret: String,
    #[serde(skip)]
    pub session_token: Option<String>,
    /// When the credentials expire, in milliseconds since 1970, if the console knows it.
    #[serde(skip)]
    pub expires_ms: Option<u64>,
}

impl Credentials {
    pub fn new(access_key: String, secret: String) -> Self {
        Self { access_key, secret, session_token: None, expires_ms: None }
    }
}

/// The path and the query of an S3 request, without percent-encoding.
#[derive(Clone, Default)]
pub struct Target {
    /// `BUCKET/KEY`, `BUCKET` or nothing.
    pub path: String,
    pub query: Vec<(String, String)>,
}

impl Target {
    /// Path and query in SigV4's canonical form.
    fn encoded(&self) -> (String, String) {
        let encode = |text: &str| utf8_percent_encode(text, IN_QUERY).to_string();
        let mut pairs: Vec<_> = self.query.iter().map(|(k, v)| (encode(k), encode(v))).collect();
        pairs.sort();
        let pairs: Vec<_> = pairs.iter().map(|(name, value)| format!("{name}={value}")).collect();
        (format!("/{}", utf8_percent_encode(&self.path, IN_PATH)), pairs.join("&"))
    }
}

#[derive(Clone)]
struct Origin {
    scheme: &'static str,
    authority: String,
}

impl Origin {
    /// Normalizes the host as browsers do, to lower case and without the default port, because a signature covers it.
    fn new(has_tls: bool, authority: &str) -> Self {
        let (scheme, default_port) = if has_tls { ("https", ":443") } else { ("http", ":80") };
        let authority =
            authority.strip_suffix(default_port).unwrap_or(authority).to_ascii_lowercase();
        Self { scheme, authority }
    }

    fn parse(url: &str) -> anyhow::Result<Self> {
        let invalid = || {
            format!("{PUBLIC_URL} must be http:// or https:// and a host without a path, got {url}")
        };
        let uri: Uri = url.parse().with_context(invalid)?;
        let (scheme, authority) = uri.scheme_str().zip(uri.authority()).with_context(invalid)?;
        let is_bare = uri.path() == "/" && !url.contains(['?', '#', '@']);
        ensure!(is_bare && ["http", "https"].contains(&scheme), invalid());
        Ok(Self::new(scheme == "https", authority.as_str()))
    }
}

/// Returns the configured address of a daemon's port. If the configuration names no host, the daemon is assumed to run on `own_host`.
pub fn configured_address(
    conf: &Configuration,
    (key, bind_key, port): (&str, &str, u16),
    own_host: &str,
) -> anyhow::Result<HostPort> {
    let named = conf.get(key)?.and_then(|text| HostPort::parse(&text, port));
    let port = named.as_ref().map_or(port, |it| it.port);
    let mut hosts = named.map(|it| it.host).into_iter().chain(conf.get(bind_key)?);
    let host = hosts.find(|host| !host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()));
    Ok(HostPort { host: host.unwrap_or_else(|| own_host.to_owned()), port })
}

/// One port of the S3 gateway, either HTTP or HTTPS.
#[derive(Clone)]
pub struct Gateway {
    own: Origin,
    /// The origin at which users reach the gateway, which may be a proxy.
    public: Origin,
    client: HttpClient<Body>,
    visit: Option<Visit>,
}

/// For whom the console sends its requests.
#[derive(Clone)]
pub struct Visit {
    pub address: IpAddr,
    pub is_stranger: bool,
    pub cluster: Arc<Cluster>,
}

impl Gateway {
    pub fn read(conf: &Configuration, has_tls: bool, own_host: &str) -> anyhow::Result<Self> {
        let keys = match has_tls {
            true => ("ozone.s3g.https-address", "ozone.s3g.https-bind-host", 9879),
            false => ("ozone.s3g.http-address", "ozone.s3g.http-bind-host", 9878),
        };
        let own = Origin::new(has_tls, &configured_address(conf, keys, own_host)?.to_string());
        let public = conf.get(PUBLIC_URL)?.map(|url| Origin::parse(&url)).transpose()?;
        let public = public.unwrap_or_else(|| own.clone());
        Ok(Self { own, public, client: http_client(conf, has_tls)?, visit: None })
    }

    pub fn during(&self, visit: Option<Visit>) -> Self {
        Self { visit, ..self.clone() }
    }

    pub fn public_url(&self) -> String {
        format!("{}://{}", self.public.scheme, self.public.authority)
    }

    /// Signs and sends a request, and returns the response whatever its status. Both bodies are streamed.
    pub async fn send(
        &self,
        Credentials { access_key, secret, session_token, .. }: &Credentials,
        method: Method,
        target: &Target,
        headers: HeaderMap,
        body: Body,
    ) -> anyhow::Result<Response> {
        let (Origin { scheme, authority }, (path, query)) = (&self.own, target.encoded());
        let mark = if query.is_empty() { "" } else { "?" };
        let (mut parts, body) = Request::new(body).into_parts();
        parts.uri = format!("{scheme}://{authority}{path}{mark}{query}").parse()?;
        (parts.method, parts.headers) = (method, headers);
        parts.headers.insert(header::HOST, authority.parse()?);
        if let Some(token) = session_token {
            parts.headers.insert("x-amz-security-token", token.parse()?);
        }
        s3_signature::sign(&mut parts, access_key, secret, REGION, Utc::now())
            .context("invalid access key")?;
        self.exchange(Request::from_parts(parts, body)).await
    }

    /// Sends an unsigned request to STS.
    pub async fn post_form(&self, form: String) -> anyhow::Result<Response> {
        let request = Request::post(format!("{}://{}/", self.own.scheme, self.own.authority));
        self.exchange(
            request
                .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
                .body(form.into())?,
        )
        .await
    }

    async fn exchange(&self, mut request: Request<Body>) -> anyhow::Result<Response> {
        if let Some(Visit { address, is_stranger, cluster }) = &self.visit {
            let key = cluster.guards.relay_key().await;
            let signature =
                request.headers().get(header::AUTHORIZATION).map_or(&[][..], |it| it.as_bytes());
            let visitor = relay::header(&key, *address, *is_stranger, signature);
            request.headers_mut().insert(relay::HEADER, visitor.parse()?);
        }
        let (Origin { scheme, authority }, response) =
            (&self.own, self.client.request(request).await);
        let failed = || format!("request to the S3 gateway at {scheme}://{authority} failed");
        Ok(response.with_context(failed)?.map(Body::new))
    }

    /// Returns a presigned URL, with which anybody can get the object for `seconds` after `now`.
    pub fn presign(
        &self,
        Credentials { access_key, secret, session_token, .. }: &Credentials,
        mut target: Target,
        now: DateTime<Utc>,
        seconds: u32,
    ) -> Result<String, Failure> {
        let Origin { scheme, authority } = &self.public;
        let (day, time) = (now.format("%Y%m%d").to_string(), now.format("%Y%m%dT%H%M%SZ"));
        let scope = format!("{day}/{REGION}/s3/aws4_request");
        let parameters = [
            ("X-Amz-Algorithm", ALGORITHM.to_owned()),
            ("X-Amz-Credential", format!("{access_key}/{scope}")),
            ("X-Amz-Date", time.to_string()),
            ("X-Amz-Expires", seconds.to_string()),
            ("X-Amz-SignedHeaders", "host".to_owned()),
        ];
        target.query.extend(parameters.map(|(name, value)| (name.to_owned(), value)));
        target
            .query
            .extend(session_token.clone().map(|token| ("X-Amz-Security-Token".to_owned(), token)));
        let (path, query) = target.encoded();
        let request = format!("GET\n{path}\n{query}\nhost:{authority}\n\nhost\nUNSIGNED-PAYLOAD");
        let text =
            format!("{ALGORITHM}\n{time}\n{scope}\n{}", hex::encode(Sha256::digest(request)));
        let signature = hex::encode(SigningKey::derive(secret, &day, REGION, "s3").sign(&text));
        let path = for_browsers(&path)?;
        Ok(format!("{scheme}://{authority}{path}?{query}&X-Amz-Signature={signature}"))
    }
}

/// Encodes the slashes of a key that has the segments `.` or `..`, because a browser resolves those even if their dots are encoded. The
/// gateway undoes the encoding before it verifies the signature.
fn for_browsers(path: &str) -> Result<String, Failure> {
    let is_dots = |segment: &str| matches!(segment, "." | "..");
    match path.strip_prefix('/').and_then(|path| path.split_once('/')) {
        Some((_, key)) if is_dots(key) => {
            Err(Failure::bad_request(format!("a browser cannot open a link to the key {key}")))
        }
        Some((bucket, key)) if key.split('/').any(is_dots) => {
            Ok(format!("/{bucket}/{}", key.replace('/', "%2F")))
        }
        _ => Ok(path.to_owned()),
    }
}

/// The `Content-Disposition` that saves an object under the last part of its name.
pub fn attachment(path: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or_default();
    format!("attachment; filename*=UTF-8''{}", utf8_percent_encode(name, IN_QUERY))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gateway_is_on_the_named_host_else_on_its_bind_host_else_on_this_one() {
        let mut conf = Configuration::default();
        let authority =
            |conf: &Configuration| Gateway::read(conf, false, "Own").unwrap().own.authority;
        assert_eq!(authority(&conf), "own:9878");
        conf.set("ozone.s3g.http-address", "0.0.0.0:1");
        conf.set("ozone.s3g.http-bind-host", "10.0.0.1");
        assert_eq!(authority(&conf), "10.0.0.1:1");
        conf.set("ozone.s3g.http-address", "s3.example.com:80");
        assert_eq!(authority(&conf), "s3.example.com");
    }

    #[test]
    fn the_public_url_is_an_origin_as_browsers_send_it() {
        let read = |url: &str| {
            let mut conf = Configuration::default();
            conf.set(PUBLIC_URL, url);
            Gateway::read(&conf, false, "own").map(|gateway| gateway.public_url()).ok()
        };
        assert_eq!(read("https://S3.example.com:443/").unwrap(), "https://s3.example.com");
        assert_eq!(read("http://[::1]:8080").unwrap(), "http://[::1]:8080");
        for url in ["s3.example.com", "ftp://a", "https://a/s3", "https://u@a", "https://a?b"] {
            assert_eq!(read(url), None, "{url}");
        }
    }

    #[test]
    fn a_name_cannot_leave_its_header() {
        assert_eq!(attachment("b/d/a\";\r\né"), "attachment; filename*=UTF-8''a%22%3B%0D%0A%C3%A9");
    }
}
