//! The errors of request handlers, with the status that is returned to the client.

use om_proto::Status;
use ozone_db::DbError;
use thiserror::Error;

/// A rejected request: the status and message of its `OMResponse`, worded exactly as in Java Ozone.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{status:?}: {}", message.as_deref().unwrap_or("no message"))]
pub struct OmError {
    /// `OMResponse.status`.
    pub status: Status,
    /// The value of `OMResponse.message`; some errors have none.
    pub message: Option<String>,
}

impl OmError {
    /// An error with a status and a message.
    pub fn new(status: Status, message: impl Into<String>) -> Self {
        Self { status, message: Some(message.into()) }
    }

    /// An error with a status and no message.
    pub fn bare(status: Status) -> Self {
        Self { status, message: None }
    }
}

/// Why a handler did not do what was asked.
#[derive(Clone, Debug, Error)]
pub enum Failure {
    /// The request is rejected, and the error is returned to the client.
    #[error(transparent)]
    Rejected(#[from] OmError),
    /// The database failed. During apply the OM must stop rather than diverge from the other
    /// members.
    #[error(transparent)]
    Store(#[from] DbError),
}

impl Failure {
    /// A rejection with a status and a message.
    pub fn new(status: Status, message: impl Into<String>) -> Self {
        OmError::new(status, message).into()
    }

    /// The error for the client of a read. A store failure becomes INTERNAL_ERROR.
    pub fn into_error(self) -> OmError {
        match self {
            Self::Rejected(error) => error,
            Self::Store(error) => OmError::new(Status::InternalError, error.to_string()),
        }
    }
}
