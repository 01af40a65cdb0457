//! Presents the directories of a bucket with file system semantics as S3 objects.
//!
//! `a/` is an object while its directory is empty, unless the directory was created only
//! implicitly, as a parent. A directory with user metadata can also be read while it has children,
//! because file systems such as s3fs-fuse keep its mode and owner there.

use std::collections::BTreeMap;

use md5::{Digest, Md5};
use om_proto::Status;
use om_proto::s3::Property;
use ozone_client::OzoneClient;
use ozone_client::key::versions::Version;
use ozone_client::key::{Condition, Key, NewKey};
use s3s::{S3Error, S3ErrorCode, S3Result};

use crate::api::object_names::invalid_name;
use crate::api::properties;
use crate::http::errors;
use crate::service::Service;

impl Service {
    /// Whether writing the object `name` creates a directory: the name ends with a slash, and the
    /// bucket has directories.
    pub(crate) async fn is_directory_name(
        &self,
        client: &OzoneClient,
        bucket: &str,
        name: &str,
    ) -> S3Result<bool> {
        if !name.ends_with('/') {
            return Ok(false);
        }
        let bucket = client.bucket(self.volume(), bucket).await.map_err(errors::of)?;
        Ok(self.has_directories(&bucket))
    }

    /// Whether a directory can be read as an object, which requires that it is empty or has user
    /// metadata.
    pub(crate) async fn is_directory_object(
        &self,
        client: &OzoneClient,
        bucket: &str,
        directory: &Key,
    ) -> S3Result<bool> {
        if properties::has_user_metadata(&directory.metadata) {
            return Ok(true);
        }
        let path = directory.summary.name.trim_end_matches('/');
        Ok(!client.has_children(self.volume(), bucket, path).await.map_err(errors::of)?)
    }

    /// Creates the directory for an empty object whose name ends with a slash, or replaces its metadata. Returns its
    /// ETag.
    pub(crate) async fn put_directory(
        &self,
        client: &OzoneClient,
        (bucket, name): (&str, &str),
        new: &NewKey,
        tags: &BTreeMap<String, String>,
        condition: &Condition,
    ) -> S3Result<String> {
        if new.size > 0 {
            let rule = "a trailing slash names a directory, which has no data";
            return Err(invalid_name(name, rule));
        }
        let is_lock = |name: &String| Property::of_metadata(name) == Some(Property::Lock);
        if !tags.is_empty() || new.metadata.keys().any(is_lock) {
            let text = "a directory cannot have tags, retention or a legal hold; a bucket of the layout OBJECT_STORE accepts them";
            return Err(S3Error::with_message(S3ErrorCode::NotImplemented, text));
        }
        let etag = hex::encode(Md5::digest([]));
        if let Condition::ETag(expected) = condition {
            self.find_version(client, (bucket, name), None).await?;
            if *expected != etag {
                return Err(S3Error::new(S3ErrorCode::PreconditionFailed));
            }
        }
        let (path, metadata) = (name.trim_end_matches('/'), new.metadata.clone());
        match client.put_directory(self.volume(), bucket, path, metadata, condition.clone()).await {
            Err(error) if error.status() != Some(Status::DirectoryAlreadyExists) => {
                Err(errors::of(error))
            }
            Err(_) if *condition == Condition::Absent => {
                Err(S3Error::new(S3ErrorCode::PreconditionFailed))
            }
            _ => Ok(etag),
        }
    }

    /// Deletes the object `name` of a directory that has children, by removing the directory's metadata.
    pub(crate) async fn delete_directory_metadata(
        &self,
        client: &OzoneClient,
        bucket: &str,
        name: &str,
    ) -> S3Result<()> {
        let generation = match client.key_version(self.volume(), bucket, name, "").await {
            Ok((Version { key, .. }, _)) if !key.summary.is_file && !key.metadata.is_empty() => {
                Condition::Generation(key.generation)
            }
            Err(error) if error.status() != Some(Status::KeyNotFound) => {
                return Err(errors::of(error));
            }
            _ => return Ok(()),
        };
        let path = name.trim_end_matches('/');
        match client.put_directory(self.volume(), bucket, path, BTreeMap::new(), generation).await {
            // A concurrent write or deletion counts as the later one.
            Err(error) if error.status() == Some(Status::AtomicWriteConflict) => Ok(()),
            done => done.map_err(errors::of),
        }
    }
}
