//! Object names in buckets with directories.
//!
//! The OM treats the key names of such a bucket as paths: `a`, `a/`, `/a` and `x/../a` all resolve
//! to the same file or directory. In S3 they are four different objects. In the gateway, `a` names
//! only the file, `a/` only the directory ([`super::directories`]), and the other two name nothing.

use om_proto::BucketLayoutProto;
use ozone_client::Bucket;
use ozone_client::key::KeySummary;
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::http::operation::Operation;
use crate::invocation::RequestHead;
use crate::resource::Resource;
use crate::service::Service;

/// What an object name refers to in a bucket with directories.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PathKind {
    File,
    /// The name ends with a slash.
    Directory,
    /// The name refers to no object, because the OM would normalize it to the name of another one.
    Unnormalized,
}

impl PathKind {
    pub(crate) fn of(name: &str) -> Self {
        if name.is_empty() || s3_authz::is_unnormalized(name) {
            Self::Unnormalized
        } else if name.ends_with('/') {
            Self::Directory
        } else {
            Self::File
        }
    }
}

/// Whether the key that the OM returned has exactly the requested name. Path normalization can
/// return a different key.
pub(crate) fn has_name(found: &KeySummary, name: &str) -> bool {
    if found.is_file {
        return found.name == name;
    }
    name.strip_suffix('/') == Some(found.name.strip_suffix('/').unwrap_or(&found.name))
}

pub(crate) fn invalid_name(name: &str, rule: &str) -> S3Error {
    let text = format!(
        "the key {name:?} is not valid in a bucket with directories: {rule}; a bucket of the layout OBJECT_STORE accepts it"
    );
    S3Error::with_message(S3ErrorCode::InvalidRequest, text)
}

fn check_new_name(name: &str, is_multipart: bool) -> S3Result<()> {
    match PathKind::of(name) {
        PathKind::Unnormalized => {
            Err(invalid_name(name, "a path segment must not be empty, \".\" or \"..\""))
        }
        _ if name.contains(':') => Err(invalid_name(name, "a path must not contain a colon")),
        PathKind::Directory if is_multipart => {
            Err(invalid_name(name, "a trailing slash names a directory, which has no parts"))
        }
        PathKind::File | PathKind::Directory => Ok(()),
    }
}

impl Service {
    /// Whether the OM treats the key names of a bucket as paths: in FSO buckets, and in LEGACY
    /// buckets with file system paths enabled.
    pub(crate) fn has_directories(&self, bucket: &Bucket) -> bool {
        match bucket.layout {
            BucketLayoutProto::FileSystemOptimized => true,
            BucketLayoutProto::Legacy => self.settings.filesystem_paths,
            BucketLayoutProto::ObjectStore => false,
        }
    }

    /// Prevents path normalization from directing an operation to an object other than the one it
    /// names. Runs before every handler.
    pub(crate) async fn check_object_name(
        &self,
        operation: Operation,
        request: &RequestHead,
        resource: Option<&Resource>,
    ) -> S3Result<()> {
        let Some(Resource { bucket, key }) = resource.filter(|resource| !resource.key.is_empty())
        else {
            return Ok(());
        };
        let kind = PathKind::of(key);
        if kind == PathKind::File && !key.contains(':')
            || !self.has_directories(&*Box::pin(self.bucket_of_request(request, bucket)).await?)
        {
            return Ok(());
        }
        match operation {
            // These handlers check the name themselves: deleting a missing object succeeds, and
            // lookups compare the name of the key found.
            Operation::DeleteObject
            | Operation::DeleteObjects
            | Operation::GetObject
            | Operation::HeadObject => Ok(()),
            Operation::PutObject | Operation::CopyObject => check_new_name(key, false),
            Operation::CreateMultipartUpload => check_new_name(key, true),
            Operation::UploadPart
            | Operation::UploadPartCopy
            | Operation::ListParts
            | Operation::CompleteMultipartUpload
            | Operation::AbortMultipartUpload => Err(S3Error::new(S3ErrorCode::NoSuchUpload)),
            _ => {
                let client = self.client(request)?;
                Box::pin(self.find_version(&client, (bucket, key), None)).await.map(drop)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_normalized_names_are_paths() {
        for name in ["a", "a/b", "a/.b", "a../b", " "] {
            assert_eq!(PathKind::of(name), PathKind::File, "{name}");
            assert_eq!(PathKind::of(&format!("{name}/")), PathKind::Directory, "{name}");
        }
        for name in ["", "/", "/a", "a//", "a//b", "a/.", "./a", "a/../b", "a/../"] {
            assert_eq!(PathKind::of(name), PathKind::Unnormalized, "{name}");
        }
    }
}
