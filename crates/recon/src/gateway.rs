//! Signed requests to the S3 gateway, and presigned URLs.

use std::net::IpAddr;

use anyhow::Context;
use chrono::{DateTime, Utc};
use hdds_client::addresses::HostPort;
use ozone_config::Configuration;
use ozone_http::axum::body::Body;
use ozone_http::axum::http::{HeaderMap, Method, Request, header};
use ozone_http::axum::response::Response;
use ozone_http::{HttpClient, http_client};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3_signature::SigningKey;
use serde::Deserialize;
use sha2::{Digest, Sha256};

/// The gateway accepts any.
const REGION: &str = "us-east-1";
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Credentials {
    pub access_key: String,
    pub secret: String,
}

/// What a request is about, without percent-encoding.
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

/// One port of the gateway.
pub struct Gateway {
    scheme: &'static str,
    authority: String,
    client: HttpClient<Body>,
}

impl Gateway {
    /// If the configuration names no host, the gateway is taken to run on `own_host`.
    pub fn read(conf: &Configuration, has_tls: bool, own_host: &str) -> anyhow::Result<Self> {
        let (scheme, key, bind_key, port) = match has_tls {
            true => ("https", "ozone.s3g.https-address", "ozone.s3g.https-bind-host", 9879),
            false => ("http", "ozone.s3g.http-address", "ozone.s3g.http-bind-host", 9878),
        };
        let named = conf.get(key)?.and_then(|text| HostPort::parse(&text, port));
        let port = named.as_ref().map_or(port, |it| it.port);
        let mut hosts = named.map(|it| it.host).into_iter().chain(conf.get(bind_key)?);
        let host = hosts.find(|host| !host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()));
        let authority = HostPort { host: host.unwrap_or_else(|| own_host.to_owned()), port };
        // Browsers send the host in lower case and without the usual port, and a signature covers it.
        let authority = authority.to_string().to_ascii_lowercase();
        let usual = if has_tls { ":443" } else { ":80" };
        let authority = authority.strip_suffix(usual).unwrap_or(&authority).to_owned();
        Ok(Self { scheme, authority, client: http_client(conf, has_tls)? })
    }

    /// The response, whatever its status. Both bodies are streamed.
    pub async fn send(
        &self,
        Credentials { access_key, secret }: &Credentials,
        method: Method,
        target: &Target,
        headers: HeaderMap,
        body: Body,
    ) -> anyhow::Result<Response> {
        let (Self { scheme, authority, .. }, (path, query)) = (self, target.encoded());
        let mark = if query.is_empty() { "" } else { "?" };
        let (mut parts, body) = Request::new(body).into_parts();
        parts.uri = format!("{scheme}://{authority}{path}{mark}{query}").parse()?;
        (parts.method, parts.headers) = (method, headers);
        parts.headers.insert(header::HOST, authority.parse()?);
        s3_signature::sign(&mut parts, access_key, secret, REGION, Utc::now())
            .context("invalid access key")?;
        let response = self.client.request(Request::from_parts(parts, body)).await;
        let failed = || format!("request to the S3 gateway at {scheme}://{authority} failed");
        Ok(response.with_context(failed)?.map(Body::new))
    }

    /// A URL with which anybody can get the object, for `seconds` after `now`.
    pub fn presign(
        &self,
        Credentials { access_key, secret }: &Credentials,
        mut target: Target,
        now: DateTime<Utc>,
        seconds: u32,
    ) -> String {
        let Self { scheme, authority, .. } = self;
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
        let (path, query) = target.encoded();
        let request = format!("GET\n{path}\n{query}\nhost:{authority}\n\nhost\nUNSIGNED-PAYLOAD");
        let text =
            format!("{ALGORITHM}\n{time}\n{scope}\n{}", hex::encode(Sha256::digest(request)));
        let signature = hex::encode(SigningKey::derive(secret, &day, REGION, "s3").sign(&text));
        format!("{scheme}://{authority}{path}?{query}&X-Amz-Signature={signature}")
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
        let authority = |conf: &Configuration| Gateway::read(conf, false, "Own").unwrap().authority;
        assert_eq!(authority(&conf), "own:9878");
        conf.set("ozone.s3g.http-address", "0.0.0.0:1");
        conf.set("ozone.s3g.http-bind-host", "10.0.0.1");
        assert_eq!(authority(&conf), "10.0.0.1:1");
        conf.set("ozone.s3g.http-address", "s3.example.com:80");
        assert_eq!(authority(&conf), "s3.example.com");
    }

    #[test]
    fn a_name_cannot_leave_its_header() {
        assert_eq!(attachment("b/d/a\";\r\né"), "attachment; filename*=UTF-8''a%22%3B%0D%0A%C3%A9");
    }
}
