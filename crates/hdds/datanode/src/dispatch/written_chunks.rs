//! Compares the chunk list of a PutBlock with the chunks that were written, for Java's client, which sends no checksum of that list.
//!
//! A bit that changes in the list would be stored by all replicas, and make correct data unreadable.

use std::collections::VecDeque;
use std::hash::BuildHasher;

use chunk_checksum::ChecksumError;
use hdds_proto::datanode::{BlockData, ChunkInfo, ContainerCommandRequestProto as Request};
use rustc_hash::{FxBuildHasher, FxHashMap};

use crate::pipeline::first_chunk::BlockKey;

/// The remembered blocks, and chunks of each. Far fewer blocks are open at a time, and only a log has more chunks.
const BLOCKS_MAX: usize = 4096;
const CHUNKS_MAX: usize = 256;

/// The verified chunks of the latest blocks.
#[derive(Default)]
pub struct WrittenChunks {
    /// The offset and the fingerprint of each chunk, in ascending order.
    blocks: FxHashMap<BlockKey, Vec<(u64, u64)>>,
    oldest_first: VecDeque<BlockKey>,
}

fn fingerprint(chunk: &ChunkInfo) -> (u64, u64) {
    let sums = &chunk.checksum_data;
    (
        chunk.offset,
        FxBuildHasher.hash_one((chunk.len, sums.r#type, sums.bytes_per_checksum, &sums.checksums)),
    )
}

impl WrittenChunks {
    /// Records the chunk of a command whose data are verified, and checks its chunk list.
    ///
    /// # Errors
    /// The list has other chunks than those that were written.
    pub fn review(&mut self, block: BlockKey, request: &Request) -> Result<(), ChecksumError> {
        let (write, small) = (request.write_chunk.as_deref(), request.put_small_file.as_deref());
        if let Some(chunk) =
            write.and_then(|it| it.chunk_data.as_ref()).or(small.map(|it| &it.chunk_info))
        {
            self.record(block, chunk);
        }
        let put = write.and_then(|it| it.block.as_ref()).or(request.put_block.as_deref());
        match put.or(small.map(|it| &it.block)) {
            Some(put) if !self.matches(block, &put.block_data) => Err(ChecksumError::Description),
            _ => Ok(()),
        }
    }

    fn record(&mut self, block: BlockKey, chunk: &ChunkInfo) {
        let chunks = self.blocks.entry(block).or_insert_with(|| {
            self.oldest_first.push_back(block);
            Vec::new()
        });
        chunks.truncate(chunks.partition_point(|(offset, _)| *offset < chunk.offset));
        if chunks.len() == CHUNKS_MAX {
            chunks.remove(0);
        }
        chunks.push(fingerprint(chunk));
        if self.oldest_first.len() > BLOCKS_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.blocks.remove(&oldest);
        }
    }

    fn matches(&self, block: BlockKey, data: &BlockData) -> bool {
        // An incremental list joins the chunks that were written.
        let Some(written) =
            self.blocks.get(&block).filter(|_| !container_store::is_incremental(data))
        else {
            return true;
        };
        // Each chunk counts as a byte at least, since a changed length may be 0.
        let end =
            data.chunks.iter().fold(0, |end: u64, chunk| end.saturating_add(chunk.len.max(1)));
        let mut listed = data.chunks.iter();
        // A PutBlock that is sent again may follow later chunks.
        written.iter().take_while(|(offset, _)| *offset < end).all(|chunk| {
            listed.find(|it| it.offset == chunk.0).is_some_and(|it| fingerprint(it) == *chunk)
        })
    }
}
