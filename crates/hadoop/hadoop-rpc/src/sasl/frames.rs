//! Frames that carry `RpcSaslProto`.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;

use crate::proto::RpcSaslProto;
use crate::proto::rpc_sasl_proto::SaslState;
use crate::wire;

/// Encodes a SASL message as a client's request frame.
pub(super) fn request(message: &RpcSaslProto) -> Bytes {
    let body = message.encode_length_delimited_to_vec();
    let mut out = BytesMut::new();
    wire::put_request_header(&mut out, wire::SASL_CALL, &[], wire::NO_RETRY, body.len());
    out.put_slice(&body);
    out.freeze()
}

/// Encodes a SASL message as a server's response frame.
pub(crate) fn response(message: &RpcSaslProto) -> Bytes {
    let mut out = BytesMut::new();
    wire::put_success(&mut out, wire::SASL_CALL, &[], wire::NO_RETRY, message.encoded_len());
    out.put_slice(&message.encode_to_vec());
    out.freeze()
}

/// A message of this state that carries a token.
pub(crate) fn message(state: SaslState, token: Option<Vec<u8>>) -> RpcSaslProto {
    RpcSaslProto { state: state.into(), token: token.map(Into::into), ..Default::default() }
}
