//! Restores keys from a snapshot: lists them, and has the Ozone Manager put them back batch by batch. No data is copied.

use std::time::Duration;

use om_proto::snapshot::{DIRECTORY, RESTORE_NAMES_MAX, Restore, Restored};
use om_proto::{BucketLayoutProto, Status};

use crate::{Bucket, ClientError, OmError, OzoneClient};

/// The polling interval while the Ozone Manager migrates the bucket's snapshots.
const MIGRATION_POLL: Duration = Duration::from_millis(200);

/// What a restore does with the keys and directories that the snapshot lacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Extraneous {
    /// Keep keys and directories that are not in the snapshot.
    Keep,
    /// Delete keys and directories that are not in the snapshot.
    Delete,
}

/// What a restore has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct RestoreSummary {
    /// The number of keys and directories that were restored because they were missing or differed.
    pub restored: u64,
    /// The total size of the restored keys, in bytes.
    pub bytes: u64,
    /// Keys and directories that were deleted. A directory counts once, with all that is in it.
    pub deleted: u64,
}

/// A restore under way.
struct Run<'a> {
    client: &'a OzoneClient,
    bucket: &'a Bucket,
    snapshot: &'a str,
    summary: RestoreSummary,
}

impl OzoneClient {
    /// Restores the key or directory `path`, or the whole bucket if `path` is empty, to its state
    /// in a snapshot. The restore is not atomic; after a failure, a second call completes it.
    ///
    /// # Errors
    /// KEY_NOT_FOUND if the snapshot has nothing at `path`, or see [`ClientError`].
    pub async fn restore_snapshot(
        &self,
        volume: &str,
        bucket: &str,
        snapshot: &str,
        path: &str,
        extraneous: Extraneous,
    ) -> Result<RestoreSummary, ClientError> {
        let bucket = &self.with_source_layout(self.bucket(volume, bucket).await?).await?;
        let mut run = Run { client: self, bucket, snapshot, summary: RestoreSummary::default() };
        // A request without names only checks that the snapshot exists and the caller has
        // permission.
        run.send(&[], false).await?;
        let root = format!("{DIRECTORY}/{snapshot}/");
        let path = run.find(&root, path).await?;
        let below = if path.is_empty() || path.ends_with('/') {
            path.to_owned()
        } else {
            format!("{path}/")
        };
        let own = Vec::from_iter((path != below).then(|| path.to_owned()));
        if extraneous == Extraneous::Delete {
            run.send(&own, true).await?;
            run.send_listed("", &below, true).await?;
        }
        run.send(&own, false).await?;
        run.send_listed(&root, &below, false).await?;
        Ok(run.summary)
    }
}

impl Run<'_> {
    /// Returns the name under which the snapshot at `root` stores `path`. Accepts the forms `/dir`
    /// and `./dir` too.
    async fn find<'p>(&self, root: &str, path: &'p str) -> Result<&'p str, ClientError> {
        let relative = path.strip_prefix("./").unwrap_or(path).trim_start_matches('/');
        let relative = if relative == "." { "" } else { relative };
        let names = match self.bucket.layout {
            BucketLayoutProto::FileSystemOptimized => vec![relative.trim_end_matches('/')],
            _ => vec![path, relative],
        };
        for name in names {
            if name.is_empty() || self.exists(&format!("{root}{name}")).await? {
                return Ok(name);
            }
        }
        let message = format!("Snapshot {} has no key or directory {path}", self.snapshot);
        Err(OmError::new(Status::KeyNotFound, message).into())
    }

    async fn exists(&self, name: &str) -> Result<bool, ClientError> {
        let below = if name.ends_with('/') { name.to_owned() } else { format!("{name}/") };
        if !self.client.list_keys(self.bucket, &below, None, 1).await?.0.is_empty() {
            return Ok(true);
        }
        match self.client.key(&self.bucket.volume, &self.bucket.name, name, false).await {
            Err(error)
                if matches!(error.status(), Some(Status::KeyNotFound | Status::FileNotFound)) =>
            {
                Ok(false)
            }
            found => found.map(|_| true),
        }
    }

    /// Sends the names that begin with `prefix`, from the bucket or from the snapshot at `root`.
    async fn send_listed(
        &mut self,
        root: &str,
        prefix: &str,
        deletes: bool,
    ) -> Result<(), ClientError> {
        let (prefix, mut start) = (format!("{root}{prefix}"), None);
        loop {
            let (page, has_more) = self
                .client
                .list_keys(self.bucket, &prefix, start.as_deref(), RESTORE_NAMES_MAX as u32)
                .await?;
            let names: Vec<String> = page
                .iter()
                .filter_map(|key| Some(key.name.strip_prefix(root)?.to_owned()))
                .collect();
            for batch in names.chunks(RESTORE_NAMES_MAX) {
                self.send(batch, deletes).await?;
            }
            start = page.into_iter().next_back().map(|key| key.name);
            if !has_more || start.is_none() {
                return Ok(());
            }
        }
    }

    async fn send(&mut self, mut names: &[String], deletes: bool) -> Result<(), ClientError> {
        loop {
            let mut restore = Restore::new(&self.bucket.volume, &self.bucket.name, self.snapshot);
            (restore.names, restore.deletes) = (names.to_vec(), deletes);
            let response = self.client.om.submit(restore.into_request()).await?;
            let done = Restored::from_response(&response)
                .ok_or(ClientError::Malformed("the result of the restore"))?;
            if done.is_migrating {
                tokio::time::sleep(MIGRATION_POLL).await;
                continue;
            }
            *(if deletes { &mut self.summary.deleted } else { &mut self.summary.restored }) +=
                u64::from(done.changed);
            self.summary.bytes += done.bytes;
            names = names.get(done.processed as usize..).unwrap_or_default();
            if names.is_empty() {
                return Ok(());
            }
        }
    }
}
