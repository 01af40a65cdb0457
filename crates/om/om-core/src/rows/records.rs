//! The values of Ozonide's own tables.

use hdds_proto::hdds::ContainerBlockId;
use prost::Message;

/// A row of [`super::tables::RESERVED_BLOCK`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Reservation {
    /// The id of the reserved block.
    #[prost(message, required, tag = "1")]
    pub block: ContainerBlockId,
    /// The log index of the entry that reserved the block.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// A row of [`super::tables::SNAPSHOT_BUCKET`]. It exists from a bucket's first snapshot until none is left and no keys share blocks.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct BucketState {
    /// The name of the volume.
    #[prost(string, tag = "1")]
    pub volume: String,
    /// The name of the bucket.
    #[prost(string, tag = "2")]
    pub bucket: String,
    /// Changes are recorded since this log index. Earlier snapshots were made by Java Ozone.
    #[prost(uint64, tag = "3")]
    pub since: u64,
    /// Whether the snapshots before `since` are still read from their checkpoints.
    #[prost(bool, tag = "4")]
    pub is_migrating: bool,
    /// Whether `since` is an epoch without a snapshot. That epoch preserves the state at the start
    /// of the migration, and is purged afterwards.
    #[prost(bool, tag = "5")]
    pub has_boundary: bool,
    /// The number of blocks whose live rows are counted even without a snapshot.
    #[prost(uint64, tag = "6")]
    pub shared_blocks: u64,
    /// The restores that are running.
    #[prost(message, repeated, tag = "10")]
    pub pins: Vec<Pin>,
}

/// A row of [`super::tables::SNAPSHOT_CHANGE`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RowChange {
    /// The epoch under which the old row is stored.
    #[prost(uint64, tag = "1")]
    pub stored_at: u64,
    /// The directories above the row when it changed, from its parent up. No table leads from an id to a row.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub ancestors: Vec<Vec<u8>>,
    /// The ancestors are not known.
    #[prost(bool, tag = "3")]
    pub is_unlocated: bool,
    /// The row was removed because a directory above it had been deleted.
    #[prost(bool, tag = "4")]
    pub is_orphan: bool,
}

/// The reference counts of one block: a row of [`super::tables::SNAPSHOT_BLOCK`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct BlockReferences {
    /// The number of live keys and noncurrent versions that refer to the block.
    #[prost(uint32, tag = "1")]
    pub keys: u32,
    /// The number of old rows, kept for snapshots, that refer to the block.
    #[prost(uint32, tag = "2")]
    pub snapshots: u32,
    /// The block's share of the bucket's `snapshotUsedBytes`.
    #[prost(uint64, tag = "3")]
    pub(crate) charged_bytes: u64,
    /// The block's share of the bucket's `snapshotUsedNamespace`.
    #[prost(uint64, tag = "4")]
    pub(crate) charged_names: u64,
    /// A restore has given the block to another object, which Java Ozone's reclaim rule would not
    /// detect.
    #[prost(bool, tag = "5")]
    pub is_restored: bool,
    /// The last conversion that replaced the block in a key.
    #[prost(message, optional, tag = "10")]
    pub(crate) converted: Option<Converted>,
    /// If the block was the last of a key that was converted: the local id of the last block of the copy.
    #[prost(int64, optional, tag = "11")]
    pub converted_to: Option<i64>,
}

/// When a conversion replaced blocks. Backups and readers from before then still need them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub(crate) struct Converted {
    /// The log index of the swap.
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    /// The time of the swap, in milliseconds since 1970.
    #[prost(uint64, tag = "2")]
    pub(crate) time: u64,
}

/// The claim of one restore on its snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Pin {
    #[prost(uint64, tag = "1")]
    pub(crate) epoch: u64,
    /// The log index at which the restore began. It is 0 for a client that does not report the end of its restore; such a pin binds
    /// only schedules.
    #[prost(uint64, tag = "2")]
    pub(crate) session: u64,
    /// When the pin expires, in milliseconds since 1970.
    #[prost(uint64, tag = "3")]
    pub(crate) expires: u64,
}
