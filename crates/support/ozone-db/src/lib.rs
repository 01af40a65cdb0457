//! Typed tables over a key-value engine, and an engine in memory.
//!
//! ```text
//!  TableDef<K, V> ─ codec ─► Batch ─► dyn Store: MemoryStore here, RocksStore in ozone-db-rocks
//! ```
//! A [`TableDef`] names a table (a RocksDB column family) and how its keys and values become bytes;
//! the schemas live beside their users (`om-core/src/rows/tables.rs`, `scm-core/src/tables.rs`,
//! `container-store/src/tables.rs`). A [`Batch`] is written as one: all of it or nothing.
//! Invariant: engines order keys bytewise, so that ranges mean the same everywhere.

pub mod codec;
pub mod digest;
mod memory;
mod table;

use std::ops::{Bound, ControlFlow};
use std::path::Path;
use std::time::Instant;

use bytes::Bytes;
use thiserror::Error;

pub use codec::{Codec, CodecError};
pub use memory::MemoryStore;
pub use table::TableDef;

/// The error of a database operation.
#[derive(Clone, Debug, Error)]
pub enum DbError {
    /// A stored key or value failed to decode.
    #[error("table {table}, key {key}: {source}")]
    Codec {
        /// The name of the row's table.
        table: &'static str,
        /// The row's key, with non-printable bytes escaped.
        key: String,
        /// The decoding error.
        source: CodecError,
    },
    /// The table is not part of this database.
    #[error("no table {0} in this database")]
    NoTable(String),
    /// The storage engine failed, for example because of corruption or a full disk.
    #[error("database {path}: {message}")]
    Engine {
        /// The path of the database.
        path: String,
        /// The storage engine's error message.
        message: String,
    },
}

impl DbError {
    /// Returns whether a retry cannot help, because the data is corrupt or the table is unknown.
    pub fn is_lasting(&self) -> bool {
        match self {
            Self::Codec { .. } | Self::NoTable(_) => true,
            // RocksDB error messages start with the error kind.
            Self::Engine { message, .. } => message.starts_with("Corruption"),
        }
    }
}

/// The durability that a write must reach before the call returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Durability {
    /// Synced to the write-ahead log on disk.
    Synced,
    /// Written to the write-ahead log without a sync. It survives a process crash, but not a power
    /// cut.
    Logged,
    /// Held only in memory until [`Store::flush`]. Suitable for writes that a Raft log can replay.
    Memory,
}

/// One change in a write [`Batch`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Edit {
    /// Inserts or replaces a row.
    Put {
        /// The table to write to.
        table: &'static str,
        /// The row's encoded key.
        key: Bytes,
        /// The row's encoded value.
        value: Bytes,
    },
    /// Deletes a row, if it exists.
    Delete {
        /// The table to delete from.
        table: &'static str,
        /// The encoded key of the row to delete.
        key: Bytes,
    },
    /// Removes every key in `from..to`.
    DeleteRange {
        /// The table to delete from.
        table: &'static str,
        /// The inclusive start of the deleted key range.
        from: Bytes,
        /// The exclusive end of the deleted key range.
        to: Bytes,
    },
}

/// Edits that become visible and durable together.
#[derive(Clone, Default, Debug)]
pub struct Batch {
    /// The edits in application order, so the last edit of a key wins.
    pub edits: Vec<Edit>,
}

impl Batch {
    /// Inserts or replaces a row.
    pub fn put(&mut self, table: &'static str, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.edits.push(Edit::Put { table, key: key.into(), value: value.into() });
    }

    /// Removes a row.
    pub fn delete(&mut self, table: &'static str, key: impl Into<Bytes>) {
        self.edits.push(Edit::Delete { table, key: key.into() });
    }

    /// Removes the rows of `from..to`.
    pub fn delete_range(
        &mut self,
        table: &'static str,
        from: impl Into<Bytes>,
        to: impl Into<Bytes>,
    ) {
        self.edits.push(Edit::DeleteRange { table, from: from.into(), to: to.into() });
    }

    /// Adds the edits of another batch after those of this one.
    pub fn append(&mut self, mut other: Self) {
        self.edits.append(&mut other.edits);
    }

    /// Whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.edits.is_empty()
    }
}

/// A range of keys, in ascending order.
#[derive(Clone, Debug)]
pub struct Range<'a> {
    /// The lower bound of the keys.
    pub from: Bound<&'a [u8]>,
    /// The upper bound of the keys.
    pub to: Bound<&'a [u8]>,
}

impl<'a> Range<'a> {
    /// The range of all keys.
    pub const ALL: Range<'static> = Range { from: Bound::Unbounded, to: Bound::Unbounded };

    /// Returns the range of keys at or after `key`.
    pub fn from(key: &'a [u8]) -> Self {
        Self { from: Bound::Included(key), to: Bound::Unbounded }
    }

    /// Returns the range of keys strictly after `key`.
    pub fn after(key: &'a [u8]) -> Self {
        Self { from: Bound::Excluded(key), to: Bound::Unbounded }
    }
}

/// The first key after all keys that begin with `prefix`; `None` when there is none.
pub fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return Some(end);
        }
    }
    None
}

/// A scan callback that receives each row's key and value, and can stop the scan.
pub type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// The write batches after a sequence number, read from the engine's write-ahead log.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Updates {
    /// Write batches in the engine's encoding, in order.
    pub batches: Vec<Bytes>,
    /// The sequence number of the last returned batch; `None` if there is none.
    pub last: Option<u64>,
    /// Sequence number of the newest write to the store.
    pub latest: u64,
}

/// Why there are no [`Updates`].
#[derive(thiserror::Error, Debug)]
pub enum UpdatesError {
    /// The write-ahead log no longer reaches back far enough. Download a checkpoint instead.
    #[error(
        "the write-ahead log no longer contains sequence number {wanted}; download a checkpoint of the database"
    )]
    TooOld {
        /// The sequence number that was asked for.
        wanted: u64,
        /// The oldest sequence number in the write-ahead log, if known.
        first: Option<u64>,
    },
    /// The engine failed, or nothing was written yet under that number.
    #[error(transparent)]
    Engine(#[from] DbError),
}

/// Sees every batch that an engine writes.
pub trait WriteObserver: Send + Sync {
    /// Must call `write` once, which returns the number of edits that were ever written.
    ///
    /// # Errors
    /// That of `write`.
    fn observe(
        &self,
        batch: &Batch,
        write: &dyn Fn() -> Result<u64, DbError>,
    ) -> Result<(), DbError>;
}

/// A key-value engine with tables. Calls may block on the disk.
pub trait Store: Send + Sync + 'static {
    /// The value of a key.
    ///
    /// # Errors
    /// Unknown table, or the engine failed.
    fn get(&self, table: &'static str, key: &[u8]) -> Result<Option<Bytes>, DbError>;

    /// Passes the rows of a range to `visitor` in ascending order until it breaks. The scan sees a
    /// snapshot, so later writes are invisible.
    ///
    /// # Errors
    /// Unknown table, or the engine failed.
    fn visit(
        &self,
        table: &'static str,
        range: Range<'_>,
        visitor: Visitor<'_>,
    ) -> Result<(), DbError>;

    /// Writes all edits or none.
    ///
    /// # Errors
    /// Unknown table, or the engine failed; then nothing was written.
    fn write(&self, batch: Batch, durability: Durability) -> Result<(), DbError>;

    /// Makes everything written so far durable.
    ///
    /// # Errors
    /// The engine failed.
    fn flush(&self) -> Result<(), DbError>;

    /// Makes a consistent copy in the new directory `target`, by hard links where possible.
    ///
    /// # Errors
    /// The directory exists, or the engine failed.
    fn checkpoint(&self, target: &Path) -> Result<(), DbError>;

    /// Rewrites the files of a table without the rows that were removed or replaced, if the engine has files. Takes long.
    ///
    /// # Errors
    /// Unknown table, or the engine failed.
    fn compact(&self, table: &'static str) -> Result<(), DbError> {
        self.estimated_rows(table).map(drop)
    }

    /// About how many rows a table holds; cheap.
    ///
    /// # Errors
    /// Unknown table, or the engine failed.
    fn estimated_rows(&self, table: &'static str) -> Result<u64, DbError>;

    /// Writes the rows of a range to a new file that another database of this kind can take in; an empty one if there
    /// are none.
    ///
    /// # Errors
    /// The file cannot be written, or the engine failed.
    fn export_rows(
        &self,
        table: &'static str,
        range: Range<'_>,
        file: &Path,
    ) -> Result<(), DbError> {
        let _ = (table, range);
        Err(not_by_file(file))
    }

    /// Imports the rows of a file that [`Self::export_rows`] wrote.
    ///
    /// # Errors
    /// The file is invalid, or the engine failed.
    fn import_rows(&self, table: &'static str, file: &Path) -> Result<(), DbError> {
        let _ = table;
        Err(not_by_file(file))
    }

    /// What was written after `sequence`: batches up to the one that is `count_max` numbers later, or
    /// until they are `bytes_max` bytes.
    ///
    /// # Errors
    /// See [`UpdatesError`]; engines without a log always fail.
    fn updates_since(
        &self,
        sequence: u64,
        count_max: u64,
        bytes_max: u64,
    ) -> Result<Updates, UpdatesError> {
        let _ = (count_max, bytes_max);
        Err(UpdatesError::TooOld { wanted: sequence, first: None })
    }

    /// When the engine last failed to read rows, and why.
    fn last_read_failure(&self) -> Option<(Instant, DbError)> {
        None
    }

    /// Returns the engine's metrics, in total and per table (`<table>_live_sst_files_size`). The
    /// call may be slow.
    fn gauges(&self) -> Vec<(String, u64)> {
        Vec::new()
    }
}

fn not_by_file(file: &Path) -> DbError {
    DbError::Engine {
        path: file.display().to_string(),
        message: "this storage engine does not support exporting or importing rows".to_owned(),
    }
}
