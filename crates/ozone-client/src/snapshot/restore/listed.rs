//! Restores from a snapshot through Ozone Managers that cannot plan a restore, as during an upgrade. The client lists all names itself.

use om_proto::snapshot::{DIRECTORY, RESTORE_NAMES_MAX, relative_path};
use om_proto::{BucketLayoutProto, Status};

use super::Run;
use crate::{Bucket, ClientError, OmError};

impl Run<'_> {
    pub(super) async fn restore_listed(&mut self) -> Result<(), ClientError> {
        let bucket = self.client.bucket(&self.query.volume, &self.query.bucket).await?;
        let bucket = &self.client.with_source_layout(bucket).await?;
        let root = format!("{DIRECTORY}/{}/", self.query.snapshot);
        let path = self.find(bucket, &root).await?;
        let is_prefix = path.is_empty() || path.ends_with('/');
        let below = if is_prefix { path.clone() } else { format!("{path}/") };
        let own = Vec::from_iter((!is_prefix).then_some(path));
        let mut restored = self.send_all(bucket, &own, (&root, &below), false).await;
        let status = restored.as_ref().err().and_then(ClientError::status);
        // These Ozone Managers cannot replace a file with a directory, or the reverse, so the deletions must come first then.
        let is_obstructed = matches!(status, Some(Status::NotAFile | Status::FileAlreadyExists));
        if self.query.deletes && (restored.is_ok() || is_obstructed) {
            self.send_all(bucket, &own, ("", &below), true).await?;
            if is_obstructed {
                restored = self.send_all(bucket, &own, (&root, &below), false).await;
            }
        }
        restored
    }

    /// Returns the name under which the snapshot at `root` stores the path.
    async fn find(&self, bucket: &Bucket, root: &str) -> Result<String, ClientError> {
        let path = self.query.path.as_str();
        let relative = if self.query.is_literal { path } else { relative_path(path) };
        let names = match bucket.layout {
            BucketLayoutProto::FileSystemOptimized => {
                vec![
                    Some(relative.trim_end_matches('/'))
                        .filter(|it| !it.is_empty())
                        .unwrap_or(relative),
                ]
            }
            _ => vec![path, relative],
        };
        for name in names {
            if name.is_empty() || self.exists(bucket, &format!("{root}{name}")).await? {
                return Ok(name.to_owned());
            }
            if self.exists(bucket, name).await? {
                break;
            }
        }
        let message = format!("Snapshot {} has no key or directory {path}", self.query.snapshot);
        Err(OmError::new(Status::KeyNotFound, message).into())
    }

    async fn exists(&self, bucket: &Bucket, name: &str) -> Result<bool, ClientError> {
        let below = if name.ends_with('/') { name.to_owned() } else { format!("{name}/") };
        if !self.client.list_keys(bucket, &below, None, 1).await?.0.is_empty() {
            return Ok(true);
        }
        match self.client.key(&bucket.volume, &bucket.name, name, false).await {
            Err(error)
                if matches!(error.status(), Some(Status::KeyNotFound | Status::FileNotFound)) =>
            {
                Ok(false)
            }
            found => found.map(|_| true),
        }
    }

    /// Sends `own` and the names that begin with `prefix`, from the bucket or from the snapshot at `root`.
    async fn send_all(
        &mut self,
        bucket: &Bucket,
        own: &[String],
        (root, prefix): (&str, &str),
        deletes: bool,
    ) -> Result<(), ClientError> {
        self.send(own, deletes).await?;
        let (prefix, mut start) = (format!("{root}{prefix}"), None);
        loop {
            let (page, has_more) = self
                .client
                .list_keys(bucket, &prefix, start.as_deref(), RESTORE_NAMES_MAX as u32)
                .await?;
            let names: Vec<String> = page
                .iter()
                .filter_map(|key| Some(key.name.strip_prefix(root)?.to_owned()))
                .collect();
            self.send(&names, deletes).await?;
            start = page.into_iter().next_back().map(|key| key.name);
            if !has_more || start.is_none() {
                return Ok(());
            }
        }
    }
}
