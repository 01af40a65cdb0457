//! Why an operation on a disk failed.

use thiserror::Error;

/// Why an operation on a disk, or on one of its keys, failed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum DiskError {
    /// The disk, snapshot, bucket or key that the text names.
    #[error("{0} not found")]
    NotFound(String),
    /// The disk, snapshot or key that the text names. For a key also: it has another generation.
    #[error("{0} already exists")]
    AlreadyExists(String),
    /// The request must be corrected, or the disk is in a state that does not allow it.
    #[error("{0}")]
    Invalid(String),
    /// The request reaches past the end of the disk.
    #[error("the request ends past the end of the disk")]
    OutOfRange,
    /// A snapshot was written to.
    #[error("a snapshot is read-only")]
    ReadOnly,
    /// Another writer has taken the disk over, or it was deleted.
    #[error("the disk was taken over by another server, or deleted")]
    Fenced,
    /// The writer has closed the disk.
    #[error("the disk is closed")]
    Closed,
    /// A key that the disk needs is missing or cannot be decoded.
    #[error("the disk is corrupt: {0}")]
    Corrupt(String),
    /// The bucket's or the volume's quota is exceeded.
    #[error("{0}")]
    QuotaExceeded(String),
    /// The user lacks a permission.
    #[error("{0}")]
    Denied(String),
    /// The cluster failed. A write may have taken effect.
    #[error("{0}")]
    Store(String),
}

pub(crate) type Result<T> = std::result::Result<T, DiskError>;

/// `None` in place of [`DiskError::NotFound`].
pub(crate) fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(DiskError::NotFound(_)) => Ok(None),
        other => other.map(Some),
    }
}
