//! What another replica of a container has and this one lacks.

use hdds_proto::datanode::{BlockMerkleTree, ChunkMerkleTree, ContainerMerkleTree};
use hdds_proto::hdds::DeletedBlocksTransaction;

use crate::{Container, ContainerStore, StoreError};

/// What a replica lacks of a block.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Missing {
    /// The whole block is missing.
    Block,
    /// The chunks at these offsets are missing, short or corrupt.
    Chunks(Vec<i64>),
    /// The peer has deleted the block; the value is the checksum that its tree keeps for it.
    Removal(i64),
}

/// A block in which this replica differs from a peer's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BlockDiff {
    /// The block's local id.
    pub local_id: i64,
    /// The part of the block that this replica lacks.
    pub missing: Missing,
}

impl BlockDiff {
    /// What `own` lacks that `other` has, in the order of the blocks. What only `own` has is the other's to fetch.
    pub fn between(own: &ContainerMerkleTree, other: &ContainerMerkleTree) -> Vec<Self> {
        if own.data_checksum == other.data_checksum {
            return Vec::new();
        }
        let mut mine = own.block_merkle_tree.iter().peekable();
        let mut lacks = Vec::new();
        for theirs in &other.block_merkle_tree {
            let local_id = theirs.block_id();
            while mine.next_if(|block| block.block_id() < local_id).is_some() {}
            let found = mine.next_if(|block| block.block_id() == local_id);
            let missing = match found {
                _ if theirs.deleted() => {
                    let is_known = found.is_some_and(|block| {
                        block.deleted() && block.data_checksum == theirs.data_checksum
                    });
                    (!is_known).then(|| Missing::Removal(theirs.data_checksum()))
                }
                None => Some(Missing::Block),
                Some(block) if block.deleted() => None,
                Some(block) => chunks(block, theirs),
            };
            lacks.extend(missing.map(|missing| Self { local_id, missing }));
        }
        lacks
    }

    /// Whether `own` lacks a chunk that is corrupt in `other`.
    pub fn is_unrepairable(own: &ContainerMerkleTree, other: &ContainerMerkleTree) -> bool {
        let blocks = &own.block_merkle_tree;
        let is_here = |local_id: i64, chunk: &ChunkMerkleTree| {
            let found = blocks.binary_search_by_key(&local_id, BlockMerkleTree::block_id);
            let is_sound = |candidate: &ChunkMerkleTree| {
                candidate.offset == chunk.offset
                    && candidate.length >= chunk.length
                    && candidate.checksum_matches()
            };
            found.is_ok_and(|at| {
                blocks[at].deleted() || blocks[at].chunk_merkle_tree.iter().any(is_sound)
            })
        };
        other.block_merkle_tree.iter().filter(|block| !block.deleted()).any(|block| {
            let mut corrupt = block.chunk_merkle_tree.iter().filter(|it| !it.checksum_matches());
            corrupt.any(|chunk| !is_here(block.block_id(), chunk))
        })
    }
}

impl ContainerStore {
    /// Queues the blocks for deletion that a peer has deleted and this replica still holds. A tree marks a block as deleted only
    /// after SCM asked for it, and SCM does not repeat that for a replica that was away. Returns their number.
    ///
    /// # Errors
    /// I/O failed.
    pub fn accept_deletions_of_peer(
        &self,
        container: &Container,
        peer: &ContainerMerkleTree,
    ) -> Result<usize, StoreError> {
        let rows = container.rows()?;
        let mut local_id = Vec::new();
        // The rows decide, not the tree: deleted blocks keep their checksums, and earlier versions marked blocks without deleting them.
        for block in peer.block_merkle_tree.iter().filter(|block| block.deleted()) {
            if rows.block(block.block_id())?.is_some() {
                local_id.push(block.block_id());
            }
        }
        let (Some(first), count) = (local_id.first(), local_id.len()) else { return Ok(0) };
        self.accept_deletion(&DeletedBlocksTransaction {
            // Negative, so that it is none of SCM's and leaves the replica's delete transaction id as it is.
            tx_id: -first.saturating_abs().max(1),
            container_id: container.id().0.cast_signed(),
            local_id,
            ..DeletedBlocksTransaction::default()
        })?;
        Ok(count)
    }
}

/// Returns the chunks that are intact in `other` but missing, shorter or corrupt in `own`. The last chunk of an open block
/// grows with each sync, so a replica that missed one has only its beginning.
fn chunks(own: &BlockMerkleTree, other: &BlockMerkleTree) -> Option<Missing> {
    if own.data_checksum == other.data_checksum {
        return None;
    }
    let same = |chunk: &ChunkMerkleTree| {
        own.chunk_merkle_tree.iter().find(|mine| mine.offset == chunk.offset)
    };
    let is_lacking = |chunk: &&ChunkMerkleTree| {
        let is_worse = |mine: &ChunkMerkleTree| {
            mine.length < chunk.length || mine.length == chunk.length && !mine.checksum_matches()
        };
        chunk.checksum_matches() && same(chunk).is_none_or(is_worse)
    };
    let offsets: Vec<i64> =
        other.chunk_merkle_tree.iter().filter(is_lacking).map(|chunk| chunk.offset()).collect();
    (!offsets.is_empty()).then_some(Missing::Chunks(offsets))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scanner::tree::Tree;

    fn chunk(offset: i64, sum: i64, is_sound: bool) -> ChunkMerkleTree {
        ChunkMerkleTree {
            offset: Some(offset),
            length: Some(10),
            data_checksum: Some(sum),
            checksum_matches: Some(is_sound),
        }
    }

    fn tree(blocks: &[(i64, &[ChunkMerkleTree])]) -> Tree {
        let mut tree = Tree::default();
        blocks.iter().for_each(|(id, chunks)| tree.put(*id, chunks.to_vec()));
        tree
    }

    #[test]
    fn what_is_missing_or_corrupt_here_and_sound_there_is_wanted() {
        let sound = [chunk(0, 1, true), chunk(10, 2, true)];
        let other = tree(&[(1, &sound), (2, &sound), (3, &sound)]).finish();
        let corrupt = [chunk(0, 1, true), chunk(10, 9, false)];
        let own = tree(&[(1, &sound[..1]), (3, &corrupt), (4, &sound)]).finish();
        let lacks = BlockDiff::between(&own, &other);
        let wanted: Vec<_> = lacks.iter().map(|lack| (lack.local_id, &lack.missing)).collect();
        let second = Missing::Chunks(vec![10]);
        assert_eq!(wanted, [(1, &second), (2, &Missing::Block), (3, &second)]);
        assert_eq!(
            BlockDiff::between(&other, &own),
            [BlockDiff { local_id: 4, missing: Missing::Block }]
        );
        assert!(BlockDiff::between(&other, &other).is_empty());
    }

    #[test]
    fn a_chunk_that_has_grown_replaces_its_beginning_and_never_the_reverse() {
        let grown = |is_sound| {
            tree(&[(1, &[ChunkMerkleTree { length: Some(15), ..chunk(0, 2, is_sound) }])]).finish()
        };
        let short = tree(&[(1, &[chunk(0, 1, true)])]).finish();
        let first = BlockDiff { local_id: 1, missing: Missing::Chunks(vec![0]) };
        assert_eq!(BlockDiff::between(&short, &grown(true)), [first]);
        assert!(BlockDiff::between(&grown(false), &short).is_empty());
        assert!(BlockDiff::is_unrepairable(&short, &grown(false)));
    }

    #[test]
    fn what_another_has_removed_is_not_fetched_but_noted_as_removed() {
        let sound = [chunk(0, 1, true)];
        let (own, mut other) = (tree(&[(1, &sound)]), tree(&[(1, &sound), (2, &sound)]));
        let sum = other.sum_of(2).unwrap();
        other.bury(2, sum);
        let (own, other) = (own.finish(), other.finish());
        let removal = BlockDiff { local_id: 2, missing: Missing::Removal(sum) };
        assert_eq!(BlockDiff::between(&own, &other), [removal]);
        let mut after = Tree::of(&own);
        after.bury(2, sum);
        assert_eq!(after.finish().data_checksum, other.data_checksum);
    }
}
