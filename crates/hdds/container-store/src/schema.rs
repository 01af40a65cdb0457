//! How a container names its rows, by the schema version in its descriptor.
//!
//! ```text
//!     database                                     block        counter    deletion of blocks
//!  1  <id>-dn-container.db, one table              8 bytes      #BCSID     #deleting#<localID>: the block's row
//!  2  <id>-dn-container.db, the tables of schema 3 decimal      #BCSID     delete_txns: txID in 8 bytes
//!  3  container.db of the disk                     as 2, behind the container's id and '|' (see `tables`)
//! ```
//! Ozone 1.0 and 1.1 wrote schema 1, 1.2 and 1.3 schema 2. Such containers are read, written while they are
//! open, and deleted in their own form (`DatanodeSchemaOneDBDefinition`, `DatanodeSchemaTwoDBDefinition`).

use std::ops::Bound;

use bytes::Bytes;
use hdds_types::ContainerId;
use ozone_db::Range;

use crate::tables::{self, ALL, DELETE_TXNS, PREFIX_BYTES};

/// The one table of schema 1.
const DEFAULT: &str = "default";
/// Key prefix of a block pending deletion in schema 1.
const DELETING: &str = "#deleting#";
/// Layout versions of a datanode from which new containers have schema 2 and 3 (`HDDSLayoutFeature`).
const LAYOUT_OF_TWO: u32 = 1;
const LAYOUT_OF_THREE: u32 = 4;

/// The schema version of a container, which determines where its block metadata is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Schema {
    /// A database per container, with a single table.
    One,
    /// A database per container, with separate tables.
    Two,
    /// One database per volume, shared by its containers.
    Three,
}

impl Schema {
    /// Parses a descriptor's schema version, where an empty one means schema 1; `None` if it is
    /// unknown.
    pub fn from_version(version: &str) -> Option<Self> {
        match version {
            "" | "1" => Some(Self::One),
            "2" => Some(Self::Two),
            "3" => Some(Self::Three),
            _ => None,
        }
    }

    /// Returns the schema version as stored in the descriptor.
    pub fn version(self) -> &'static str {
        match self {
            Self::One => "1",
            Self::Two => "2",
            Self::Three => "3",
        }
    }

    /// Returns the schema of new containers at a datanode layout version
    /// (`VersionedDatanodeFeatures`).
    pub fn of_layout(layout: u32) -> Self {
        match layout {
            LAYOUT_OF_THREE.. => Self::Three,
            LAYOUT_OF_TWO.. => Self::Two,
            _ => Self::One,
        }
    }

    /// The tables of a database.
    pub(crate) fn tables(self) -> &'static [&'static str] {
        match self {
            Self::One => &[DEFAULT],
            Self::Two | Self::Three => &ALL,
        }
    }
}

/// Makes the keys of one container.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keys {
    pub(crate) schema: Schema,
    pub(crate) container: ContainerId,
}

impl Keys {
    /// Where rows of one of the tables of schema 3 are; `None` if the schema has no such rows.
    pub(crate) fn table(self, table: &'static str) -> Option<&'static str> {
        match (self.schema, table) {
            (Schema::One, tables::BLOCK_DATA | tables::METADATA) => Some(DEFAULT),
            (Schema::One, _) => None,
            _ => Some(table),
        }
    }

    /// The key of a block or transaction.
    pub(crate) fn number(self, table: &'static str, number: i64) -> Bytes {
        match (self.schema, table) {
            (Schema::One, _) | (Schema::Two, DELETE_TXNS) => {
                Bytes::copy_from_slice(&number.to_be_bytes())
            }
            (Schema::Two, _) => Bytes::from(number.to_string()),
            (Schema::Three, _) => tables::number_key(self.container, number),
        }
    }

    /// The key of a counter.
    pub(crate) fn counter(self, name: &'static str) -> Bytes {
        match self.schema {
            Schema::One | Schema::Two => Bytes::from_static(name.as_bytes()),
            Schema::Three => tables::key(self.container, name),
        }
    }

    /// The block that a key of the block table names; `None` for other rows.
    pub(crate) fn block_of(self, key: &[u8]) -> Option<i64> {
        match self.schema {
            Schema::One => {
                let id = i64::from_be_bytes(key.try_into().ok()?);
                (!key.starts_with(b"#")).then_some(id)
            }
            Schema::Two => std::str::from_utf8(key).ok()?.parse().ok(),
            Schema::Three => tables::number_of(key),
        }
    }

    /// The key of a block that waits for its removal (schema 1).
    pub(crate) fn deleting(local_id: i64) -> Bytes {
        Bytes::from(format!("{DELETING}{local_id}"))
    }

    /// Parses the local id from a `#deleting#` key of schema 1.
    pub(crate) fn deleting_block_of(key: &[u8]) -> Option<i64> {
        std::str::from_utf8(key).ok()?.strip_prefix(DELETING)?.parse().ok()
    }

    /// Shows `visit` the range of all rows of a table from `key` on.
    pub(crate) fn range<T>(self, from: Option<&[u8]>, visit: impl FnOnce(Range<'_>) -> T) -> T {
        if self.schema != Schema::Three {
            let from = from.map_or(Bound::Unbounded, Bound::Included);
            return visit(Range { from, to: Bound::Unbounded });
        }
        let begin: [u8; PREFIX_BYTES] = tables::prefix(self.container);
        let end = tables::prefix_end(self.container);
        let from = Bound::Included(from.unwrap_or(&begin));
        visit(Range { from, to: Bound::Excluded(&end) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::{BCSID, BLOCK_DATA, FINALIZE_BLOCKS};

    const BLOCK: i64 = 117_883_640_217_600_001;

    #[test]
    fn each_schema_names_blocks_and_counters_its_own_way() {
        for (schema, block, counter) in [
            (Schema::One, &BLOCK.to_be_bytes()[..], &b"#BCSID"[..]),
            (Schema::Two, b"117883640217600001", b"#BCSID"),
            (Schema::Three, b"\0\0\0\0\0\0\0\x03|117883640217600001", b"\0\0\0\0\0\0\0\x03|#BCSID"),
        ] {
            let keys = Keys { schema, container: ContainerId(3) };
            assert_eq!(keys.number(BLOCK_DATA, BLOCK), block);
            assert_eq!(keys.block_of(block), Some(BLOCK));
            assert_eq!(keys.counter(BCSID), counter);
            assert_eq!(keys.block_of(counter), None);
            assert_eq!(Schema::from_version(schema.version()), Some(schema));
        }
        let oldest = Keys { schema: Schema::One, container: ContainerId(3) };
        assert_eq!(oldest.table(FINALIZE_BLOCKS), None);
        assert_eq!(Keys::deleting_block_of(&Keys::deleting(BLOCK)), Some(BLOCK));
        assert_eq!(oldest.block_of(&Keys::deleting(1)), None);
    }

    #[test]
    fn new_containers_have_the_schema_of_the_layout_version() {
        let schemas = [0, 1, 3, 4, 10].map(Schema::of_layout);
        use Schema as S;
        assert_eq!(schemas, [S::One, S::Two, S::Two, S::Three, S::Three]);
        assert_eq!(Schema::from_version("4"), None);
    }
}
