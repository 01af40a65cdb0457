//! Relays one request of a page to the S3 gateway, and keeps the browser from rendering the response.

use std::io;
use std::time::Duration;

use anyhow::Context;
use futures_util::{StreamExt, stream};
use ozone_http::axum::body::{Body, BodyDataStream, Bytes, HttpBody, to_bytes};
use ozone_http::axum::http::request::Parts;
use ozone_http::axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use ozone_http::axum::response::Response;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::gateway::{self, Credentials, Gateway, Target};
use crate::reply::{Failure, Reply};

/// The timeout of a GET or HEAD. The gateway itself would wait minutes for a leader of the Ozone Managers.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of a write or a download that makes no progress. It outlasts a failover and the replacement of a pipeline.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);
pub const ERROR_BYTES_MAX: usize = 1 << 20;
/// The most bytes of a rejected upload that are read. This is more than the largest part that a page sends for a file of a terabyte.
const DISCARDED_BYTES_MAX: usize = 128 << 20;
const REQUEST_HEADERS: [&str; 12] = [
    "content-length",
    "content-type",
    "if-match",
    "if-none-match",
    "range",
    "x-amz-copy-source",
    "x-amz-copy-source-if-match",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-storage-class",
    "x-amz-transition-default-minimum-object-size",
    "x-amz-website-redirect-location",
];
const RESPONSE_HEADERS: [&str; 5] =
    ["accept-ranges", "content-length", "content-range", "etag", "last-modified"];
/// Headers that a browser would obey, and the names under which pages read them.
const RENAMED_HEADERS: [(&str, &str); 5] = [
    ("content-type", "x-object-type"),
    ("content-encoding", "x-object-encoding"),
    ("content-disposition", "x-object-disposition"),
    ("content-language", "x-object-language"),
    ("cache-control", "x-object-cache-control"),
];

pub fn timed_out() -> Failure {
    let message = "request to the S3 gateway timed out; the Ozone Manager may have no leader";
    Failure(StatusCode::GATEWAY_TIMEOUT, message.to_owned())
}

/// Sends a request with its body. A successful response is streamed.
pub async fn forward(
    gateway: &Gateway,
    credentials: &Credentials,
    request: &Parts,
    target: &Target,
    body: Body,
) -> Reply {
    let (method, headers) = (request.method.clone(), only(&request.headers, &REQUEST_HEADERS));
    let is_read = matches!(method, Method::GET | Method::HEAD);
    let idle_timeout = if is_read { READ_TIMEOUT } else { STALL_TIMEOUT };
    let send = |body| async move {
        with_error_read(gateway.send(credentials, method, target, headers, body).await?).await
    };
    if body.is_end_stream() {
        return timeout(idle_timeout, send(Body::empty())).await.map_err(|_| timed_out())?;
    }
    let (mut chunks, (sender, receiver)) = (body.into_data_stream(), mpsc::channel(1));
    let reply = tokio::select! {
        reply = send(body_of(receiver)) => reply,
        () = pump(&mut chunks, sender, idle_timeout) => return Err(timed_out()),
    };
    discard(chunks).await;
    reply
}

/// A body that ends with the channel, or fails at its first error.
pub fn body_of(mut chunks: mpsc::Receiver<io::Result<Bytes>>) -> Body {
    Body::from_stream(stream::poll_fn(move |context| chunks.poll_recv(context)))
}

/// Passes the chunks on, and returns once nothing has moved for `idle_timeout`.
async fn pump(
    chunks: &mut BodyDataStream,
    sender: mpsc::Sender<io::Result<Bytes>>,
    idle_timeout: Duration,
) {
    loop {
        let step = async { sender.send(chunks.next().await?.map_err(io::Error::other)).await.ok() };
        match timeout(idle_timeout, step).await {
            Ok(Some(())) => {}
            Ok(None) => break,
            Err(_) => return,
        }
    }
    drop(sender);
    tokio::time::sleep(idle_timeout).await;
}

/// Reads and drops the rest of a request's body. A browser reads no response before it has sent the whole request, and would otherwise
/// report a rejected upload as a lost connection.
async fn discard(mut chunks: BodyDataStream) {
    let mut bytes = 0;
    while bytes < DISCARDED_BYTES_MAX
        && let Ok(Some(Ok(chunk))) = timeout(STALL_TIMEOUT, chunks.next()).await
    {
        bytes += chunk.len();
    }
}

/// Reads the body of an error at once, because its connection closes when the request's body is dropped.
async fn with_error_read(response: Response) -> Reply {
    if response.status().is_success() {
        return Ok(response);
    }
    let (head, body) = response.into_parts();
    let error = to_bytes(body, ERROR_BYTES_MAX).await;
    let error = error.context("failed to read the response of the S3 gateway")?;
    Ok(Response::from_parts(head, error.into()))
}

pub fn only(headers: &HeaderMap, names: &[&'static str]) -> HeaderMap {
    let pair =
        |name: &&'static str| Some((HeaderName::from_static(name), headers.get(*name)?.clone()));
    names.iter().filter_map(pair).collect()
}

/// Rewrites a response so that a browser saves it and never renders it, whatever headers the owner of the object at `path` has set.
pub fn inert(mut response: Response, path: &str) -> Response {
    let stored = response.headers();
    let mut headers = only(stored, &RESPONSE_HEADERS);
    for (name, value) in stored {
        if ["x-amz-", "x-ozonide-"].iter().any(|prefix| name.as_str().starts_with(prefix)) {
            headers.append(name, value.clone());
        }
    }
    for (name, renamed) in RENAMED_HEADERS {
        if let Some(value) = stored.get(name) {
            headers.insert(renamed, value.clone());
        }
    }
    let attachment = HeaderValue::try_from(gateway::attachment(path));
    let attachment = attachment.unwrap_or(HeaderValue::from_static("attachment"));
    headers.insert(header::CONTENT_DISPOSITION, attachment);
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    // nginx would otherwise spool a download to its disk.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    *response.headers_mut() = headers;
    response
}
