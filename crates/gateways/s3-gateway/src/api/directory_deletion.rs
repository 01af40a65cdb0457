//! Deleting objects in buckets with directories.
//!
//! Ozone's `DeleteKeys` deletes a directory with everything below it, so it is never sent for such a bucket. Each
//! name gets a `DeleteKey` that is not recursive: every Ozone Manager rejects that for a directory that is not empty
//! at the moment when it applies the request.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use futures_util::future::join_all;
use om_proto::{BucketLayoutProto, Status};
use ozone_client::OzoneClient;
use ozone_client::key::listing::Query;
use s3s::S3Result;

use crate::api::deletion::{DELETIONS_AT_ONCE, Deleted};
use crate::api::object_names::PathKind;
use crate::authn::caller::Caller;
use crate::http::errors;
use crate::service::Service;

/// The number of keys per listing page while a bucket is searched for a remaining file.
const SEARCH_PAGE_ROWS: u32 = 100;

fn path(name: &str) -> &str {
    name.trim_end_matches('/')
}

/// Groups the indices of `names` by path depth, deepest first.
fn levels(names: &[String]) -> Vec<Vec<usize>> {
    let mut levels: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (position, name) in names.iter().enumerate() {
        levels.entry(Reverse(path(name).matches('/').count())).or_default().push(position);
    }
    levels.into_values().collect()
}

impl Service {
    /// Deletes files and empty directories, children before their parents. Returns the outcomes in the order of
    /// `names`.
    pub(crate) async fn delete_paths(
        &self,
        client: &OzoneClient,
        bucket: &str,
        names: &[String],
    ) -> Vec<S3Result<Deleted>> {
        let mut outcomes: Vec<_> = names.iter().map(|_| Ok(Deleted::Nothing)).collect();
        let mut parents: HashSet<&str> = HashSet::new();
        for level in levels(names) {
            for positions in level.chunks(DELETIONS_AT_ONCE) {
                let mut deletions = Vec::with_capacity(positions.len());
                for name in positions.iter().map(|position| names[*position].as_str()) {
                    deletions.push(self.delete_path(client, bucket, name, parents.contains(name)));
                }
                let done = join_all(deletions).await;
                for (position, outcome) in positions.iter().zip(done) {
                    if matches!(outcome, Ok(Deleted::Object)) {
                        let parent = path(&names[*position]).rsplit_once('/');
                        parents.extend(parent.map(|(parent, _)| parent));
                    }
                    outcomes[*position] = outcome;
                }
            }
        }
        outcomes
    }

    /// Deletes the file or empty directory `name`.
    ///
    /// `was_parent` is true if this request has already deleted a child of `name`, which therefore
    /// was a directory and not an object when the request began. s3fs names such directories
    /// without a slash, and expects them to be deleted with their last file.
    async fn delete_path(
        &self,
        client: &OzoneClient,
        bucket: &str,
        name: &str,
        was_parent: bool,
    ) -> S3Result<Deleted> {
        let kind = PathKind::of(name);
        if kind == PathKind::Unnormalized {
            return Ok(Deleted::Nothing);
        }
        let mut is_directory = client.is_directory(self.volume(), bucket, path(name)).await;
        let is_denied =
            matches!(&is_directory, Err(it) if it.status() == Some(Status::PermissionDenied));
        if is_denied
            && kind == PathKind::Directory
            && let Some(found) = Box::pin(self.is_directory_for_owner(client, bucket, name)).await
        {
            is_directory = Ok(found);
        }
        let is_named = match is_directory {
            Ok(true) => kind == PathKind::Directory || was_parent,
            Ok(false) => kind == PathKind::File,
            // The caller may delete a file without the permission to read it, and a missing one may get a delete marker.
            Err(_) if kind == PathKind::File => true,
            Err(error) if error.status() == Some(Status::FileNotFound) => false,
            Err(error) => return Err(errors::of(error)),
        };
        if !is_named {
            return Ok(Deleted::Nothing);
        }
        let deleted = self.delete_key(client, bucket, name).await?;
        if kind == PathKind::Directory && matches!(deleted, Deleted::Nothing) {
            Box::pin(self.delete_directory_metadata(client, bucket, name)).await?;
        }
        Ok(deleted)
    }

    /// Checks, as the bucket owner, whether a path that the caller cannot read is a directory.
    /// Deleting `a/` must not require a permission on the file `a`.
    async fn is_directory_for_owner(
        &self,
        client: &OzoneClient,
        bucket: &str,
        name: &str,
    ) -> Option<bool> {
        let owner = client.bucket(self.volume(), bucket).await.ok()?.owner?;
        let client = self.client_of(&Caller::new(owner));
        client.is_directory(self.volume(), bucket, path(name)).await.ok()
    }

    /// Returns the directories of a bucket that holds no files, and `None` otherwise. Such
    /// directories remain after a client has deleted every object that it listed.
    pub(crate) async fn leftover_directories(
        &self,
        client: &OzoneClient,
        bucket: &str,
    ) -> Option<Vec<String>> {
        let bucket = client.bucket(self.volume(), bucket).await.ok()?;
        if !self.has_directories(&bucket) || bucket.is_link() {
            return None;
        }
        // In a LEGACY bucket, a directory that appears in the listing counts as an object.
        if bucket.layout != BucketLayoutProto::FileSystemOptimized
            && !client.object_listing(&bucket, Query::new("", "", 1)).await.ok()?.items.is_empty()
        {
            return None;
        }
        let (mut directories, mut is_truncated) = (Vec::<String>::new(), true);
        while is_truncated {
            let start = directories.last().map(String::as_str);
            let page = client.list_keys(&bucket, "", start, SEARCH_PAGE_ROWS).await.ok()?;
            for key in page.0 {
                directories.push((!key.is_file).then_some(key.name)?);
            }
            is_truncated = page.1;
        }
        Some(directories)
    }
}
