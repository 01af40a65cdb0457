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
    /// A snapshot was written to, or a disk that requires a token.
    #[error(
        "the export is read-only: it is a snapshot, or lacks the token from `ozone disk attach`"
    )]
    ReadOnly,
    /// Another writer has taken the disk over, or a command has changed or deleted it.
    #[error("the disk was taken over by another client, or was rolled back or deleted")]
    Fenced,
    /// The writer has closed the disk.
    #[error("the disk is closed")]
    Closed,
    /// A key that the disk needs is missing or cannot be decoded.
    #[error("the disk is corrupt: {0}{hint}", hint = repair_hint(.0))]
    Corrupt(String),
    /// The bucket's or the volume's quota is exceeded.
    #[error("{0}")]
    QuotaExceeded(String),
    /// The datanodes are full.
    #[error("{0}")]
    OutOfSpace(String),
    /// The user lacks a permission.
    #[error("{0}")]
    Denied(String),
    /// The cluster failed. A write may have taken effect.
    #[error("{0}")]
    Store(String),
    /// A key exists, but no replica of its data responds.
    #[error("{0}")]
    Unavailable(String),
}

/// Nothing if the detail names a command of its own.
fn repair_hint(detail: &str) -> &'static str {
    if detail.contains("`ozone disk ") { "" } else { "; see `ozone disk repair`" }
}

impl DiskError {
    /// Whether the same request may succeed once the cluster has recovered.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Store(_) | Self::Unavailable(_) | Self::OutOfSpace(_))
    }

    /// Whether a put may succeed with the reserve.
    pub(crate) fn is_shortage(&self) -> bool {
        matches!(self, Self::QuotaExceeded(_) | Self::OutOfSpace(_))
    }

    /// The OM has one status for both quotas.
    pub(crate) fn is_namespace_quota(&self) -> bool {
        matches!(self, Self::QuotaExceeded(message) if message.contains("namespace quota"))
    }
}

pub(crate) type Result<T> = std::result::Result<T, DiskError>;

/// `None` in place of [`DiskError::NotFound`].
pub(crate) fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(DiskError::NotFound(_)) => Ok(None),
        other => other.map(Some),
    }
}
