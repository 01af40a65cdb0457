//! The stored messages. `seal.rs` has their envelope.
//!
//! A block has a [`Label`] in its metadata. A log block is a series of [`Entry`] records; any other block is one record, a piece of
//! a file or of a compressed [`Manifest`].

use std::fmt;

use anyhow::ensure;
use bytes::Bytes;
use prost::Message;

/// Blocks of another format are neither read nor freed.
pub const FORMAT: u32 = 1;
/// LZ4 compresses nothing by more than this factor.
const EXPANSION_MAX: usize = 256;

/// The id of a block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Message)]
pub struct BlockRef {
    /// Its container.
    #[prost(uint64, tag = "1")]
    pub container: u64,
    /// Its local id.
    #[prost(uint64, tag = "2")]
    pub local: u64,
}

impl fmt::Display for BlockRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "block {} in container {}", self.local, self.container)
    }
}

/// The beginning of a block, or all of it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Extent {
    /// The block.
    #[prost(message, required, tag = "1")]
    pub block: BlockRef,
    /// The length.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
}

/// A state of a database.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Point {
    /// The number of frames since the stream began.
    #[prost(uint64, tag = "1")]
    pub position: u64,
    /// The last applied Raft log index. Only this can be compared between streams.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// In milliseconds since 1970. It never decreases within a stream.
    #[prost(uint64, tag = "3")]
    pub time_ms: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Label {
    #[prost(uint32, tag = "1")]
    pub format: u32,
    /// The name of the master key; `None` without encryption.
    #[prost(string, optional, tag = "2")]
    pub key: Option<String>,
    #[prost(bytes = "vec", tag = "3")]
    pub salt: Vec<u8>,
    /// The block's own id, so that a label is valid nowhere else.
    #[prost(message, required, tag = "4")]
    pub block: BlockRef,
    #[prost(message, required, tag = "5")]
    pub writer: Identity,
    #[prost(uint64, tag = "6")]
    pub time_ms: u64,
    #[prost(message, optional, tag = "7")]
    pub log: Option<LogLabel>,
    /// How many replicas the writer asked for.
    #[prost(uint32, tag = "8")]
    pub replicas: u32,
}

/// Whose database is archived.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Identity {
    /// The id of the OM service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// The id of the member.
    #[prost(string, tag = "2")]
    pub node: String,
    /// The history of the service.
    #[prost(uint64, tag = "3")]
    pub epoch: u64,
}

#[derive(Clone, PartialEq, Message)]
pub struct LogLabel {
    /// A random id, which changes when the database is replaced or a batch was not recorded.
    #[prost(fixed64, tag = "1")]
    pub stream: u64,
    /// The state before the block's first frame.
    #[prost(message, required, tag = "2")]
    pub start: Point,
    /// The acknowledged part of the block before.
    #[prost(message, optional, tag = "3")]
    pub previous: Option<Extent>,
    #[prost(message, optional, tag = "4")]
    pub base: Option<Base>,
    /// For how long deleted blocks were kept at the time.
    #[prost(uint64, tag = "5")]
    pub window_ms: u64,
    /// The writer led its service, and there was no hold.
    #[prost(bool, tag = "6")]
    pub is_current: bool,
    /// The writer has diverged from the other members, so that its stream must not be restored.
    #[prost(bool, tag = "7")]
    pub is_diverged: bool,
    #[prost(message, required, tag = "8")]
    pub notes: Notes,
    /// The writer has gone on without the archive. Its stream would look like that of an idle member.
    #[prost(bool, tag = "9")]
    pub is_disabled: bool,
}

/// What a restore must know, but is not in the database.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Notes {
    /// When an administrator last freed what the window kept. A rebuilt SCM has forgotten it.
    #[prost(uint64, tag = "1")]
    pub window_dropped_ms: u64,
    /// The feature level of the previous release, while an upgrade is not finalized.
    #[prost(uint32, optional, tag = "2")]
    pub held_level: Option<u32>,
}

/// A complete checkpoint. It was made while batches were written: replaying all frames after `from` gives a true state at `until`
/// and at any later point.
#[derive(Clone, PartialEq, Message)]
pub struct Base {
    #[prost(message, repeated, tag = "1")]
    pub manifest: Vec<Extent>,
    #[prost(uint64, tag = "2")]
    pub from: u64,
    #[prost(message, required, tag = "3")]
    pub until: Point,
    /// The size of its files.
    #[prost(uint64, tag = "4")]
    pub bytes: u64,
}

/// One append to the log.
#[derive(Clone, PartialEq, Message)]
pub struct Entry {
    #[prost(message, repeated, tag = "1")]
    pub frames: Vec<Frame>,
    /// The UUIDs of the datanodes on which the log may continue; empty if they are as before in this block.
    #[prost(string, repeated, tag = "2")]
    pub datanodes: Vec<String>,
}

/// One write batch.
#[derive(Clone, PartialEq, Message)]
pub struct Frame {
    #[prost(message, required, tag = "1")]
    pub end: Point,
    /// See [`crate::rows`].
    #[prost(bytes = "bytes", tag = "2")]
    pub rows: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub struct Manifest {
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    #[prost(uint32, tag = "2")]
    pub layout_version: u32,
    #[prost(message, repeated, tag = "3")]
    pub files: Vec<File>,
}

impl Manifest {
    pub fn pieces(&self) -> impl Iterator<Item = &Extent> {
        self.files.iter().flat_map(|file| &file.pieces)
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct File {
    /// Below the OM's directory.
    #[prost(string, tag = "1")]
    pub path: String,
    /// Tells the writer whether it has uploaded the file before; empty for a file that can change.
    #[prost(string, tag = "2")]
    pub fingerprint: String,
    #[prost(message, repeated, tag = "3")]
    pub pieces: Vec<Extent>,
    /// The contents of a small file, which has no pieces.
    #[prost(bytes = "bytes", tag = "4")]
    pub inline: Bytes,
}

impl File {
    pub fn stored_bytes(&self) -> u64 {
        self.pieces.iter().map(|it| it.bytes).sum::<u64>() + self.inline.len() as u64
    }
}

pub fn compress(message: &impl Message) -> Bytes {
    let mut compressed = lz4_flex::block::compress_prepend_size(&message.encode_to_vec());
    compressed.shrink_to_fit();
    compressed.into()
}

pub fn decompress<M: Message + Default>(compressed: &[u8]) -> anyhow::Result<M> {
    let (size, rest) = lz4_flex::block::uncompressed_size(compressed)?;
    ensure!(size / EXPANSION_MAX <= rest.len(), "the uncompressed size is corrupt");
    Ok(M::decode(Bytes::from(lz4_flex::block::decompress(rest, size)?))?)
}
