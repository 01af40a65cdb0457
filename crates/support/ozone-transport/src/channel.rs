//! A gRPC client channel that adds the addressee header and tolerates malformed status details.

use std::task::{Context, Poll};

use futures_util::future::{MapOk, TryFutureExt};
use http::{HeaderMap, Request, Response};
use http_body_util::BodyExt;
use tonic::body::Body;
use tonic::transport::channel::ResponseFuture;
use tower::Service;

use crate::Addressee;

/// A gRPC client channel created by a [`crate::Dialer`]. Clones share the connection.
#[derive(Clone, Debug)]
pub struct Channel {
    pub(crate) inner: tonic::transport::Channel,
    pub(crate) addressee: Option<Addressee>,
}

impl Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = tonic::transport::Error;
    type Future = MapOk<ResponseFuture, fn(Response<Body>) -> Response<Body>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if let Some(addressee) = &self.addressee {
            addressee.add_to(request.headers_mut());
        }
        self.inner.call(request).map_ok(without_details)
    }
}

/// Removes the unused gRPC status details from headers or trailers, because tonic panics if they
/// are not valid Base64.
pub fn forget_details(fields: &mut HeaderMap) {
    fields.remove("grpc-status-details-bin");
}

fn without_details(mut response: Response<Body>) -> Response<Body> {
    forget_details(response.headers_mut());
    response.map(|body| {
        Body::new(body.map_frame(|mut frame| {
            if let Some(trailers) = frame.trailers_mut() {
                forget_details(trailers);
            }
            frame
        }))
    })
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use tonic::{Code, Status};

    use super::*;

    #[tokio::test]
    async fn a_status_with_malformed_details_is_read_in_headers_and_in_trailers() {
        let fields = [("grpc-status", "14"), ("grpc-status-details-bin", "!")];
        let fields = HeaderMap::from_iter(
            fields.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())),
        );
        let mut response =
            Response::new(Body::new(Body::empty().with_trailers(ready(Some(Ok(fields.clone()))))));
        *response.headers_mut() = fields;
        let (head, body) = without_details(response).into_parts();
        for fields in [&head.headers, body.collect().await.unwrap().trailers().unwrap()] {
            assert_eq!(Status::from_header_map(fields).unwrap().code(), Code::Unavailable);
        }
    }
}
