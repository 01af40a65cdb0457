//! Sizes of paths and keys of containers, which the Ozone Manager answers from its derived tables. The requests travel as
//! [`crate::extended::Extended`], and the [`Response`] as the payload of an `EchoRPCResponse`.

use prost::{Enumeration, Message};

use crate::OmResponse;
use crate::extended::{read_result, write_result};

/// Children that one request examines, at most.
pub const CHILDREN_MAX: u32 = 10_000;
/// Keys in one page of [`ContainerKeys`], at most.
pub const CONTAINER_KEYS_MAX: u32 = 1000;
/// The number of bins in [`Usage::distribution`].
pub const BINS: usize = 41;

/// The bin of a file's size: bin `i` holds sizes up to 2^(10+i) bytes, and the last one also all larger files.
pub fn bin_of(size: u64) -> usize {
    let bits = u64::BITS - size.saturating_sub(1).leading_zeros();
    (bits.saturating_sub(10) as usize).min(BINS - 1)
}

/// Asks for the [`Usage`] of a path.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct UsageQuery {
    /// `/`, `/volume`, `/volume/bucket` or `/volume/bucket/name`. With a trailing slash, the name is never a file.
    #[prost(string, tag = "1")]
    pub path: String,
    /// Children to return, up to [`CHILDREN_MAX`]; 0 for none.
    #[prost(uint32, tag = "2")]
    pub limit: u32,
    /// Whether files are returned as children too, in addition to volumes, buckets and directories.
    #[prost(bool, tag = "3")]
    pub files: bool,
    /// Returns the largest of the next [`CHILDREN_MAX`] children, instead of the next ones by name.
    #[prost(bool, tag = "4")]
    pub largest_first: bool,
    /// [`Usage::next`] of the previous page.
    #[prost(string, optional, tag = "5")]
    pub start_after: Option<String>,
}

impl UsageQuery {
    /// A query for the totals of a path, without its children.
    pub fn new(path: &str) -> Self {
        Self { path: path.to_owned(), ..Self::default() }
    }

    /// The volume, the bucket and the name in it; empty where the path ends before.
    pub fn parts(&self) -> (&str, &str, &str) {
        let mut parts = self.path.strip_prefix('/').unwrap_or(&self.path).splitn(3, '/');
        let mut next = || parts.next().unwrap_or_default();
        (next(), next(), next())
    }
}

/// What a path names.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumeration)]
#[repr(i32)]
#[non_exhaustive]
pub enum PathKind {
    Root = 0,
    Volume = 1,
    Bucket = 2,
    /// A directory, or in a flat bucket a prefix that ends at a slash.
    Directory = 3,
    Key = 4,
}

/// Sums over the current keys below a path. Noncurrent versions, open keys, parts, snapshots and deleted trees do not count.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Totals {
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
    /// The size in bytes including replicas and parity.
    #[prost(uint64, tag = "2")]
    pub replicated_bytes: u64,
    #[prost(uint64, tag = "3")]
    pub files: u64,
    /// The number of directories, not counting the path itself.
    #[prost(uint64, tag = "4")]
    pub directories: u64,
}

/// A volume, bucket, directory or file directly below a path.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Child {
    /// The last component of the child's path, without slashes.
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(enumeration = "PathKind", tag = "2")]
    pub kind: i32,
    #[prost(message, required, tag = "3")]
    pub totals: Totals,
}

/// The quotas of a volume or bucket, and what is charged to them.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Quota {
    /// The space quota, if one is set.
    #[prost(uint64, optional, tag = "1")]
    pub bytes: Option<u64>,
    /// The bytes charged to the space quota, including replicas, noncurrent versions and parts. For
    /// a volume, the sum over its buckets.
    #[prost(uint64, tag = "2")]
    pub used_bytes: u64,
    /// The namespace quota, if one is set.
    #[prost(uint64, optional, tag = "3")]
    pub names: Option<u64>,
    /// The count charged to the namespace quota: the buckets of a volume, or the keys and
    /// directories of a bucket.
    #[prost(uint64, tag = "4")]
    pub used_names: u64,
}

/// The size of a path. For the root and a volume, it covers only the buckets that the caller may list.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Usage {
    #[prost(enumeration = "PathKind", tag = "1")]
    pub kind: i32,
    #[prost(message, required, tag = "2")]
    pub totals: Totals,
    /// Bytes of the files directly in a bucket or directory.
    #[prost(uint64, tag = "3")]
    pub direct_bytes: u64,
    /// The number of volumes below the root.
    #[prost(uint64, tag = "4")]
    pub volumes: u64,
    /// The number of buckets below the root or a volume. A link counts, but adds nothing to the
    /// totals.
    #[prost(uint64, tag = "5")]
    pub buckets: u64,
    /// Files by size, in [`BINS`] bins: see [`bin_of`].
    #[prost(uint64, repeated, tag = "6")]
    pub distribution: Vec<u64>,
    /// The quotas, if the path is a volume or bucket.
    #[prost(message, optional, tag = "7")]
    pub quota: Option<Quota>,
    #[prost(message, repeated, tag = "8")]
    pub children: Vec<Child>,
    /// If more children are to be examined, the [`UsageQuery::start_after`] of the next page.
    #[prost(string, optional, tag = "9")]
    pub next: Option<String>,
    /// Volumes or buckets that the caller may not list were left out.
    #[prost(bool, tag = "10")]
    pub is_partial: bool,
    /// The number of links among [`Self::buckets`].
    #[prost(uint64, tag = "11")]
    pub links: u64,
    /// Keys of flat buckets below the deepest prefix that has sums. The totals include them, but not their directories.
    #[prost(uint64, tag = "12")]
    pub deep_keys: u64,
}

/// Asks for the [`Capacity`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct CapacityQuery {}

/// The raw disk capacity of all healthy datanodes, before replication.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Capacity {
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
    #[prost(uint64, tag = "2")]
    pub used_bytes: u64,
    #[prost(uint64, tag = "3")]
    pub remaining_bytes: u64,
}

/// Asks for a page of [`ContainerKeys`].
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct ContainerQuery {
    #[prost(int64, tag = "1")]
    pub container: i64,
    /// The most keys to return, up to [`CONTAINER_KEYS_MAX`].
    #[prost(uint32, tag = "2")]
    pub limit: u32,
    /// [`ContainerKeys::next`] of the previous page.
    #[prost(string, optional, tag = "3")]
    pub start_after: Option<String>,
}

/// A key or a noncurrent version with blocks in a container.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct ContainerKey {
    #[prost(string, tag = "1")]
    pub volume: String,
    #[prost(string, tag = "2")]
    pub bucket: String,
    /// The full name in the bucket.
    #[prost(string, tag = "3")]
    pub key: String,
    /// The size of the whole key, in bytes.
    #[prost(uint64, tag = "4")]
    pub size: u64,
    /// The local ids of its blocks in this container.
    #[prost(int64, repeated, tag = "5")]
    pub blocks: Vec<i64>,
    /// The version id, if this is a noncurrent version.
    #[prost(string, optional, tag = "6")]
    pub noncurrent_version: Option<String>,
    /// The creation time, in milliseconds since 1970.
    #[prost(uint64, tag = "7")]
    pub creation_time: u64,
    /// The modification time, in milliseconds since 1970.
    #[prost(uint64, tag = "8")]
    pub modification_time: u64,
}

/// A page of the keys of a container.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct ContainerKeys {
    /// The keys of the page. There may be fewer than the limit, even none, although more follow.
    #[prost(message, repeated, tag = "1")]
    pub keys: Vec<ContainerKey>,
    /// If more may follow, the [`ContainerQuery::start_after`] of the next page.
    #[prost(string, optional, tag = "2")]
    pub next: Option<String>,
}

/// The response to each query. It has neither usage nor keys while the tables are being rebuilt.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Response {
    #[prost(message, optional, tag = "1")]
    pub usage: Option<Usage>,
    #[prost(message, optional, tag = "2")]
    pub keys: Option<ContainerKeys>,
    #[prost(message, optional, tag = "3")]
    pub capacity: Option<Capacity>,
}

impl Response {
    /// Stores the result in an `OMResponse`, as its echo payload.
    pub fn write_to(&self, response: &mut OmResponse) {
        write_result(self, response);
    }

    /// The inverse of [`Self::write_to`].
    pub fn from_response(response: &OmResponse) -> Option<Self> {
        read_result(response)
    }
}
