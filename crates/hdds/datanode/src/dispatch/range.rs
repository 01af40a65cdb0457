//! `GetBlock` for a range, which only Ozonide's clients ask for. Other datanodes ignore both fields, and return all chunks.
//!
//! | Beside `getBlock` | Response |
//! |---|---|
//! | `readChunk` | The chunks that overlap its range. |
//! | `readChunk` with the metadata `sync` | The same, once the block is durable. |
//! | `readBlock`, too | Their parts in the range, widened to whole checksums, and in `readChunk` the data of these parts. |

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use container_store::chunk::CHUNK_BYTES_MAX;
use container_store::{Container, ContainerStore, StoreError};
use hdds_proto::datanode::{
    BlockData, ChunkInfo, ContainerCommandRequestProto as Request, DatanodeBlockId,
    ReadChunkRequestProto, ReadChunkResponseProto,
};

use super::reply;
use super::stream::{Piece, plan_chunk};

/// Returns the chunks of block `id` in the requested range, and their data if requested. The token
/// was verified for `id`.
pub(super) fn get_block(
    store: &ContainerStore,
    container: &Container,
    id: &DatanodeBlockId,
    request: &Request,
) -> Result<(BlockData, Option<Box<ReadChunkResponseProto>>), StoreError> {
    let Some(ReadChunkRequestProto { chunk_data, read_chunk_version, .. }) =
        request.read_chunk.as_deref()
    else {
        return Ok((store.get_block(container, id)?, None));
    };
    let range = chunk_data.offset..chunk_data.offset.saturating_add(chunk_data.len);
    let block = store.get_block_range(container, id, &range)?;
    if chunk_data.metadata.iter().any(|pair| pair.key == hdds_client::command::SYNC) {
        match block.metadata.iter().any(|pair| pair.key == hdds_types::archive::SERVICE_KEY) {
            true => store.sync_archive(container)?,
            false => store.sync_committed(container)?,
        }
    }
    let Some(parts) = request.read_block.as_ref().and_then(|_| parts(&block.chunks, &range)) else {
        return Ok((block, None));
    };
    let read = |part: &ChunkInfo| store.read_chunk(container, id.local_id, part.offset, part.len);
    let data = match &parts[..] {
        [only] => read(only)?,
        several => Bytes::from(several.iter().map(read).collect::<Result<Vec<_>, _>>()?.concat()),
    };
    let offset = parts.first().map_or(0, |part| part.offset);
    let read = ReadChunkResponseProto {
        block_id: block.block_id,
        chunk_data: ChunkInfo { offset, len: data.len() as u64, ..ChunkInfo::default() },
        response_data: Some(reply::payload(*read_chunk_version, data)),
    };
    Ok((BlockData { chunks: parts, ..block }, Some(Box::new(read))))
}

/// Cuts chunks to the range, widened to checksum boundaries. Returns `None` if the result is empty
/// or too large for one response.
fn parts(chunks: &[ChunkInfo], range: &Range<u64>) -> Option<Vec<ChunkInfo>> {
    let mut pieces = VecDeque::new();
    for chunk in chunks {
        if chunk.len > CHUNK_BYTES_MAX {
            return None;
        }
        let end = range.end.min(chunk.offset.saturating_add(chunk.len));
        plan_chunk(chunk, range.start, end, CHUNK_BYTES_MAX, &mut pieces);
    }
    let bytes: u64 = pieces.iter().map(|piece| piece.len).sum();
    let part = |Piece { offset, len, checksums }| ChunkInfo {
        offset,
        len,
        checksum_data: checksums,
        ..ChunkInfo::default()
    };
    (1..=CHUNK_BYTES_MAX).contains(&bytes).then(|| pieces.into_iter().map(part).collect())
}
