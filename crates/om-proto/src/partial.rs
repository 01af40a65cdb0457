//! Reads a few fields of an encoded request or response, where decoding all of it would cost too much.

use bytes::Bytes;
use hdds_proto::common::TokenProto;
use hdds_proto::hdds::BlockId;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use crate::fields::{om_request, om_response};
use crate::{Status, Type};

/// The type of an encoded `OMRequest`, if that is its first field, as with every client.
pub fn request_type(mut request: &[u8]) -> Option<Type> {
    if decode_key(&mut request).ok()? != (om_request::CMD_TYPE, WireType::Varint) {
        return None;
    }
    Type::try_from(i32::try_from(decode_varint(&mut request).ok()?).ok()?).ok()
}

/// The position of the first field `number` in an encoded message, with its key.
pub fn find_field(message: &[u8], number: u32) -> Option<std::ops::Range<usize>> {
    let mut rest = message;
    while !rest.is_empty() {
        let start = message.len() - rest.len();
        let (found, wire_type) = decode_key(&mut rest).ok()?;
        skip_field(wire_type, found, &mut rest, DecodeContext::default()).ok()?;
        if found == number {
            return Some(start..message.len() - rest.len());
        }
    }
    None
}

/// Whether an `OMResponse`, encoded in the order of its field numbers, has `success = false`.
pub fn is_rejection(response: &[u8]) -> bool {
    success(response) == Some(false)
}

fn success(mut rest: &[u8]) -> Option<bool> {
    loop {
        let (key, number) = (decode_key(&mut rest).ok()?, decode_varint(&mut rest).ok()?);
        match key {
            (om_response::CMD_TYPE, WireType::Varint) => {}
            (om_response::TRACE_ID, WireType::LengthDelimited) => {
                rest = rest.get(usize::try_from(number).ok()?..)?;
            }
            (om_response::SUCCESS, WireType::Varint) => return Some(number != 0),
            _ => return None,
        }
    }
}

/// The fields that a client needs of the `OMResponse` to `CommitKey`.
#[derive(Clone, PartialEq, Message)]
#[non_exhaustive]
pub struct CommitResponse {
    #[prost(string, optional, tag = "4")]
    pub message: Option<String>,
    #[prost(enumeration = "Status", required, tag = "5")]
    pub status: i32,
    #[prost(message, required, tag = "36")]
    pub committed: Committed,
}

/// The fields of `CommitKeyResponse` that Ozonide adds: the version id and a reserved block.
#[derive(Clone, PartialEq, Message)]
#[non_exhaustive]
pub struct Committed {
    #[prost(string, optional, tag = "1000")]
    pub version_id: Option<String>,
    #[prost(message, optional, tag = "1001")]
    pub reserved: Option<ReservedBlock>,
}

/// `KeyLocation` with its pipeline still encoded.
#[derive(Clone, PartialEq, Message)]
#[non_exhaustive]
pub struct ReservedBlock {
    #[prost(message, required, tag = "1")]
    pub id: BlockId,
    #[prost(uint64, required, tag = "4")]
    pub length: u64,
    #[prost(message, optional, tag = "6")]
    pub token: Option<TokenProto>,
    #[prost(bytes = "bytes", required, tag = "7")]
    pub pipeline: Bytes,
}
