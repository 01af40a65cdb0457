//! Entry points for fuzzing the parsers of client input. Each function accepts arbitrary input, and
//! panics only if a parser violates an invariant.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use chrono::DateTime;
use futures_util::{FutureExt, StreamExt, stream};
use http::Request;
use s3_lifecycle::Rules;

use crate::api::tags::tags_of;
use crate::authn::caller::identify;
use crate::authn::sessions::Session;
use crate::authn::signature;
use crate::authz::grants::{self, Owners};
use crate::http::chunked::{Trailers, decode};
use crate::http::operation::{Operation, Payload};
use crate::http::{conditions, xml};
use s3_policy::{AccessRequest, Policy};

/// Fuzzes the `aws-chunked` decoder with `data`, delivered in pieces of `piece` bytes.
pub fn body(data: &[u8], piece: usize) {
    let pieces = data.chunks(piece.max(1)).map(Bytes::copy_from_slice);
    let pieces: Vec<io::Result<Bytes>> = pieces.map(Ok).collect();
    let decoded = decode(stream::iter(pieces), Trailers::default(), None);
    let read = decoded.fold(0, |bytes, piece| async move { bytes + piece.map_or(0, |p| p.len()) });
    let bytes = read.now_or_never().expect("all pieces are there");
    assert!(bytes <= data.len(), "{bytes} bytes came out of {}", data.len());
}

/// Fuzzes signature parsing with a request URI and an `Authorization` header.
pub fn signed(uri: &str, authorization: &[u8]) {
    let request = Request::get(uri)
        .header("authorization", authorization)
        .header("x-amz-date", "20261222T120000Z");
    let Ok(request) = request.body(()) else { return };
    let (mut parts, ()) = request.into_parts();
    let now = DateTime::from_timestamp(1_797_940_800, 0).unwrap_or_default();
    let _ = signature::of(&parts, Some("bucket"), now);
    let _ = identify(&mut parts, now);
}

/// Fuzzes the parsers of policies, ACLs, session tokens, tags, ETag conditions, XML documents and
/// lifecycle rules.
pub fn text(text: &str) {
    let context = BTreeMap::from([("aws:username".to_owned(), vec!["alice".to_owned()])]);
    for of_user in [false, true] {
        if let Ok(policy) = Policy::read(text, of_user) {
            let question = AccessRequest {
                action: "s3:GetObject",
                resource: "arn:aws:s3:::b/k",
                caller: Some("alice"),
                context: &context,
            };
            policy.evaluate(&question);
            let _ = (policy.is_public(), policy.is_within("b"));
        }
    }
    let _ = grants::of_text(text, Owners { owner: "alice", bucket_owner: "bob" });
    let _ = tags_of(Some(text));
    let _ = (s3_policy::validate_bucket_policy(text, "b"), s3_policy::validate_user_policy(text));
    let _ = conditions::normalize(text);
    for operation in Operation::ALL {
        if let Payload::Xml(root) = operation.payload()
            && let Ok(once) = xml::canonical(text.as_bytes(), root)
        {
            assert_eq!(xml::canonical(&once, root).ok(), Some(once));
        }
    }
    if let Ok(session) = Session::read(text, "alice", DateTime::default()) {
        let again = Session::read(&session.to_token(), "alice", DateTime::default());
        assert_eq!(again.ok(), Some(session));
    }
    if let Ok(rules) = Rules::read(text, 1) {
        assert_eq!(Rules::read(&rules.to_text(), 1).ok(), Some(rules));
    }
}
