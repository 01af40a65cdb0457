//! What a disk needs of a bucket.

mod bucket;

use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;

pub use bucket::BucketStore;

use crate::error::Result;

/// What must hold for a put to take effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Condition {
    /// Nothing.
    None,
    /// The key does not exist.
    Absent,
    /// The key exists with this generation.
    Generation(u64),
}

/// The content of a key.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Object {
    /// Changes whenever the key is written.
    pub generation: u64,
    /// All its bytes.
    pub data: Bytes,
}

/// The direct children of a directory, sorted by name. Names lack the directory.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct Listing {
    /// Names and sizes.
    pub keys: Vec<(String, u64)>,
    /// Names without a slash.
    pub directories: Vec<String>,
}

/// Keys with linearizable operations. A missing key is [`crate::DiskError::NotFound`].
#[async_trait]
pub trait Store: Send + Sync {
    /// Stores the pieces as one key, atomically and durably. A failed condition is
    /// [`crate::DiskError::AlreadyExists`].
    async fn put(&self, key: &str, pieces: Vec<Bytes>, condition: Condition) -> Result<()>;

    /// Reads a whole key.
    async fn get(&self, key: &str) -> Result<Object>;

    /// The generation of a key.
    async fn generation(&self, key: &str) -> Result<u64>;

    /// Reads a range of a key that never changes; less at the key's end.
    async fn read(&self, key: &str, range: Range<u64>) -> Result<Bytes>;

    /// The children of a directory, which ends with a slash, whose names sort after `after`. Not atomic.
    async fn list(&self, directory: &str, after: &str) -> Result<Listing>;

    /// Deletes keys. Missing ones are no error.
    async fn delete(&self, keys: Vec<String>) -> Result<()>;

    /// Removes a directory if the bucket has directories and this one is empty.
    async fn remove_directory(&self, directory: &str) -> Result<()>;

    /// Fails if the bucket's settings would expire or retain the keys below a directory, or cannot read their ranges.
    async fn check_suitable(&self, directory: &str) -> Result<()>;
}
