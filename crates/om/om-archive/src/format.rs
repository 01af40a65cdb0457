//! The stored messages, which `proto/ozonide/archive.proto` defines. `seal.rs` has their envelope.

use std::fmt;

use anyhow::ensure;
use bytes::Bytes;
use prost::Message;

pub use crate::schemas::archive::{
    Base, BlockRef, Entry, Extent, File, FormerService, Frame, Identity, Label, LogLabel, Manifest,
    Notes, Point,
};

/// The version of the format. Blocks of another version are neither read nor freed.
pub const FORMAT: u32 = 1;
/// LZ4 compresses nothing by more than this factor.
const EXPANSION_MAX: usize = 256;

impl fmt::Display for BlockRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "block {} in container {}", self.local, self.container)
    }
}

impl Manifest {
    pub fn pieces(&self) -> impl Iterator<Item = &Extent> {
        self.files.iter().flat_map(|file| &file.pieces)
    }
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
