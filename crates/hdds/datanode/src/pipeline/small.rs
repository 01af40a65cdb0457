//! Detects a WriteChunk that carries a whole small block and its PutBlock. Its data stays in the
//! Raft log entry, so no disk thread has to write it first.

use hdds_proto::datanode::{ChunkInfo, ContainerCommandRequestProto as Request};
use hdds_types::SMALL_BLOCK_BYTES_MAX;
use prost::Message;

/// Whether a command with `bytes` bytes of data writes and commits a whole small block.
pub(super) fn is_small_block(request: &Request, bytes: usize) -> bool {
    let put = request.write_chunk.as_ref().and_then(|write| write.block.as_ref());
    put.is_some_and(|put| {
        let chunks = put.block_data.chunks.iter().map(|chunk| (chunk.offset, chunk.len));
        is_whole(put.eof, chunks, bytes)
    })
}

/// The chunk of a command that writes and commits a whole block, of any size.
pub(super) fn whole_block(request: &Request) -> Option<&ChunkInfo> {
    let write = request.write_chunk.as_deref()?;
    let ends_block = write.block.as_ref()?.eof == Some(true);
    write.chunk_data.as_ref().filter(|chunk| ends_block && chunk.offset == 0)
}

fn is_whole(eof: Option<bool>, chunks: impl Iterator<Item = (u64, u64)>, bytes: usize) -> bool {
    (1..=SMALL_BLOCK_BYTES_MAX).contains(&bytes)
        && eof == Some(true)
        && chunks.eq([(0, bytes as u64)])
}

/// The fields of a command that identify a small block. Members decode only these on append, and
/// the rest on apply.
#[derive(Message)]
pub(super) struct CommandSummary {
    #[prost(string, optional, tag = "2")]
    pub trace_id: Option<String>,
    #[prost(int64, tag = "3")]
    pub container_id: i64,
    #[prost(message, required, tag = "17")]
    write_chunk: WriteChunk,
}

#[derive(Message)]
struct WriteChunk {
    #[prost(message, required, tag = "4")]
    block: PutBlock,
}

#[derive(Message)]
struct PutBlock {
    #[prost(message, required, tag = "1")]
    block_data: BlockData,
    #[prost(bool, optional, tag = "2")]
    eof: Option<bool>,
}

#[derive(Message)]
struct BlockData {
    #[prost(message, repeated, tag = "4")]
    chunks: Vec<Chunk>,
}

#[derive(Message)]
struct Chunk {
    #[prost(uint64, tag = "2")]
    offset: u64,
    #[prost(uint64, tag = "3")]
    len: u64,
}

impl CommandSummary {
    /// Returns what [`is_small_block`] would return for the fully decoded command.
    pub fn is_small_block(&self, bytes: usize) -> bool {
        let put = &self.write_chunk.block;
        is_whole(put.eof, put.block_data.chunks.iter().map(|it| (it.offset, it.len)), bytes)
    }
}

#[cfg(test)]
mod tests {
    use hdds_proto::datanode::{PutBlockRequestProto, WriteChunkRequestProto};

    use super::*;

    fn write(eof: Option<bool>, chunks: &[(u64, u64)]) -> Request {
        let mut put = PutBlockRequestProto { eof, ..Default::default() };
        let chunk = |&(offset, len): &(u64, u64)| ChunkInfo { offset, len, ..Default::default() };
        put.block_data.chunks = chunks.iter().map(chunk).collect();
        let write = WriteChunkRequestProto { block: Some(put), ..Default::default() };
        Request { container_id: 7, write_chunk: Some(Box::new(write)), ..Default::default() }
    }

    #[test]
    fn the_summary_of_a_command_shows_what_the_command_does() {
        let large = SMALL_BLOCK_BYTES_MAX + 1;
        for (request, bytes, is_small) in [
            (write(Some(true), &[(0, 5)]), 5, true),
            (write(Some(true), &[(0, 5)]), 4, false),
            (write(Some(false), &[(0, 5)]), 5, false),
            (write(None, &[(0, 5)]), 5, false),
            (write(Some(true), &[(5, 5)]), 5, false),
            (write(Some(true), &[(0, 5), (5, 5)]), 5, false),
            (write(Some(true), &[(0, large as u64)]), large, false),
            (Request { container_id: 7, ..Default::default() }, 5, false),
        ] {
            let summary = CommandSummary::decode(request.encode_to_vec().as_slice()).unwrap();
            assert_eq!(is_small_block(&request, bytes), is_small, "{request:?}");
            assert_eq!((summary.is_small_block(bytes), summary.container_id), (is_small, 7));
        }
    }
}
