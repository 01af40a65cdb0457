//! Deleted disks that a bucket snapshot brings back.

use anyhow::{Context, Result, ensure};
use om_proto::extended::Extended;
use om_proto::snapshot::{PlanRestore, Restore, RestorePlan, Restored};
use ozone_client::snapshot::Extraneous;
use tokio::time::sleep;

use super::Run;
use super::commands::SETTLE;
use super::guest::Request;
use crate::world::{BUCKET, VOLUME};

impl Run {
    /// Deletes a disk and restores it from a bucket snapshot.
    /// It must come back complete, whatever names it has had, whatever its ancestors have freed, and after any interrupted restore.
    pub(super) async fn undelete(&mut self) -> Result<()> {
        let name = self.name();
        if !self.disks.info(&name).await?.clones.is_empty() {
            return Ok(());
        }
        self.clear_quota().await?;
        let mut days = Vec::new();
        for _ in 0..2 {
            self.write().await?;
            self.request(Request::Flush).await?;
            self.snapshot_bucket().await?;
            let snapshot = self.bucket_snapshots.last().context("the snapshot is missing")?;
            days.push((snapshot.clone(), self.subject().history.clone()));
        }
        let force = self.stop_or_force().await?;
        let subject = self.subjects.remove(0);
        self.delete_with_snapshots(&name, force).await?;
        self.free_shared_keys(true).await?;

        let path = if self.rng.below(2) == 0 { String::new() } else { format!(".disks/{name}") };
        let (first, mut day) = (self.rng.below(2), self.rng.below(2));
        if self.restore_partly(&days[first].0, &path).await? {
            ensure!(!self.disks.list().await?.contains(&name), "a partly restored disk is listed");
            self.free_shared_keys(false).await?;
        }
        let extraneous = [Extraneous::Delete, Extraneous::Keep][self.rng.below(2)];
        let restore = |day: usize| {
            self.world.owner.restore_snapshot(VOLUME, BUCKET, &days[day].0, &path, extraneous)
        };
        if let Err(error) = restore(day).await {
            ensure!(day != first && error.to_string().contains("interrupted restore"), error);
            day = first;
            restore(day).await?;
        }
        self.subjects.insert(0, subject);
        self.subject().history = days.swap_remove(day).1;
        self.check().await?;
        self.attach(true).await
    }

    pub(super) async fn delete_with_snapshots(&self, name: &str, force: bool) -> Result<()> {
        for snapshot in self.disks.snapshot_names(name).await? {
            self.disks.delete(&format!("{name}@{snapshot}").parse()?, false).await?;
        }
        Ok(self.disks.delete(&name.parse()?, force).await?)
    }

    /// Lets the other disks overwrite the data that they may have shared with the deleted one, and drop what else refers to those data.
    async fn free_shared_keys(&mut self, flattens: bool) -> Result<()> {
        for _ in 0..self.subjects.len() {
            self.subjects.rotate_left(1);
            if self.rng.below(3) > 0 {
                let write = Request::Write(0..self.subject().history.len(), self.number());
                self.request(write).await?;
                self.delete_snapshot().await?;
                // The guest stops, because its server stores a checkpoint when it closes the disk.
                self.subject().guest.stop().await;
                sleep(SETTLE).await;
            }
            if flattens && self.rng.below(3) == 0 {
                self.flatten().await?;
            }
        }
        Ok(())
    }

    /// Does some of the steps of a restore, but never the last one. Returns whether it did any.
    async fn restore_partly(&mut self, snapshot: &str, path: &str) -> Result<bool> {
        let om = self.world.owner.om();
        let send = async |restore: Restore| {
            Restored::from_response(&om.submit(restore.into_request()).await?)
                .context("the result is missing")
        };
        let (mut restore, mut query) = (
            Restore::new(VOLUME, BUCKET, snapshot),
            PlanRestore::new(VOLUME, BUCKET, snapshot, path),
        );
        restore.begins = true;
        (restore.session, restore.begins) = (send(restore.clone()).await?.session, false);
        let mut has_changed = false;
        while self.rng.below(4) > 0 {
            let response = om.submit(Extended::PlanRestore(query.clone()).into_request()).await?;
            let plan = RestorePlan::from_response(&response).context("the plan is missing")?;
            ensure!(!plan.steps.is_empty(), "the plan omits the deleted disk");
            // Two snapshots differ mostly in their last keys, so half of the restores stop close to the end.
            let left_max = [3, plan.steps.len()][self.rng.below(2)];
            let left = if plan.has_more { 0 } else { 1 + self.rng.below(left_max) };
            let count = plan.steps.len().saturating_sub(left);
            for step in &plan.steps[..count] {
                restore.names = vec![step.name.clone()];
                has_changed |= send(restore.clone()).await?.changed > 0;
            }
            if !query.advance(plan) {
                break;
            }
        }
        (restore.names, restore.ends) = (Vec::new(), true);
        send(restore).await.map(|_| has_changed)
    }
}
