//! Snapshots, their restores and their schedule.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures_util::future::{Either, select};
use om_core::snapshots::schedule;
use om_proto::snapshot::Restore;
use ozone_client::snapshot::{DiffKind, Extraneous, Schedule};

use super::index_of;
use crate::oracle::{Difference, Tree};
use crate::step::{Nth, Path};
use crate::world::{BUCKET, VOLUME, World};

const INTERVAL_MS: u64 = 1_000;

impl World {
    fn snapshot(&self, nth: Nth) -> Result<(String, Tree)> {
        let snapshots = &self.oracle().bucket.snapshots;
        Ok(snapshots[index_of(nth, snapshots.len())?].clone())
    }

    /// Whether snapshots are in Java Ozone's format.
    pub fn awaits_migration(&self) -> bool {
        !self.cluster.lock().om.snapshots.is_empty()
    }

    pub(super) async fn create_snapshot(&self) -> Result<()> {
        let name = format!("snapshot-{}", self.oracle().next_id());
        let synced = self.oracle().synced();
        self.owner.create_snapshot(VOLUME, BUCKET, Some(&name)).await?;
        self.oracle().create_snapshot(&name, &synced);
        Ok(())
    }

    pub(super) async fn delete_snapshot(&self, nth: Nth) -> Result<()> {
        let (name, _) = self.snapshot(nth)?;
        self.owner.delete_snapshot(VOLUME, BUCKET, &name).await?;
        Ok(self.oracle().delete_snapshot(&name, false)?)
    }

    pub(super) async fn restore_snapshot(&self, nth: Nth, path: Path, deletes: bool) -> Result<()> {
        let (name, tree) = self.snapshot(nth)?;
        // The restore waits for the migration, so that service runs beside it.
        let round = self.awaits_migration().then(|| self.begin_snapshot_round()).transpose()?;
        self.oracle().begin_restore((name.clone(), tree), path, deletes);
        let extraneous = if deletes { Extraneous::Delete } else { Extraneous::Keep };
        let restore = self.owner.restore_snapshot(VOLUME, BUCKET, &name, path, extraneous);
        let both = select(Box::pin(restore), Box::pin(self.complete_migration(round)));
        let result = match both.await {
            Either::Left((result, _)) => result,
            Either::Right(((), restore)) => restore.await,
        };
        self.oracle().end_restore(result.as_ref().map(drop).map_err(ToString::to_string));
        Ok(result.map(drop)?)
    }

    pub(super) async fn restore_listed(&self, nth: Nth) -> Result<()> {
        let (name, tree) = self.snapshot(nth)?;
        ensure!(!self.awaits_migration(), "the restore would wait for the migration");
        let [live, wanted] = [&self.oracle().bucket.live, &tree]
            .map(|it| Vec::from_iter(it.attributes.keys().cloned()));
        self.oracle().begin_restore((name.clone(), tree), "", true).is_planned = false;
        let send = async {
            for (names, deletes) in [(live, true), (wanted, false)] {
                let mut restore = Restore::new(VOLUME, BUCKET, &name);
                (restore.names, restore.deletes) = (names, deletes);
                self.owner.om().submit(restore.into_request()).await?;
            }
            Ok(())
        };
        let result: Result<()> = send.await;
        self.oracle().end_restore(result.as_ref().copied().map_err(ToString::to_string));
        result
    }

    pub(super) fn compare_snapshots(&self, from: Nth, to: Nth) -> Result<()> {
        let (from, to) = (self.snapshot(from)?, self.snapshot(to)?);
        let entries = self.cluster.lock().snapshot_diff((VOLUME, BUCKET), (&from.0, &to.0))?;
        let report = entries.into_iter().map(|entry| match entry.kind {
            DiffKind::Create => Difference::Create(entry.path),
            DiffKind::Modify => Difference::Modify(entry.path),
            DiffKind::Delete => Difference::Delete(entry.path),
            DiffKind::Rename => Difference::Rename(entry.path, entry.target.unwrap_or_default()),
        });
        Ok(self.oracle().compare_diff(&from.1, &report.collect::<Vec<_>>(), &to.1)?)
    }

    pub(super) fn export_snapshots(&self) -> Result<()> {
        ensure!(self.oracle().restores.is_empty(), "a restore is running");
        // Java Ozone's format cannot express that keys share blocks, so an export leaves those to `fsck --reclaim`.
        ensure!(!self.oracle().bucket.was_restored, "a snapshot was restored");
        ensure!(!self.oracle().bucket.has_edited_blocks, "a file was truncated or concatenated");
        self.cluster.lock().export_snapshots()
    }

    pub(super) async fn set_schedule(&self, keep: u32) -> Result<()> {
        let schedule = Schedule::new(Duration::from_millis(INTERVAL_MS), keep);
        Ok(self.owner.set_snapshot_schedule(VOLUME, BUCKET, Some(schedule)).await?)
    }

    pub(super) async fn follow_schedule(&self) -> Result<()> {
        let round = self.begin_round("schedules")?;
        let bucket =
            self.cluster.with_ns(schedule::buckets)?.pop().context("there is no schedule")?;
        self.cluster.lock().skipped_ms += INTERVAL_MS;
        let (now, synced) = (self.cluster.now(), self.oracle().synced());
        if let Some(request) = self.cluster.with_ns(|ns| bucket.creation(ns, now))? {
            let body = request.create_snapshot_request.clone().unwrap_or_default();
            round.write_as_self(request).await?;
            self.oracle().create_snapshot(body.snapshot_name(), &synced);
        }
        let now = self.cluster.now();
        for request in self.cluster.with_ns(|ns| bucket.deletions(ns, now))? {
            let body = request.delete_snapshot_request.clone().unwrap_or_default();
            round.write_as_self(request).await?;
            self.oracle().delete_snapshot(body.snapshot_name(), true)?;
        }
        Ok(())
    }
}
