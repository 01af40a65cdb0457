//! Creates the containers that a batch of log entries needs side by side.
//!
//! A small chunk creates its container when it is applied, which takes six syncs. One after the other, and behind the closings of the
//! same batch, these would hold up all writers of the pipeline.

use bytes::Bytes;
use container_store::StoreError;
use hdds_proto::datanode::{ContainerCommandRequestProto as Request, Type};
use multiraft::TermIndex;

use super::first_chunk::FirstChunks;
use super::machine::written_block;
use super::small::is_small_block;
use crate::dispatch::Dispatcher;

/// A committed entry with its command and its chunk.
type Decoded = (TermIndex, Result<Box<Request>, StoreError>, Bytes);

/// Hands the creations to the disk threads. Each entry finds the outcome when it is applied.
pub(super) fn begin(dispatcher: &Dispatcher, first_chunks: &FirstChunks, entries: &[Decoded]) {
    let mut commands =
        entries.iter().filter_map(|(at, it, bulk)| Some((at, it.as_ref().ok()?, bulk)));
    // Nothing delays the container of the first entry.
    let Some((_, first, _)) = commands.next() else { return };
    let mut seen = Vec::new();
    for (at, request, bulk) in commands {
        // An earlier entry of the same container may change what this one does.
        if request.container_id == first.container_id || seen.contains(&request.container_id) {
            continue;
        }
        seen.push(request.container_id);
        let is_held = |block| first_chunks.at(block, at.index).is_some();
        if request.cmd_type() == Type::WriteChunk
            && (is_small_block(request, bulk.len()) || written_block(request).is_some_and(is_held))
            && let Ok(container) = dispatcher.locate(Type::WriteChunk, request)
            && !container.is_on_disk()
        {
            let (store, volume) = (dispatcher.store.clone(), container.volume().clone());
            drop(volume.threads.write(container.id().0, move || store.ensure_on_disk(&container)));
        }
    }
}
