//! Messages with which `ozone admin fsck` reads the namespace's references to blocks. Java Ozone has none of them.
//!
//! They travel in the method [`METHOD`] of `OMAdminProtocol`. The first request starts a scan of one consistent view
//! of the OM's tables; each further request fetches its next page.

use prost::{Enumeration, Message};

/// The RPC method of `OMAdminProtocol` that serves block reference scans.
pub const METHOD: &str = "scanBlockReferences";

/// Starts a scan, or fetches its next page.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ScanRequest {
    /// The scan to continue; `None` starts one.
    #[prost(uint64, optional, tag = "1")]
    pub scan: Option<u64>,
    /// How many pages the client has received. A lost page ends the scan.
    #[prost(uint64, tag = "2")]
    pub pages: u64,
    /// What a new scan covers.
    #[prost(message, optional, tag = "3")]
    pub scope: Option<Scope>,
}

/// The part of the namespace to scan. An empty field selects everything in the enclosing level.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Scope {
    /// The volume to scan; empty for all volumes.
    #[prost(string, tag = "1")]
    pub volume: String,
    /// The bucket to scan, which may be a link; empty for all buckets.
    #[prost(string, tag = "2")]
    pub bucket: String,
    /// A key or directory; a prefix if there is neither of this name.
    #[prost(string, tag = "3")]
    pub key: String,
}

/// One page of a scan; it may be empty.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ScanResponse {
    /// Whether the scan continues, has finished or has failed.
    #[prost(enumeration = "ScanState", tag = "1")]
    pub state: i32,
    /// The error message if the scan failed.
    #[prost(string, tag = "2")]
    pub message: String,
    /// The id of the scan.
    #[prost(uint64, tag = "3")]
    pub scan: u64,
    /// The scanned OM service; set only in the first page.
    #[prost(message, optional, tag = "4")]
    pub service: Option<ServiceInfo>,
    /// The keys and other objects that refer to blocks.
    #[prost(message, repeated, tag = "5")]
    pub referrers: Vec<Referrer>,
    /// Rows or snapshots that could not be read: their references are unknown.
    #[prost(string, repeated, tag = "6")]
    pub problems: Vec<String>,
    /// Rows that contradict each other.
    #[prost(message, repeated, tag = "7")]
    pub inconsistencies: Vec<Inconsistency>,
}

/// Something that is wrong within the namespace, whatever the datanodes hold.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Inconsistency {
    /// What is wrong.
    #[prost(enumeration = "InconsistencyKind", tag = "1")]
    pub kind: i32,
    /// `/volume/bucket/key`, or `/volume/bucket`.
    #[prost(string, tag = "2")]
    pub path: String,
    /// What was found, for people.
    #[prost(string, tag = "3")]
    pub detail: String,
}

impl Inconsistency {
    /// A finding about a key or bucket.
    pub fn new(kind: InconsistencyKind, path: impl Into<String>, detail: String) -> Self {
        Self { kind: kind.into(), path: path.into(), detail }
    }

    /// The finding for a closed key of `size` bytes whose blocks have `stored` bytes; `None` if these are equal.
    pub fn of_size(path: &str, size: u64, stored: u64) -> Option<Self> {
        let kind =
            if stored < size { InconsistencyKind::ShortKey } else { InconsistencyKind::LongKey };
        let detail = || format!("its size is {size} bytes, but its blocks have {stored}");
        (stored != size).then(|| Self::new(kind, path, detail()))
    }
}

/// Kinds of [`Inconsistency`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
#[non_exhaustive]
pub enum InconsistencyKind {
    /// A kind from a later release.
    Other = 0,
    /// The blocks of a closed key add up to less than its size.
    ShortKey = 1,
    /// The blocks of a closed key add up to more than its size.
    LongKey = 2,
    /// Files are below neither the root of their bucket nor a deleted directory.
    LostTree = 3,
    /// As [`Self::LostTree`], but there are only directories.
    LostDirectories = 4,
    /// A file and a directory have the same path.
    DuplicateName = 5,
    /// The quota usage of a bucket differs from its contents.
    WrongQuotaUsage = 6,
}

/// The state of a scan after a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
pub enum ScanState {
    /// The scan failed. An unknown state is also read as this one.
    Failed = 0,
    /// There are further pages.
    Running = 1,
    /// This was the last page.
    Finished = 2,
    /// This OM does not have the scan, after a failover, a restart or a lost page: start a new one.
    Expired = 3,
    /// The scope does not exist.
    NotFound = 4,
}

/// The OM service that is scanned.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ServiceInfo {
    /// The OM service id, which SCM records as the owner of the service's containers.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The id of the cluster that the service belongs to.
    #[prost(string, tag = "2")]
    pub cluster_id: String,
    /// `ozone.om.open.key.expire.threshold`, in milliseconds.
    #[prost(uint64, tag = "3")]
    pub open_key_expiry_ms: u64,
    /// The number of the service's current epoch.
    #[prost(uint64, tag = "4")]
    pub epoch: u64,
    /// The service was restored or recovered and is on hold: its namespace may not match the blocks
    /// on the datanodes.
    #[prost(bool, tag = "5")]
    pub is_on_hold: bool,
    /// The leader archives its database.
    #[prost(bool, tag = "6")]
    pub is_archived: bool,
    /// Its archive has no complete checkpoint, and an older state may refer to other blocks.
    #[prost(bool, tag = "7")]
    pub lacks_checkpoint: bool,
}

/// A key, or something else that refers to blocks.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Referrer {
    /// The kind of object that refers to the blocks.
    #[prost(enumeration = "ReferrerKind", tag = "1")]
    pub kind: i32,
    /// `/volume/bucket/key`; empty unless [`ReferrerKind::is_readable`].
    #[prost(string, tag = "2")]
    pub path: String,
    /// The id of a version; for a part, upload id and part number.
    #[prost(string, tag = "3")]
    pub detail: String,
    /// The blocks that the referrer refers to.
    #[prost(message, repeated, tag = "4")]
    pub blocks: Vec<BlockReference>,
    /// The replication config of the blocks as `TYPE/CONFIG`; empty if it is not known.
    #[prost(string, tag = "5")]
    pub replication: String,
}

/// Kinds of [`Referrer`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
pub enum ReferrerKind {
    /// Blocks that need not exist but must not be reclaimed, such as those of open keys. This is also what an unknown
    /// kind counts as.
    Retained = 0,
    /// A deleted key whose blocks the OM has not handed to SCM yet.
    Deleted = 1,
    /// A key or file, also an hsynced one.
    Key = 2,
    /// A noncurrent S3 version.
    Version = 3,
    /// A part of an unfinished multipart upload.
    Part = 4,
    /// A key in a bucket snapshot.
    SnapshotKey = 5,
}

impl ReferrerKind {
    /// Whether the data was acknowledged and is still wanted, so that its blocks must exist.
    pub fn is_readable(self) -> bool {
        !matches!(self, Self::Retained | Self::Deleted)
    }
}

/// A block, and what a reader needs of it.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct BlockReference {
    /// The id of the block's container.
    #[prost(int64, tag = "1")]
    pub container: i64,
    /// The block's local id within its container.
    #[prost(int64, tag = "2")]
    pub local_id: i64,
    /// The minimum length of the block in bytes; for erasure coding, the data of the whole block
    /// group.
    #[prost(uint64, tag = "3")]
    pub length: u64,
    /// The minimum BCSID of the block.
    #[prost(uint64, tag = "4")]
    pub bcsid: u64,
}
