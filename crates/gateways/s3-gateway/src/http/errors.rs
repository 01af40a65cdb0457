//! Converts errors of the Ozone client to S3 errors, and builds common request errors.

use std::time::Duration;

use om_proto::Status;
use ozone_client::{ClientError, OmError};
use s3s::{S3Error, S3ErrorCode};

/// How long a write waits for a pipeline before it fails with 503 and the cause. It is below the read timeouts of AWS
/// SDKs (30 to 60 s), which retry a 503 themselves.
pub const PIPELINE_TIMEOUT: Duration = Duration::from_secs(20);

/// The maximum number of characters of client input that an error message quotes.
const EXCERPT_CHARS_MAX: usize = 64;

/// Quotes client input for an error message, truncating it if it is long.
pub fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_CHARS_MAX) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}

pub fn invalid_argument(text: impl Into<String>) -> S3Error {
    S3Error::with_message(S3ErrorCode::InvalidArgument, text.into())
}

/// Rejects a part of a request that the gateway would otherwise have to drop.
pub fn not_implemented(what: impl std::fmt::Display) -> S3Error {
    S3Error::with_message(S3ErrorCode::NotImplemented, format!("{what} is not supported"))
}

/// Builds a 400 error with an error code that `s3s` does not define.
pub fn bad_request(code: &'static str, text: impl Into<String>) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), text.into());
    error.set_status_code(http::StatusCode::BAD_REQUEST);
    error
}

/// Converts an error of the Ozone client to an S3 error, and logs server-side failures.
pub fn of(error: ClientError) -> S3Error {
    let code = match &error {
        ClientError::Om(om) if has_lost_open_key(om) => S3ErrorCode::ServiceUnavailable,
        // The default encryption was set through another gateway, after this one had cached the bucket.
        ClientError::Om(om) if om.message.ends_with(om_proto::rejections::ENCRYPTION_REQUIRED) => {
            S3ErrorCode::ServiceUnavailable
        }
        ClientError::Om(om) => code_of(om.status),
        ClientError::Io(io) if io.kind() == std::io::ErrorKind::OutOfMemory => {
            S3ErrorCode::SlowDown
        }
        ClientError::Invalid(_) => S3ErrorCode::InvalidArgument,
        ClientError::Rpc(..) | ClientError::Block(_) => S3ErrorCode::ServiceUnavailable,
        _ => S3ErrorCode::InternalError,
    };
    let message = match &error {
        ClientError::Om(om) if !om.message.is_empty() => om.message.clone(),
        other => other.to_string(),
    };
    if matches!(code, S3ErrorCode::InternalError | S3ErrorCode::ServiceUnavailable) {
        tracing::warn!(%error, "S3 request failed");
    }
    let mut failure = S3Error::with_message(code, message);
    if matches!(error.status(), Some(Status::QuotaExceeded)) {
        failure.set_status_code(http::StatusCode::FORBIDDEN);
    }
    failure
}

/// Whether the OM no longer knows a write in progress, as after a restore, so that the client should repeat it. Only the message,
/// which is that of Java Ozone, tells this from a missing object.
fn has_lost_open_key(error: &OmError) -> bool {
    om_proto::rejections::is_lost_open_key(error.status, &error.message)
}

fn code_of(status: Status) -> S3ErrorCode {
    match status {
        Status::KeyNotFound | Status::FileNotFound | Status::DirectoryNotFound => {
            S3ErrorCode::NoSuchKey
        }
        Status::BucketNotFound | Status::VolumeNotFound => S3ErrorCode::NoSuchBucket,
        Status::BucketAlreadyExists => S3ErrorCode::BucketAlreadyExists,
        Status::BucketNotEmpty | Status::ContainsSnapshot => S3ErrorCode::BucketNotEmpty,
        Status::InvalidBucketName => S3ErrorCode::InvalidBucketName,
        Status::PermissionDenied | Status::AccessDenied | Status::Unauthorized => {
            S3ErrorCode::AccessDenied
        }
        Status::QuotaExceeded => S3ErrorCode::Custom("QuotaExceeded".into()),
        Status::TooManyBuckets => S3ErrorCode::TooManyBuckets,
        Status::NoSuchMultipartUploadError => S3ErrorCode::NoSuchUpload,
        Status::InvalidPart | Status::MismatchMultipartList | Status::MissingUploadParts => {
            S3ErrorCode::InvalidPart
        }
        Status::InvalidPartOrder => S3ErrorCode::InvalidPartOrder,
        Status::EntityTooSmall => S3ErrorCode::EntityTooSmall,
        Status::EtagMismatch
        | Status::EtagNotAvailable
        | Status::AtomicWriteConflict
        | Status::KeyAlreadyExists => S3ErrorCode::PreconditionFailed,
        Status::InvalidKeyName | Status::InvalidPath | Status::InvalidRequest => {
            S3ErrorCode::InvalidRequest
        }
        // The path has a file where a directory is required, or the reverse.
        Status::NotAFile | Status::FileAlreadyExists | Status::DirectoryAlreadyExists => {
            S3ErrorCode::InvalidRequest
        }
        Status::NotSupportedOperation
        | Status::NotSupportedOperationPriorFinalization
        | Status::FeatureNotEnabled => S3ErrorCode::NotImplemented,
        Status::ScmInSafeMode
        | Status::MetadataError
        | Status::Timeout
        | Status::NotSupportedOperationWhenPrepared => S3ErrorCode::ServiceUnavailable,
        _ => S3ErrorCode::InternalError,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upload_that_the_om_has_forgotten_is_retried_and_a_missing_object_is_not() {
        let error = |message: &str| of(OmError::new(Status::KeyNotFound, message).into());
        for message in [
            "Open Key not found /s3v/b/k/5",
            "Failed to commit key, as /s3v/b/k/5 entry is not found in the OpenKey table",
            "Failed to commit Multipart Upload key, as /s3v/b/k/5entry is not found in the openKey table",
        ] {
            assert_eq!(*error(message).code(), S3ErrorCode::ServiceUnavailable, "{message}");
        }
        assert_eq!(*error("Key:Open Key not found not found").code(), S3ErrorCode::NoSuchKey);
    }
}
