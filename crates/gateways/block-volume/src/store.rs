//! What a disk needs of a bucket.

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
    /// Nothing.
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
    /// Its data.
    pub pieces: Vec<Bytes>,
    /// If it does not hold, the put fails with [`DiskError::AlreadyExists`].
    pub condition: Condition,
    /// A few bytes that are kept with its name, so that they take no block.
    pub note: Option<Bytes>,
    /// It may exceed the bucket's quotas by a reserve, and use so much of the space on full datanodes.
    pub reserve: Option<Reserve>,
    /// It makes the OM protect the disk whose data are in this `HOME/ID`.
    pub mark: Option<String>,
}

impl Put {
    pub(crate) fn new(data: Bytes, condition: Condition) -> Self {
        Self { pieces: vec![data], condition, note: None, reserve: None, mark: None }
    }

    /// A log key. Its note is its writer.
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
    /// Grows whenever the key is written.
    pub generation: u64,
    /// See [`Put::note`]. A copy of a key may lack it.
    pub note: Option<Bytes>,
    /// The [`Put::mark`] with which it was put into this bucket.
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
    /// Unknown in the extent maps of data format 4.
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

/// Keys with linearizable operations. A missing key is [`DiskError::NotFound`].
#[async_trait]
pub trait Store: Send + Sync {
    /// Stores a key, atomically and durably.
    async fn put(&self, key: &str, put: Put) -> Result<()>;

    /// Reads a whole key.
    async fn get(&self, key: &str) -> Result<Object>;

    /// Looks a key up.
    async fn status(&self, key: &str) -> Result<KeyStatus>;

    /// Reads at most so many bytes from the start of a key.
    async fn read_start(&self, key: &str, bytes: u64) -> Result<Bytes>;

    /// Reads a range of a log key, and fails if that has another identity. A deleted key may stay readable for a while.
    async fn read(&self, key: &str, identity: Identity, range: Range<u64>) -> Result<Bytes>;

    /// The children of a directory, which ends with a slash, whose names sort after `after`. Not atomic.
    async fn list(&self, directory: &str, after: &str) -> Result<Listing>;

    /// Gives a key a name that is free, atomically.
    async fn rename(&self, from: &str, to: &str) -> Result<()>;

    /// Deletes keys. Missing ones are no error.
    async fn delete(&self, keys: Vec<String>) -> Result<()>;

    /// As [`Self::delete`], but stops with [`DiskError::AlreadyExists`] when the condition does not hold.
    async fn delete_garbage(&self, keys: Vec<String>, condition: GarbageCondition) -> Result<()>;

    /// Removes a directory if the bucket has directories, and this one is empty or `is_recursive` is set. Listings omit empty ones.
    async fn remove_directory(&self, directory: &str, is_recursive: bool) -> Result<()>;

    /// Fails if the bucket's settings would retain deleted keys, or cannot read their ranges.
    async fn check_suitable(&self) -> Result<()>;

    /// The job that its requests belong to. After a restore of the OM, changes fail with [`DiskError::Store`] until that resumes.
    fn job(&self) -> Option<Arc<Job>> {
        None
    }
}
