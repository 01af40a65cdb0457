//! The layout version of a container, which says how its blocks map to files. `chunk_files` describes the layouts.

/// The layout version of packed containers, chosen far from any that Java Ozone may add.
const PACKED_VERSION: u32 = 1001;

/// Layout version of a container.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChunkLayout {
    /// A file for each chunk.
    FilePerChunk,
    /// A file for each block.
    FilePerBlock,
    /// A file for each large block, and one for many small ones.
    Packed,
}

impl ChunkLayout {
    /// Parses a descriptor's layout version; `None` if it is unknown.
    pub fn from_version(version: u32) -> Option<Self> {
        match version {
            1 => Some(Self::FilePerChunk),
            2 => Some(Self::FilePerBlock),
            PACKED_VERSION => Some(Self::Packed),
            _ => None,
        }
    }

    /// Returns the layout version as stored in the descriptor.
    pub fn version(self) -> u32 {
        match self {
            Self::FilePerChunk => 1,
            Self::FilePerBlock => 2,
            Self::Packed => PACKED_VERSION,
        }
    }
}
