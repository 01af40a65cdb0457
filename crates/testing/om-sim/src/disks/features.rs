//! The other features of the bucket and the OM. No guest may notice them, except a restore of the OM.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use block_volume::RepairOptions;
use futures_util::TryStreamExt;
use om_core::lifecycle;
use om_proto::inode::{self, Empty, Owner, Query, Question, Quota};
use om_proto::s3::{VERSIONING, VERSIONS_ON, VERSIONS_SUSPENDED};
use om_proto::{OmRequest, Status, Type};
use ozone_client::ClientError;
use ozone_client::key::NewKey;
use ozone_client::snapshot::Extraneous;
use tokio::time::{Instant, sleep};

use super::Run;
use super::guest::Request;
use crate::actions::request;
use crate::step::{Action, Layout, Replication};
use crate::world::{BUCKET, VOLUME};

/// Returns the first `depth` components of a path.
fn above(path: &str, depth: usize) -> String {
    Vec::from_iter(path.split('/').take(depth)).join("/")
}

impl Run {
    pub(super) async fn key_names(&self) -> Result<Vec<String>> {
        let bucket = self.world.owner.bucket(VOLUME, BUCKET).await?;
        Ok(self
            .world
            .owner
            .keys_with_prefix(&bucket, "")
            .map_ok(|key| key.name)
            .try_collect()
            .await?)
    }

    async fn set_property(&self, name: &str, value: &str) -> Result<()> {
        Ok(self
            .world
            .owner
            .set_bucket_metadata(VOLUME, BUCKET, [(name.to_owned(), value.to_owned())].into())
            .await?)
    }

    /// Sets a bucket quota that is exhausted or nearly so. The OM rejects it if the usage has grown meanwhile.
    pub(super) async fn set_quota(&mut self) -> Result<()> {
        let more = Some(self.rng.below(4) as u64);
        let action = if self.rng.below(2) == 0 {
            Action::SetQuota(more, None)
        } else {
            Action::SetQuota(None, more)
        };
        self.has_quota |= Box::pin(self.world.perform(action)).await.is_ok();
        Ok(())
    }

    /// Sets such a quota on the bucket's root directory, or on a directory of a disk.
    pub(super) async fn set_directory_quota(&mut self) -> Result<()> {
        if self.world.setup.layout != Layout::Fso {
            return Ok(());
        }
        self.clear_quota().await?;
        let (key, depth) = (self.any_key().await?, self.rng.below(6).saturating_sub(2));
        let path = above(key.rsplit_once('/').unwrap_or_default().0, depth);
        let query = Query::new(VOLUME, BUCKET, &path, Question::Summary(Empty {}));
        let used = self.world.owner.read_inode(query).await?.summary.unwrap_or_default();
        let more = self.rng.below(4) as u64;
        let quota = if self.rng.below(2) == 0 {
            let bytes = used.replicated_length + more * self.world.setup.unit_bytes;
            Quota { names: None, bytes: Some(bytes.cast_signed()) }
        } else {
            Quota { names: Some((used.files + used.directories + more).cast_signed()), bytes: None }
        };
        self.world.change(&path, inode::Action::SetQuota(quota)).await?;
        (self.has_quota, self.limited_directory) = (true, Some(path));
        Ok(())
    }

    pub(super) async fn clear_quota(&mut self) -> Result<()> {
        if let Some(path) = self.limited_directory.take()
            && let Err(error) = self.world.clear_directory_quota(&path).await
        {
            // The directory may have been deleted with its disk.
            let status = error.downcast_ref().and_then(ClientError::status);
            ensure!(status == Some(Status::FileNotFound), error);
        }
        if std::mem::take(&mut self.has_quota) {
            Box::pin(self.world.perform(Action::SetQuota(None, None))).await
        } else {
            Ok(())
        }
    }

    pub(super) async fn snapshot_bucket(&mut self) -> Result<()> {
        let name = format!("snapshot-{}", self.number());
        self.world.owner.create_snapshot(VOLUME, BUCKET, Some(&name)).await?;
        self.bucket_snapshots.push(name);
        Ok(())
    }

    pub(super) async fn delete_bucket_snapshots(&mut self) -> Result<()> {
        for name in std::mem::take(&mut self.bucket_snapshots) {
            self.world.owner.delete_snapshot(VOLUME, BUCKET, &name).await?;
        }
        Ok(())
    }

    pub(super) async fn restore_bucket(&mut self) -> Result<()> {
        let Some(snapshot) = self.rng.pick(&self.bucket_snapshots).cloned() else { return Ok(()) };
        let (extraneous, owner) =
            ([Extraneous::Delete, Extraneous::Keep][self.rng.below(2)], &self.world.owner);
        let before = self.disks.list().await?;
        // Restoring an existing disk's path must be rejected or have no effect.
        let _ = owner
            .restore_snapshot(
                VOLUME,
                BUCKET,
                &snapshot,
                &format!(".disks/{}", self.name()),
                extraneous,
            )
            .await;
        owner.restore_snapshot(VOLUME, BUCKET, &snapshot, "", extraneous).await?;
        let after = self.disks.list().await?;
        ensure!(before == after, "the disks were {before:?}, and are {after:?}");
        Ok(())
    }

    /// Applies a lifecycle rule without a prefix as if a year had passed, which must not harm any disk.
    pub(super) async fn expire(&mut self) -> Result<()> {
        self.set_property(s3_lifecycle::PROPERTY, r#"[{"id":"all","expires-after-days":1}]"#)
            .await?;
        let cluster = &self.world.cluster;
        let bucket = cluster.with_ns(lifecycle::buckets)?.pop().context("the rule is missing")?;
        let rules = s3_lifecycle::Rules::read(&bucket.rules, s3_lifecycle::DAY)
            .ok()
            .context("the rule is invalid")?;
        let later = cluster.now() + 365 * 24 * 3_600_000;
        if let Some(deletes) =
            cluster.with_ns(|ns| lifecycle::page(ns, &bucket, &rules, later, None))?.deletes
        {
            let entry = OmRequest {
                delete_versions_request: Some(deletes.into()),
                ..request(Type::DeleteVersions)
            };
            let reply = cluster.lock().om.append(entry);
            ensure!(reply.success(), "the rule is stuck: {}", reply.message());
        }
        Ok(())
    }

    async fn any_key(&mut self) -> Result<String> {
        let mut names = self.key_names().await?;
        names.retain(|name| !name.ends_with('/'));
        // The keys are sorted without their random ids, so that a seed always picks the same key.
        names.sort_by_key(|name| {
            Vec::from_iter(
                name.split('/').filter(|it| !om_proto::disks::is_id(it)).map(str::to_owned),
            )
        });
        self.rng.pick(&names).cloned().context("the bucket is empty")
    }

    /// Tries to change owners and modes as a recursive `chown` or `chmod` does.
    /// The OM's rejection is checked, because the guests are superusers and would not notice a mode.
    pub(super) async fn change_permission(&mut self) -> Result<()> {
        if self.world.setup.layout != Layout::Fso {
            return Ok(());
        }
        Box::pin(self.world.perform(Action::EnforceModes(self.rng.below(4) > 0))).await?;
        let key = self.any_key().await?;
        for depth in 1..=key.split('/').count() {
            let owner = Owner { user: Some("hdfs".to_owned()), group: None };
            for action in [inode::Action::SetOwner(owner), inode::Action::SetMode(0o700)] {
                let path = above(&key, depth);
                ensure!(self.world.change(&path, action).await.is_err(), "{path} has got a mode");
            }
        }
        Ok(())
    }

    /// An ordinary client deletes, renames or overwrites a key or directory of a disk, or changes the versioning. Whatever the OM accepts must be harmless.
    pub(super) async fn mistake(&mut self) -> Result<()> {
        let key = &self.any_key().await?;
        let depth =
            if self.world.setup.layout == Layout::Fso { 1 + self.rng.below(6) } else { usize::MAX };
        let (path, owner) = (above(key, depth), &self.world.owner);
        match self.rng.below(6) {
            0 => drop(owner.delete_key(VOLUME, BUCKET, &path, true).await),
            1 => drop(owner.delete_keys(VOLUME, BUCKET, vec![path]).await),
            2 => drop(owner.rename_key(VOLUME, BUCKET, &path, "moved").await),
            3 => drop(
                async {
                    owner.create_key(VOLUME, BUCKET, key, NewKey::default()).await?.close().await
                }
                .await,
            ),
            4 => drop(self.set_property(VERSIONING, VERSIONS_ON).await),
            _ => drop(self.set_property(VERSIONING, VERSIONS_SUSPENDED).await),
        }
        Ok(())
    }

    pub(super) async fn background(&mut self) -> Result<()> {
        use Action::*;
        let actions = [
            Reclaim,
            Reclaim,
            Failover,
            LoseReply,
            CloseContainers,
            ExpireOpenKeys,
            Convert(Replication::One),
        ];
        let action = actions[self.rng.below(actions.len())];
        let done = Box::pin(self.world.perform(action)).await;
        // There may be nothing to convert, or no quota for it.
        if matches!(action, Convert(_)) { Ok(()) } else { done }
    }

    /// Restores the OM from a backup. A guest whose flushed write the restore has undone must get an error.
    /// The repair returns each disk to its state in the backup.
    pub(super) async fn restore_om(&mut self) -> Result<()> {
        self.clear_quota().await?;
        self.world.backups.borrow_mut().clear();
        Box::pin(self.world.perform(Action::Backup(true))).await?;
        let mut at_backup = self.subject().history.clone();
        self.write().await?;
        self.request(Request::Flush).await?;
        self.pause().await?;
        self.world.cluster.lock().outages.om_down_until =
            Some(Instant::now() + Duration::from_secs(2));
        sleep(Duration::from_secs(1)).await;
        Box::pin(self.world.perform(Action::RestoreOm(0))).await?;
        let write = Request::Write(self.sectors(), self.number());
        at_backup.begin(&write);
        let guest = &mut self.subject().guest;
        ensure!(
            guest.call(&write).await.is_err() || guest.call(&Request::Flush).await.is_err(),
            "a flush covers a lost write"
        );
        self.subject().history = at_backup;
        let mut options = RepairOptions::default();
        options.force = true;
        sleep(Duration::from_secs(5)).await;
        for _ in 0..self.subjects.len() {
            self.subjects.rotate_left(1);
            self.disks.repair(&self.name(), options).await?;
            self.attach(false).await?;
        }
        Box::pin(self.world.perform(Action::Release)).await?;
        Box::pin(self.world.perform(Action::Unprotect)).await
    }
}
