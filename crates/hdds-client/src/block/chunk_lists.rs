//! The chunk lists of blocks that are read in ranges. A list has every checksum of its block, so fetching it costs more
//! than a small range does, and readers of columnar files read many ranges of one block.

use std::collections::VecDeque;
use std::sync::Arc;

use hdds_proto::datanode::ChunkInfo;
use hdds_types::BlockId;
use parking_lot::Mutex;

const BLOCKS_MAX: usize = 256;
/// About 20 MB: the lists of 32 blocks of 256 MB.
const CHECKSUMS_MAX: usize = 1 << 19;

struct Entry {
    block: BlockId,
    chunks: Arc<[ChunkInfo]>,
    checksums: usize,
}

/// A cache; the least recently used list is at the front.
#[derive(Default)]
pub(crate) struct ChunkLists(Mutex<VecDeque<Entry>>);

impl ChunkLists {
    /// The chunks of a block, if they are cached and reach the offset `until`: an open block grows.
    pub fn get(&self, block: BlockId, until: u64) -> Option<Arc<[ChunkInfo]>> {
        let mut entries = self.0.lock();
        let at = entries.iter().rposition(|entry| entry.block == block)?;
        let entry = entries.remove(at)?;
        entry.chunks.last().filter(|last| last.offset + last.len >= until)?;
        let chunks = Arc::clone(&entry.chunks);
        entries.push_back(entry);
        Some(chunks)
    }

    pub fn insert(&self, block: BlockId, chunks: Arc<[ChunkInfo]>) {
        let checksums = chunks.iter().map(|chunk| chunk.checksum_data.checksums.len()).sum();
        let mut entries = self.0.lock();
        entries.retain(|entry| entry.block != block);
        entries.push_back(Entry { block, chunks, checksums });
        let mut total: usize = entries.iter().map(|entry| entry.checksums).sum();
        while total > CHECKSUMS_MAX || entries.len() > BLOCKS_MAX {
            total -= entries.pop_front().map_or(0, |entry| entry.checksums);
        }
    }

    pub fn remove(&self, block: BlockId) {
        self.0.lock().retain(|entry| entry.block != block);
    }
}

#[cfg(test)]
mod tests {
    use hdds_types::{ContainerId, LocalId};

    use super::*;

    fn block(local: usize) -> BlockId {
        BlockId { container: ContainerId(1), local: LocalId(local as u64), bcsid: 1 }
    }

    #[test]
    fn the_least_recently_used_list_is_evicted_and_a_short_one_is_not_used() {
        let lists = ChunkLists::default();
        for local in 0..=BLOCKS_MAX {
            lists.insert(block(local), Arc::new([ChunkInfo { len: 10, ..ChunkInfo::default() }]));
            assert!(lists.get(block(0), 10).is_some());
        }
        assert!(lists.get(block(1), 10).is_none());
        assert!(lists.get(block(2), 10).is_some());
        assert!(lists.get(block(2), 11).is_none());
    }
}
