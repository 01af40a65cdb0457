//! The contents of a disk's keys. Each begins with a frame:
//!
//! ```text
//!  "OZD" | version: u8 | length: u32 | CRC32: u32 | a protobuf message of that length     (big-endian)
//! ```
//! In a log key, the frame is followed by the data of each written extent, in record order.

use bytes::{BufMut, Bytes};
use prost::Message;

use crate::error::{DiskError, Result};

const MAGIC: &[u8; 3] = b"OZD";
const VERSION: u8 = 1;
/// Of a header with a `home`. It keeps out the releases that know neither tokens nor journals.
const HEADER_VERSION: u8 = 2;
const PREFIX_BYTES: usize = 12;
/// The bytes of a log key up to the end of its record's first field, the writer.
pub const WRITER_END: usize = PREFIX_BYTES + 9;

/// `NAME/header`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Header {
    #[prost(string, tag = "1")]
    pub id: String,
    /// In milliseconds since 1970.
    #[prost(int64, tag = "2")]
    pub creation_time: i64,
    /// `HOME/ID` of the disk that it was cloned from, of that disk's parent, and so on.
    #[prost(string, repeated, tag = "3")]
    pub ancestors: Vec<String>,
    /// Its first name, under which its other keys stay. Empty in data format 4.
    #[prost(string, tag = "4")]
    pub home: String,
}

/// Who may write a disk, and what commands pass to that writer.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Control {
    /// The last one to claim the disk. Any other stops when it sees this.
    #[prost(fixed64, tag = "1")]
    pub writer: u64,
    /// That writer has clients, or failed while it had.
    #[prost(bool, tag = "2")]
    pub is_in_use: bool,
    /// The journal that may have acknowledged writes which the log lacks.
    #[prost(fixed64, optional, tag = "3")]
    pub journal: Option<u64>,
    /// The disk was attached once, so its plain name is read-only.
    #[prost(bool, tag = "4")]
    pub requires_token: bool,
    #[prost(fixed64, optional, tag = "5")]
    pub token: Option<u64>,
    /// All log records before this one are committed. A shorter log has lost keys.
    #[prost(uint64, tag = "6")]
    pub log_end: u64,
    /// The size to which the disk has grown, if the log has a smaller one.
    #[prost(uint64, tag = "7")]
    pub size: u64,
    /// Servers close the disk's connections when this changes.
    #[prost(uint64, tag = "8")]
    pub reconnects: u64,
    /// The clone has copies of all keys that it needs from its ancestors.
    #[prost(bool, tag = "9")]
    pub is_flat: bool,
    /// Its server has stopped under a client without a token, which may reconnect at any time. Only a write
    /// identifies that client.
    #[prost(bool, tag = "10")]
    pub expects_client: bool,
}

/// How much of a journal the log has.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct JournalPosition {
    #[prost(fixed64, tag = "1")]
    pub journal: u64,
    #[prost(uint64, tag = "2")]
    pub position: u64,
}

/// What a log record does besides its extents.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Event {
    None = 0,
    /// A writer begins.
    Fence = 1,
    /// The writer's last client has gone; it only compacts from now on. Only in data format 4.
    Detach = 2,
    /// The writer's last record.
    Close = 3,
}

/// The head of a log key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Record {
    /// A random number for each time that the disk is opened.
    #[prost(fixed64, tag = "1")]
    pub writer: u64,
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// All records before this one were committed when it was written. A gap before it is a lost key.
    #[prost(uint64, tag = "3")]
    pub committed: u64,
    #[prost(enumeration = "Event", tag = "4")]
    pub event: i32,
    /// The new size of the disk.
    #[prost(uint64, optional, tag = "5")]
    pub size: Option<u64>,
    /// Sorted, and without overlaps.
    #[prost(message, repeated, tag = "6")]
    pub extents: Vec<RecordExtent>,
    #[prost(message, optional, tag = "7")]
    pub journaled: Option<JournalPosition>,
    /// A new random number, if a command has changed the content. It ends all sessions.
    #[prost(fixed64, optional, tag = "8")]
    pub history: Option<u64>,
    /// Replaces all extents.
    #[prost(message, optional, boxed, tag = "9")]
    pub content: Option<Box<Checkpoint>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RecordExtent {
    #[prost(uint64, tag = "1")]
    pub offset: u64,
    #[prost(uint64, tag = "2")]
    pub length: u64,
    /// It was trimmed or zeroed, and has no data.
    #[prost(bool, tag = "3")]
    pub is_hole: bool,
}

/// Whether a disk has a writer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Attachment {
    Closed = 0,
    Attached = 1,
    Detached = 2,
}

/// An extent map. The four lists of extents have one element for each extent, in the order of their offsets.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Checkpoint {
    #[prost(uint64, tag = "1")]
    pub size: u64,
    /// The first log record that it lacks.
    #[prost(uint64, tag = "2")]
    pub next: u64,
    #[prost(enumeration = "Attachment", tag = "3")]
    pub attachment: i32,
    /// The fences whose fenced writer may still be alive. They are never deleted.
    #[prost(uint64, repeated, tag = "4")]
    pub fences: Vec<u64>,
    #[prost(message, repeated, tag = "5")]
    pub segments: Vec<CheckpointSegment>,
    /// From the end of the previous extent.
    #[prost(uint64, repeated, tag = "6")]
    pub extent_gaps: Vec<u64>,
    #[prost(uint64, repeated, tag = "7")]
    pub extent_lengths: Vec<u64>,
    /// An index into `segments`.
    #[prost(uint64, repeated, tag = "8")]
    pub extent_segments: Vec<u64>,
    /// Where its data begin in that log key.
    #[prost(uint64, repeated, tag = "9")]
    pub extent_positions: Vec<u64>,
    /// The last record that it has. That key is kept, so that a server can verify that the log is still the one it knows.
    #[prost(message, optional, tag = "10")]
    pub last: Option<RecordId>,
    #[prost(message, optional, tag = "11")]
    pub journaled: Option<JournalPosition>,
    #[prost(fixed64, tag = "12")]
    pub history: u64,
}

/// Unlike its sequence number, this never recurs, even after a restore.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RecordId {
    #[prost(fixed64, tag = "1")]
    pub writer: u64,
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
}

impl Record {
    pub fn id(&self) -> RecordId {
        RecordId { writer: self.writer, sequence: self.sequence }
    }
}

/// A log key that an extent map refers to.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct CheckpointSegment {
    /// 0 for the disk itself, 1 for its parent, and so on.
    #[prost(uint32, tag = "1")]
    pub origin: u32,
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// The size of the key.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// Absent in data format 4.
    #[prost(fixed64, optional, tag = "4")]
    pub writer: Option<u64>,
}

/// A snapshot, or a clone's hold on its parent's log keys.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Pin {
    /// Random for a snapshot; the clone's id for a clone.
    #[prost(string, tag = "1")]
    pub id: String,
    /// In milliseconds since 1970.
    #[prost(int64, tag = "2")]
    pub creation_time: i64,
    /// Absent while it is being taken.
    #[prost(message, optional, tag = "3")]
    pub image: Option<Checkpoint>,
    /// For an imported snapshot, the id of the original.
    #[prost(string, optional, tag = "4")]
    pub original: Option<String>,
    /// Its creator has not confirmed it, so the map may be of any later time.
    #[prost(bool, tag = "5")]
    pub is_pending: bool,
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

/// Never 0.
pub fn random_number() -> u64 {
    uuid::Uuid::new_v4().as_u64_pair().1
}

pub fn now_ms() -> i64 {
    chrono::Utc::now().timestamp_millis()
}
