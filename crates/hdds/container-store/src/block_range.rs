//! The chunks of a block that a range touches. Decoding all checksums of a large block costs more than reading a
//! small range does.

use std::ops::Range;

use bytes::Bytes;
use hdds_proto::datanode::{BlockData, ChunkInfo, DatanodeBlockId, KeyValue};
use prost::{DecodeError, Message};

/// A `BlockData` whose chunks are still encoded.
#[derive(Clone, PartialEq, Message)]
struct Row {
    #[prost(message, required, tag = "1")]
    block_id: DatanodeBlockId,
    #[prost(int64, optional, tag = "2")]
    flags: Option<i64>,
    #[prost(message, repeated, tag = "3")]
    metadata: Vec<KeyValue>,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    chunks: Vec<Bytes>,
    #[prost(int64, optional, tag = "5")]
    size: Option<i64>,
}

/// The position of a `ChunkInfo`.
#[derive(Clone, PartialEq, Message)]
struct Position {
    #[prost(uint64, tag = "2")]
    offset: u64,
    #[prost(uint64, tag = "3")]
    len: u64,
}

pub(crate) fn overlaps(chunk: &ChunkInfo, range: &Range<u64>) -> bool {
    chunk.offset < range.end && chunk.offset.saturating_add(chunk.len) > range.start
}

/// Decodes a block. Its chunks outside the range have only their offset and length.
pub(crate) fn decode(row: Bytes, range: &Range<u64>) -> Result<BlockData, DecodeError> {
    let Row { block_id, flags, metadata, chunks, size } = Row::decode(row)?;
    let chunks = chunks.into_iter().map(|encoded| {
        let Position { offset, len } = Position::decode(&encoded[..])?;
        let position = ChunkInfo { offset, len, ..ChunkInfo::default() };
        if overlaps(&position, range) { ChunkInfo::decode(encoded) } else { Ok(position) }
    });
    Ok(BlockData { block_id, flags, metadata, chunks: chunks.collect::<Result<_, _>>()?, size })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_chunks_of_the_range_are_decoded() {
        let position = |offset| ChunkInfo { offset, len: 10, ..ChunkInfo::default() };
        let named = |offset| ChunkInfo { chunk_name: "chunk".to_owned(), ..position(offset) };
        let chunks = [0, 10, 20, 30].map(named).into();
        let block = BlockData { chunks, size: Some(40), ..BlockData::default() };
        let found = decode(block.encode_to_vec().into(), &(10..21)).unwrap();
        let chunks = vec![position(0), named(10), named(20), position(30)];
        assert_eq!(found, BlockData { chunks, ..block });
    }
}
