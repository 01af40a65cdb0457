//! Lookups for a part of a key's data. A pipeline and a token come with each block, so a lookup of all blocks costs
//! more the larger the key is.

use std::collections::BTreeMap;

use hdds_client::BlockLocation;
use hdds_types::{BlockId, ContainerId, LocalId};
use om_proto::KeyLocation;
use om_proto::inode::property::GROWTH;
use om_proto::object::{FIRST_BLOCK_OFFSET, SUFFIX};
use om_proto::open_file;
use om_proto::s3::VERSION_ID;

use super::reader::ranges;
use super::{Encryption, Key, gdpr};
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
    Some(placeholder(length))
}

fn placeholder(length: u64) -> BlockLocation {
    BlockLocation { block: OMITTED, offset: 0, length, token: None, pipeline: None }
}

impl Key {
    /// The key with only what a reader of this range needs; `None` if it lacks blocks.
    #[doc(hidden)]
    pub fn excerpt(&self, offset: u64, length: u64) -> Option<Self> {
        self.check_blocks(offset, length).ok()?;
        let ranges = ranges(&self.locations, offset, length);
        let blocks = ranges.front()?.block..=ranges.back()?.block;
        let omitted = self.locations[..*blocks.start()].iter().map(|it| it.length).sum();
        let locations = self.locations[blocks.clone()].iter().cloned();
        let encryption = self.encryption.as_ref().map(|encryption| {
            let starts = encryption.part_starts.get(blocks.clone()).unwrap_or_default();
            let ivs = encryption.part_ivs.get(blocks).unwrap_or_default();
            let ivs = [&[bytes::Bytes::new()], ivs].concat();
            Encryption::new(encryption.info.clone(), [&[0], starts].concat(), ivs)
        });
        let is_needed = |name: &str| {
            gdpr::INTERNAL.contains(&name)
                || [VERSION_ID, GROWTH].contains(&name)
                || om_proto::object::OF_ENCRYPTED.contains(&name)
                || open_file::names_writer(name)
        };
        let metadata = self.metadata.iter().filter(|(name, _)| is_needed(name));
        Some(Self {
            summary: self.summary.clone(),
            metadata: metadata.map(|(name, value)| (name.clone(), value.clone())).collect(),
            tags: BTreeMap::new(),
            locations: [placeholder(omitted)].into_iter().chain(locations).collect(),
            generation: self.generation,
            encryption,
        })
    }
}

impl OzoneClient {
    /// Returns a client whose key lookups fetch only the block locations for `extent`. Other parts
    /// of those keys cannot be read.
    #[must_use]
    pub fn for_extent(&self, extent: Extent) -> Self {
        Self { extent, ..self.clone() }
    }
}

#[cfg(test)]
mod tests {
    use om_proto::{KeyInfo, KeyLocationList};

    use super::*;

    /// An encrypted key with two parts, each of two blocks of 10 bytes.
    fn key(data_size: u64) -> Key {
        let block = |number: i32| {
            let part_number = Some(number / 2);
            let mut block = KeyLocation { length: 10, part_number, ..KeyLocation::default() };
            block.block_id.container_block_id.local_id = (number + 1).into();
            block
        };
        let (key_locations, is_multipart_key) = ((0..4).map(block).collect(), Some(true));
        Key::from_wire(KeyInfo {
            data_size,
            key_location_list: vec![KeyLocationList {
                key_locations,
                is_multipart_key,
                ..Default::default()
            }],
            file_encryption_info: Some(Default::default()),
            ..KeyInfo::default()
        })
    }

    #[test]
    fn an_excerpt_keeps_the_positions_and_the_cipher_offsets_of_its_blocks() {
        let excerpt = key(40).excerpt(15, 10).unwrap();
        let blocks = excerpt.locations.iter().map(|it| (it.block.local.0, it.length));
        assert_eq!(Vec::from_iter(blocks), [(0, 10), (2, 10), (3, 10)]);
        assert_eq!(excerpt.encryption.as_ref().unwrap().part_starts, [0, 0, 20]);
        assert!(excerpt.check_blocks(15, 10).is_ok() && excerpt.check_blocks(15, 20).is_err());
    }

    #[test]
    fn a_key_that_lacks_blocks_has_no_excerpt() {
        assert_eq!(key(41).excerpt(0, 10), None);
    }
}
