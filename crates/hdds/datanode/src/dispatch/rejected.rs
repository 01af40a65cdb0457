//! The chunks that a pipeline's leader, or the datanode of an erasure-coded replica, has rejected.
//!
//! A client sends the chunks and the PutBlock of a block without waiting for replies. If a datanode rejected one chunk, for its
//! checksums or for lack of space, and admitted what follows, it would commit a block with a hole, and the replica would
//! become UNHEALTHY.

use std::collections::{BTreeSet, VecDeque};

use container_store::{Code, StoreError};
use hdds_proto::datanode::ContainerCommandRequestProto as Request;

use crate::pipeline::first_chunk::BlockKey;

/// The maximum number of remembered rejections. One matters only until its client has seen it, and far fewer chunks than this are in flight.
const CHUNKS_MAX: usize = 16_384;

/// The rejected chunks that were not admitted since, by block and offset.
#[derive(Default)]
pub struct RejectedChunks {
    chunks: BTreeSet<(BlockKey, u64)>,
    /// The order in which they are forgotten.
    oldest_first: VecDeque<(BlockKey, u64)>,
}

impl RejectedChunks {
    /// Records the verdict on a write to `block`, and also rejects the write if it follows a rejected chunk.
    pub fn review<E>(
        &mut self,
        block: BlockKey,
        request: &Request,
        mut verdict: Result<(), E>,
        to_error: impl FnOnce(StoreError) -> E,
    ) -> Result<(), E> {
        let chunk = request.write_chunk.as_deref().and_then(|write| write.chunk_data.as_ref());
        let small = request.put_small_file.as_deref().map(|small| &small.chunk_info);
        let offset = chunk.or(small).map(|chunk| chunk.offset);
        let mut earlier = self.chunks.range((block, 0)..(block, offset.unwrap_or(u64::MAX)));
        if let (Ok(()), Some(((container, local), hole))) = (&verdict, earlier.next()) {
            let message = format!(
                "failed to write block {local} of container {container}: its chunk at offset {hole} was rejected"
            );
            verdict = Err(to_error(StoreError::new(Code::UnableToFindChunk, message)));
        }
        if let Some(offset) = offset {
            if verdict.is_ok() {
                self.chunks.remove(&(block, offset));
            } else if self.chunks.insert((block, offset)) {
                self.oldest_first.push_back((block, offset));
            }
        }
        if self.oldest_first.len() > CHUNKS_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.chunks.remove(&oldest);
        }
        verdict
    }
}
