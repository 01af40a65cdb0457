//! The few fields of a stored row that say what it holds. They decode without copying names, ACLs and metadata.

use hdds_proto::hdds::{BlockId, EcReplicationConfig};
use hdds_types::{ReplicationConfig, ReplicationFactor};
use ozone_db::DbError;
use prost::Message;

use crate::rows::replication;
use crate::rows::tables::{self, Table};

/// Container id and local id.
pub(crate) type Block = (i64, i64);

/// The identity, size and blocks of a `KeyInfo`.
#[derive(Message)]
pub(crate) struct KeySummary {
    #[prost(uint64, tag = "4")]
    pub size: u64,
    #[prost(int32, optional, tag = "5")]
    kind: Option<i32>,
    #[prost(int32, optional, tag = "6")]
    factor: Option<i32>,
    #[prost(message, repeated, tag = "7")]
    lists: Vec<Locations>,
    #[prost(uint64, tag = "14")]
    pub object_id: u64,
    #[prost(message, optional, tag = "17")]
    ec: Option<EcReplicationConfig>,
}

#[derive(Message)]
struct Locations {
    #[prost(message, repeated, tag = "2")]
    blocks: Vec<Location>,
}

#[derive(Message)]
struct Location {
    #[prost(message, required, tag = "1")]
    id: BlockId,
    #[prost(uint64, tag = "4")]
    length: u64,
}

#[derive(Message)]
struct Directory {
    #[prost(uint64, tag = "6")]
    object_id: u64,
}

#[derive(Message)]
struct Part {
    #[prost(message, required, tag = "3")]
    key: KeySummary,
}

#[derive(Message)]
struct Upload {
    #[prost(message, repeated, tag = "5")]
    parts: Vec<Part>,
}

#[derive(Message)]
struct DeletedKeys {
    #[prost(message, repeated, tag = "1")]
    keys: Vec<KeySummary>,
}

impl KeySummary {
    /// The keys or parts in a row of a table with a [`Role`]. A directory counts as an empty key.
    pub fn of_row(slot: usize, row: &[u8], value: Option<&[u8]>) -> Result<Vec<Self>, DbError> {
        let Some(value) = value else { return Ok(Vec::new()) };
        Ok(if slot == tables::DIRECTORY.slot {
            let Directory { object_id } = Table::new(slot).decode_from(row, value)?;
            vec![Self { object_id, ..Self::default() }]
        } else if slot == tables::MULTIPART_INFO.slot {
            let Upload { parts } = Table::new(slot).decode_from(row, value)?;
            parts.into_iter().map(|part| part.key).collect()
        } else if slot == tables::PART.slot {
            vec![Table::<Part>::new(slot).decode_from(row, value)?.key]
        } else if slot == tables::DELETED.slot {
            Table::<DeletedKeys>::new(slot).decode_from(row, value)?.keys
        } else {
            vec![Table::new(slot).decode_from(row, value)?]
        })
    }

    /// Decodes a key's row for the derived tables. A corrupt row counts as an empty file, so that it cannot block flushes.
    pub fn or_empty(value: &[u8]) -> Self {
        Self::decode(value).unwrap_or_default()
    }

    /// The ids of the key's containers, sorted and without duplicates.
    pub fn containers(&self) -> Vec<i64> {
        let mut ids: Vec<i64> = self.blocks().map(|(container, _)| container).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    fn replication(&self) -> ReplicationConfig {
        let stored = replication::from_proto(self.kind, self.factor, self.ec.as_ref());
        stored.ok().flatten().unwrap_or(ReplicationConfig::Ratis(ReplicationFactor::One))
    }

    fn locations(&self) -> impl Iterator<Item = &Location> {
        self.lists.iter().flat_map(|list| &list.blocks)
    }

    fn latest(&self) -> &[Location] {
        self.lists.last().map_or(&[], |list| &list.blocks)
    }

    /// The blocks of all versions.
    pub fn blocks(&self) -> impl Iterator<Item = Block> {
        self.locations().map(Location::block)
    }

    /// The blocks of the latest version.
    pub fn latest_blocks(&self) -> impl Iterator<Item = Block> {
        self.latest().iter().map(Location::block)
    }

    /// The total length of the latest version's blocks, in bytes.
    pub fn length(&self) -> u64 {
        self.latest().iter().fold(0, |sum, block| sum.saturating_add(block.length))
    }

    /// As [`crate::rows::key::replicated_size`].
    pub fn replicated_size(&self) -> u64 {
        self.replication().replicated_size(self.size)
    }

    /// As [`crate::rows::key::replicated_blocks`].
    pub fn replicated_blocks(&self) -> u64 {
        let replication = self.replication();
        self.locations().map(|block| replication.replicated_size(block.length)).sum()
    }
}

impl Location {
    fn block(&self) -> Block {
        (self.id.container_block_id.container_id, self.id.container_block_id.local_id)
    }
}

/// What the rows of a table are to their bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    /// Keys, files, noncurrent versions and delete markers.
    Key,
    Directory,
    /// Committed parts of multipart uploads.
    Parts,
    OpenKey,
    /// Keys and directories that are queued for deletion.
    Queued,
}

impl Role {
    /// `None` for a table that has neither names nor blocks of a bucket.
    pub fn of(slot: usize) -> Option<Self> {
        let is_in = |slots: &[usize]| slots.contains(&slot);
        if is_in(&[tables::KEY.slot, tables::FILE.slot, tables::VERSION.slot]) {
            Some(Self::Key)
        } else if is_in(&[tables::OPEN_KEY.slot, tables::OPEN_FILE.slot]) {
            Some(Self::OpenKey)
        } else if is_in(&[tables::MULTIPART_INFO.slot, tables::PART.slot]) {
            Some(Self::Parts)
        } else if is_in(&[tables::DELETED.slot, tables::DELETED_DIRECTORY.slot]) {
            Some(Self::Queued)
        } else {
            (slot == tables::DIRECTORY.slot).then_some(Self::Directory)
        }
    }
}
