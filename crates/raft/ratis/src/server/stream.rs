//! Streams of replies.

use std::convert::Infallible;

use futures_util::stream::Stream;
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{Codec, EncodeBody, SingleMessageCompressionOverride};
use tonic::codegen::http;
use tonic_prost::ProstCodec;

/// The response of a call: `replies`, then the status.
pub(super) fn respond<R, S>(replies: S) -> http::Response<Body>
where
    R: Message + Default + 'static,
    S: Stream<Item = Result<R, Status>> + Send + 'static,
{
    let encoder = ProstCodec::<R, R>::default().encoder();
    let uncompressed = SingleMessageCompressionOverride::Disable;
    let body = EncodeBody::new_server(encoder, replies, None, uncompressed, Some(usize::MAX));
    let mut response = http::Response::new(Body::new(body));
    let grpc = http::HeaderValue::from_static("application/grpc");
    response.headers_mut().insert(http::header::CONTENT_TYPE, grpc);
    response
}

/// The HTTP response to a gRPC call. It is infallible because errors travel as a gRPC status.
pub(super) type Answered = Result<http::Response<Body>, Infallible>;
