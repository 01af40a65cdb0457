//! The [`Store`] trait: the operations that a disk needs of a bucket.

mod bucket;

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use hdds_client::reserve::Reserve;
use om_proto::GarbageCondition;
use ozone_client::om::Job;

pub use bucket::BucketStore;

use crate::error::{DiskError, Result};

/// What must hold for a put to take effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Condition {
    /// The put is unconditional.
    None,
    /// The key does not exist.
    Absent,
    /// The key exists with this generation.
    Generation(u64),
}

/// A key to store.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Put {
    /// The data of the key.
    pub pieces: Vec<Bytes>,
    /// If the condition does not hold, the put fails with [`DiskError::AlreadyExists`].
    pub condition: Condition,
    /// A few bytes that are kept in the key's metadata, so that they need no block.
    pub note: Option<Bytes>,
    /// Lets the put exceed the bucket's quotas by a reserve, and says how much of the reserve on full datanodes it may use.
    pub reserve: Option<Reserve>,
    /// The `HOME/ID` of a disk. The mark makes the OM protect the data in that directory.
    pub mark: Option<String>,
}

impl Put {
    pub(crate) fn new(data: Bytes, condition: Condition) -> Self {
        Self { pieces: vec![data], condition, note: None, reserve: None, mark: None }
    }

    /// Returns the put of a log key, whose note names its writer.
    pub(crate) fn log_key(writer: Option<u64>, pieces: Vec<Bytes>) -> Self {
        let note = writer.map(|writer| writer.to_be_bytes().to_vec().into());
        Self { pieces, condition: Condition::Absent, note, reserve: None, mark: None }
    }

    pub(crate) fn with_reserve(self) -> Self {
        Self { reserve: Some(Reserve::Most), ..self }
    }

    pub(crate) fn marked(self, path: String) -> Self {
        Self { mark: Some(path), ..self }
    }
}

/// What the OM knows of a key.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KeyStatus {
    /// A number that grows whenever the key is written.
    pub generation: u64,
    /// See [`Put::note`]. A copy of a key may lack it.
    pub note: Option<Bytes>,
    /// The [`Put::mark`] with which the key was put into this bucket.
    pub mark: Option<String>,
}

impl KeyStatus {
    /// The writer of a log key.
    pub(crate) fn writer(&self) -> Option<u64> {
        Some(u64::from_be_bytes(*self.note.as_ref()?.first_chunk()?))
    }
}

/// Distinguishes a log key from others that have had its name.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
#[non_exhaustive]
pub struct Identity {
    /// The writer of the key. The extent maps of data format 4 do not record it.
    pub writer: Option<u64>,
    /// The size of the key.
    pub bytes: u64,
}

impl Identity {
    pub(crate) fn check(self, key: &str, found: Self) -> Result<()> {
        if self.bytes == found.bytes && (self.writer.is_none() || self.writer == found.writer) {
            return Ok(());
        }
        Err(DiskError::Corrupt(format!("key {key} was replaced by other data")))
    }
}

/// The content of a key.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Object {
    /// A number that changes whenever the key is written.
    pub generation: u64,
    /// All bytes of the key.
    pub data: Bytes,
}

/// The direct children of a directory, sorted by name. Names lack the directory.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct Listing {
    /// The names and sizes of the keys.
    pub keys: Vec<(String, u64)>,
    /// The names of the subdirectories, without a slash.
    pub directories: Vec<String>,
}

/// Keys with linearizable operations. A missing key is [`DiskError::NotFound`].
#[async_trait]
pub trait Store: Send + Sync {
    /// Stores a key, atomically and durably.
    async fn put(&self, key: &str, put: Put) -> Result<()>;

    /// Reads a whole key.
    async fn get(&self, key: &str) -> Result<Object>;

    /// Looks a key up.
    async fn status(&self, key: &str) -> Result<KeyStatus>;

    /// Reads at most `bytes` from the start of a key.
    async fn read_start(&self, key: &str, bytes: u64) -> Result<Bytes>;

    /// Reads a range of a log key, and fails if the key has another identity. A deleted key may stay readable for a while.
    async fn read(&self, key: &str, identity: Identity, range: Range<u64>) -> Result<Bytes>;

    /// Lists the children of `directory` whose names sort after `after`. `directory` ends with a slash. The listing is not atomic.
    async fn list(&self, directory: &str, after: &str) -> Result<Listing>;

    /// Renames a key atomically. The new name must be free.
    async fn rename(&self, from: &str, to: &str) -> Result<()>;

    /// Deletes keys. A missing key is not an error.
    async fn delete(&self, keys: Vec<String>) -> Result<()>;

    /// As [`Self::delete`], but stops with [`DiskError::AlreadyExists`] when the condition does not hold.
    async fn delete_garbage(&self, keys: Vec<String>, condition: GarbageCondition) -> Result<()>;

    /// Removes a directory if the bucket has directories, and this one is empty or `is_recursive` is set. Listings omit empty ones.
    async fn remove_directory(&self, directory: &str, is_recursive: bool) -> Result<()>;

    /// Fails if the bucket's settings would retain deleted keys, or cannot read their ranges.
    async fn check_suitable(&self) -> Result<()>;

    /// The job that the store's requests belong to. After a restore of the OM, changes fail with [`DiskError::Store`] until the job resumes.
    fn job(&self) -> Option<Arc<Job>> {
        None
    }
}
