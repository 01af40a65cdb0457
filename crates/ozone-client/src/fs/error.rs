//! The error type of file system operations.

use std::io::{self, ErrorKind};

use om_proto::Status;
use thiserror::Error;

use crate::ClientError;

/// Why an operation of a file system failed; the kinds are those that callers act upon.
#[derive(Debug, Error)]
pub enum FsError {
    /// No such file or directory.
    #[error("{0}")]
    NotFound(String),
    /// A file is where a directory should be, or the other way round.
    #[error("{0}")]
    AlreadyExists(String),
    /// The operation requires an empty directory, but the directory has entries.
    #[error("`{0}': Directory is not empty")]
    NotEmpty(String),
    /// The Ozone Manager does not permit the operation on this path.
    #[error("`{0}': Operation not permitted")]
    NotPermitted(String),
    /// An argument is invalid, as detected by the client itself.
    #[error("{0}")]
    Illegal(String),
    /// Ozone does not support the operation.
    #[error("{0}")]
    Unsupported(String),
    /// Any other failure, described by a message for the user.
    #[error("{0}")]
    Io(String),
    /// The underlying Ozone client returned an error.
    #[error("{}", first_words(.0))]
    Client(#[source] ClientError),
}

/// Hadoop's shell prints the message of an Ozone Manager's answer without its status.
fn first_words(error: &ClientError) -> String {
    match error {
        ClientError::Om(error) => error.message.clone(),
        other => other.to_string(),
    }
}

impl From<ClientError> for FsError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Invalid(text) => Self::Illegal(text),
            other => Self::Client(other),
        }
    }
}

impl From<FsError> for io::Error {
    fn from(error: FsError) -> Self {
        Self::new(error.kind(), error)
    }
}

impl FsError {
    /// The nearest kind of I/O error. `ResourceBusy` means that the file is open for writing.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::AlreadyExists(_) => ErrorKind::AlreadyExists,
            Self::NotEmpty(_) => ErrorKind::DirectoryNotEmpty,
            Self::NotPermitted(_) => ErrorKind::PermissionDenied,
            Self::Illegal(_) => ErrorKind::InvalidInput,
            Self::Unsupported(_) => ErrorKind::Unsupported,
            Self::Client(ClientError::Rpc(..)) => ErrorKind::NotConnected,
            _ if self.is_missing() => ErrorKind::NotFound,
            _ => match self.status() {
                Some(Status::DirectoryNotFound) => ErrorKind::NotFound,
                Some(
                    Status::FileAlreadyExists
                    | Status::KeyAlreadyExists
                    | Status::AtomicWriteConflict
                    | Status::NotAFile,
                ) => ErrorKind::AlreadyExists,
                Some(Status::DirectoryNotEmpty) => ErrorKind::DirectoryNotEmpty,
                Some(Status::PermissionDenied | Status::AccessDenied) => {
                    ErrorKind::PermissionDenied
                }
                Some(Status::QuotaExceeded) => ErrorKind::QuotaExceeded,
                Some(Status::NotSupportedOperation) => ErrorKind::Unsupported,
                Some(
                    Status::KeyUnderLeaseSoftLimitPeriod
                    | Status::KeyUnderLeaseRecovery
                    | Status::RenameOpenFile,
                ) => ErrorKind::ResourceBusy,
                _ => ErrorKind::Other,
            },
        }
    }

    /// Returns the status code if the error is a response of the Ozone Manager.
    pub fn status(&self) -> Option<Status> {
        match self {
            Self::Client(error) => error.status(),
            _ => None,
        }
    }

    /// Whether the Ozone Manager says that a volume, bucket or key is not there.
    pub fn is_missing(&self) -> bool {
        matches!(self, Self::NotFound(_))
            || matches!(
                self.status(),
                Some(
                    Status::FileNotFound
                        | Status::KeyNotFound
                        | Status::BucketNotFound
                        | Status::VolumeNotFound
                )
            )
    }

    /// Converts any error for a missing volume, bucket or key into [`FsError::NotFound`] for
    /// `path`.
    #[must_use]
    pub fn missing(self, path: &str) -> Self {
        if self.is_missing() {
            Self::NotFound(format!("File not found. path:{path}"))
        } else {
            self
        }
    }

    /// Converts a failure to find a file to open into [`FsError::NotFound`], keeping the Ozone
    /// Manager's status and message.
    #[must_use]
    pub fn missing_with_status(self) -> Self {
        let Some(status) = self.status() else { return self };
        match status {
            Status::FileNotFound | Status::KeyNotFound | Status::NotAFile => {
                Self::NotFound(format!("{}: {self}", status.as_str_name()))
            }
            _ => self,
        }
    }
}
