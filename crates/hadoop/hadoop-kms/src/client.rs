//! The KMS HTTP client, with round-robin load balancing and failover (`KMSClientProvider`,
//! `LoadBalancingKMSClientProvider`).

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use ozone_config::Configuration;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::spnego::{Credential, Spnego};
use crate::wire::{DecryptRequest, Decrypted, ErrorBody, WireEncryptedKey};
use crate::{DataKey, EncryptedKey, KeyMetadata, KmsAddress, KmsError, KmsSettings};

/// Maximum size of a KMS response in bytes, enough for thousands of data keys.
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// Maximum number of idle connections kept open to one KMS server.
const IDLE_CONNECTIONS_MAX: usize = 8;
/// How long an idle connection is kept open.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Characters that are percent-encoded in a URL path segment or query value.
const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'@');

/// A client of one KMS key provider, acting as one user. Clones share connections.
///
/// Each request names the user (`user.name`), unless the server requires Kerberos. In that case the
/// process's Kerberos login identifies the user.
#[derive(Clone)]
pub struct KmsClient {
    inner: Arc<Inner>,
    user: Arc<str>,
    /// With Kerberos, the login acts as a proxy for `user` (`doAs`) if that is another user.
    is_proxy: bool,
}

struct Inner {
    http: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    address: KmsAddress,
    spnego: Option<Spnego>,
    settings: KmsSettings,
    /// Round-robin counter that selects the first server to try for the next request.
    next: AtomicUsize,
}

impl fmt::Debug for KmsClient {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "KmsClient({} as {})", self.inner.address, self.user)
    }
}

/// A KMS request that can be sent to any of the provider's servers.
struct KmsRequest {
    method: Method,
    /// The request path, relative to the server's `/v1/` URL.
    path: String,
    /// The query string without `?`. It ends with `&` unless it is empty.
    query: String,
    body: Bytes,
}

impl KmsClient {
    /// A client that acts as `user`. The Kerberos login and the trust store (`ssl-client.xml`) are those of `conf`. Connects on
    /// first use.
    ///
    /// # Errors
    /// The trust store cannot be read, or a Kerberos setting is malformed.
    pub fn new(
        conf: &Configuration,
        address: KmsAddress,
        user: &str,
        settings: KmsSettings,
    ) -> Result<Self, KmsError> {
        let unusable = |reason| KmsError::Unreachable { server: address.to_string(), reason };
        let tls = match address.is_https() {
            true => hadoop_keystore::https_client(conf),
            false => hadoop_keystore::tls_without_trust(),
        };
        let tls = tls.map_err(|error| unusable(format!("{error:#}")))?;
        let spnego = Spnego::read(conf).map_err(|error| unusable(error.to_string()))?;
        let mut connector = HttpConnector::new();
        connector.set_connect_timeout(Some(settings.timeout));
        connector.set_nodelay(true);
        connector.enforce_http(false);
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .wrap_connector(connector);
        let http = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .build(connector);
        let next = AtomicUsize::new(first_turn(&address));
        let inner = Arc::new(Inner { http, address, spnego, settings, next });
        Ok(Self { inner, user: user.into(), is_proxy: false })
    }

    /// Returns a client that shares these connections but acts as `user`. With Kerberos, the KMS
    /// must allow the login to be a proxy user.
    #[must_use]
    pub fn acting_for(&self, user: &str) -> Self {
        Self { inner: self.inner.clone(), user: user.into(), is_proxy: true }
    }

    /// Returns the settings that this client was created with.
    pub fn settings(&self) -> &KmsSettings {
        &self.inner.settings
    }

    /// Returns the cipher and length of the key `key_name`, or `None` if the KMS has no such key.
    ///
    /// # Errors
    /// See [`KmsError`].
    pub async fn metadata(&self, key_name: &str) -> Result<Option<KeyMetadata>, KmsError> {
        let call = KmsRequest::get(format!("key/{}/_metadata", escape(key_name)), String::new());
        self.call(&call, |value: Value| {
            if value.as_object().is_some_and(serde_json::Map::is_empty) {
                return Ok(None);
            }
            serde_json::from_value(value).map(Some).map_err(|error| error.to_string())
        })
        .await
    }

    /// Asks the KMS to generate `count` data keys (at least one), encrypted with the latest version
    /// of `key_name`.
    ///
    /// # Errors
    /// See [`KmsError`].
    pub async fn generate(
        &self,
        key_name: &str,
        count: usize,
    ) -> Result<Vec<EncryptedKey>, KmsError> {
        let query = format!("eek_op=generate&num_keys={count}&");
        let call = KmsRequest::get(format!("key/{}/_eek", escape(key_name)), query);
        self.call(&call, |found: Vec<WireEncryptedKey>| {
            if found.is_empty() {
                return Err(format!("requested {count} data keys, received none"));
            }
            let keys = found.into_iter().take(count).map(|key| key.into_key(key_name));
            keys.collect::<Result<Vec<_>, _>>().map_err(str::to_owned)
        })
        .await
    }

    /// Asks the KMS to decrypt a data key.
    ///
    /// # Errors
    /// The user may not use the bucket encryption key, or see [`KmsError`].
    pub async fn decrypt(&self, key: &EncryptedKey) -> Result<DataKey, KmsError> {
        let body = serde_json::to_vec(&DecryptRequest::of(key)).unwrap_or_default();
        let call = KmsRequest {
            method: Method::POST,
            path: format!("keyversion/{}/_eek", escape(&key.version_name)),
            query: "eek_op=decrypt&".to_owned(),
            body: body.into(),
        };
        self.call(&call, |found: Decrypted| found.into_key().map_err(str::to_owned)).await
    }

    /// Sends a request to each server in turn until one succeeds or denies access. Unreachable
    /// servers are retried with exponential backoff while retries remain.
    async fn call<A: DeserializeOwned, T>(
        &self,
        call: &KmsRequest,
        read: impl Fn(A) -> Result<T, String>,
    ) -> Result<T, KmsError> {
        let inner = &*self.inner;
        let servers = inner.address.servers();
        let count = servers.len();
        let retries_max = inner.settings.retries_max.map_or(count, |max| max as usize);
        let first = inner.next.fetch_add(1, Ordering::Relaxed) % count;
        let mut wait = inner.settings.wait_first;
        let mut failures = 0;
        loop {
            let server = &servers[(first + failures) % count];
            let error = match self.call_one(server, call).await {
                Ok(body) => {
                    let malformed = |reason| KmsError::Malformed { server: server.clone(), reason };
                    let answer: A = serde_json::from_slice(&body)
                        .map_err(|error| malformed(without_content(&error)))?;
                    return read(answer).map_err(malformed);
                }
                Err(error) => error,
            };
            tracing::debug!(%error, failures, "KMS request failed");
            failures += 1;
            let again = match &error {
                KmsError::Unreachable { .. } => failures < count || failures <= retries_max,
                KmsError::Refused { .. } | KmsError::Malformed { .. } => failures < count,
                KmsError::Denied { .. } => false,
            };
            if !again {
                return Err(error);
            }
            if failures % count == 0 {
                sleep(wait).await;
                wait = (wait * 2).min(inner.settings.wait_max);
            }
        }
    }

    /// Sends a request to one server. The future is boxed so that it is compiled once here, not in
    /// every crate that awaits it.
    fn call_one<'a>(
        &'a self,
        server: &'a str,
        call: &'a KmsRequest,
    ) -> BoxFuture<'a, Result<Bytes, KmsError>> {
        Box::pin(self.call_within_limit(server, call))
    }

    async fn call_within_limit(&self, server: &str, call: &KmsRequest) -> Result<Bytes, KmsError> {
        let unreachable =
            |reason: String| KmsError::Unreachable { server: server.to_owned(), reason };
        let limit = self.inner.settings.timeout;
        let exchange = timeout(limit, self.authenticated(server, call)).await;
        let response = exchange
            .map_err(|_| unreachable(format!("timed out after {limit:?}")))?
            .map_err(unreachable)?;
        match response.status() {
            StatusCode::OK => Ok(response.into_body()),
            status => Err(server_error(server, status, response.body())),
        }
    }

    /// Sends a call, and again with a Kerberos ticket if the server requires one.
    async fn authenticated(
        &self,
        server: &str,
        call: &KmsRequest,
    ) -> Result<Response<Bytes>, String> {
        let Some(spnego) = &self.inner.spnego else {
            return self.exchange(server, call, None).await;
        };
        let response = self.exchange(server, call, spnego.cookie(server).as_ref()).await?;
        if response.status() != StatusCode::UNAUTHORIZED {
            return Ok(response);
        }
        let ticket = spnego.ticket(server).await?;
        let response = self.exchange(server, call, Some(&ticket)).await?;
        spnego.keep_cookie(server, ticket, response.headers());
        Ok(response)
    }

    async fn exchange(
        &self,
        server: &str,
        call: &KmsRequest,
        credential: Option<&Credential>,
    ) -> Result<Response<Bytes>, String> {
        let user = match credential {
            None => format!("user.name={}", escape(&self.user)),
            Some(own) if self.is_proxy && own.user != *self.user => {
                format!("doAs={}", escape(&self.user))
            }
            Some(_) => String::new(),
        };
        let uri = format!("{server}/v1/{}?{}{user}", call.path, call.query);
        let mut request = Request::builder()
            .method(call.method.clone())
            .uri(uri.trim_end_matches(['?', '&']))
            .header(header::CONTENT_TYPE, "application/json");
        if let Some(credential) = credential {
            request = request.header(&credential.name, &credential.value);
        }
        let request =
            request.body(Full::new(call.body.clone())).map_err(|error| error.to_string())?;
        let response = self.inner.http.request(request).await.map_err(|error| chain(&error))?;
        let (head, body) = response.into_parts();
        let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await;
        Ok(Response::from_parts(head, body.map_err(|error| error.to_string())?.to_bytes()))
    }
}

impl KmsRequest {
    fn get(path: String, query: String) -> Self {
        Self { method: Method::GET, path, query, body: Bytes::new() }
    }
}

fn escape(name: &str) -> impl fmt::Display + '_ {
    utf8_percent_encode(name, ESCAPED)
}

/// Picks the initial server from the clock, so that clients starting together do not all use the
/// same server.
fn first_turn(address: &KmsAddress) -> usize {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let nanos = now.map_or(0, |now| now.subsec_nanos());
    nanos as usize % address.servers().len()
}

fn server_error(server: &str, status: StatusCode, body: &[u8]) -> KmsError {
    let exception =
        serde_json::from_slice::<ErrorBody>(body).ok().map(|error_body| error_body.exception);
    let kind = exception.as_ref().and_then(|exception| exception.exception.as_deref());
    // The message of an access denial names the user, the operation and the key.
    let denied = matches!(kind, Some("AuthorizationException" | "AccessControlException"));
    let message = match exception.and_then(|exception| exception.message) {
        Some(message) => message,
        None if status == StatusCode::UNAUTHORIZED => {
            "it requires Kerberos authentication; check hadoop.security.authentication".to_owned()
        }
        None => status.canonical_reason().unwrap_or("no reason is given").to_owned(),
    };
    if denied {
        return KmsError::Denied { message };
    }
    KmsError::Refused { server: server.to_owned(), status: status.as_u16(), message }
}

/// Formats an error with its chain of causes, because the outermost error alone has little detail.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}

/// Describes a JSON error by category and position only, because the response may contain key
/// material.
fn without_content(error: &serde_json::Error) -> String {
    format!("{:?} error at line {}, column {}", error.classify(), error.line(), error.column())
}
