//! The server side of the data pages, below `/console/s3`.
//!
//! The console has no rights of its own here. It signs each request with the visitor's credentials and relays it to the S3 gateway,
//! which authorizes, encrypts and audits it like any other. Names travel in the query, because browsers resolve `..` in paths.

use std::sync::Arc;

use anyhow::Context;
use ozone_http::axum::Router;
use ozone_http::axum::body::to_bytes;
use ozone_http::axum::extract::{Request, State};
use ozone_http::axum::http::StatusCode;
use ozone_http::axum::http::request::Parts;
use ozone_http::axum::response::Response;
use ozone_http::axum::routing::{get, post};
use s3_identities::times;
use serde_json::json;

use crate::gateway::Target;
use crate::login::{self, Logins};
use crate::relay::{self, ERROR_BYTES_MAX};
use crate::reply::{self, Failure, Reply, parameter};

/// The longest lifetime of a presigned URL that SigV4 allows.
const SHARE_SECONDS_MAX: u32 = 7 * 24 * 3_600;

pub fn routes(logins: Arc<Logins>) -> Router {
    Router::new()
        .route("/console/s3/request", get(relay).put(relay).post(relay).delete(relay))
        .route("/console/s3/share", post(share))
        .route("/console/s3/endpoint", get(endpoint))
        .route("/console/s3/ownership", get(ownership))
        .with_state(logins)
}

/// Returns the target of a request: its parameter `path`, and those other parameters that `keep` selects.
pub fn target(request: &Parts, keep: fn(&str) -> bool) -> Result<Target, Failure> {
    let pairs = form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes());
    let query = pairs.into_owned().filter(|(name, _)| name != "path" && keep(name)).collect();
    Ok(Target { path: parameter(&request.uri, "path")?.unwrap_or_default(), query })
}

async fn relay(State(logins): State<Arc<Logins>>, request: Request) -> Reply {
    let (request, body) = request.into_parts();
    let (credentials, target) = (logins.credentials(&request).await?, target(&request, |_| true)?);
    if target.path.is_empty()
        && (target.query.iter().any(|(name, _)| name == "Action") || request.method == "POST")
    {
        return Err(Failure::bad_request("the console does not relay requests to IAM and STS"));
    }
    let gateway = logins.gateway(&request);
    let response = relay::forward(&gateway, &credentials, &request, &target, body);
    let (head, mut body) = response.await?.into_parts();
    if [StatusCode::FORBIDDEN, StatusCode::BAD_REQUEST].contains(&head.status) {
        let error = to_bytes(body, ERROR_BYTES_MAX).await;
        let error = error.context("failed to read the response of the S3 gateway")?;
        if login::is_revoked(&error) {
            return Err(logins.revoke(&request));
        }
        body = error.into();
    }
    Ok(relay::inert(Response::from_parts(head, body), &target.path))
}

/// Creates a presigned link. It expires no later than the credentials that sign it.
async fn share(State(logins): State<Arc<Logins>>, request: Parts) -> Reply {
    let credentials = logins.lasting_credentials(&request).await?;
    let target = target(&request, |_| false)?;
    let seconds = parameter(&request.uri, "seconds")?.unwrap_or(0);
    if !(1..=SHARE_SECONDS_MAX).contains(&seconds) {
        let message = format!("seconds must be from 1 to {SHARE_SECONDS_MAX}, got {seconds}");
        return Err(Failure::bad_request(message));
    }
    let url =
        logins.gateway(&request).presign(&credentials, target, chrono::Utc::now(), seconds)?;
    let wanted = times::now() + u64::from(seconds) * 1000;
    let expires = credentials.expires_ms.map_or(wanted, |end| end.min(wanted));
    Ok(reply::json(
        &json!({ "url": url, "expiresMs": expires, "isShortened": expires + 60_000 < wanted }),
    ))
}

/// Reports whether the cluster is a single account. That decides how a bucket without Object Ownership behaves, and S3's API does not show it.
async fn ownership(State(logins): State<Arc<Logins>>, request: Parts) -> Reply {
    logins.credentials(&request).await?;
    Ok(reply::json(&json!({ "isSingleAccount": logins.cluster.guards.is_single_account().await? })))
}

/// Returns the URL at which users reach the gateway.
async fn endpoint(State(logins): State<Arc<Logins>>, request: Parts) -> Reply {
    logins.credentials(&request).await?;
    Ok(reply::json(&json!({ "url": logins.gateway(&request).public_url() })))
}
