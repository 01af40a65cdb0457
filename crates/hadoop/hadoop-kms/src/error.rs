//! Errors returned by the KMS client.

use thiserror::Error;

/// An invalid key provider URI.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("invalid key provider URI {address}: {reason}")]
pub struct AddressError {
    /// The URI as it was configured.
    pub address: String,
    /// Why the URI is invalid, and which form is accepted.
    pub reason: &'static str,
}

/// The reason a KMS request failed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum KmsError {
    /// The connection failed, timed out or broke during the response. Another server or a retry may
    /// succeed.
    #[error("the KMS at {server} is unreachable: {reason}")]
    Unreachable {
        /// The URL of the KMS server.
        server: String,
        /// A description of the network failure.
        reason: String,
    },
    /// The KMS denied the user access. The request is not retried, because every server would deny
    /// it.
    #[error("{message}")]
    Denied {
        /// The error message from the KMS.
        message: String,
    },
    /// The KMS rejected the request for a reason other than authorization.
    #[error("the KMS at {server} rejected the request with status {status}: {message}")]
    Refused {
        /// The URL of the KMS server.
        server: String,
        /// The HTTP status code of the response.
        status: u16,
        /// The error message from the KMS.
        message: String,
    },
    /// The KMS returned a response that cannot be parsed or is invalid.
    #[error("the KMS at {server} returned a malformed response: {reason}")]
    Malformed {
        /// The URL of the KMS server.
        server: String,
        /// What is invalid in the response.
        reason: String,
    },
}
