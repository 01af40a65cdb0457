//! Identifies the bytes of a file by the stored blocks that hold them.
//!
//! Stored bytes never change, but files share blocks: after a snapshot restore and an append, two files can begin alike, have the
//! same length, and still differ. The blocks that appends have added are merged again and again, and so count as one.

use bytes::{BufMut, Bytes};
use md5::{Digest, Md5};
use om_proto::inode::property::Growth;
use ozone_client::fs::FileHandle;

/// The part of a file that one stored block holds.
struct Extent {
    /// The container id and the local id.
    block: [u64; 2],
    /// The position in the file.
    start: u64,
}

pub struct Content {
    /// The extents in file order. None of them is empty.
    extents: Vec<Extent>,
    length: u64,
}

/// Derives a block id from a name and an index. The id is positive, since a negative id marks a striped block.
pub fn block_id(name: &[u8], index: u64) -> u64 {
    let hash: [u8; 16] =
        Md5::new().chain_update(name).chain_update(index.to_be_bytes()).finalize().into();
    (u128::from_be_bytes(hash) >> 65) as u64
}

impl Content {
    pub fn of(file: &FileHandle) -> Self {
        let blocks = file.key().locations.iter();
        let blocks = blocks.map(|at| ([at.block.container.0, at.block.local.0], at.length));
        Self::new(blocks, file.length()).with(file.key().growth())
    }

    fn with(mut self, growth: Option<Growth>) -> Self {
        if let Some(Growth { since, start, .. }) = growth {
            self.extents.retain(|it| it.start < start);
            // No container has the id 0.
            self.extents.push(Extent { block: [0, since], start });
        }
        self
    }

    fn new(blocks: impl Iterator<Item = ([u64; 2], u64)>, length: u64) -> Self {
        let (mut extents, mut start) = (Vec::new(), 0_u64);
        for (block, length) in blocks.filter(|(_, length)| *length > 0) {
            extents.push(Extent { block, start });
            start = start.saturating_add(length);
        }
        Self { extents, length }
    }

    /// The length, and a digest of the extents. Equal ids mean equal bytes.
    pub fn id(&self) -> Bytes {
        self.prefix_id(self.length)
    }

    fn prefix_id(&self, length: u64) -> Bytes {
        let mut digest = Md5::new();
        for Extent { block, start } in self.extents.iter().take_while(|it| it.start < length) {
            digest.update([block[0], block[1], *start].map(u64::to_be_bytes).as_flattened());
        }
        let mut id = Vec::new();
        id.put_u64(length);
        id.put_slice(&digest.finalize());
        id.into()
    }

    /// Whether this content has the given `id`, or has grown from such a content by appends.
    pub fn starts_with(&self, id: &[u8]) -> bool {
        let length = id.first_chunk().map(|length| u64::from_be_bytes(*length));
        length.is_some_and(|length| length <= self.length && self.prefix_id(length) == id)
    }

    /// The id of the HDFS block that begins at `position`. It must outlast appends, because a client that locates a file again
    /// fails if an id has changed.
    pub fn block_id(&self, index: u64, position: u64) -> u64 {
        let begun = &self.extents[..self.extents.partition_point(|it| it.start <= position)];
        let stored = begun.last().map_or([0; 2], |it| it.block);
        block_id(stored.map(u64::to_be_bytes).as_flattened(), index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content(blocks: &[(u64, u64)]) -> Content {
        let length = blocks.iter().map(|(_, length)| length).sum();
        Content::new(blocks.iter().map(|(id, length)| ([1, *id], *length)), length)
    }

    #[test]
    fn files_that_share_only_some_bytes_have_different_ids() {
        let file = content(&[(1, 100), (2, 100)]);
        for other in
            [[(1, 100), (3, 100)], [(1, 50), (2, 150)], [(1, 200), (2, 0)], [(1, 100), (2, 99)]]
        {
            assert!(!content(&other).starts_with(&file.id()), "{other:?}");
        }
        assert_ne!(file.block_id(1, 100), content(&[(1, 100), (3, 100)]).block_id(1, 100));
        assert!(!file.starts_with(b"") && !file.starts_with(&[0xff; 24]));
    }

    #[test]
    fn a_merge_changes_no_id() {
        let growth = Some(Growth::new(7, 100));
        let [before, opened] =
            [content(&[(1, 100)]), content(&[(1, 100), (2, 20), (3, 20)]).with(growth)];
        let merged = || content(&[(1, 100), (5, 50), (4, 1)]);
        let after = merged().with(growth);
        assert!(after.starts_with(&before.id()) && after.starts_with(&opened.id()));
        assert_eq!(
            [0, 128].map(|at| after.block_id(1, at)),
            [before.block_id(1, 0), opened.block_id(1, 128)]
        );
        assert!(!merged().with(Some(Growth::new(8, 100))).starts_with(&opened.id()));
    }

    #[test]
    fn a_file_that_has_grown_still_serves_its_readers() {
        let file = content(&[(1, 100), (2, 100), (3, 0)]);
        for grown in [content(&[(1, 100), (2, 150)]), content(&[(1, 100), (2, 100), (4, 1)])] {
            assert!(grown.starts_with(&file.id()));
            assert_eq!(grown.block_id(1, 128), file.block_id(1, 128));
        }
    }
}
