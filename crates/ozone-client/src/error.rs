//! The error types of the Ozone client.

use std::fmt;
use std::io;

use hadoop_kms::KmsError;
use hadoop_rpc::client::CallError;
use hdds_client::BlockError;
use hdds_client::addresses::AddressError;
use om_proto::Status;
use ozone_config::ConfigError;
use thiserror::Error;

/// A response of the Ozone Manager with a status other than OK.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OmError {
    /// The status code of the response.
    pub status: Status,
    /// The error message of the response, which is often empty.
    pub message: String,
}

impl OmError {
    /// An error of this status.
    pub fn new(status: Status, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }
}

impl fmt::Display for OmError {
    /// `KEY_NOT_FOUND Key:k not found`, as Ozone's shell prints it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.status.as_str_name(), self.message)
    }
}

impl std::error::Error for OmError {}

/// Why an operation of a client failed.
#[derive(Debug, Error)]
pub enum ClientError {
    /// The Ozone Manager rejected the request with an error status.
    #[error(transparent)]
    Om(#[from] OmError),
    /// No Ozone Manager was reachable, or the call failed at the RPC level without an OM status.
    #[error("{0}")]
    Rpc(String, #[source] Option<CallError>),
    /// A setting is missing or malformed.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The addresses of the cluster are not configured.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// Data could not be written to or read from datanodes.
    #[error(transparent)]
    Block(#[from] BlockError),
    /// The KMS failed to provide the data key of an encrypted key.
    #[error(transparent)]
    Kms(#[from] KmsError),
    /// The caller's own data source or destination returned an I/O error.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// An argument is invalid, as detected by the client itself.
    #[error("{0}")]
    Invalid(String),
    /// The Ozone Manager's response lacks the named field.
    #[error(
        "the Ozone Manager's response lacks {0}; client and server versions may be incompatible"
    )]
    Malformed(&'static str),
}

impl ClientError {
    /// Returns the status code if the error is a response of the Ozone Manager.
    pub fn status(&self) -> Option<Status> {
        match self {
            Self::Om(error) => Some(error.status),
            _ => None,
        }
    }
}
