//! HTTP requests to an OpenID Connect provider: for its discovery document, its keys and UserInfo.

use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use bytes::Bytes;
use compile_once::compile_once;
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use ozone_http::{HttpClient, http_client_with};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::TokenError;
use crate::keys::KeySet;
use crate::proxy::Proxy;

const TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// A provider's discovery document. Those of Kubernetes and CI systems have only the keys.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct Discovery {
    issuer: String,
    jwks_uri: String,
    /// Where a browser logs in.
    pub authorization_endpoint: Option<String>,
    /// Where a client gets tokens.
    pub token_endpoint: Option<String>,
    /// How a client may present its secret at the token endpoint.
    #[serde(default)]
    pub token_endpoint_auth_methods_supported: Vec<String>,
    /// Where an access token yields the claims of its subject.
    pub userinfo_endpoint: Option<String>,
    /// Where a browser logs out.
    pub end_session_endpoint: Option<String>,
    /// Where a client revokes a refresh token.
    pub revocation_endpoint: Option<String>,
    /// The scopes that a client can request. The provider need not list all.
    #[serde(default)]
    pub scopes_supported: Vec<String>,
}

/// The address of a provider, and how to trust it.
#[derive(Clone)]
pub struct Endpoint {
    issuer: String,
    client: HttpClient<Full<Bytes>>,
    proxy: Option<Proxy>,
}

impl Endpoint {
    /// Prepares the HTTP client. `certificates`, in PEM, replace the trust store of the machine. Requests follow `HTTPS_PROXY` and `NO_PROXY`.
    ///
    /// # Errors
    /// The certificates are malformed.
    pub fn new(issuer: &str, certificates: Option<&str>) -> anyhow::Result<Self> {
        let tls = certificates.map_or_else(
            || hadoop_keystore::tls_client(None, None),
            hadoop_keystore::tls_trusting,
        )?;
        let proxy = Proxy::of_environment(&tls);
        Ok(Self { issuer: issuer.to_owned(), client: http_client_with(tls), proxy })
    }

    /// The URL that the provider's tokens have as `iss`.
    pub fn issuer(&self) -> &str {
        &self.issuer
    }

    /// Sends a request to a URL of the discovery document, and returns the response whatever its status.
    ///
    /// # Errors
    /// The provider does not respond, or the URL is less secure than the issuer's.
    #[compile_once]
    pub async fn send(&self, mut request: Request<Full<Bytes>>) -> anyhow::Result<Response<Bytes>> {
        let url = request.uri().clone();
        ensure!(
            url.scheme_str() == Some("https") || self.issuer.starts_with("http://"),
            "{url} does not use HTTPS"
        );
        request
            .headers_mut()
            .insert(header::ACCEPT, header::HeaderValue::from_static("application/json"));
        // Some providers reject a request without a `User-Agent`.
        request
            .headers_mut()
            .insert(header::USER_AGENT, header::HeaderValue::from_static("Ozonide"));
        let tunnel = self.proxy.as_ref().map_or(Ok(None), |proxy| proxy.client_for(&url))?;
        let route = if tunnel.is_some() { " through HTTPS_PROXY" } else { "" };
        let sent = match tunnel {
            Some(tunnel) => tunnel.request(request),
            None => self.client.request(request),
        };
        let exchange = async {
            let (head, body) = sent.await?.into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX)
                .collect()
                .await
                .map_err(|error| anyhow!(error))?;
            anyhow::Ok(Response::from_parts(head, body.to_bytes()))
        };
        let response = tokio::time::timeout(TIMEOUT, exchange)
            .await
            .with_context(|| format!("request to {url}{route} timed out"))?;
        response.with_context(|| format!("request to {url}{route} failed"))
    }

    async fn get(&self, url: &str) -> anyhow::Result<Bytes> {
        let response = self.send(Request::get(url).body(Full::default())?).await?;
        ensure!(
            response.status().is_success(),
            "request to {url} failed with HTTP status {}",
            response.status()
        );
        Ok(response.into_body())
    }

    /// Fetches the discovery document.
    ///
    /// # Errors
    /// The provider does not respond, or its document names another issuer.
    #[compile_once]
    pub async fn discover(&self) -> anyhow::Result<Discovery> {
        let url = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let found: Discovery = serde_json::from_slice(&self.get(&url).await?)
            .with_context(|| format!("failed to parse {url}"))?;
        ensure!(
            found.issuer == self.issuer,
            "the provider's issuer is {}, not {}",
            found.issuer,
            self.issuer
        );
        Ok(found)
    }

    /// Fetches the claims of an access token's subject. Returns `None` if the provider has no UserInfo endpoint.
    pub(crate) async fn user_info(
        &self,
        access_token: &str,
    ) -> Result<Option<Map<String, Value>>, TokenError> {
        let failed = |error: anyhow::Error| TokenError::Unreachable(format!("{error:#}"));
        let Some(url) = self.discover().await.map_err(failed)?.userinfo_endpoint else {
            return Ok(None);
        };
        let bearer = header::HeaderValue::try_from(format!("Bearer {access_token}"))
            .map_err(|_| TokenError::Invalid("the access token is malformed".to_owned()))?;
        let request =
            Request::get(&url).header(header::AUTHORIZATION, bearer).body(Full::default());
        let request = request.context("the UserInfo endpoint is no URL").map_err(failed)?;
        let response = self.send(request).await.map_err(failed)?;
        match response.status() {
            StatusCode::OK => serde_json::from_slice(response.body())
                .map(Some)
                .with_context(|| format!("{url} must return a JSON object, not a signed JWT"))
                .map_err(failed),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                Err(TokenError::Invalid(format!("{url} rejected the access token")))
            }
            status => Err(failed(anyhow!("request to {url} failed with HTTP status {status}"))),
        }
    }

    pub(crate) async fn keys(&self) -> anyhow::Result<KeySet> {
        KeySet::parse(&self.get(&self.discover().await?.jwks_uri).await?)
    }
}
