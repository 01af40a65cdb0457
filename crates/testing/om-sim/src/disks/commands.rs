//! What an operator does with `ozone disk`, mostly while the guest runs.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use block_volume::{DiskError, ResizeOptions};
use tokio::time::{sleep, timeout};

use super::Run;
use super::guest::Request;
use super::history::{Content, History, SECTOR};

pub const DISKS_MAX: usize = 4;
/// A wait that is longer than the requests of an interrupted command take, and than a server needs to notice a command.
pub const SETTLE: Duration = Duration::from_secs(3);

impl Run {
    fn any_snapshot(&mut self) -> Option<(String, Content)> {
        let snapshots = Vec::from_iter(self.subject().snapshots.clone());
        self.rng.pick(&snapshots).cloned()
    }

    /// Takes a snapshot. There are few names, so that a name is reused for other content.
    pub(super) async fn snapshot(&mut self) -> Result<()> {
        let snapshot = format!("s{}", self.rng.below(3));
        self.take_snapshot(snapshot).await
    }

    async fn take_snapshot(&mut self, snapshot: String) -> Result<()> {
        self.remove_snapshot(&snapshot).await?;
        match self.disks.snapshot(&self.name(), &snapshot).await {
            Err(DiskError::QuotaExceeded(_)) if self.has_quota => return Ok(()),
            taken => taken?,
        }
        let found = self.read_as_other(&format!("{}@{snapshot}", self.name())).await?;
        self.subject().history.check(&found).context("a new snapshot")?;
        self.subject().snapshots.insert(snapshot, found);
        Ok(())
    }

    async fn remove_snapshot(&mut self, snapshot: &str) -> Result<()> {
        let Some(content) = self.subject().snapshots.remove(snapshot) else { return Ok(()) };
        let name = format!("{}@{snapshot}", self.name());
        History::of(&content)
            .check(&self.read_as_other(&name).await?)
            .context("an old snapshot")?;
        Ok(self.disks.delete(&name.parse()?, false).await?)
    }

    pub(super) async fn delete_snapshot(&mut self) -> Result<()> {
        let Some((snapshot, _)) = self.any_snapshot() else { return Ok(()) };
        self.remove_snapshot(&snapshot).await
    }

    pub(super) async fn clone_disk(&mut self) -> Result<()> {
        if self.subjects.len() == DISKS_MAX {
            return Ok(());
        }
        self.clear_quota().await?;
        let (source, history) = match self.any_snapshot() {
            Some((snapshot, content)) => {
                (format!("{}@{snapshot}", self.name()), History::of(&content))
            }
            None => (self.name(), self.subject().history.clone()),
        };
        let name = self.free_name();
        self.disks.clone_disk(&source.parse()?, &name).await?;
        self.add_subject(name, history).await
    }

    /// Picks an unused disk name. Names are reused, so fenced guests with this plain name are dropped: it would rightly lead them to the new disk.
    pub(super) fn free_name(&mut self) -> String {
        let names = (0..=DISKS_MAX)
            .map(|it| format!("d{it}"))
            .filter(|name| self.subjects.iter().all(|it| it.name != *name));
        let name = self.rng.pick(&Vec::from_iter(names)).cloned().unwrap_or_default();
        self.fenced.retain(|guest| guest.export != super::export(&name));
        name
    }

    /// Flattens a clone. The first attempt may be interrupted, and the guest writes before the second.
    pub(super) async fn flatten(&mut self) -> Result<()> {
        let name = self.name();
        if self.disks.info(&name).await?.parent.is_none() {
            return Ok(());
        }
        self.clear_quota().await?;
        timeout(self.millis(1_000), self.disks.flatten(&name)).await.unwrap_or(Ok(()))?;
        self.write().await?;
        self.disks.flatten(&name).await?;
        ensure!(self.disks.info(&name).await?.parent.is_none(), "it still has a parent");
        Ok(())
    }

    /// Either shuts the guest down as an operator should and returns false, or leaves it running and returns true, so that the command must be forced.
    pub(super) async fn stop_or_force(&mut self) -> Result<bool> {
        if self.rng.below(2) == 0 {
            return Ok(true);
        }
        // After a restart, a server recognizes a guest without a token only by a write, such as the one that an unmount makes.
        if self.subject().guest.token().is_none() {
            self.write().await?;
        }
        self.verify().await?;
        self.subject().guest.stop().await;
        sleep(SETTLE).await;
        // A clean disconnect stores what was not flushed.
        self.subject().history.end(&Request::Flush);
        if let Some(token) = self.subject().guest.token() {
            self.disks.detach(&self.name(), token).await?;
        }
        Ok(false)
    }

    /// Rolls the disk back to a snapshot. An interrupted rollback must have happened completely or not at all.
    pub(super) async fn rollback(&mut self) -> Result<()> {
        let Some((snapshot, content)) = self.any_snapshot() else { return Ok(()) };
        let (name, force) = (self.name(), self.stop_or_force().await?);
        let ended = timeout(self.millis(1_500), self.disks.rollback(&name, &snapshot, force))
            .await
            .ok()
            .transpose()?;
        sleep(SETTLE).await;
        if ended.is_some() || self.read_as_other(&name).await? == content {
            self.subject().history = History::of(&content);
        }
        self.delete_snapshot().await?;
        self.attach(ended.is_none()).await
    }

    pub(super) async fn rename(&mut self) -> Result<()> {
        self.clear_quota().await?;
        let (new_name, force) = (self.free_name(), self.stop_or_force().await?);
        self.disks.rename(&self.name(), &new_name, force).await?;
        self.subject().name = new_name;
        self.attach(false).await
    }

    /// Enlarges the disk, and returns its new number of sectors.
    async fn add_sectors(&mut self) -> Result<usize> {
        let (sectors, mut options) = (self.subject().history.len() + 16, ResizeOptions::default());
        options.reconnect = true;
        self.disks.resize(&self.name(), (sectors * SECTOR) as u64, options).await?;
        Ok(sectors)
    }

    /// Enlarges the disk without writing to it afterwards, so that its log keeps the old size.
    pub(super) async fn grow_unwritten(&mut self) -> Result<()> {
        let sectors = self.add_sectors().await?;
        sleep(SETTLE).await;
        self.subject().history.grow(sectors);
        Ok(())
    }

    pub(super) async fn grow(&mut self) -> Result<()> {
        let sectors = self.add_sectors().await?;
        self.write().await?;
        sleep(SETTLE).await;
        self.subject().history.grow(sectors);
        self.verify().await
    }

    /// Copies the snapshots to a new disk, each as the changes since the previous one.
    pub(super) async fn back_up(&mut self) -> Result<()> {
        self.clear_quota().await?;
        let (snapshots, mut from) = (self.subject().snapshots.clone(), None);
        for (to, content) in &snapshots {
            let mut diff = Vec::new();
            self.disks.export_diff(&self.name(), from.replace(to.as_str()), to, &mut diff).await?;
            self.disks.import_diff("backup", &mut &diff[..]).await?;
            History::of(content).check(&self.read_as_other(&format!("backup@{to}")).await?)?;
        }
        if let Some(last) = from {
            self.write().await?;
            self.take_snapshot(last.to_owned()).await?;
            self.take_snapshot("next".to_owned()).await?;
            let mut diff = Vec::new();
            self.disks.export_diff(&self.name(), from, "next", &mut diff).await?;
            self.remove_snapshot("next").await?;
            let imported = self.disks.import_diff("backup", &mut &diff[..]).await;
            ensure!(imported.is_err(), "a diff was applied to another snapshot of the same name");
        }
        for name in snapshots
            .keys()
            .map(|it| format!("backup@{it}"))
            .chain(from.map(|_| "backup".to_owned()))
        {
            self.disks.delete(&name.parse()?, false).await?;
        }
        Ok(())
    }

    pub(super) async fn delete(&mut self) -> Result<()> {
        if self.subjects.len() > 1 { self.delete_unless_parent().await } else { Ok(()) }
    }

    pub(super) async fn delete_unless_parent(&mut self) -> Result<()> {
        while !self.subject().snapshots.is_empty() {
            self.delete_snapshot().await?;
        }
        let (name, clones) = (self.name().parse()?, self.disks.info(&self.name()).await?.clones);
        ensure!(
            clones.iter().all(|clone| self.subjects.iter().any(|it| it.name == *clone)),
            "unknown clones: {clones:?}"
        );
        if !clones.is_empty() {
            ensure!(self.disks.delete(&name, true).await.is_err(), "a parent was deleted");
            return Ok(());
        }
        let force = self.stop_or_force().await?;
        self.disks.delete(&name, force).await?;
        self.fenced.push(self.subjects.remove(0).guest);
        // The bucket's snapshots are deleted too, because restoring one would bring the disk back.
        self.delete_bucket_snapshots().await
    }

    /// Checks the disk as `fsck` does.
    pub(super) async fn check(&mut self) -> Result<()> {
        let problems = self.disks.check(&self.name()).await?;
        ensure!(problems.is_empty(), "{problems:?}");
        Ok(())
    }
}
