//! The errors of container operations.

use std::fmt::Display;
use std::io;

use ozone_db::DbError;
use thiserror::Error;

/// Java Ozone's result codes, whose numbers are sent on the wire.
pub use hdds_proto::datanode::Result as Code;

/// A failed container operation. Its code determines how the client reacts
/// (`StorageContainerException`).
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{message}")]
pub struct StoreError {
    /// The result code that is returned to the client.
    pub code: Code,
    /// What happened, with the ids.
    pub message: String,
}

impl StoreError {
    /// Creates an error with a result code and a message for the client.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// An I/O error while `doing` something. A full disk has a code of its own.
    pub fn io(doing: impl Display, error: &io::Error) -> Self {
        let code = match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Code::DiskOutOfSpace,
            _ => Code::IoException,
        };
        Self::new(code, format!("{doing}: {error}"))
    }

    /// Creates a `MALFORMED_REQUEST` error, for a request with missing or invalid fields.
    pub fn malformed(message: impl Into<String>) -> Self {
        Self::new(Code::MalformedRequest, message)
    }

    /// This datanode already has a replica of the container.
    pub(crate) fn exists(id: hdds_types::ContainerId) -> Self {
        Self::new(Code::ContainerExists, format!("Container already exists with container Id {id}"))
    }
}

impl From<DbError> for StoreError {
    fn from(error: DbError) -> Self {
        let code = match &error {
            DbError::Codec { .. } => Code::ContainerMetadataError,
            DbError::NoTable(_) => Code::UnableToReadMetadataDb,
            DbError::Engine { message, .. } if message.contains("No space left") => {
                Code::DiskOutOfSpace
            }
            DbError::Engine { .. } => Code::IoException,
        };
        Self::new(code, error.to_string())
    }
}

/// Whether a result is the same on every replica, or is repaired by the next append. As in
/// `ContainerStateMachine`, such a result is not a failure of the replica.
pub fn is_shared(code: Code) -> bool {
    matches!(
        code,
        Code::Success
            | Code::ContainerNotOpen
            | Code::ClosedContainerIo
            | Code::ChunkFileInconsistency
            | Code::ContainerNotFound
            | Code::ContainerExists
            | Code::MalformedRequest
            | Code::UnsupportedRequest
            | Code::BlockAlreadyFinalized
            | Code::DeleteOnOpenContainer
            | Code::DeleteOnNonEmptyContainer
            | Code::NoSuchBlock
            | Code::InvalidContainerState
    )
}
