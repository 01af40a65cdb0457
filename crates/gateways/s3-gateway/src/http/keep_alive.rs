//! Keeps the connection of a long copy alive, as AWS does: the response begins with 200 and the XML declaration, spaces
//! follow while the copy runs, and the result or the error ends the body.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use s3s::service::S3Service;
use s3s::{Body, HttpError};
use tokio::sync::mpsc;

use crate::http::checksum_elements;

/// The interval at which a space is sent to the client while a copy runs.
pub const INTERVAL: Duration = Duration::from_millis(100);
const DECLARATION: &[u8] = br#"<?xml version="1.0" encoding="UTF-8"?>"#;

type ResponseFuture = BoxFuture<'static, Result<Response<Body>, HttpError>>;

/// A request extension with which the handler of a copy lets the response begin before the copy is
/// done.
#[derive(Clone)]
pub struct KeepAlive(mpsc::Sender<(Duration, HeaderMap)>);

impl KeepAlive {
    /// Signals that the request is valid. Unless the handler finishes within `delay`, a 200
    /// response begins with `headers`.
    pub fn start(&self, delay: Duration, headers: HeaderMap) {
        // The receiver is gone only if the request was cancelled.
        let _ = self.0.try_send((delay, headers));
    }
}

/// Passes a request to `s3s`, and keeps the connection alive if it is a long copy.
///
/// # Errors
/// `s3s` failed to produce a response.
pub async fn call(
    service: &S3Service,
    mut request: Request<Body>,
) -> Result<Response<Body>, HttpError> {
    if !request.headers().contains_key("x-amz-copy-source") {
        return service.call(request).await;
    }
    let (service, (sender, started)) = (service.clone(), mpsc::channel(1));
    request.extensions_mut().insert(KeepAlive(sender));
    respond(Box::pin(async move { service.call(request).await }), started).await
}

async fn respond(
    mut call: ResponseFuture,
    mut started: mpsc::Receiver<(Duration, HeaderMap)>,
) -> Result<Response<Body>, HttpError> {
    let overdue = async {
        let (delay, headers) = started.recv().await?;
        tokio::time::sleep(delay).await;
        Some(headers)
    };
    let headers = tokio::select! {
        biased;
        response = &mut call => return response,
        Some(headers) = overdue => headers,
    };
    let rest = stream::unfold(Some(call), |call| async move {
        let mut call = call?;
        Some(match tokio::time::timeout(INTERVAL, &mut call).await {
            Ok(response) => (document(response).await, None),
            Err(_) => (Ok(Bytes::from_static(b" ")), Some(call)),
        })
    });
    let pieces = stream::iter([Ok(Bytes::from_static(DECLARATION))]).chain(rest);
    let body = StreamBody::new(pieces.map(|piece| piece.map(Frame::data)));
    let mut response = Response::new(Body::http_body_unsync(body));
    *response.headers_mut() = headers;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    Ok(response)
}

/// The XML of a response without its declaration.
async fn document(response: Result<Response<Body>, HttpError>) -> std::io::Result<Bytes> {
    let response = response.map_err(|error| std::io::Error::other(format!("{error:?}")))?;
    let body = BodyExt::collect(response.into_body()).await;
    let body = checksum_elements::unpack(body.map_err(std::io::Error::other)?.to_bytes());
    Ok(body.slice(if body.starts_with(DECLARATION) { DECLARATION.len() } else { 0 }..))
}

#[cfg(test)]
mod tests {
    use http::StatusCode;
    use s3s::{S3Error, S3ErrorCode};

    use super::*;

    /// A copy that fails after so long.
    async fn copy(duration: Duration, is_started: bool) -> (StatusCode, HeaderMap, String) {
        let (sender, started) = mpsc::channel(1);
        let call = async move {
            if is_started {
                let headers = HeaderMap::from_iter([(http::header::VIA, HeaderValue::from(1))]);
                KeepAlive(sender).start(INTERVAL, headers);
            }
            tokio::time::sleep(duration).await;
            Ok(S3Error::new(S3ErrorCode::PreconditionFailed).to_http_response().unwrap())
        };
        let (head, body) = respond(Box::pin(call), started).await.unwrap().into_parts();
        let body = BodyExt::collect(body).await.unwrap().to_bytes();
        (head.status, head.headers, String::from_utf8(body.to_vec()).unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_copy_sends_spaces_and_then_its_error_in_one_document() {
        let (status, headers, body) = copy(INTERVAL * 9 / 2, true).await;
        assert_eq!(status, StatusCode::OK);
        assert_eq!(headers["via"], "1");
        assert!(body.contains("?>   <Error><Code>PreconditionFailed"), "{body}");
        assert_eq!(body.matches("<?xml").count(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_copy_and_a_rejected_request_keep_their_status() {
        assert_eq!(copy(INTERVAL / 2, true).await.0, StatusCode::PRECONDITION_FAILED);
        assert_eq!(copy(INTERVAL * 9, false).await.0, StatusCode::PRECONDITION_FAILED);
    }
}
