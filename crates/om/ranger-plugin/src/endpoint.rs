//! Calls a service that runs on several servers, such as Ranger Admin or Solr.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use hadoop_auth::Login;
use hadoop_keystore::Store;
use http::{Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full};
use ozone_config::Configuration;
use ozone_daemon::tasks;
use ozone_http::HttpClient;
use tokio::time::timeout;

use crate::settings::Files;

const RESPONSE_BYTES_MAX: usize = 512 << 20;
/// The time limit for a whole response, as a multiple of the read timeout.
const READ_TIMEOUTS_MAX: u32 = 10;
const TLS_PREFIX: &str = "xasecure.policymgr.clientssl.";

/// How the OM authenticates to a service.
pub(crate) enum Credentials {
    None,
    /// The value of the `Authorization` header.
    Basic(String),
    Kerberos(Arc<Login>),
}

impl Credentials {
    /// Chooses the password if there is one, and otherwise the daemon's Kerberos login. The cluster's own keys are never sent to another service.
    pub fn choose(
        site: &Configuration,
        user: Option<String>,
        password: Option<String>,
    ) -> anyhow::Result<Self> {
        let is_given = |text: &String| !text.eq_ignore_ascii_case("none");
        if let Some((user, password)) = user.filter(is_given).zip(password.filter(is_given)) {
            return Ok(Self::Basic(format!(
                "Basic {}",
                STANDARD.encode(format!("{user}:{password}"))
            )));
        }
        Ok(if has_kerberos(site)? { Self::Kerberos(Login::shared(site)?) } else { Self::None })
    }

    async fn header(&self, uri: &Uri) -> anyhow::Result<Option<String>> {
        Ok(match self {
            Self::None => None,
            Self::Basic(header) => Some(header.clone()),
            Self::Kerberos(login) => {
                let (login, host) = (login.clone(), uri.host().unwrap_or_default().to_owned());
                Some(tasks::spawn_blocking(move || login.authorization(&host)).await??)
            }
        })
    }
}

pub(crate) fn has_kerberos(site: &Configuration) -> anyhow::Result<bool> {
    Ok(hadoop_auth::is_proven(site)? && hadoop_auth::keys::Keys::of_conf(site)?.is_none())
}

pub(crate) struct Response {
    pub status: StatusCode,
    pub body: Bytes,
}

impl Response {
    /// The error for a status that was not expected, with the start of the server's explanation.
    pub fn unexpected(&self) -> anyhow::Error {
        let text = String::from_utf8_lossy(&self.body[..self.body.len().min(200)]);
        let words: Vec<&str> = text
            .split(|it: char| it.is_whitespace() || it.is_control())
            .filter(|it| !it.is_empty())
            .collect();
        match words.first() {
            Some(first) if !first.starts_with('<') => {
                anyhow!("HTTP status {}: {}", self.status, words.join(" "))
            }
            _ => anyhow!("HTTP status {}", self.status),
        }
    }
}

pub(crate) struct Endpoint {
    client: HttpClient<Full<Bytes>>,
    /// The URLs of the servers, beginning with the one that succeeded last.
    urls: Vec<String>,
    credentials: Credentials,
    read_timeout: Duration,
}

impl Endpoint {
    pub fn new(
        site: &Configuration,
        files: &Files,
        urls: Vec<String>,
        credentials: Credentials,
        read_timeout: Duration,
    ) -> anyhow::Result<Self> {
        Ok(Self { client: client(site, files, &urls)?, urls, credentials, read_timeout })
    }

    /// Sends a GET, or a POST of `json`, to one server after the other until `accept` takes a response.
    pub async fn call<T, F: Future<Output = anyhow::Result<T>>>(
        &mut self,
        path: &str,
        json: Option<Bytes>,
        accept: impl Fn(Response) -> F,
    ) -> anyhow::Result<T> {
        let mut errors = Vec::new();
        for _ in 0..self.urls.len() {
            let exchange = self.exchange(format!("{}{path}", self.urls[0]), json.clone());
            let accepted = match timeout(self.read_timeout * READ_TIMEOUTS_MAX, exchange).await {
                Ok(Ok(response)) => accept(response).await,
                Ok(Err(error)) => Err(error),
                Err(_) => Err(anyhow!("timed out")),
            };
            match accepted {
                Ok(value) => return Ok(value),
                Err(error) => errors.push(format!("{}: {error:#}", self.urls[0])),
            }
            self.urls.rotate_left(1);
        }
        Err(anyhow!(errors.join("; ")))
    }

    async fn exchange(&self, url: String, json: Option<Bytes>) -> anyhow::Result<Response> {
        let uri: Uri = url.parse()?;
        let mut request = Request::builder().header(header::ACCEPT, "application/json");
        if let Some(authorization) = self.credentials.header(&uri).await? {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        if json.is_some() {
            request = request.method(Method::POST).header(header::CONTENT_TYPE, "application/json");
        }
        let request = request.uri(uri).body(Full::new(json.unwrap_or_default()))?;
        let response = timeout(self.read_timeout, self.client.request(request)).await;
        let (head, mut incoming) = response.ok().context("timed out")??.into_parts();
        let mut body = BytesMut::new();
        while let Some(frame) =
            timeout(self.read_timeout, incoming.frame()).await.ok().context("timed out")?
        {
            body.extend_from_slice(
                frame.context("the response is truncated")?.data_ref().map_or(&[], |data| data),
            );
            ensure!(
                body.len() <= RESPONSE_BYTES_MAX,
                "the response exceeds {RESPONSE_BYTES_MAX} bytes"
            );
        }
        Ok(Response { status: head.status, body: body.freeze() })
    }
}

/// Builds the HTTP client, and opens the stores for TLS if one of the URLs needs them.
pub(crate) fn client(
    site: &Configuration,
    files: &Files,
    urls: &[String],
) -> anyhow::Result<HttpClient<Full<Bytes>>> {
    let tls = if urls.iter().any(|url| url.starts_with("https:")) {
        let trusted = store(site, files, "truststore", "sslTrustStore")?;
        let own = store(site, files, "keystore", "sslKeyStore")?;
        hadoop_keystore::tls_client(trusted.as_ref(), own.as_ref())?
    } else {
        hadoop_keystore::tls_without_trust()?
    };
    Ok(ozone_http::http_client_with(tls))
}

/// A key store or trust store, whose password is in a credential provider under `alias`. Ranger's templates name files that need not exist.
fn store(
    site: &Configuration,
    files: &Files,
    kind: &str,
    alias: &str,
) -> anyhow::Result<Option<Store>> {
    let Some(name) = files.0.get(&format!("{TLS_PREFIX}{kind}"))? else { return Ok(None) };
    let path =
        site.directory().map_or_else(|| name.as_str().into(), |directory| directory.join(&name));
    let mut provider = Configuration::default();
    if let Some(url) = files.0.get(&format!("{TLS_PREFIX}{kind}.credential.file"))? {
        let url = if url.starts_with('/') { format!("jceks://file{url}") } else { url };
        provider.set("hadoop.security.credential.provider.path", url);
    }
    // Java's key stores keep their aliases in lower case.
    let password = hadoop_keystore::password(site, &provider, &alias.to_ascii_lowercase())?;
    // Java's plugin does not read this key, so it may be a template's placeholder.
    let written = files.0.get(&format!("{TLS_PREFIX}{kind}.password"))?;
    match password.or(written.filter(|it| kind == "truststore" && it != "none" || path.exists())) {
        Some(password) => Ok(Some(Store::new(path, password))),
        None => {
            tracing::warn!(
                "{TLS_PREFIX}{kind} is not used: no credential provider has its password {alias}"
            );
            Ok(None)
        }
    }
}
