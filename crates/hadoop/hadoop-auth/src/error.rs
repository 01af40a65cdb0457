//! The error type for authentication failures.

use thiserror::Error;

/// Authentication failed or could not be attempted. The message is meant for the person who must
/// fix the problem; servers return less detail to unauthenticated clients.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0}")]
pub struct AuthError(String);

impl AuthError {
    /// Creates an error with the given message.
    pub fn new(message: impl Into<String>) -> Self {
        Self(message.into())
    }
}

impl From<krb5::ClientError> for AuthError {
    fn from(error: krb5::ClientError) -> Self {
        Self(format!("Kerberos: {error}"))
    }
}

impl From<krb5::KerberosError> for AuthError {
    fn from(error: krb5::KerberosError) -> Self {
        Self(format!("Kerberos: {error}"))
    }
}

impl From<krb5::token::TokenError> for AuthError {
    fn from(error: krb5::token::TokenError) -> Self {
        Self(format!("Kerberos: {error}"))
    }
}
