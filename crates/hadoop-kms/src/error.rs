//! Errors returned by the KMS client.

use thiserror::Error;

/// A key provider that cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("invalid key provider URI {address}: {reason}")]
pub struct AddressError {
    /// As written.
    pub address: String,
    /// Why, and what is accepted.
    pub reason: &'static str,
}

/// Why the key management server gave nothing.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum KmsError {
    /// No connection, no answer in time, or a broken answer: another server, or a later try may do
    /// better.
    #[error("the KMS at {server} is unreachable: {reason}")]
    Unreachable {
        /// Its URL.
        server: String,
        /// What happened.
        reason: String,
    },
    /// The server says that the user may not. No other server would say otherwise.
    #[error("{message}")]
    Denied {
        /// In the server's words.
        message: String,
    },
    /// The server says no for another reason.
    #[error("the KMS at {server} rejected the request with status {status}: {message}")]
    Refused {
        /// Its URL.
        server: String,
        /// HTTP status.
        status: u16,
        /// In the server's words.
        message: String,
    },
    /// An answer without sense.
    #[error("the KMS at {server} returned a malformed response: {reason}")]
    Malformed {
        /// Its URL.
        server: String,
        /// What is wrong with it.
        reason: String,
    },
}
