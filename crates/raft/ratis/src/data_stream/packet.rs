//! The wire format of Ratis data stream packets and replies (`NettyDataStreamUtils`).
//!
//! ```text
//!  packet   length of header and data, 8 bytes │ length of the header, 4 bytes │ header │ data        (big-endian)
//!  reply                                         length of the header, 4 bytes │ header │ an error, if any
//! ```

use std::io;

use bytes::{Buf, BufMut, Bytes};
use prost::Message;
use ratis_proto::common::data_stream_packet_header_proto::Option as WriteOption;
use ratis_proto::common::raft_client_reply_proto::ExceptionDetails;
use ratis_proto::common::{
    DataStreamPacketHeaderProto as Header, DataStreamReplyHeaderProto,
    DataStreamRequestHeaderProto, RaftClientReplyProto, RaftRpcReplyProto, ThrowableProto,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use uuid::Uuid;

use crate::{Exception, ids};

/// The largest packet payload, in bytes. It equals the largest chunk.
pub const DATA_BYTES_MAX: u32 = 32 << 20;
/// The size limit of a header or an error reply with a Java stack trace, in bytes.
const MESSAGE_BYTES_MAX: u64 = 256 << 10;
const STREAM_EXCEPTION: &str = "org.apache.ratis.protocol.exceptions.DataStreamException";

/// A part of a stream.
#[derive(Clone, Debug)]
pub struct Packet {
    /// Identifies the stream and the packet's offset in it.
    pub header: Header,
    /// As many bytes as the header says.
    pub data: Bytes,
}

impl Packet {
    /// Returns whether the packet has the given write option.
    pub fn has(&self, option: WriteOption) -> bool {
        self.header.options.contains(&option.into())
    }

    pub(super) async fn send(&self, out: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let header = DataStreamRequestHeaderProto { packet_header: Some(self.header.clone()) };
        let mut front = Vec::new();
        front.put_u64((header.encoded_len() + self.data.len()) as u64);
        put_message(&mut front, &header);
        out.write_all_buf(&mut Buf::chain(front.as_slice(), self.data.clone())).await?;
        out.flush().await
    }
}

fn put_message(out: &mut Vec<u8>, message: &impl Message) {
    out.put_u32(u32::try_from(message.encoded_len()).unwrap_or(u32::MAX));
    out.extend(message.encode_to_vec());
}

pub(super) fn malformed(text: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text.into())
}

async fn read_message<M: Message + Default>(
    from: &mut (impl AsyncRead + Unpin),
    bytes: u64,
) -> io::Result<M> {
    if bytes > MESSAGE_BYTES_MAX {
        return Err(malformed(format!("invalid Ratis stream header of {bytes} bytes")));
    }
    let mut message = vec![0; bytes as usize];
    from.read_exact(&mut message).await?;
    M::decode(message.as_slice()).map_err(|error| malformed(error.to_string()))
}

/// The header of the next packet; its data follow.
///
/// # Errors
/// The connection ended, or the lengths do not fit each other.
pub async fn read_header(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Header> {
    let (whole, bytes) = (from.read_u64().await?, u64::from(from.read_u32().await?));
    let header: DataStreamRequestHeaderProto = read_message(from, bytes).await?;
    let fits = |header: &Header| whole.checked_sub(bytes) == Some(header.data_length);
    header
        .packet_header
        .filter(fits)
        .ok_or_else(|| malformed("the packet has inconsistent lengths"))
}

/// The answer to a packet: how many bytes were written, or why not.
pub(super) fn answer(packet: &Header, server: &Bytes, outcome: Result<u64, Exception>) -> Vec<u8> {
    let rejection = outcome.as_ref().err().map(|exception| RaftClientReplyProto {
        rpc_reply: Some(RaftRpcReplyProto {
            requestor_id: packet.client_id.clone(),
            reply_id: server.clone(),
            raft_group_id: Some(ids::group_to(Uuid::nil())),
            call_id: packet.stream_id,
            success: false,
        }),
        exception_details: Some(ExceptionDetails::DataStreamException(ThrowableProto {
            class_name: STREAM_EXCEPTION.to_owned(),
            error_message: exception.to_string(),
            ..Default::default()
        })),
        ..Default::default()
    });
    let data = rejection.map(|rejection| rejection.encode_to_vec()).unwrap_or_default();
    let header = DataStreamReplyHeaderProto {
        packet_header: Some(Header {
            data_length: data.len() as u64,
            options: Vec::new(),
            ..packet.clone()
        }),
        success: outcome.is_ok(),
        bytes_written: outcome.unwrap_or(0),
        commit_infos: Vec::new(),
    };
    let mut answer = Vec::new();
    put_message(&mut answer, &header);
    answer.extend(data);
    answer
}

/// Reads the next reply and returns the acknowledged packet's header and the bytes written.
///
/// # Errors
/// The connection ended, or the reply is malformed or reports an error.
pub async fn read_answer(from: &mut (impl AsyncRead + Unpin)) -> io::Result<(Header, u64)> {
    let bytes = from.read_u32().await?.into();
    let answer: DataStreamReplyHeaderProto = read_message(from, bytes).await?;
    let packet = answer.packet_header.unwrap_or_default();
    let reply: RaftClientReplyProto = read_message(from, packet.data_length).await?;
    if answer.success {
        return Ok((packet, answer.bytes_written));
    }
    let why = Exception::from_reply(&reply).map(|exception| exception.to_string());
    Err(io::Error::other(why.unwrap_or_else(|| "a downstream peer failed".to_owned())))
}
