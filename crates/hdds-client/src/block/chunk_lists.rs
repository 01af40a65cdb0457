//! A cache of the chunk lists and checksums of blocks that are read in ranges. Fetching a list
//! costs a request, and readers of columnar files read many ranges of one block.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use hdds_proto::datanode::ChunkInfo;
use hdds_types::BlockId;
use parking_lot::Mutex;

const BLOCKS_MAX: usize = 256;
/// The most checksums in the cache: about 20 MB of memory, or the chunk lists of 32 blocks of 256
/// MB.
const CHECKSUMS_MAX: usize = 1 << 19;

/// A block with its replica index.
pub(super) type ReplicaId = (BlockId, u32);

struct Entry {
    block: ReplicaId,
    /// The cached chunks, by offset in the block. There may be gaps.
    chunks: BTreeMap<u64, ChunkInfo>,
    checksums: usize,
}

/// An LRU cache of chunk lists. The least recently used block is at the front.
#[derive(Default)]
pub(crate) struct ChunkLists(Mutex<VecDeque<Entry>>);

fn take(entries: &mut VecDeque<Entry>, block: ReplicaId) -> Option<Entry> {
    entries.remove(entries.iter().rposition(|entry| entry.block == block)?)
}

impl ChunkLists {
    /// The chunks that cover a range of a block, if all of them are cached.
    pub fn get(&self, block: ReplicaId, range: &Range<u64>) -> Option<Vec<ChunkInfo>> {
        let mut entries = self.0.lock();
        let entry = take(&mut entries, block)?;
        entries.push_back(entry);
        let chunks = &entries.back()?.chunks;
        let mut offset = *chunks.range(..=range.start).next_back()?.0;
        let mut found = Vec::new();
        while offset < range.end {
            let chunk = chunks.get(&offset).filter(|chunk| chunk.len > 0)?;
            offset += chunk.len;
            found.push(chunk.clone());
        }
        Some(found)
    }

    /// Adds chunks to a block's cached list. A chunk at a known offset replaces the old one,
    /// because the last chunk of an open block grows.
    pub fn insert(&self, block: ReplicaId, new: &[ChunkInfo]) {
        let mut entries = self.0.lock();
        let mut chunks = take(&mut entries, block).map(|entry| entry.chunks).unwrap_or_default();
        chunks.extend(new.iter().map(|chunk| (chunk.offset, chunk.clone())));
        let checksums = chunks.values().map(|chunk| chunk.checksum_data.checksums.len()).sum();
        entries.push_back(Entry { block, chunks, checksums });
        let mut total: usize = entries.iter().map(|entry| entry.checksums).sum();
        while total > CHECKSUMS_MAX || entries.len() > BLOCKS_MAX {
            total -= entries.pop_front().map_or(0, |entry| entry.checksums);
        }
    }

    pub fn remove(&self, block: ReplicaId) {
        self.0.lock().retain(|entry| entry.block != block);
    }
}

#[cfg(test)]
mod tests {
    use hdds_types::{ContainerId, LocalId};

    use super::*;

    fn block(local: usize) -> ReplicaId {
        (BlockId { container: ContainerId(1), local: LocalId(local as u64), bcsid: 1 }, 0)
    }

    #[test]
    fn the_least_recently_used_list_is_evicted_and_a_short_one_is_not_used() {
        let lists = ChunkLists::default();
        for local in 0..=BLOCKS_MAX {
            lists.insert(block(local), &[ChunkInfo { len: 10, ..ChunkInfo::default() }]);
            assert!(lists.get(block(0), &(0..10)).is_some());
        }
        assert!(lists.get(block(1), &(0..10)).is_none());
        assert!(lists.get(block(2), &(0..10)).is_some());
        assert!(lists.get(block(2), &(0..11)).is_none());
    }

    #[test]
    fn a_range_with_a_gap_is_not_cached() {
        let (lists, chunk) =
            (ChunkLists::default(), |offset| ChunkInfo { offset, len: 10, ..ChunkInfo::default() });
        lists.insert(block(0), &[chunk(10)]);
        lists.insert(block(0), &[chunk(30)]);
        for range in [5..15, 15..35, 20..21, 25..35] {
            assert_eq!(lists.get(block(0), &range), None, "{range:?}");
        }
        lists.insert(block(0), &[chunk(20)]);
        assert_eq!(lists.get(block(0), &(15..35)), Some([10, 20, 30].map(chunk).into()));
    }
}
