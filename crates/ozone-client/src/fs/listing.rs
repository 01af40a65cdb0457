//! Paged directory listings, and content summaries of directory trees.

use compile_once::compile_once;
use om_proto::listing::set_delimiter;
use om_proto::{BucketLayoutProto, KeyArgs, ListStatusRequest, OmRequest, Status, Type};

use super::trash::TRASH;
use super::{FileStatus, FsError, OzoneFileSystem, ResolvedPath, basic, directory_of, modes};
use crate::key::key_args;
use crate::paging;
use crate::usage::{PathKind, UsageError, UsageQuery};
use crate::volume::VolumeScope;

/// One page of a directory listing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Page {
    /// Entries in the server's order: by name.
    pub entries: Vec<FileStatus>,
    /// Where the next page begins; `None` after the last.
    pub next: Option<String>,
}

/// The total size and the file and directory counts of a tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Summary {
    /// The total length of the files, in bytes.
    pub length: u64,
    /// The disk space that the files consume, in bytes.
    pub disk_consumed: u64,
    /// The number of files.
    pub files: u64,
    /// The number of directories, including the tree's root.
    pub directories: u64,
}

impl OzoneFileSystem {
    /// All entries of a directory; of a file, the file itself.
    ///
    /// # Errors
    /// [`FsError::NotFound`], or see [`FsError`].
    pub async fn list(&self, path: &str) -> Result<Vec<FileStatus>, FsError> {
        let mut entries = Vec::new();
        let mut start = None;
        loop {
            let page = self.list_page(path, start.as_deref()).await?;
            entries.extend(page.entries);
            match page.next {
                Some(next) => start = Some(next),
                None => return Ok(entries),
            }
        }
    }

    /// One page of the entries of a directory; `start` is the `next` of the page before.
    ///
    /// # Errors
    /// [`FsError::NotFound`], or see [`FsError`].
    pub async fn list_page(&self, path: &str, start: Option<&str>) -> Result<Page, FsError> {
        match self.resolve_path(path)? {
            ResolvedPath::Root => self.volumes_page(start).await,
            ResolvedPath::Volume(volume) => self.buckets_page(&volume, start).await,
            ResolvedPath::Key { volume, bucket, key, .. }
                if key == om_proto::snapshot::DIRECTORY =>
            {
                Box::pin(self.snapshots_page(&volume, &bucket, path)).await
            }
            ResolvedPath::Key { volume, bucket, key, prefix } => {
                self.files_page(&volume, &bucket, &key, &prefix, start).await
            }
        }
    }

    /// One page of the entries of a directory that follow the entry `name`, which need not exist.
    ///
    /// # Errors
    /// As [`Self::list_page`].
    pub async fn list_after(&self, path: &str, name: &str) -> Result<Page, FsError> {
        let ResolvedPath::Key { volume, bucket, key, .. } = self.resolve_path(path)? else {
            return self.list_page(path, Some(name)).await;
        };
        let mut start = if key.is_empty() { name.to_owned() } else { format!("{key}/{name}") };
        // A flat bucket sorts a directory by its name with the slash.
        if self.bucket(&volume, &bucket).await?.layout != BucketLayoutProto::FileSystemOptimized
            && self.client.is_directory(&volume, &bucket, &start).await.unwrap_or(false)
        {
            start.push('/');
        }
        self.list_page(path, Some(&start)).await
    }

    async fn volumes_page(&self, start: Option<&str>) -> Result<Page, FsError> {
        let count = self.settings.listing_page;
        let scope = VolumeScope::OwnedBy(self.client.user().to_owned());
        let mut volumes = self.client.list_volumes(&scope, None, start, count).await?;
        volumes.retain(|volume| start != Some(volume.name.as_str()));
        let next = volumes.last().map(|last| last.name.clone());
        let entries = volumes
            .iter()
            .map(|volume| {
                directory_of(format!("/{}", volume.name), &volume.owner, volume.creation_time)
            })
            .collect();
        Ok(Page { entries, next })
    }

    async fn buckets_page(&self, volume: &str, start: Option<&str>) -> Result<Page, FsError> {
        let count = self.settings.listing_page;
        if start.is_none() {
            self.client.volume(volume).await?;
        }
        let mut buckets = self.client.list_buckets(volume, None, start, count, false).await?;
        buckets.retain(|bucket| start != Some(bucket.name.as_str()));
        let next = buckets.last().map(|last| last.name.clone());
        let entries = buckets
            .iter()
            .map(|bucket| {
                let path = format!("/{volume}/{}", bucket.name);
                let owner = bucket.owner.as_deref().unwrap_or_default();
                directory_of(path, owner, bucket.creation_time)
            })
            .collect();
        Ok(Page { entries, next })
    }

    /// All active snapshots of a bucket, as directories with their referenced size.
    async fn snapshots_page(
        &self,
        volume: &str,
        bucket: &str,
        path: &str,
    ) -> Result<Page, FsError> {
        let owner = self.bucket(volume, bucket).await?.owner.unwrap_or_default();
        let snapshots = self.client.list_snapshots(volume, bucket, "", None, usize::MAX).await?;
        let directory = directory_of(String::new(), &owner, 0);
        let entries = snapshots.into_iter().filter(|snapshot| snapshot.is_active).map(|snapshot| {
            FileStatus {
                path: format!("{path}/{}", snapshot.name),
                length: snapshot.referenced_size,
                disk_consumed: snapshot.referenced_replicated_size,
                modification_time: snapshot.creation_time,
                ..directory.clone()
            }
        });
        Ok(Page { entries: entries.collect(), next: None })
    }

    #[compile_once]
    async fn files_page(
        &self,
        volume: &str,
        bucket: &str,
        key: &str,
        prefix: &str,
        start: Option<&str>,
    ) -> Result<Page, FsError> {
        let found = self.bucket(volume, bucket).await?;
        if let Some((volume, bucket)) = &found.source
            && let Err(error) = self.client.bucket(volume, bucket).await
        {
            let error = FsError::from(error);
            // A link whose source bucket no longer exists is listed as empty.
            return if error.is_missing() { Ok(Page::default()) } else { Err(error) };
        }
        let needs_modes = found.enforces_permissions();
        let request = |rows: u32| {
            let mut request = OmRequest {
                cmd_type: if needs_modes { Type::ListStatus } else { Type::ListStatusLight }.into(),
                list_status_request: Some(Box::new(ListStatusRequest {
                    key_args: KeyArgs {
                        head_op: needs_modes.then_some(true),
                        ..key_args(volume, bucket, key)
                    },
                    recursive: false,
                    start_key: start.map(paging::behind).unwrap_or_default(),
                    num_entries: rows.into(),
                    allow_partial_prefix: Some(false),
                })),
                ..Default::default()
            };
            // It has the last entry marked. That saves a request, in which an entry that was renamed meanwhile would show again.
            set_delimiter(&mut request, "/");
            request
        };
        let answer = self.client.light_page(self.settings.listing_page, &request).await;
        let (mut response, extensions) = answer.map_err(|error| {
            let error = FsError::from(error);
            if error.status() == Some(Status::FileNotFound) {
                return FsError::NotFound(error.to_string());
            }
            error
        })?;
        let statuses = response.list_status_light_response.take().unwrap_or_default().statuses;
        let mut entries = Vec::with_capacity(statuses.len());
        let mut next = None;
        let light = statuses
            .into_iter()
            .map(|it| (it.is_directory(), it.block_size(), None, it.basic_key_info));
        let full = response.list_status_response.take().unwrap_or_default().statuses.into_iter();
        let full = full.map(|status| {
            (
                status.is_directory(),
                status.block_size(),
                modes::enforced(&found, status.key_info.as_ref()),
                status.key_info.map(basic),
            )
        });
        for (is_directory, block_size, permission, info) in light.chain(full) {
            let Some(info) = info else { continue };
            let name = info.key_name.clone().unwrap_or_default();
            // Listing a file returns the file itself regardless of the start key, so skip the
            // repeat.
            if start == Some(name.as_str()) {
                continue;
            }
            let path = format!("{prefix}/{}", name.trim_end_matches('/'));
            next = Some(name);
            entries.push(FileStatus {
                path,
                ..self.shown(info, is_directory, block_size).with_permission(permission)
            });
        }
        // A short page does not mark the end of a listing. Without a mark, only the listing of a file is known to be complete.
        let is_end = extensions.last().is_some_and(|it| it.is_last);
        let next =
            next.filter(|name| !is_end && (key.is_empty() || name.trim_end_matches('/') != key));
        Ok(Page { entries, next })
    }

    /// Returns the Ozone Manager's stored usage totals for a path in a bucket. If it keeps none,
    /// `is_offered` becomes false and the caller walks the tree, which also reports any error.
    async fn stored_summary(&self, path: &str, is_offered: &mut bool) -> Option<Summary> {
        let ResolvedPath::Key { volume, bucket, key, .. } =
            self.resolve_path(path).ok().filter(|_| *is_offered)?
        else {
            return None;
        };
        let usage = self.client.usage(&UsageQuery::new(&format!("/{volume}/{bucket}/{key}"))).await;
        *is_offered = matches!(usage, Ok(_) | Err(UsageError::NotFound));
        let usage = usage.ok().filter(|usage| usage.deep_keys == 0)?;
        let totals = usage.totals;
        Some(Summary {
            length: totals.bytes,
            disk_consumed: if self.counts_replicas {
                totals.replicated_bytes
            } else {
                totals.bytes
            },
            files: totals.files,
            directories: totals.directories + u64::from(usage.kind() != PathKind::Key),
        })
    }

    /// Returns the size and counts of a file or tree. The tree is walked only if
    /// [`crate::OzoneClient::usage`] cannot provide them.
    ///
    /// # Errors
    /// [`FsError::NotFound`], or see [`FsError`].
    pub async fn summary(&self, path: &str) -> Result<Summary, FsError> {
        let (mut sum, mut is_offered) = (Summary::default(), true);
        if let Some(stored) = Box::pin(self.stored_summary(path, &mut is_offered)).await {
            return Ok(stored);
        }
        let first = self.status(path).await?;
        let mut directories = Vec::new();
        let count = |status: FileStatus, sum: &mut Summary| {
            if status.is_directory {
                return Some(status.path);
            }
            sum.files += 1;
            sum.length += status.length;
            sum.disk_consumed += status.disk_consumed;
            None
        };
        directories.extend(count(first, &mut sum));
        while let Some(directory) = directories.pop() {
            if sum.directories > 0
                && let Some(stored) =
                    Box::pin(self.stored_summary(&directory, &mut is_offered)).await
            {
                sum.length += stored.length;
                sum.disk_consumed += stored.disk_consumed;
                sum.files += stored.files;
                sum.directories += stored.directories;
                continue;
            }
            sum.directories += 1;
            let mut start = None;
            loop {
                let page = self.list_page(&directory, start.as_deref()).await?;
                // Flat layouts can hold a name of only slashes. It resolves to the directory itself
                // and would cause a loop.
                let entries = page.entries.into_iter().filter(|entry| entry.path != directory);
                directories.extend(entries.filter_map(|entry| count(entry, &mut sum)));
                start = page.next;
                if start.is_none() {
                    break;
                }
            }
        }
        Ok(sum)
    }

    /// The trash directories of the user; those that cannot be read are left out.
    ///
    /// # Errors
    /// The volumes of the user cannot be listed.
    pub async fn trash_roots(&self) -> Result<Vec<FileStatus>, FsError> {
        let user = self.client.user().to_owned();
        let mut roots = Vec::new();
        let mut add = |found: Result<FileStatus, FsError>| {
            roots.extend(found.ok().filter(|status| status.is_directory));
        };
        if !self.is_rooted() {
            add(self.status(&format!("/{TRASH}/{user}")).await);
            return Ok(roots);
        }
        for volume in self.list("/").await? {
            for bucket in self.list(&volume.path).await? {
                add(self.status(&format!("{}/{TRASH}/{user}", bucket.path)).await);
            }
        }
        Ok(roots)
    }
}
