//! Extensions of Ozone's listings for S3. An Ozone Manager or client that does not know them ignores them.
//!
//! * A request may name the delimiter by which the client groups keys. The Ozone Manager then returns only the first
//!   key of each common prefix. The client groups the keys itself in any case, so it need not know who answers.
//! * A row of a light listing names the checksums of its key, and the plaintext size of an encrypted object.
//! * A `ListStatusLight` of a tree that names a delimiter gets its last child marked. If the delimiter is empty, small
//!   subdirectories come with their children.

use prost::Message;

use crate::OmRequest;
pub use crate::schemas::gateways::RowExtension;

/// The field of `BasicKeyInfo` that is [`RowExtension::checksums`].
pub const CHECKSUMS_FIELD: u32 = 1000;
/// The field of `BasicKeyInfo` that is [`RowExtension::plaintext_size`].
pub const PLAINTEXT_SIZE_FIELD: u32 = 1001;
/// The only checksum property whose value is listed.
pub const CHECKSUM_TYPE: &str = "x-amz-checksum-type";

/// Marks a `ListKeysLight`, `ListStatusLight` or `ListVersions` as a listing of S3; the delimiter may be empty. It travels in the field
/// `agreed`, which otherwise only log entries have.
pub fn set_delimiter(request: &mut OmRequest, delimiter: &str) {
    request.agreed = Some(delimiter.as_bytes().to_vec().into());
}

/// The delimiter of [`set_delimiter`]; `None` for the listings of other clients.
pub fn delimiter(request: &OmRequest) -> Option<&str> {
    std::str::from_utf8(request.agreed.as_deref()?).ok()
}

/// The common prefix that a name belongs to: the name up to and including the first delimiter after the prefix.
pub fn common_prefix<'a>(name: &'a str, prefix: &str, delimiter: &str) -> Option<&'a str> {
    if delimiter.is_empty() {
        return None;
    }
    let position = name.strip_prefix(prefix)?.find(delimiter)?;
    name.get(..prefix.len() + position + delimiter.len())
}

/// What an encoded `OMResponse` to `ListKeysLight` or `ListStatusLight` holds beyond Ozone's fields.
#[derive(Clone, PartialEq, Message)]
#[non_exhaustive]
pub struct ResponseExtension {
    #[prost(message, optional, tag = "126")]
    keys: Option<Keys>,
    #[prost(message, optional, tag = "129")]
    statuses: Option<Statuses>,
}

impl ResponseExtension {
    /// The extension of each row in the page, in the page's order.
    pub fn into_rows(self) -> Vec<RowExtension> {
        let mut rows = self.keys.unwrap_or_default().rows;
        let statuses = self.statuses.unwrap_or_default().rows;
        rows.extend(statuses.into_iter().map(|status| status.key.unwrap_or_default()));
        rows
    }
}

/// The part of `ListKeysLightResponse` that leads to the row extensions.
#[derive(Clone, PartialEq, Message)]
struct Keys {
    #[prost(message, repeated, tag = "1")]
    rows: Vec<RowExtension>,
}

/// The part of `ListStatusLightResponse` that leads to the row extensions.
#[derive(Clone, PartialEq, Message)]
struct Statuses {
    #[prost(message, repeated, tag = "1")]
    rows: Vec<FileStatus>,
}

/// The part of `OzoneFileStatusProtoLight` that holds the row extension.
#[derive(Clone, PartialEq, Message)]
struct FileStatus {
    #[prost(message, optional, tag = "3")]
    key: Option<RowExtension>,
}
