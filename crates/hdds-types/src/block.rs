//! The id of a block, which locates a part of a key in a container.

use std::fmt;

use crate::{ContainerId, LocalId};

/// The size of the largest *small* block. Clients write and read such a block with one request,
/// datanodes store it in a pack, and conversions to erasure coding skip it.
pub const SMALL_BLOCK_BYTES_MAX: usize = 64 << 10;

/// Identifies a block by container and local id, with the BCSID that a replica must have reached to
/// serve it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct BlockId {
    /// The container that holds the block.
    pub container: ContainerId,
    /// The block within the container.
    pub local: LocalId,
    /// Block commit sequence id: Raft index of the block's last PutBlock; 0 when not committed
    /// through Raft.
    pub bcsid: u64,
}

impl fmt::Display for BlockId {
    /// The form of Ozone's logs and JSON: `conID: 1 locID: 2 bcsId: 3`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "conID: {} locID: {} bcsId: {}", self.container, self.local, self.bcsid)
    }
}
