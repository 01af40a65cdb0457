//! Framing of the data transfer protocol.
//!
//! ```text
//!  operation   u16 version, u8 code, varint length, request
//!  packet      u32 (4 + checksums + data), u16 header length, header, checksums, data
//! ```

use std::io::{self, ErrorKind};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use crc_fast::CrcAlgorithm;
use futures_util::FutureExt;
use prost::Message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::checksum;
use crate::proto::{
    Checksum, ChecksumBlock, Empty, PacketHeader, ReadBlock, TransferBlock, WriteBlock,
};

pub const SUCCESS: i32 = 0;
pub const ERROR: i32 = 1;
pub const CHECKSUM_ERROR: i32 = 2;
pub const TOKEN_ERROR: i32 = 5;

const VERSION: u16 = 28;
const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// As in HDFS.
pub const PACKET_BYTES_MAX: usize = 16 << 20;
/// Memory for a packet grows with what arrives beyond this, not with what its header claims.
const PACKET_BYTES_USUAL: usize = 128 << 10;

pub fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, message.into())
}

pub async fn read_bytes(from: &mut (impl AsyncRead + Unpin), count: usize) -> io::Result<Bytes> {
    let mut bytes = BytesMut::with_capacity(count.min(PACKET_BYTES_USUAL));
    while bytes.len() < count {
        let missing = count - bytes.len();
        bytes.reserve(missing.min(PACKET_BYTES_USUAL));
        if from.read_buf(&mut (&mut bytes).limit(missing)).await? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(bytes.freeze())
}

/// A message behind its length.
pub async fn receive<M: Message + Default>(from: &mut (impl AsyncRead + Unpin)) -> io::Result<M> {
    let mut length = 0;
    for shift in [0, 7, 14] {
        let byte = from.read_u8().await?;
        length |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 && length <= MESSAGE_BYTES_MAX {
            return Ok(M::decode(read_bytes(from, length).await?)?);
        }
    }
    Err(invalid(format!("a message is longer than {MESSAGE_BYTES_MAX} bytes")))
}

pub async fn send(to: &mut (impl AsyncWrite + Unpin), message: &impl Message) -> io::Result<()> {
    super::within(super::STALL_TIMEOUT, to.write_all(&message.encode_length_delimited_to_vec()))
        .await
}

pub enum Operation {
    Write(WriteBlock),
    Transfer(TransferBlock),
    Read(ReadBlock),
    Checksum(ChecksumBlock),
    /// The first message of a SASL handshake.
    Sasl,
}

impl Operation {
    pub async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        match from.read_u16().await? {
            VERSION => {}
            0xdead if from.read_u16().await? == 0xbeef => {
                return receive::<Empty>(from).await.map(|_| Self::Sasl);
            }
            other => {
                return Err(invalid(format!(
                    "the data transfer version is {other}, not {VERSION}"
                )));
            }
        }
        match from.read_u8().await? {
            80 => receive(from).await.map(Self::Write),
            81 => receive(from).await.map(Self::Read),
            86 => receive(from).await.map(Self::Transfer),
            85 => receive(from).await.map(Self::Checksum),
            other => Err(invalid(format!("data transfer operation {other} is not supported"))),
        }
    }
}

pub struct Packet {
    pub header: PacketHeader,
    checksums: Bytes,
    pub data: Bytes,
}

impl Packet {
    pub async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let (length, header_bytes) =
            (from.read_u32().await? as usize, usize::from(from.read_u16().await?));
        let payload = length.checked_sub(4).filter(|payload| *payload <= PACKET_BYTES_MAX);
        let payload = payload.ok_or_else(|| {
            invalid(format!("a packet has {length} bytes; the limit is {PACKET_BYTES_MAX}"))
        })?;
        let mut data = read_bytes(from, header_bytes + payload).await?;
        let header = PacketHeader::decode(data.split_to(header_bytes))?;
        let checksum_bytes =
            usize::try_from(header.data_bytes).ok().and_then(|bytes| payload.checked_sub(bytes));
        let checksums = data
            .split_to(checksum_bytes.ok_or_else(|| invalid("a packet is shorter than its data"))?);
        Ok(Self { header, checksums, data })
    }

    /// Whether the data has the checksums of the kind that the client announced.
    pub fn is_intact(&self, checksum: &Checksum) -> bool {
        let algorithm = match checksum.kind {
            0 => return true,
            1 => CrcAlgorithm::Crc32IsoHdlc,
            _ => CrcAlgorithm::Crc32Iscsi,
        };
        let (received, rest) = self.checksums.as_chunks();
        checksum.chunk_bytes > 0
            && rest.is_empty()
            && checksum::of_chunks(algorithm, checksum.chunk_bytes as usize, &self.data)
                .eq(received.iter().copied())
    }

    /// A packet with CRC32C checksums. One without data ends the block.
    pub fn encode(sequence: i64, offset: u64, chunk_bytes: usize, data: Bytes) -> impl Buf + use<> {
        let header = PacketHeader {
            offset: offset.cast_signed(),
            sequence,
            is_last: data.is_empty(),
            data_bytes: data.len() as i32,
            syncs: None,
        };
        let checksum_bytes = data.len().div_ceil(chunk_bytes) * 4;
        let mut head = Vec::with_capacity(6 + header.encoded_len() + checksum_bytes);
        head.put_u32((4 + checksum_bytes + data.len()) as u32);
        head.put_u16(header.encoded_len() as u16);
        head.extend(header.encode_to_vec());
        head.extend(checksum::of_chunks(CrcAlgorithm::Crc32Iscsi, chunk_bytes, &data).flatten());
        Bytes::from(head).chain(data)
    }
}

pub fn decode_anything(bytes: &[u8]) {
    let mut rest = bytes;
    let checksum = match Operation::read(&mut rest).now_or_never() {
        Some(Ok(Operation::Write(write))) => write.checksum,
        Some(Ok(_)) => return,
        _ => {
            rest = bytes;
            Checksum { kind: checksum::CRC32C, chunk_bytes: 512 }
        }
    };
    while let Some(Ok(packet)) = Packet::read(&mut rest).now_or_never() {
        assert_eq!(Ok(packet.data.len()), usize::try_from(packet.header.data_bytes));
        let _ = packet.is_intact(&checksum);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(data: &'static [u8]) -> Vec<u8> {
        let mut packet = Packet::encode(7, 1024, 4, Bytes::from_static(data));
        packet.copy_to_bytes(packet.remaining()).to_vec()
    }

    #[tokio::test]
    async fn a_flipped_bit_in_data_or_checksums_is_noticed() {
        let (bytes, kind) =
            (encoded(b"0123456789"), Checksum { kind: checksum::CRC32C, chunk_bytes: 4 });
        let packet = Packet::read(&mut &bytes[..]).await.unwrap();
        assert!(packet.is_intact(&kind) && packet.data == "0123456789");
        assert_eq!(
            (packet.header.sequence, packet.header.offset, packet.header.is_last),
            (7, 1024, false)
        );
        for at in bytes.len() - 22..bytes.len() {
            let mut corrupt = bytes.clone();
            corrupt[at] ^= 1;
            assert!(!Packet::read(&mut &corrupt[..]).await.unwrap().is_intact(&kind), "byte {at}");
        }
    }

    #[tokio::test]
    async fn impossible_lengths_are_rejected_before_anything_is_read() {
        for length in [0, 3, u32::MAX] {
            let bytes = [&length.to_be_bytes()[..], &[0, 0]].concat();
            assert_eq!(
                Packet::read(&mut &bytes[..]).await.err().unwrap().kind(),
                ErrorKind::InvalidData
            );
        }
        let error =
            Operation::read(&mut &[0, 28, 81, 0xff, 0xff, 0xff, 0x7f][..]).await.err().unwrap();
        assert_eq!(error.kind(), ErrorKind::InvalidData);
    }
}
