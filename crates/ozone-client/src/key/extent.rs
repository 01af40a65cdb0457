//! Lookups for a part of a key's data. A pipeline and a token come with each block, so a lookup of all blocks costs
//! more the larger the key is.

use std::collections::BTreeMap;

use hdds_client::BlockLocation;
use hdds_types::{BlockId, ContainerId, LocalId};
use om_proto::KeyLocation;
use om_proto::object::{FIRST_BLOCK_OFFSET, SUFFIX};

use crate::OzoneClient;

/// The block of [`omitted_blocks`], with which every block list begins that is limited to an extent.
pub(super) const OMITTED: BlockId =
    BlockId { container: ContainerId(0), local: LocalId(0), bcsid: 0 };

/// What will be read of a key. Offsets and lengths are in bytes of the object as S3 shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Extent {
    /// The whole key will be read.
    Whole,
    /// No data will be read, only the key's size and metadata.
    Nothing,
    /// A range, which may reach beyond the end.
    Range {
        /// The offset of the range's first byte.
        offset: u64,
        /// The length of the range, in bytes.
        length: u64,
    },
    /// The given number of bytes at the end of the key will be read.
    Suffix(u64),
}

impl Extent {
    pub(super) fn to_wire(self) -> Option<KeyLocation> {
        let (offset, length) = match self {
            Self::Whole | Self::Nothing => return None,
            Self::Range { offset, length } => (offset, length),
            Self::Suffix(length) => (SUFFIX, length),
        };
        Some(KeyLocation { offset, length, ..KeyLocation::default() })
    }
}

/// A location that stands for the blocks before the first one of a response. It cannot be read.
pub(super) fn omitted_blocks(metadata: &mut BTreeMap<String, String>) -> Option<BlockLocation> {
    let length = metadata.remove(FIRST_BLOCK_OFFSET)?.parse().ok()?;
    Some(BlockLocation { block: OMITTED, offset: 0, length, token: None, pipeline: None })
}

impl OzoneClient {
    /// Returns a client whose key lookups fetch only the block locations for `extent`. Other parts
    /// of those keys cannot be read.
    #[must_use]
    pub fn for_extent(&self, extent: Extent) -> Self {
        Self { extent, ..self.clone() }
    }
}
