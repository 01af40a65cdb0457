//! HDFS's semantics and exceptions on top of `ofs://`, for both gateways.

use std::io::ErrorKind;

use om_proto::Status;
use ozone_client::fs::{
    CreateOptions, FileHandle, FileStatus, FsError, OzoneFileSystem, ResolvedPath, Summary,
};
use ozone_client::key::KeyWriter;

use crate::exception::{Class, Exception, Result};

/// A page of a listing ends once it has this many entries (`dfs.ls.limit`).
const PAGE_ENTRIES: usize = 1000;
/// What `df` shows without a quota.
const UNLIMITED: u64 = i64::MAX.cast_unsigned();

/// The files as one user sees them.
pub struct Namespace {
    pub fs: OzoneFileSystem,
    /// The block size that every file is reported with.
    pub block_bytes: u64,
}

pub struct Listing {
    pub entries: Vec<FileStatus>,
    pub has_more: bool,
}

/// A tree's sizes, with the quotas if it is a bucket; -1 for none.
pub struct Usage {
    pub summary: Summary,
    pub name_quota: i64,
    pub space_quota: i64,
}

/// A path without repeated and trailing slashes.
pub fn normalize(path: &str) -> Result<String> {
    let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
    if !path.starts_with('/')
        || parts.iter().any(|part| matches!(*part, "." | "..") || part.contains(':'))
    {
        return Err(Class::InvalidPath.with(format!(
            "Invalid path name {path}: it must be absolute, without ':', '.' and '..'"
        )));
    }
    Ok(format!("/{}", parts.join("/")))
}

/// The parent and the name.
pub fn split(path: &str) -> (&str, &str) {
    let (parent, name) = path.rsplit_once('/').unwrap_or_default();
    (if parent.is_empty() { "/" } else { parent }, name)
}

pub fn join(directory: &str, name: &str) -> String {
    format!("{}/{name}", directory.trim_end_matches('/'))
}

impl Namespace {
    pub fn user(&self) -> &str {
        self.fs.client().user()
    }

    pub async fn find(&self, path: &str) -> Result<Option<FileStatus>> {
        match Box::pin(self.fs.status(path)).await {
            Ok(status) => Ok(Some(status)),
            Err(error) if error.is_missing() => Ok(None),
            // A name that no volume or bucket can have.
            Err(FsError::Illegal(text)) if !text.ends_with(ozone_client::fs::NOT_A_FILE_SYSTEM) => {
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    pub async fn status(&self, path: &str) -> Result<FileStatus> {
        self.find(path).await?.ok_or_else(|| Exception::not_found(path))
    }

    /// The entries after the name `after`. A file lists itself.
    pub async fn list(&self, path: &str, after: &str) -> Result<Listing> {
        let first = match after {
            "" => Box::pin(self.fs.list_page(path, None)).await,
            name => Box::pin(self.fs.list_after(path, name)).await,
        };
        let mut page = first.map_err(Exception::at(path))?;
        let mut entries = std::mem::take(&mut page.entries);
        while entries.len() < PAGE_ENTRIES
            && let Some(next) = page.next.take()
        {
            page = Box::pin(self.fs.list_page(path, Some(&next)))
                .await
                .map_err(Exception::at(path))?;
            entries.append(&mut page.entries);
        }
        Ok(Listing { entries, has_more: page.next.is_some() })
    }

    pub async fn open(&self, path: &str) -> Result<FileHandle> {
        match Box::pin(self.fs.open_file(path)).await {
            Ok(file) => Ok(file),
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidInput)
                    || error.status() == Some(Status::InvalidKeyName) =>
            {
                match self.status(path).await?.is_directory {
                    true => Err(Class::FileNotFound.with(format!("Path is not a file: {path}"))),
                    false => Err(error.into()),
                }
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Tells a taken name from a file in place of a parent.
    async fn creation_failure(&self, path: &str, error: FsError) -> Exception {
        let parent = split(path).0;
        match error.kind() {
            ErrorKind::NotFound => {
                Class::FileNotFound.with(format!("Parent directory doesn't exist: {parent}"))
            }
            ErrorKind::AlreadyExists => match self.find(path).await {
                Ok(None) => {
                    Class::ParentNotDirectory.with(format!("{parent} (is not a directory)"))
                }
                Ok(Some(found)) if found.is_directory => {
                    Class::FileAlreadyExists.with(format!("{path} already exists as a directory"))
                }
                _ => Class::FileAlreadyExists.with(format!("{path} already exists")),
            },
            _ => error.into(),
        }
    }

    pub async fn mkdirs(&self, path: &str, creates_parents: bool) -> Result<()> {
        let parent = split(path).0;
        if !creates_parents && self.find(parent).await?.is_none() {
            return Err(
                Class::FileNotFound.with(format!("Parent directory doesn't exist: {parent}"))
            );
        }
        // Only administrators may create a volume, but anybody may ask for one that exists.
        if matches!(self.fs.resolve_path(path)?, ResolvedPath::Volume(_))
            && self.find(path).await?.is_some()
        {
            return Ok(());
        }
        match Box::pin(self.fs.mkdirs(path)).await {
            Err(error) if error.status() != Some(Status::VolumeAlreadyExists) => {
                Err(self.creation_failure(path, error).await)
            }
            _ => Ok(()),
        }
    }

    pub async fn create(&self, path: &str, options: CreateOptions) -> Result<KeyWriter> {
        match Box::pin(self.fs.create_file(path, options)).await {
            Ok(writer) => Ok(writer),
            Err(error) => Err(self.creation_failure(path, error).await),
        }
    }

    /// The writer and the file's length. An open file is taken over once the Ozone Manager's soft limit of its lease has passed.
    pub async fn append(&self, path: &str) -> Result<(KeyWriter, u64)> {
        let mut appended = Box::pin(self.fs.append(path)).await;
        if appended.as_ref().is_err_and(|error| error.kind() == ErrorKind::ResourceBusy) {
            appended = match Box::pin(self.fs.recover_lease(path, false)).await {
                Ok(_) => Box::pin(self.fs.append(path)).await,
                Err(error) => Err(error),
            };
        }
        appended.map_err(|error| match error.kind() {
            ErrorKind::ResourceBusy => being_written(path),
            ErrorKind::AlreadyExists => {
                Class::FileAlreadyExists.with(format!("Cannot append to directory {path}"))
            }
            _ => Exception::at(path)(error),
        })
    }

    /// `FileSystem.rename`, which moves into an existing directory and reports most failures as `false`.
    pub async fn rename(&self, from: &str, to: &str) -> Result<bool> {
        if from == to {
            return Ok(self.find(from).await?.is_some_and(|status| !status.is_directory));
        }
        match Box::pin(self.fs.rename(from, to)).await {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidInput) => {
                Ok(false)
            }
            renamed => Ok(renamed?),
        }
    }

    /// `FileContext.rename`.
    pub async fn move_to(&self, from: &str, to: &str, overwrites: bool) -> Result<()> {
        Box::pin(self.fs.move_to(from, to, overwrites)).await.map_err(|error| match error.kind() {
            ErrorKind::NotFound => Class::FileNotFound.with(format!(
                "Failed to rename {from} to {to}: the source or the target's parent does not exist"
            )),
            ErrorKind::DirectoryNotEmpty => {
                Class::Io.with(format!("rename destination directory is not empty: {to}"))
            }
            _ => error.into(),
        })
    }

    pub async fn delete(&self, path: &str, is_recursive: bool) -> Result<bool> {
        Ok(Box::pin(self.fs.remove(path, is_recursive)).await?)
    }

    pub async fn set_times(&self, path: &str, modification: i64, access: i64) -> Result<()> {
        // Volumes and buckets have no time to set.
        if !matches!(self.fs.resolve_path(path)?, ResolvedPath::Key { key, .. } if !key.is_empty())
        {
            return self.status(path).await.map(drop);
        }
        Box::pin(self.fs.set_times(path, modification, access)).await.map_err(Exception::at(path))
    }

    pub async fn usage(&self, path: &str) -> Result<Usage> {
        let summary = Box::pin(self.fs.summary(path)).await.map_err(Exception::at(path))?;
        let Ok((volume, bucket)) = self.bucket_at(path) else {
            return Ok(Usage { summary, name_quota: -1, space_quota: -1 });
        };
        let bucket = Box::pin(self.fs.client().bucket(&volume, &bucket)).await?;
        Ok(Usage {
            summary,
            name_quota: bucket.quota_in_namespace.max(-1),
            space_quota: bucket.quota_in_bytes.max(-1),
        })
    }

    /// Capacity and used bytes: those of the root bucket's quota, if there is one.
    pub async fn space(&self) -> Result<(u64, u64)> {
        let Ok((volume, bucket)) = self.bucket_at("/") else { return Ok((UNLIMITED, 0)) };
        let bucket = Box::pin(self.fs.client().bucket(&volume, &bucket)).await?;
        Ok((
            bucket.quota_in_bytes.try_into().unwrap_or(UNLIMITED),
            bucket.used_bytes.try_into().unwrap_or(0),
        ))
    }

    /// The trash is inside each bucket, because a rename cannot leave it.
    pub fn trash_root(&self, path: &str) -> Result<String> {
        let root = self.fs.trash().root(path)?;
        Ok(root.unwrap_or_else(|| format!("/user/{}/.Trash", self.user())))
    }

    /// The roots of the user's buckets.
    pub async fn buckets(&self) -> Result<Vec<FileStatus>> {
        if !self.fs.is_rooted() {
            return Ok(vec![self.status("/").await?]);
        }
        let mut buckets = Vec::new();
        for volume in Box::pin(self.fs.list("/")).await? {
            match Box::pin(self.fs.list(&volume.path)).await {
                Ok(found) => buckets.extend(found),
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::NotFound | ErrorKind::PermissionDenied
                    ) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(buckets)
    }

    fn bucket_at(&self, path: &str) -> Result<(String, String)> {
        match self.fs.resolve_path(path)? {
            ResolvedPath::Key { volume, bucket, key, .. } if key.is_empty() => Ok((volume, bucket)),
            _ => Err(Class::Io.with(format!(
                "Directory is not a snapshottable directory: {path}; only a bucket is"
            ))),
        }
    }

    /// Returns the snapshot's path.
    pub async fn create_snapshot(&self, path: &str, name: Option<&str>) -> Result<String> {
        let (volume, bucket) = self.bucket_at(path)?;
        let snapshot = Box::pin(self.fs.client().create_snapshot(&volume, &bucket, name)).await?;
        Ok(join(path, &format!("{}/{}", om_proto::snapshot::DIRECTORY, snapshot.name)))
    }

    pub async fn rename_snapshot(&self, path: &str, old: &str, new: &str) -> Result<()> {
        let (volume, bucket) = self.bucket_at(path)?;
        Ok(Box::pin(self.fs.client().rename_snapshot(&volume, &bucket, old, new)).await?)
    }

    pub async fn delete_snapshot(&self, path: &str, name: &str) -> Result<()> {
        let (volume, bucket) = self.bucket_at(path)?;
        Ok(Box::pin(self.fs.client().delete_snapshot(&volume, &bucket, name)).await?)
    }
}

pub fn being_written(path: &str) -> Exception {
    Class::AlreadyBeingCreated
        .with(format!("Failed to APPEND_FILE {path}: another client holds its lease"))
}
