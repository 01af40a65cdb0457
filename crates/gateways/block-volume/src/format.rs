//! The contents of a disk's keys, which `proto/ozonide/block_volume.proto` defines. Each begins with a frame:
//!
//! ```text
//!  "OZD" | version: u8 | length: u32 | CRC32: u32 | a protobuf message of that length     (big-endian)
//! ```
//! In a log key, the frame is followed by the data of each written extent, in record order.

use bytes::{BufMut, Bytes};
use prost::Message;

use crate::error::{DiskError, Result};
pub use crate::schemas::block_volume::{
    Attachment, Checkpoint, CheckpointSegment, Control, Event, Header, HistoryPoint,
    JournalPosition, Pin, Record, RecordExtent, RecordId,
};

const MAGIC: &[u8; 3] = b"OZD";
const VERSION: u8 = 1;
/// The frame version of a header with a `home`. It locks out the releases that know neither tokens nor journals.
const HEADER_VERSION: u8 = 2;
const PREFIX_BYTES: usize = 12;
/// The bytes of a log key up to the end of its record's first field, the writer.
pub const WRITER_END: usize = PREFIX_BYTES + 9;

impl Record {
    pub fn id(&self) -> RecordId {
        RecordId { writer: self.writer, sequence: self.sequence }
    }
}

pub fn encode(message: &impl Message) -> Bytes {
    frame(VERSION, message)
}

pub fn encode_header(header: &Header) -> Bytes {
    frame(HEADER_VERSION, header)
}

fn frame(version: u8, message: &impl Message) -> Bytes {
    let body = message.encode_to_vec();
    let mut frame = Vec::with_capacity(PREFIX_BYTES + body.len());
    frame.put_slice(MAGIC);
    frame.put_u8(version);
    frame.put_u32(u32::try_from(body.len()).unwrap_or(u32::MAX));
    frame.put_u32(crc32fast::hash(&body));
    frame.put_slice(&body);
    frame.into()
}

fn number(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// The length of the frame with which the bytes of `key` begin.
pub fn frame_length(key: &str, bytes: &[u8]) -> Result<usize> {
    match (bytes.strip_prefix(MAGIC).and_then(<[u8]>::first), number(bytes, 4)) {
        (Some(VERSION..=HEADER_VERSION), Some(length)) => Ok(PREFIX_BYTES + length as usize),
        (Some(version), Some(_)) => Err(DiskError::Invalid(format!(
            "key {key} has format version {version}, and this release reads up to version {HEADER_VERSION}"
        ))),
        _ => Err(DiskError::Corrupt(format!("key {key} is not in the format of a disk"))),
    }
}

pub fn decode<M: Message + Default>(key: &str, bytes: &[u8]) -> Result<M> {
    let body = bytes.get(PREFIX_BYTES..frame_length(key, bytes)?);
    let intact = body.filter(|body| number(bytes, 8) == Some(crc32fast::hash(body)));
    let message = intact.and_then(|body| M::decode(body).ok());
    message.ok_or_else(|| DiskError::Corrupt(format!("key {key} fails its checksum")))
}

pub fn new_id() -> String {
    uuid::Uuid::new_v4().simple().to_string()
}

/// The writer of a log key that begins with these bytes.
pub fn writer_of(bytes: &[u8]) -> Option<u64> {
    RecordId::decode(bytes.get(PREFIX_BYTES..WRITER_END)?).ok().map(|id| id.writer)
}

/// Returns a random number, which is never 0.
pub fn random_number() -> u64 {
    uuid::Uuid::new_v4().as_u64_pair().1
}
