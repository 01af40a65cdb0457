//! Snapshots. The snapshottable directories are the buckets.

use std::io::ErrorKind;

use om_proto::Status;
use om_proto::inode::{CallOrigin, Diff, Difference, Entry, Question};
use om_proto::snapshot::DIRECTORY;
use ozone_client::{ClientError, OzoneClient};

use super::fallback::entry_of;
use super::{Namespace, Path, join, split};
use crate::exception::{Class, Exception, Result};

/// The quota of snapshots that HDFS shows for a directory.
pub const SNAPSHOTS_MAX: u32 = 65_536;

/// A line of `lsSnapshottableDir`.
pub struct Snapshottable {
    pub entry: Entry,
    pub parent: String,
    pub snapshots: u32,
}

fn failed(error: ClientError) -> Exception {
    match error.status() {
        Some(Status::InvalidSnapshotError)
            if error.to_string().contains("Invalid snapshot name") =>
        {
            Class::InvalidPath.with(Exception::from(error).message)
        }
        Some(Status::FileNotFound | Status::FileAlreadyExists | Status::InvalidSnapshotError) => {
            Class::Snapshot.with(Exception::from(error).message)
        }
        _ => error.into(),
    }
}

impl Namespace {
    /// Returns the path and the status of each of the user's buckets.
    pub(super) async fn snapshottable_directories(&self) -> Result<Vec<(String, Entry)>> {
        if !self.fs.is_rooted() {
            return Ok(Vec::from_iter(self.find("/").await?.map(|root| ("/".to_owned(), root))));
        }
        let mut buckets = Vec::new();
        for volume in Box::pin(self.fs.list("/")).await? {
            match Box::pin(self.fs.list(&volume.path)).await {
                Ok(found) => {
                    buckets.extend(found.into_iter().map(|it| (it.path.clone(), entry_of(it, ""))))
                }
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

    pub async fn snapshottable_listing(&self) -> Result<Vec<Snapshottable>> {
        let mut directories = Vec::new();
        for (text, entry) in self.snapshottable_directories().await? {
            let parent = if text == "/" { "" } else { split(&text).0 }.to_owned();
            // A user may be allowed to see a bucket but not its snapshots, which then count as none.
            let snapshots = self.snapshots(&Path { text, is_raw: false }).await.unwrap_or_default();
            directories.push(Snapshottable { entry, parent, snapshots: snapshots.len() as u32 });
        }
        Ok(directories)
    }

    /// Fails unless the path is a bucket. Returns its volume and name, and a client that accepts HDFS's snapshot names.
    async fn snapshottable(&self, path: &Path) -> Result<(String, String, OzoneClient)> {
        if !self.status(path).await?.is_directory {
            return Err(Class::NotDirectory.with(format!("`{}': Is not a directory", path.text)));
        }
        let (volume, bucket) = self.fallback().bucket_at(&path.text)?;
        Ok((
            volume,
            bucket,
            self.fs.client().for_call(self.origin.unwrap_or_else(|| CallOrigin(rand::random()))),
        ))
    }

    /// Changes nothing, since a bucket is always snapshottable, but fails for the users for whom it fails on HDFS.
    pub async fn allow_snapshot(&self, path: &Path) -> Result<()> {
        self.check_superuser(path).await?;
        self.snapshottable(path).await.map(drop)
    }

    /// Creates a snapshot, and returns its path.
    pub async fn create_snapshot(&self, path: &Path, name: Option<&str>) -> Result<String> {
        let (volume, bucket, client) = self.snapshottable(path).await?;
        let snapshot =
            Box::pin(client.create_snapshot(&volume, &bucket, name)).await.map_err(failed)?;
        Ok(join(&path.text, &format!("{DIRECTORY}/{}", snapshot.name)))
    }

    pub async fn rename_snapshot(&self, path: &Path, old: &str, new: &str) -> Result<()> {
        let (volume, bucket, client) = self.snapshottable(path).await?;
        match Box::pin(client.rename_snapshot(&volume, &bucket, old, new)).await {
            Err(error) if old == new && error.status() == Some(Status::FileAlreadyExists) => Ok(()),
            renamed => renamed.map_err(failed),
        }
    }

    pub async fn delete_snapshot(&self, path: &Path, name: &str) -> Result<()> {
        let (volume, bucket, client) = self.snapshottable(path).await?;
        Box::pin(client.delete_snapshot(&volume, &bucket, name)).await.map_err(failed)
    }

    pub async fn snapshots(&self, path: &Path) -> Result<Vec<Entry>> {
        self.snapshottable(path).await?;
        Ok(self.list(&Path { text: join(&path.text, DIRECTORY), is_raw: false }, "").await?.entries)
    }

    /// Returns the differences between two snapshots. The empty name stands for the current state.
    pub async fn snapshot_diff(
        &self,
        path: &Path,
        from: &str,
        to: &str,
    ) -> Result<Vec<Difference>> {
        match self
            .query(path, Question::Diff(Diff { from: from.to_owned(), to: to.to_owned() }))
            .await
        {
            Err(error) if error.class == Class::FileNotFound => {
                self.status(path).await.and(Err(Class::Snapshot.with(error.message)))
            }
            reply => Ok(reply?.differences),
        }
    }
}
