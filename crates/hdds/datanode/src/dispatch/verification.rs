//! Verifies written data on arrival, while the sender still has a good copy. A mismatch changes no replica and fails no pipeline.

use std::collections::VecDeque;
use std::sync::Arc;

use chunk_checksum::{ChecksumError, StreamCrcs};
use container_store::{Code, StoreError};
use hdds_proto::datanode::{BlockData, ContainerCommandRequestProto as Request};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;

use crate::pipeline::first_chunk::BlockKey;

/// The ended streams that are remembered. The last PutBlock of a block follows its stream at once.
const ENDED_STREAMS_MAX: usize = 1024;

fn mismatch(container: i64, error: &ChecksumError) -> StoreError {
    tracing::warn!(container, %error, "rejected a write that was corrupted in transit");
    StoreError::new(Code::ChecksumMismatch, format!("the write was corrupted in transit: {error}"))
}

/// Verifies a command. `bulk` is the chunk data that travels beside it.
///
/// # Errors
/// `CHECKSUM_MISMATCH`.
pub fn verify(request: &Request, bulk: &[u8]) -> Result<(), StoreError> {
    chunk_checksum::verify_command(request, bulk)
        .map_err(|error| mismatch(request.container_id, &error))
}

impl super::Dispatcher {
    /// As [`verify`], and also compares a chunk list that has no checksum with what its client has sent before.
    pub(crate) fn verify_from_client(
        &self,
        request: &Request,
        bulk: &[u8],
    ) -> Result<(), StoreError> {
        verify(request, bulk)?;
        let Some(block) =
            super::written_block(request).filter(|_| request.description_checksum.is_none())
        else {
            return Ok(());
        };
        self.written.lock().review(block, request).map_err(|error| mismatch(block.0, &error))?;
        request.put_block.as_ref().map_or(Ok(()), |put| self.streamed.verify(&put.block_data))
    }
}

/// The blocks that this datanode has received by Ratis streaming.
#[derive(Default)]
pub struct StreamedBlocks(Mutex<Streams>);

#[derive(Default)]
struct Streams {
    crcs: FxHashMap<BlockKey, Arc<Mutex<StreamCrcs>>>,
    ended: VecDeque<BlockKey>,
}

impl StreamedBlocks {
    /// Returns the CRCs to which the stream of a block adds its packets.
    pub fn begin(&self, block: BlockKey) -> Arc<Mutex<StreamCrcs>> {
        self.0.lock().crcs.entry(block).insert_entry(Arc::default()).get().clone()
    }

    pub fn end(&self, block: BlockKey) {
        let mut streams = self.0.lock();
        streams.ended.push_back(block);
        if streams.ended.len() > ENDED_STREAMS_MAX
            && let Some(oldest) = streams.ended.pop_front()
        {
            streams.crcs.remove(&oldest);
        }
    }

    /// Compares a block with its stream, if it had one.
    ///
    /// # Errors
    /// `CHECKSUM_MISMATCH`.
    pub fn verify(
        &self,
        BlockData { block_id: id, chunks, .. }: &BlockData,
    ) -> Result<(), StoreError> {
        let crcs = self.0.lock().crcs.get(&(id.container_id, id.local_id)).cloned();
        let verified = crcs.map_or(Ok(()), |crcs| crcs.lock().verify(chunks));
        verified.map_err(|error| mismatch(id.container_id, &error))
    }
}
