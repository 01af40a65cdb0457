//! The checksums of a container as a tree: one number says whether two replicas hold the same, and the branches where they
//! differ (`ContainerMerkleTreeWriter`). All sums are CRC32C, of big-endian numbers of eight bytes:
//!
//! ```text
//!  container ── its blocks' sums, in the order of their ids; removed ones keep theirs
//!  block     ── its id, then its chunks' sums, in the order of their offsets
//!  chunk     ── the checksums of its pieces, as they are stored with it
//! ```

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use chunk_checksum::Algorithm;
use hdds_proto::datanode::{
    BlockData, BlockMerkleTree, ChecksumData, ChunkInfo, ChunkMerkleTree, ContainerChecksumInfo,
    ContainerMerkleTree,
};
use hdds_types::ContainerId;
use prost::Message;

use crate::Container;

/// A builder for a container's checksum tree, with its blocks by local id.
#[derive(Default)]
pub(crate) struct Tree(BTreeMap<i64, BlockMerkleTree>);

impl Tree {
    /// Starts from the blocks of an existing tree.
    pub fn of(tree: &ContainerMerkleTree) -> Self {
        let blocks = tree.block_merkle_tree.iter();
        Self(blocks.map(|block| (block.block_id.unwrap_or(0), block.clone())).collect())
    }

    /// Inserts or replaces a block and computes its checksum.
    pub fn put(&mut self, local_id: i64, mut chunks: Vec<ChunkMerkleTree>) {
        chunks.sort_by_key(|chunk| chunk.offset);
        let sums = chunks.iter().map(|chunk| chunk.data_checksum.unwrap_or(0));
        let sum = sum_of_numbers(std::iter::once(local_id).chain(sums));
        let block = BlockMerkleTree {
            block_id: Some(local_id),
            data_checksum: Some(sum),
            chunk_merkle_tree: chunks,
            deleted: Some(false),
        };
        self.0.insert(local_id, block);
    }

    /// A block was removed; its sum stays, so that replicas that have removed it compare equal to those that have not.
    pub fn bury(&mut self, local_id: i64, sum: i64) {
        let block = BlockMerkleTree {
            block_id: Some(local_id),
            data_checksum: Some(sum),
            chunk_merkle_tree: Vec::new(),
            deleted: Some(true),
        };
        self.0.insert(local_id, block);
    }

    /// Copies the deleted blocks of an earlier tree into this one.
    pub fn keep_buried(&mut self, before: &ContainerMerkleTree) {
        for block in before.block_merkle_tree.iter().filter(|block| block.deleted()) {
            self.bury(block.block_id(), block.data_checksum());
        }
    }

    /// Returns a block's checksum, if the tree has the block.
    pub fn sum_of(&self, local_id: i64) -> Option<i64> {
        self.0.get(&local_id)?.data_checksum
    }

    /// Computes the container's data checksum and returns the finished tree.
    pub fn finish(self) -> ContainerMerkleTree {
        let sum = sum_of_numbers(self.0.values().map(|block| block.data_checksum.unwrap_or(0)));
        ContainerMerkleTree {
            data_checksum: Some(sum),
            block_merkle_tree: self.0.into_values().collect(),
        }
    }
}

/// A chunk with its stored checksums, or with those that its bytes have now.
pub(crate) fn chunk(info: &ChunkInfo, actual: Option<&ChecksumData>) -> ChunkMerkleTree {
    let checksums = &actual.unwrap_or(&info.checksum_data).checksums;
    ChunkMerkleTree {
        offset: Some(info.offset.cast_signed()),
        length: Some(info.len.cast_signed()),
        data_checksum: Some(sum(&checksums.concat())),
        checksum_matches: Some(actual.is_none()),
    }
}

/// The chunks of a block as their rows have them.
pub(crate) fn stored(block: &BlockData) -> Vec<ChunkMerkleTree> {
    block.chunks.iter().map(|info| chunk(info, None)).collect()
}

/// Computes a block's tree checksum from the chunk checksums in its row, without reading data.
pub(crate) fn sum_of(block: &BlockData) -> i64 {
    let (mut tree, id) = (Tree::default(), block.block_id.local_id);
    tree.put(id, stored(block));
    tree.sum_of(id).unwrap_or(0)
}

fn sum_of_numbers(numbers: impl Iterator<Item = i64>) -> i64 {
    let bytes: Vec<u8> = numbers.flat_map(i64::to_be_bytes).collect();
    sum(&bytes)
}

fn sum(bytes: &[u8]) -> i64 {
    let whole = u32::try_from(bytes.len()).unwrap_or(u32::MAX).max(1);
    let sums = chunk_checksum::compute(Algorithm::Crc32c, whole, bytes).checksums;
    let sum = sums.first().and_then(|sum| sum.first_chunk::<4>());
    sum.map_or(0, |sum| i64::from(u32::from_be_bytes(*sum)))
}

/// Differs between replicas of which one has missed a deletion; never 0.
pub(crate) fn deleted_checksum(tree: &ContainerMerkleTree) -> i64 {
    let deleted = tree.block_merkle_tree.iter().filter(|block| block.deleted());
    sum_of_numbers(deleted.map(BlockMerkleTree::block_id)).max(1)
}

fn path(container: &Container) -> PathBuf {
    container.dir().join(format!("metadata/{}.tree", container.id()))
}

/// Where a new tree is written before it replaces the old one.
pub(crate) fn temporary_path(container: &Container) -> PathBuf {
    path(container).with_extension("tree.tmp")
}

/// The tree beside a container; `None` where there is none, or none that can be read.
pub(crate) fn read(container: &Container) -> Option<ContainerMerkleTree> {
    let file = container.host().read(&path(container)).ok()?;
    ContainerChecksumInfo::decode(&file[..]).ok()?.container_merkle_tree
}

/// The bytes of its file, and how long ago that was written: very long if this is unknown or in the future.
pub(crate) fn size_and_age(container: &Container) -> (u64, Duration) {
    let host = container.host();
    let Ok(file) = host.metadata(&path(container)) else { return (0, Duration::MAX) };
    let now = UNIX_EPOCH + Duration::from_millis(host.wall_millis() + 1);
    (file.len, file.modified.and_then(|at| now.duration_since(at).ok()).unwrap_or(Duration::MAX))
}

/// Reads the serialized checksum tree, to send it to another datanode.
pub(crate) fn read_file(container: &Container) -> io::Result<Bytes> {
    container.host().read(&path(container)).map(Bytes::from)
}

/// Replaces the container's checksum tree file atomically.
pub(crate) fn write(container: &Container, tree: ContainerMerkleTree) -> io::Result<()> {
    let ContainerId(id) = container.id();
    let info = ContainerChecksumInfo {
        container_id: Some(id.cast_signed()),
        container_merkle_tree: Some(tree),
    };
    let path = path(container);
    container.host().replace(&path, &temporary_path(container), &info.encode_to_vec())
}
