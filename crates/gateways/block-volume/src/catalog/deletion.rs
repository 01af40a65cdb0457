//! Deletes snapshots and disks. A deletion needs no free space, and can be repeated if it is interrupted.

use bytes::Bytes;
use om_proto::disks::{CONTROL, is_id};
use tokio::time::sleep;

use super::clones::pins_of;
use super::exclusive::{CLOSE_CHECKS, CLOSE_PAUSE, await_unused};
use super::integrity::pin_clones_again;
use super::{Disks, snapshot_key};
use crate::disk::POLL_INTERVAL;
use crate::error::{DiskError, Result, optional};
use crate::format::{Attachment, Header};
use crate::garbage;
use crate::layout::{CHECKPOINTS, DELETING, Directory, ROOT, VolumeName, header_key};
use crate::pins::{self, SNAPSHOTS};
use crate::replay::Replay;
use crate::store::{Condition, Put};

fn check_none(directory: &Directory, kind: &str, names: &[String]) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    Err(DiskError::Invalid(format!(
        "disk {} has {kind}; delete them first: {}",
        directory.name,
        names.join(", ")
    )))
}

/// Waits briefly for the last writer to end its log, after which it adds no more keys. Returns whether it has.
async fn await_close(directory: &Directory, force: bool) -> Result<bool> {
    await_unused(directory, force).await?;
    let mut replay = Replay::default();
    for _ in 0..CLOSE_CHECKS {
        replay.catch_up(directory).await?;
        if force || replay.head.attachment == Attachment::Closed {
            break;
        }
        sleep(CLOSE_PAUSE).await;
    }
    Ok(replay.head.attachment == Attachment::Closed)
}

impl Disks {
    /// Deletes a snapshot, or a disk without snapshots and clones. A disk that is attached, in use or corrupt needs `force`.
    pub async fn delete(&self, name: &VolumeName, force: bool) -> Result<()> {
        let directory = match Directory::find(&self.store, &name.disk).await {
            Err(
                error
                @ (DiskError::NotFound(_) | DiskError::Corrupt(_) | DiskError::Unavailable(_)),
            ) if force && name.snapshot.is_none() => {
                return self.delete_remains(&name.disk, error).await;
            }
            found => found?,
        };
        if let Some(snapshot) = &name.snapshot {
            let key = snapshot_key(&directory, snapshot);
            optional(self.store.status(&key).await)?
                .ok_or_else(|| DiskError::NotFound(format!("snapshot {name}")))?;
            self.store.delete(vec![key]).await?;
            return garbage::collect_unpinned(&directory).await;
        }
        let (disks, is_complete) = self.scan().await?;
        pin_clones_again(&directory, &disks).await?;
        // With Java's OM, a copied header can be a second name of the same disk.
        if disks.iter().any(|it| it.path == directory.path && it.name != directory.name) {
            return self.remove_name(&directory.name).await;
        }
        check_none(&directory, "snapshots", &pins::names(&directory, SNAPSHOTS).await?)?;
        if force && is_complete {
            self.remove_orphaned_pins(&directory, &disks).await?;
        }
        check_none(&directory, "clones", &self.clone_names(&directory).await?)?;
        let is_closed = match await_close(&directory, force).await {
            Err(DiskError::Corrupt(_) | DiskError::Unavailable(_)) if force => false,
            Err(_) if directory.newest_checkpoint().await?.is_none() => true,
            checked => checked?,
        };
        // A new clone checks for this key after it has stored its pin, so either the clone sees the deletion or the deletion sees the clone.
        self.store
            .put(&directory.key(DELETING), Put::new(Bytes::new(), Condition::None).with_reserve())
            .await?;
        if let Err(error) = check_none(&directory, "clones", &self.clone_names(&directory).await?) {
            self.store.delete(vec![directory.key(DELETING)]).await?;
            return Err(error);
        }
        // The disk's servers stop when they find the control key missing.
        self.store.delete(vec![directory.key(CONTROL)]).await?;
        if !is_closed {
            sleep(3 * POLL_INTERVAL).await;
        }
        self.remove(&directory).await
    }

    /// Removes the pins of clones whose keys were deleted by other means.
    async fn remove_orphaned_pins(&self, parent: &Directory, disks: &[Directory]) -> Result<()> {
        for pin in pins_of(parent)
            .await?
            .into_iter()
            .filter(|pin| disks.iter().all(|it| it.header.id != pin.id))
        {
            // The scan misses a disk that is created or renamed meanwhile.
            let is_new = optional(Directory::find(&self.store, &pin.home).await)?
                .is_some_and(|it| it.header.id == pin.id);
            if !is_new
                && self.without_header(&pin.home, pin.id).newest_checkpoint().await?.is_none()
            {
                self.store.delete(vec![pin.key]).await?;
            }
        }
        Ok(())
    }

    fn without_header(&self, home: &str, id: String) -> Directory {
        Directory::new(&self.store, home, home, Header { id, ..Header::default() })
    }

    /// Deletes a header that cannot be read, and the data under its name that belong to no disk. `cause` is the error of the disk's lookup.
    async fn delete_remains(&self, name: &str, cause: DiskError) -> Result<()> {
        let mut ids = self.store.list(&format!("{ROOT}{name}/"), "").await?.directories;
        let has_header = !matches!(cause, DiskError::NotFound(_));
        ids.retain(|id| is_id(id));
        // The disks are listed twice, because one listing can miss a disk that is renamed meanwhile.
        let others = if ids.is_empty() {
            Vec::new()
        } else {
            [self.list().await?, self.list().await?].concat()
        };
        for other in others.iter().filter(|it| *it != name) {
            let Directory { path, header, .. } = Directory::find(&self.store, other).await?;
            let is_needed = |it: &String| *it == path || header.ancestors.contains(it);
            ids.retain(|id| !is_needed(&format!("{name}/{id}")));
        }
        if ids.is_empty() && !has_header {
            return Err(cause);
        }
        for id in ids {
            self.remove_tree(&self.without_header(name, id).key("")).await?;
        }
        if has_header {
            self.remove_name(name).await
        } else {
            self.remove_empty_parents(name).await
        }
    }

    /// Deletes the keys of a disk. The checkpoints go first and the header last, so an interrupted deletion leaves a disk
    /// that cannot be opened.
    pub(super) async fn remove(&self, directory: &Directory) -> Result<()> {
        self.remove_tree(&directory.key(CHECKPOINTS)).await?;
        self.remove_tree(&directory.key("")).await?;
        self.unpin(directory).await?;
        // Another command may have finished first, and the name may belong to a new disk.
        let current = optional(Directory::resolve(&self.store, &directory.name).await)?;
        if current.is_some_and(|(it, _)| it.header.id == directory.header.id) {
            self.remove_name(&directory.name).await?;
        }
        self.remove_empty_parents(directory.home()).await
    }

    async fn remove_tree(&self, path: &str) -> Result<()> {
        let listing = self.store.list(path, "").await?;
        for child in listing.directories {
            Box::pin(self.remove_tree(&format!("{path}{child}/"))).await?;
        }
        self.store
            .delete(listing.keys.into_iter().map(|(name, _)| format!("{path}{name}")).collect())
            .await?;
        self.store.remove_directory(path, true).await
    }

    async fn remove_name(&self, name: &str) -> Result<()> {
        self.store.delete(vec![header_key(name)]).await?;
        self.remove_empty_parents(name).await
    }

    async fn remove_empty_parents(&self, name: &str) -> Result<()> {
        self.remove_if_empty(&format!("{ROOT}{name}/")).await?;
        self.remove_if_empty(ROOT).await
    }

    pub(super) async fn remove_if_empty(&self, path: &str) -> Result<()> {
        let listing = self.store.list(path, "").await?;
        if listing.keys.is_empty() && listing.directories.is_empty() {
            self.store.remove_directory(path, false).await
        } else {
            Ok(())
        }
    }
}
