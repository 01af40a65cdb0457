//! An HTTP client for the endpoints of other daemons.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use compile_once::compile_once;
use hadoop_auth::Login;
use hadoop_auth::http::Audience;
use http::{HeaderValue, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use ozone_config::Configuration;
use ozone_transport::Addressee;
use ozone_transport::rustls::ClientConfig;

use crate::https::Policy;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends requests with bodies of this type.
pub type HttpClient<B> = Client<HttpsConnector<HttpConnector>, B>;

/// A client that, if `is_secure`, trusts what `ssl-client.xml` or the machine does.
///
/// # Errors
/// The files of HTTPS cannot be read.
pub fn http_client<B>(conf: &Configuration, is_secure: bool) -> anyhow::Result<HttpClient<B>>
where
    B: hyper::body::Body<Data: Send> + Send,
{
    let tls = match is_secure {
        true => hadoop_keystore::https_client(conf)?,
        false => hadoop_keystore::tls_without_trust()?,
    };
    Ok(http_client_with(tls))
}

/// A client that uses these TLS settings for `https` URLs.
pub fn http_client_with<B>(tls: ClientConfig) -> HttpClient<B>
where
    B: hyper::body::Body<Data: Send> + Send,
{
    let mut connector = HttpConnector::new();
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    connector.set_nodelay(true);
    connector.enforce_http(false);
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(tls)
        .https_or_http()
        .enable_http1()
        .wrap_connector(connector);
    Client::builder(TokioExecutor::new()).build(connector)
}

/// A client for daemons' HTTP endpoints. It uses HTTP or HTTPS as configured, and authenticates if
/// it has a login.
#[derive(Clone)]
pub struct PageClient {
    client: HttpClient<Full<Bytes>>,
    is_secure: bool,
    login: Option<Arc<Login>>,
    audience: Audience,
    cluster: Option<Addressee>,
}

/// The error for an HTTP response with a status other than 200.
#[derive(Debug, thiserror::Error)]
#[error("request to {address} failed with HTTP status {status}")]
pub(crate) struct NotShown {
    address: String,
    pub status: StatusCode,
}

impl std::fmt::Debug for PageClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PageClient({})", self.scheme())
    }
}

impl PageClient {
    /// Creates a client that follows `ozone.http.policy` and authenticates with `login`.
    ///
    /// # Errors
    /// The TLS configuration cannot be read.
    pub fn read(conf: &Configuration, login: Option<Arc<Login>>) -> anyhow::Result<Self> {
        Self::new(conf, Policy::read(conf)? == Policy::Https, login)
    }

    /// Creates a client that uses HTTPS if `is_secure`.
    ///
    /// # Errors
    /// See [`Self::read`].
    pub fn new(
        conf: &Configuration,
        is_secure: bool,
        login: Option<Arc<Login>>,
    ) -> anyhow::Result<Self> {
        let client = http_client(conf, is_secure)?;
        Ok(Self { client, is_secure, login, audience: Audience::Trusted, cluster: None })
    }

    /// Adds the cluster id to every request, so that other clusters reject it: see
    /// [`crate::cluster::only_for`].
    #[must_use]
    pub fn of_cluster(self, cluster_id: &str) -> Self {
        Self { cluster: Some(Addressee::cluster(cluster_id)), ..self }
    }

    /// Returns a clone for datanodes, which must not get the credentials that other daemons get.
    #[must_use]
    pub fn for_datanodes(&self) -> Self {
        Self { audience: Audience::Datanode, ..self.clone() }
    }

    /// Returns a clone for daemons of which any may be a datanode.
    #[must_use]
    pub fn for_any_daemon(&self) -> Self {
        Self { audience: Audience::Unknown, ..self.clone() }
    }

    /// Returns a clone that does not authenticate.
    #[must_use]
    pub fn anonymous(&self) -> Self {
        Self { login: None, ..self.clone() }
    }

    /// Returns whether the client uses HTTPS.
    pub fn is_secure(&self) -> bool {
        self.is_secure
    }

    /// `http` or `https`.
    pub fn scheme(&self) -> &'static str {
        if self.is_secure { "https" } else { "http" }
    }

    /// Sends a request for `path` to `address` (`host:port`).
    ///
    /// # Errors
    /// The daemon is unreachable, or the login has expired.
    #[compile_once]
    pub async fn send(
        &self,
        address: &str,
        path: &str,
        mut request: Request<Full<Bytes>>,
    ) -> anyhow::Result<Response<Incoming>> {
        let uri: Uri = format!("{}://{address}{path}", self.scheme()).parse()?;
        let host = uri.host().context("the address has no host")?.to_owned();
        if let Some(login) = self.login.clone() {
            let (audience, page) = (self.audience, path.to_owned());
            let prove = move || login.authorization_for(&host, audience, &page);
            let proof = tokio::task::spawn_blocking(prove).await??;
            let proof = HeaderValue::try_from(proof)?;
            request.headers_mut().insert(header::AUTHORIZATION, proof);
        }
        if let Some(cluster) = &self.cluster {
            cluster.add_to(request.headers_mut());
        }
        *request.uri_mut() = uri;
        Ok(self.client.request(request).await?)
    }

    /// Fetches a response body of at most `bytes_max` bytes.
    ///
    /// # Errors
    /// [`Self::send`] fails, the status is not 200, or the body is too long.
    pub async fn get(&self, address: &str, path: &str, bytes_max: usize) -> anyhow::Result<Bytes> {
        let answer = self.send(address, path, Request::default()).await?;
        let status = answer.status();
        ensure!(status == StatusCode::OK, NotShown { address: address.to_owned(), status });
        let body = Limited::new(answer.into_body(), bytes_max).collect().await;
        Ok(body.map_err(|error| anyhow!(error))?.to_bytes())
    }
}
