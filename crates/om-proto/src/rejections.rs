//! The rejections that a client must distinguish from others with the same status.
//!
//! Java Ozone or earlier releases send these messages too, so their wording is part of the protocol. The Ozone Manager builds them here.

use crate::Status;

/// The start of the `KEY_NOT_FOUND` message for an `AllocateBlock` whose open key is missing.
pub const NO_OPEN_KEY: &str = "Open Key not found";
/// The start of the `KEY_NOT_FOUND` message for a `CommitKey` whose open key is missing.
pub const NO_KEY_TO_COMMIT: &str = "Failed to commit key, as";
/// The start of the `KEY_NOT_FOUND` message for a `CommitMultiPartUpload` whose open key is missing.
pub const NO_PART_TO_COMMIT: &str = "Failed to commit Multipart Upload key, as";
/// The start of the `INVALID_REQUEST` message for an identity request from a later release.
pub const UNKNOWN_KIND: &str = "The request has no known";
/// The end of the `INVALID_REQUEST` message for plaintext in a bucket with default encryption.
pub const ENCRYPTION_REQUIRED: &str =
    "its bucket requires S3 server-side encryption, so write it through the S3 gateway";
/// The end of the message for a read of an object with server-side encryption by a client that cannot decrypt it.
pub const ENCRYPTED: &str = "it has S3 server-side encryption, so read it through the S3 gateway";
const UNKNOWN_ACCESS_ID: (&str, &str) = ("accessId '", "' not found.");

/// Whether a rejection means that the Ozone Manager lacks the open key of a write in progress.
pub fn is_lost_open_key(status: Status, message: &str) -> bool {
    let beginnings = [NO_OPEN_KEY, NO_KEY_TO_COMMIT, NO_PART_TO_COMMIT];
    status == Status::KeyNotFound && beginnings.iter().any(|it| message.starts_with(it))
}

/// The message of `ACCESS_ID_NOT_FOUND` for a key that does not exist, unlike one that is disabled or has expired.
pub fn unknown_access_id(id: &str) -> String {
    format!("{}{id}{}", UNKNOWN_ACCESS_ID.0, UNKNOWN_ACCESS_ID.1)
}

/// Whether [`unknown_access_id`] has built a message.
pub fn is_unknown_access_id(message: &str) -> bool {
    message.starts_with(UNKNOWN_ACCESS_ID.0) && message.ends_with(UNKNOWN_ACCESS_ID.1)
}

/// Whether the text of an RPC error is how Java Ozone rejects a request type that it does not know. It sends no status then.
pub fn is_unknown_request_type(text: &str) -> bool {
    text.contains("required fields: cmdType")
}
