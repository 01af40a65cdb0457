//! HDFS's semantics and exceptions on top of `ofs://`, for paths where the Ozone Manager keeps no modes, ids or leases.

use std::io::ErrorKind;

use om_proto::Status;
use om_proto::inode::{Entry, Summary};
use ozone_client::fs::{CreateOptions, FileStatus, FsError, OzoneFileSystem, ResolvedPath};
use ozone_client::key::KeyWriter;

use super::{Listing, Opened, split};
use crate::exception::{Class, Exception, Result};

/// A page of a listing ends once it has this many entries (`dfs.ls.limit`).
const PAGE_ENTRIES: usize = 1000;

#[derive(Clone, Copy)]
pub struct Fallback<'a> {
    pub fs: &'a OzoneFileSystem,
}

/// Converts a status of `ofs://`. `asked` is the path of the request, whose own entry has no name.
pub fn entry_of(status: FileStatus, asked: &str) -> Entry {
    let is_file = !status.is_directory;
    Entry {
        name: if status.path == asked { "" } else { split(&status.path).1 }.to_owned(),
        is_directory: status.is_directory,
        length: if is_file { status.length } else { 0 },
        replication: if is_file { status.replication } else { 0 },
        modification_time: status.modification_time.cast_unsigned(),
        access_time: status.access_time.cast_unsigned(),
        mode: status.mode.into(),
        owner: status.owner,
        group: status.group,
        ..Entry::default()
    }
}

impl Fallback<'_> {
    fn opened(self, writer: KeyWriter, length: u64) -> Opened {
        let (now, user) = (ozone_daemon::now_ms(), self.fs.client().user());
        let entry = Entry {
            length,
            replication: writer.replication().required_nodes() as u32,
            modification_time: now,
            access_time: now,
            mode: 0o666,
            owner: user.to_owned(),
            group: user.to_owned(),
            ..Entry::default()
        };
        Opened { entry, writer: Some(writer), space_quota: None, leased: None, epoch: None }
    }

    pub async fn find(self, path: &str) -> Result<Option<Entry>> {
        match Box::pin(self.fs.status(path)).await {
            Ok(status) => Ok(Some(entry_of(status, path))),
            Err(error) if error.is_missing() => Ok(None),
            // No volume or bucket can have this name, so the path does not exist.
            Err(FsError::Illegal(text)) if !text.ends_with(ozone_client::fs::NOT_A_FILE_SYSTEM) => {
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// The entries after the name `after`. A file lists itself.
    pub async fn list(self, path: &str, after: &str) -> Result<Listing> {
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
        Ok(Listing {
            entries: entries.into_iter().map(|it| entry_of(it, path)).collect(),
            has_more: page.next.is_some(),
        })
    }

    /// Maps a failed creation to HDFS's exception, which distinguishes an existing name from a parent that is a file.
    async fn creation_failure(self, path: &str, error: FsError) -> Exception {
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

    pub async fn mkdirs(self, path: &str, creates_parents: bool) -> Result<()> {
        let parent = split(path).0;
        if !creates_parents && self.find(parent).await?.is_none() {
            return Err(
                Class::FileNotFound.with(format!("Parent directory doesn't exist: {parent}"))
            );
        }
        // Only administrators may create a volume, but `mkdirs` of an existing one must succeed for any user.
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

    pub async fn create(self, path: &str, options: CreateOptions) -> Result<Opened> {
        match Box::pin(self.fs.create_file(path, options)).await {
            Ok(writer) => Ok(self.opened(writer, 0)),
            Err(error) => Err(self.creation_failure(path, error).await),
        }
    }

    /// Opens a file for appending. An open file is taken over once the Ozone Manager's soft limit of its lease has passed.
    pub async fn append(self, path: &str) -> Result<Opened> {
        let mut appended = Box::pin(self.fs.append(path)).await;
        if appended.as_ref().is_err_and(|error| error.kind() == ErrorKind::ResourceBusy) {
            appended = match Box::pin(self.fs.recover_lease(path, false)).await {
                Ok(_) => Box::pin(self.fs.append(path)).await,
                Err(error) => Err(error),
            };
        }
        appended.map(|(writer, length)| self.opened(writer, length)).map_err(|error| {
            match error.kind() {
                ErrorKind::ResourceBusy => being_written(path),
                ErrorKind::AlreadyExists => {
                    Class::FileAlreadyExists.with(format!("Cannot append to directory {path}"))
                }
                _ => Exception::at(path)(error),
            }
        })
    }

    /// `FileSystem.rename`, which moves into an existing directory and reports most failures as `false`.
    pub async fn rename(self, from: &str, to: &str) -> Result<bool> {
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
    pub async fn move_to(self, from: &str, to: &str, overwrites: bool) -> Result<()> {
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

    pub async fn set_times(self, path: &str, modification: i64, access: i64) -> Result<()> {
        // Volumes and buckets have no time to set.
        if !matches!(self.fs.resolve_path(path)?, ResolvedPath::Key { key, .. } if !key.is_empty())
        {
            return self.find(path).await?.map(drop).ok_or_else(|| Exception::not_found(path));
        }
        Box::pin(self.fs.set_times(path, modification, access)).await.map_err(Exception::at(path))
    }

    /// A tree's sizes, with the quotas if it is a bucket.
    pub async fn summary(self, path: &str) -> Result<Summary> {
        let sums = Box::pin(self.fs.summary(path)).await.map_err(Exception::at(path))?;
        let (mut name_quota, mut space_quota) = (-1, -1);
        if let Ok((volume, bucket)) = self.bucket_at(path) {
            let bucket = Box::pin(self.fs.client().bucket(&volume, &bucket)).await?;
            (name_quota, space_quota) =
                (bucket.quota_in_namespace.max(-1), bucket.quota_in_bytes.max(-1));
        }
        Ok(Summary {
            length: sums.length,
            replicated_length: sums.disk_consumed,
            files: sums.files,
            directories: sums.directories,
            name_quota,
            space_quota,
        })
    }

    pub fn bucket_at(self, path: &str) -> Result<(String, String)> {
        match self.fs.resolve_path(path)? {
            ResolvedPath::Key { volume, bucket, key, .. } if key.is_empty() => Ok((volume, bucket)),
            _ => Err(Class::Snapshot.with(format!(
                "Directory is not a snapshottable directory: {path}; only a bucket is"
            ))),
        }
    }
}

pub fn being_written(path: &str) -> Exception {
    Class::AlreadyBeingCreated
        .with(format!("Failed to APPEND_FILE {path}: another client holds its lease"))
}
