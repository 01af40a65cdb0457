//! The short first chunk of a block whose PutBlock comes separately, as Java clients send it. The Raft log keeps its data, and
//! it is held in memory until an entry shows what the block becomes.
//!
//! ```text
//!  appended, or found in the log at a start ─► held ─┬─ PutBlock that ends the block there ─► pack
//!                                                    ├─ any other PutBlock, a later chunk   ─► block file
//!                                                    ├─ snapshot, stop, ReadChunk           ─► block file
//!                                                    └─ its entry is truncated              ─► dropped
//! ```
//! Three rules make this safe at every crash:
//! 1. A chunk is released only once its data are where the next snapshot syncs them, and no snapshot passes a held chunk. That
//!    also bounds the memory.
//! 2. Other chunks are written when they are appended, before this one is applied. Each first writes what is held of its
//!    block, so the file receives all chunks in log order.
//! 3. A replay writes the chunk again, unless a later chunk in the log has overwritten some of it.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use container_store::{ChunkWrite, Code, Container, ContainerStore, StoreError, is_shared};
use hdds_proto::datanode::{ContainerCommandRequestProto as Request, Type};
use parking_lot::{Mutex, RwLock};
use rustc_hash::FxHashMap;

use crate::dispatch::{Dispatcher, write};

/// Identifies a block by its container id and local id.
pub(crate) type BlockKey = (i64, i64);

/// Whether a command is a WriteChunk of `bytes` bytes at offset 0, without a PutBlock.
pub(super) fn is_first_chunk(request: &Request, bytes: usize) -> bool {
    let chunk = request.write_chunk.as_ref().filter(|chunk| chunk.block.is_none());
    let range = chunk.and_then(|chunk| chunk.chunk_data.as_ref()).map(|it| (it.offset, it.len));
    request.cmd_type() == Type::WriteChunk && range == Some((0, bytes as u64))
}

/// A block's first chunk, held in memory until it is written to a pack or a block file.
pub(super) struct FirstChunk {
    index: u64,
    request: Request,
    pub write: ChunkWrite,
    /// Where the chunk's data is. Locked while the chunk is written.
    stage: Mutex<Stage>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Held,
    InFile,
    /// Released without a file. A snapshot may have passed it, so no replay would repair a file that it began now.
    Packed,
}

impl FirstChunk {
    /// Copies a log entry's chunk into memory; `None` unless [`is_first_chunk`].
    pub fn new(index: u64, request: Request, data: &[u8]) -> Option<Self> {
        let chunk =
            request.write_chunk.as_ref().filter(|_| is_first_chunk(&request, data.len()))?;
        // Copied, since a slice would keep a whole network buffer alive.
        let write = write::to_chunk(chunk, Bytes::copy_from_slice(data)).ok()?;
        Some(Self { index, request, write, stage: Mutex::new(Stage::Held) })
    }

    /// Writes the chunk to its block file once, without a sync. Callers spill the chunks of a block
    /// in log order.
    pub fn spill(&self, store: &ContainerStore, container: &Container) -> Result<(), StoreError> {
        let mut stage = self.stage.lock();
        let is_due = match *stage {
            Stage::Held => true,
            Stage::InFile => !container.has_block_file(self.write.local_id),
            Stage::Packed => container.has_block_file(self.write.local_id),
        };
        if is_due {
            store.write_logged(container, &self.write)?;
            *stage = Stage::InFile;
        }
        Ok(())
    }

    /// Spills a chunk that has no PutBlock yet. A closed or missing replica does not need it, so
    /// those errors are ignored.
    pub fn spill_uncommitted(&self, dispatcher: &Dispatcher) -> Result<(), StoreError> {
        let spilled = dispatcher.locate(Type::WriteChunk, &self.request).and_then(|container| {
            let spilled = self.spill(&dispatcher.store, &container);
            spilled.inspect_err(|error| dispatcher.doubt(&container, error))
        });
        match spilled {
            Err(error) if is_shared(error.code) || error.code == Code::ContainerMissing => Ok(()),
            other => other,
        }
    }

    fn block(&self) -> BlockKey {
        (self.request.container_id, self.write.local_id)
    }
}

/// The held chunks of a pipeline, in log order for each block: a chunk may be repeated or rewritten.
#[derive(Default)]
pub(super) struct FirstChunks {
    blocks: Mutex<FxHashMap<BlockKey, Vec<Arc<FirstChunk>>>>,
}

impl FirstChunks {
    /// Holds a chunk in memory. Must be called in log order.
    pub fn hold(&self, chunk: FirstChunk) {
        self.blocks.lock().entry(chunk.block()).or_default().push(Arc::new(chunk));
    }

    /// Returns the held chunks of a block up to and including a log index.
    pub fn up_to(&self, block: BlockKey, index: u64) -> Vec<Arc<FirstChunk>> {
        let blocks = self.blocks.lock();
        let chunks = blocks.get(&block).into_iter().flatten();
        chunks.take_while(|chunk| chunk.index <= index).cloned().collect()
    }

    /// Returns the held chunk of the log entry at `index`, if any.
    pub fn at(&self, block: BlockKey, index: u64) -> Option<Arc<FirstChunk>> {
        self.blocks.lock().get(&block)?.iter().find(|chunk| chunk.index == index).cloned()
    }

    /// The blocks that have a chunk up to and including an index.
    pub fn blocks_up_to(&self, index: u64) -> Vec<BlockKey> {
        let blocks = self.blocks.lock();
        let firsts = blocks.values().filter_map(|chunks| chunks.first());
        firsts.filter(|chunk| chunk.index <= index).map(|chunk| chunk.block()).collect()
    }

    /// Records that a later log entry wrote to the block file at `offset`. Held chunks that it
    /// overlaps must not be written again.
    pub fn note_written(&self, block: BlockKey, offset: u64) {
        let chunks = self.up_to(block, u64::MAX);
        if chunks.iter().any(|chunk| offset < chunk.write.info.len) {
            chunks.iter().for_each(|chunk| *chunk.stage.lock() = Stage::InFile);
        }
    }

    /// Releases a block's held chunks up to and including a log index, once they are stored or
    /// superseded.
    pub fn release(&self, block: BlockKey, index: u64) {
        let mut blocks = self.blocks.lock();
        let Some(chunks) = blocks.get_mut(&block) else { return };
        let later = chunks.split_off(chunks.partition_point(|chunk| chunk.index <= index));
        let released =
            if later.is_empty() { blocks.remove(&block) } else { blocks.insert(block, later) };
        drop(blocks);
        // This waits for a disk thread that is writing the chunk, so that the next snapshot syncs it.
        for chunk in released.into_iter().flatten() {
            let mut stage = chunk.stage.lock();
            if *stage == Stage::Held {
                *stage = Stage::Packed;
            }
        }
    }

    /// Drops the held chunks of the log entries from `index` on, which were truncated.
    pub fn truncate(&self, index: u64) {
        self.blocks.lock().retain(|_, chunks| {
            chunks.retain(|chunk| chunk.index < index);
            !chunks.is_empty()
        });
    }
}

/// The held chunks of all pipelines, for readers.
#[derive(Default)]
pub(crate) struct HeldChunks {
    pipelines: RwLock<FxHashMap<String, Weak<FirstChunks>>>,
}

impl HeldChunks {
    pub(super) fn add_pipeline(&self, pipeline: String) -> Arc<FirstChunks> {
        let (chunks, mut pipelines) = (Arc::default(), self.pipelines.write());
        pipelines.retain(|_, chunks| chunks.strong_count() > 0);
        pipelines.insert(pipeline, Arc::downgrade(&chunks));
        chunks
    }

    /// Spills a block's held chunks before a ReadChunk, which may ask for a chunk that was never
    /// committed, as `freon dcv` does.
    pub fn before_read(
        &self,
        store: &ContainerStore,
        container: &Container,
        request: &Request,
    ) -> Result<(), StoreError> {
        let Some(read) = request.read_chunk.as_ref().filter(|_| container.accepts_writes()) else {
            return Ok(());
        };
        let held = self.pipelines.read().get(container.origin_pipeline()).and_then(Weak::upgrade);
        let block = (request.container_id, read.block_id.local_id);
        let chunks = held.map(|held| held.up_to(block, u64::MAX)).unwrap_or_default();
        if chunks.is_empty() || store.get_block(container, &read.block_id).is_ok() {
            return Ok(());
        }
        chunks.iter().try_for_each(|chunk| chunk.spill(store, container))
    }
}
