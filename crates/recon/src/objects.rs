//! The server side of the data pages, below `/console/s3`.
//!
//! The console has no rights of its own here. It signs each request with the visitor's access key and relays it to the S3 gateway,
//! which authorizes, encrypts and audits it like any other. Names travel in the query, because browsers resolve `..` in paths.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use ozone_config::Configuration;
use ozone_http::axum::Router;
use ozone_http::axum::body::{Body, to_bytes};
use ozone_http::axum::extract::{Path, Request, State};
use ozone_http::axum::http::request::Parts;
use ozone_http::axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use ozone_http::axum::response::Response;
use ozone_http::axum::routing::{get, post, put};
use ozone_http::{HttpSettings, OverTls};
use serde_json::json;

use crate::gateway::{self, Credentials, Gateway, Target};
use crate::reply::{self, Failure, Reply, parameter};
use crate::sessions::{self, Sessions};

const TICKET_LIFETIME: Duration = Duration::from_secs(60);
const LOGIN_TIMEOUT: Duration = Duration::from_secs(15);
const LOGIN_BYTES_MAX: usize = 4 << 10;
const ERROR_BYTES_MAX: usize = 1 << 20;
/// The S3 errors for an access key that does not exist, or has another secret.
const WRONG_KEY: [&str; 2] = ["InvalidAccessKeyId", "SignatureDoesNotMatch"];
/// SigV4's limit.
const SHARE_SECONDS_MAX: u32 = 7 * 24 * 3_600;
const REQUEST_HEADERS: [&str; 4] = ["content-length", "content-type", "range", "x-amz-copy-source"];
const RESPONSE_HEADERS: [&str; 3] = ["content-length", "etag", "last-modified"];

/// How the gateway responds to an access key.
#[derive(PartialEq, Eq)]
pub enum KeyStatus {
    Valid,
    /// It may not list buckets. That suffices for the data pages, but proves no identity.
    Denied,
    Wrong,
}

pub struct Objects {
    plain: Gateway,
    /// Only if the console serves HTTPS.
    secure: Option<Gateway>,
    sessions: Sessions<Arc<Credentials>>,
    /// A download is a navigation, which cannot carry the header of a session.
    tickets: Sessions<(Arc<Credentials>, Target)>,
}

impl Objects {
    pub fn new(conf: &Configuration, http: &HttpSettings, host: &str) -> anyhow::Result<Self> {
        Ok(Self {
            plain: Gateway::read(conf, false, host)?,
            secure: http.secure.as_ref().map(|_| Gateway::read(conf, true, host)).transpose()?,
            sessions: Sessions::new(sessions::LOGIN_LIFETIME),
            tickets: Sessions::new(TICKET_LIFETIME),
        })
    }

    /// TLS exactly if the browser uses it, so that `aws:SecureTransport` stays true to its name.
    fn gateway(&self, request: &Parts) -> &Gateway {
        let has_tls = request.extensions.get::<OverTls>().is_some();
        self.secure.as_ref().filter(|_| has_tls).unwrap_or(&self.plain)
    }

    /// Ends the session of a request whose access key is no longer valid.
    pub fn revoke(&self, request: &Parts) -> Failure {
        self.sessions.close(sessions::token(&request.headers));
        let message = "the session has ended: its access key was removed, or has a new secret";
        Failure(StatusCode::UNAUTHORIZED, message.to_owned())
    }

    /// Tries an access key at the gateway.
    pub async fn verify(&self, request: &Parts, login: &Credentials) -> Result<KeyStatus, Failure> {
        let tried = tokio::time::timeout(LOGIN_TIMEOUT, list_buckets(self.gateway(request), login));
        tried.await.context("request to the S3 gateway timed out")?
    }

    pub fn credentials(&self, request: &Parts) -> Result<Arc<Credentials>, Failure> {
        let found = self.sessions.get(sessions::token(&request.headers));
        found.ok_or_else(|| Failure(StatusCode::UNAUTHORIZED, "the session has ended".to_owned()))
    }
}

pub fn routes(objects: Arc<Objects>) -> Router {
    Router::new()
        // No form of another site can send a PUT.
        .route("/session", put(log_in).delete(log_out))
        .route("/request", get(relay).put(relay).post(relay).delete(relay))
        .route("/share", post(share))
        .route("/download", post(issue_ticket))
        .route("/download/{ticket}", get(download))
        .with_state(objects)
}

/// The parameter `path`, and those of the others that `keep` selects.
fn target(request: &Parts, keep: fn(&str) -> bool) -> Result<Target, Failure> {
    let pairs = form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes());
    let query = pairs.into_owned().filter(|(name, _)| name != "path" && keep(name)).collect();
    Ok(Target { path: parameter(&request.uri, "path")?.unwrap_or_default(), query })
}

async fn log_in(State(objects): State<Arc<Objects>>, request: Request) -> Reply {
    let (request, body) = request.into_parts();
    let body = tokio::time::timeout(LOGIN_TIMEOUT, to_bytes(body, LOGIN_BYTES_MAX));
    let body = body.await.context("login timed out")?.unwrap_or_default();
    let credentials: Credentials = serde_json::from_slice(&body)
        .map_err(|_| Failure::bad_request("the body must have accessKey and secret"))?;
    if objects.verify(&request, &credentials).await? == KeyStatus::Wrong {
        let message = "the access key or the secret is wrong";
        return Err(Failure(StatusCode::FORBIDDEN, message.to_owned()));
    }
    tracing::info!(access_key = ?credentials.access_key, "user logged in to the console");
    Ok(reply::json(&json!({ "token": objects.sessions.open(Arc::new(credentials))? })))
}

fn error_code(body: &[u8]) -> &str {
    let rest = str::from_utf8(body).unwrap_or_default().split_once("<Code>");
    rest.and_then(|(_, rest)| rest.split_once('<')).map_or("", |(code, _)| code)
}

async fn list_buckets(gateway: &Gateway, credentials: &Credentials) -> Result<KeyStatus, Failure> {
    let root = Target::default();
    let response =
        gateway.send(credentials, Method::GET, &root, HeaderMap::new(), Body::empty()).await?;
    let status = response.status();
    if status.is_success() {
        return Ok(KeyStatus::Valid);
    }
    let error = to_bytes(response.into_body(), ERROR_BYTES_MAX).await.unwrap_or_default();
    match error_code(&error) {
        "AccessDenied" => Ok(KeyStatus::Denied),
        code if WRONG_KEY.contains(&code) => Ok(KeyStatus::Wrong),
        code => Err(Failure::unavailable(format!("the S3 gateway returned {status} {code}"))),
    }
}

async fn log_out(State(objects): State<Arc<Objects>>, headers: HeaderMap) -> StatusCode {
    objects.sessions.close(sessions::token(&headers));
    StatusCode::NO_CONTENT
}

async fn relay(State(objects): State<Arc<Objects>>, request: Request) -> Reply {
    let (request, body) = request.into_parts();
    let (credentials, target) = (objects.credentials(&request)?, target(&request, |_| true)?);
    let (method, headers) = (request.method.clone(), only(&request.headers, &REQUEST_HEADERS));
    let response = objects.gateway(&request).send(&credentials, method, &target, headers, body);
    let (head, mut body) = response.await?.into_parts();
    if head.status == StatusCode::FORBIDDEN {
        let error = to_bytes(body, ERROR_BYTES_MAX).await;
        let error = error.context("failed to read the response of the S3 gateway")?;
        if WRONG_KEY.contains(&error_code(&error)) {
            return Err(objects.revoke(&request));
        }
        body = error.into();
    }
    Ok(inert(Response::from_parts(head, body), &target))
}

async fn share(State(objects): State<Arc<Objects>>, request: Parts) -> Reply {
    let (credentials, target) = (objects.credentials(&request)?, target(&request, |_| false)?);
    let seconds = parameter(&request.uri, "seconds")?.unwrap_or(0);
    if !(1..=SHARE_SECONDS_MAX).contains(&seconds) {
        let message = format!("seconds must be from 1 to {SHARE_SECONDS_MAX}, got {seconds}");
        return Err(Failure::bad_request(message));
    }
    let url = objects.gateway(&request).presign(&credentials, target, chrono::Utc::now(), seconds);
    Ok(reply::json(&json!({ "url": url })))
}

async fn issue_ticket(State(objects): State<Arc<Objects>>, request: Parts) -> Reply {
    let object = (objects.credentials(&request)?, target(&request, |name| name == "versionId")?);
    Ok(reply::json(&json!({ "ticket": objects.tickets.open(object)? })))
}

async fn download(
    State(objects): State<Arc<Objects>>,
    Path(ticket): Path<String>,
    request: Parts,
) -> Reply {
    let Some((credentials, target)) = objects.tickets.get(&ticket) else {
        return Err(Failure(StatusCode::FORBIDDEN, "this download has expired".to_owned()));
    };
    objects.tickets.close(&ticket);
    let gateway = objects.gateway(&request);
    let response =
        gateway.send(&credentials, Method::GET, &target, HeaderMap::new(), Body::empty());
    Ok(inert(response.await?, &target))
}

fn only(headers: &HeaderMap, names: &[&'static str]) -> HeaderMap {
    let pair =
        |name: &&'static str| Some((HeaderName::from_static(name), headers.get(*name)?.clone()));
    names.iter().filter_map(pair).collect()
}

/// Makes the gateway's response one that a browser saves and never renders, whatever the owner of the object has set.
fn inert(mut response: Response, target: &Target) -> Response {
    let mut headers = only(response.headers(), &RESPONSE_HEADERS);
    if let Some(kind) = response.headers().get(header::CONTENT_TYPE) {
        headers.insert("x-object-type", kind.clone());
    }
    let attachment = HeaderValue::try_from(gateway::attachment(&target.path));
    let attachment = attachment.unwrap_or(HeaderValue::from_static("attachment"));
    headers.insert(header::CONTENT_DISPOSITION, attachment);
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    *response.headers_mut() = headers;
    response
}
