//! The disks of a bucket: creating, describing, resizing, cloning and deleting them, and their snapshots.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::disk::{Disk, DiskMetrics, POLL_INTERVAL};
use crate::error::{DiskError, Result, optional};
use crate::format::{self, Attachment, Checkpoint, Header, Pin};
use crate::image::Image;
use crate::layout::{self, DELETING, Directory, ROOT, VolumeName, WRITER, check_name, header_key};
use crate::pins::{self, CLONES, Pinned, SNAPSHOTS};
use crate::store::{Condition, Store};
use crate::{DISK_BYTES_MAX, SECTOR_BYTES, garbage, replay};

/// A client exits without waiting for its server to close the disk, so a command that follows waits a little.
const CLOSE_PAUSE: Duration = Duration::from_millis(100);
const CLOSE_CHECKS: usize = 30;

/// A disk at a glance. Times are in milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DiskInfo {
    /// Its name in the bucket.
    pub name: String,
    /// In bytes.
    pub size: u64,
    /// The bytes that are not holes, with those that it shares with its parent.
    pub allocated_bytes: u64,
    /// The bytes of its own log and checkpoints in one replica, with those that only snapshots and clones need.
    pub stored_bytes: u64,
    /// The entries of its extent map.
    pub extents: u64,
    /// When it was created.
    pub creation_time: i64,
    /// A server has it open for a client, or failed while it had.
    pub is_in_use: bool,
    /// The disk that it was cloned from.
    pub parent: Option<String>,
    /// Oldest first.
    pub snapshots: Vec<SnapshotInfo>,
    /// The disks that were cloned from it.
    pub clones: Vec<String>,
}

/// A snapshot at a glance.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct SnapshotInfo {
    /// The part of its name behind the `@`.
    pub name: String,
    /// The size of the disk at the time, in bytes.
    pub size: u64,
    /// In milliseconds since 1970.
    pub creation_time: i64,
}

/// The disks of one bucket. Every method fails as the store does, and with [`DiskError::NotFound`].
pub struct Disks {
    store: Arc<dyn Store>,
}

fn check_size(size: u64) -> Result<()> {
    if (1..=DISK_BYTES_MAX).contains(&size) && size.is_multiple_of(SECTOR_BYTES) {
        return Ok(());
    }
    Err(DiskError::Invalid(format!(
        "the size of a disk must be a multiple of {SECTOR_BYTES} bytes, from {SECTOR_BYTES} bytes to 1 PB, got {size}"
    )))
}

fn snapshot_key(directory: &Directory, snapshot: &str) -> String {
    directory.key(&format!("{SNAPSHOTS}{snapshot}"))
}

async fn read_snapshot(directory: &Directory, snapshot: &str) -> Result<Pinned> {
    let pinned = pins::read(directory, &snapshot_key(directory, snapshot)).await?;
    pinned.ok_or_else(|| DiskError::NotFound(format!("snapshot {}@{snapshot}", directory.name)))
}

/// Replaces the name of a key by that of the disk or snapshot.
fn exists(what: String) -> impl FnOnce(DiskError) -> DiskError {
    |error| match error {
        DiskError::AlreadyExists(_) => DiskError::AlreadyExists(what),
        other => other,
    }
}

/// Fails if a client has the disk open, unless `force` is set. Returns whether its last writer has closed it.
async fn check_unused(directory: &Directory, force: bool) -> Result<bool> {
    let mut replay = replay::load(directory, None).await?;
    for _ in 0..if force { 0 } else { CLOSE_CHECKS } {
        if replay.image.attachment == Attachment::Closed {
            break;
        }
        sleep(CLOSE_PAUSE).await;
        replay = replay::load(directory, Some(replay)).await?;
    }
    if replay.image.attachment == Attachment::Attached && !force {
        return Err(DiskError::Invalid(format!(
            "disk {} is in use, or its server failed while it was; disconnect its clients, or add --force",
            directory.name
        )));
    }
    Ok(replay.image.attachment == Attachment::Closed)
}

async fn check_none(directory: &Directory, kind: &str) -> Result<()> {
    let names = pins::names(directory, kind).await?;
    if names.is_empty() {
        return Ok(());
    }
    let (disk, kind, names) = (&directory.name, kind.trim_end_matches('/'), names.join(", "));
    Err(DiskError::Invalid(format!("disk {disk} has {kind}; delete them first: {names}")))
}

impl Disks {
    /// Over the keys of a bucket.
    pub fn new(store: Arc<dyn Store>) -> Self {
        Self { store }
    }

    /// The names of the disks.
    pub async fn list(&self) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for name in self.store.list(ROOT, "").await?.directories {
            let is_disk = check_name("disk", &name).is_ok()
                && optional(self.store.generation(&header_key(&name)).await)?.is_some();
            names.extend(is_disk.then_some(name));
        }
        Ok(names)
    }

    /// Creates an empty disk of `size` bytes.
    pub async fn create(&self, name: &str, size: u64) -> Result<()> {
        check_size(size)?;
        let directory = self.create_header(name, Vec::new()).await?;
        put_first_checkpoint(&directory, Image::new(size).to_checkpoint()).await
    }

    async fn create_header(&self, name: &str, ancestors: Vec<String>) -> Result<Directory> {
        check_name("disk", name)?;
        self.store.check_suitable(&format!("{ROOT}{name}/")).await?;
        let header = Header { id: format::new_id(), creation_time: format::now_ms(), ancestors };
        let pieces = vec![format::encode(&header)];
        let created = self.store.put(&header_key(name), pieces, Condition::Absent).await;
        created.map_err(exists(format!("disk {name}")))?;
        Ok(Directory { store: Arc::clone(&self.store), name: name.to_owned(), header })
    }

    /// Opens a snapshot for reading, or a disk for writing. The latter fences the disk's current writer.
    pub async fn open(&self, name: &VolumeName, metrics: Arc<DiskMetrics>) -> Result<Disk> {
        let directory = Directory::find(&self.store, &name.disk).await?;
        let Some(snapshot) = &name.snapshot else {
            self.store.check_suitable(&directory.key("")).await?;
            return Disk::open(directory, metrics).await;
        };
        let (key, ancestors) =
            (snapshot_key(&directory, snapshot), directory.header.ancestors.len());
        let pinned = read_snapshot(&directory, snapshot).await?;
        Ok(Disk::read_only(directory, Image::from_checkpoint(&key, &pinned.image, ancestors)?))
    }

    /// The size of a disk or snapshot in bytes. It does not disturb a writer.
    pub async fn size(&self, name: &VolumeName) -> Result<u64> {
        let directory = Directory::find(&self.store, &name.disk).await?;
        Ok(match &name.snapshot {
            Some(snapshot) => read_snapshot(&directory, snapshot).await?.image.size,
            None => replay::load(&directory, None).await?.image.size,
        })
    }

    /// The names of a disk's snapshots.
    pub async fn snapshot_names(&self, name: &str) -> Result<Vec<String>> {
        pins::names(&Directory::find(&self.store, name).await?, SNAPSHOTS).await
    }

    /// Describes a disk. It does not disturb a writer.
    pub async fn info(&self, name: &str) -> Result<DiskInfo> {
        let directory = Directory::find(&self.store, name).await?;
        let image = replay::load(&directory, None).await?.image;
        let mut stored_bytes = 0;
        for keys in ["log/", "checkpoints/"] {
            stored_bytes += directory.sequences(keys, 0).await?.iter().map(|it| it.1).sum::<u64>();
        }
        let mut snapshots = Vec::new();
        for name in pins::names(&directory, SNAPSHOTS).await? {
            if let Some(pin) = optional(read_snapshot(&directory, &name).await)? {
                let (size, creation_time) = (pin.image.size, pin.creation_time);
                snapshots.push(SnapshotInfo { name, size, creation_time });
            }
        }
        snapshots.sort_by_key(|snapshot| snapshot.creation_time);
        Ok(DiskInfo {
            name: name.to_owned(),
            size: image.size,
            allocated_bytes: image.allocated_bytes(),
            stored_bytes,
            extents: image.extents.len() as u64,
            creation_time: directory.header.creation_time,
            is_in_use: image.attachment == Attachment::Attached,
            parent: parent_name(&directory.header).map(str::to_owned),
            snapshots,
            clones: pins::names(&directory, CLONES).await?,
        })
    }

    /// Changes the size of a disk. A smaller size needs `shrink`, and a disk that is in use needs `force`.
    pub async fn resize(&self, name: &str, size: u64, shrink: bool, force: bool) -> Result<()> {
        check_size(size)?;
        let directory = Directory::find(&self.store, name).await?;
        let current = replay::load(&directory, None).await?.image.size;
        if size < current && !shrink {
            return Err(DiskError::Invalid(format!(
                "disk {name} has {current} bytes, and shrinking it to {size} discards the data behind that; add --shrink to do so"
            )));
        }
        if size == current {
            return Ok(());
        }
        check_unused(&directory, force).await?;
        Disk::open(directory, Arc::default()).await?.resize(size).await
    }

    /// Takes a snapshot, also of a disk that is in use. It has every write that was flushed before this call.
    pub async fn snapshot(&self, name: &str, snapshot: &str) -> Result<()> {
        check_name("snapshot", snapshot)?;
        let directory = Directory::find(&self.store, name).await?;
        let pin = Pin { id: format::new_id(), creation_time: format::now_ms(), image: None };
        let created = pins::create(&directory, &snapshot_key(&directory, snapshot), pin).await;
        created.map(drop).map_err(exists(format!("snapshot {name}@{snapshot}")))
    }

    /// Creates a disk with the content of a disk or snapshot. The two share their data.
    pub async fn clone_disk(&self, source: &VolumeName, name: &str) -> Result<()> {
        let parent = Directory::find(&self.store, &source.disk).await?;
        let snapshot = match &source.snapshot {
            Some(snapshot) => Some((snapshot, read_snapshot(&parent, snapshot).await?)),
            None => None,
        };
        // The header comes first, so that an interrupted clone is a disk that can be listed and deleted.
        let ancestors =
            std::iter::once(parent.path()).chain(parent.header.ancestors.iter().cloned());
        let clone = self.create_header(name, ancestors.collect()).await?;
        let pinned = async {
            let image = snapshot.as_ref().map(|(_, pinned)| pinned.image.clone());
            let pin = Pin { id: clone.header.id.clone(), creation_time: format::now_ms(), image };
            let pinned =
                pins::create(&parent, &parent.key(&format!("{CLONES}{name}")), pin).await?;
            // If the source still exists now, nothing of it was deleted before the pin was there.
            let is_deleted = optional(self.store.generation(&parent.key(DELETING)).await)?
                .is_some()
                || Directory::find(&self.store, &parent.name).await?.header != parent.header;
            let is_replaced = match &snapshot {
                Some((name, before)) => read_snapshot(&parent, name).await?.id != before.id,
                None => false,
            };
            if is_deleted || is_replaced {
                return Err(DiskError::Invalid(format!("{source} is being deleted")));
            }
            Ok(pinned.image)
        };
        match pinned.await {
            Ok(image) => put_first_checkpoint(&clone, inherited(image)).await,
            Err(error) => {
                if let Err(error) = self.remove(&clone).await {
                    tracing::warn!(disk = name, %error, "failed to remove an incomplete clone");
                }
                Err(error)
            }
        }
    }

    /// Deletes a snapshot, or a disk without snapshots and clones. A disk that is in use needs `force`.
    pub async fn delete(&self, name: &VolumeName, force: bool) -> Result<()> {
        let directory = Directory::find(&self.store, &name.disk).await?;
        if let Some(snapshot) = &name.snapshot {
            let key = snapshot_key(&directory, snapshot);
            let found = optional(self.store.generation(&key).await)?;
            found.ok_or_else(|| DiskError::NotFound(format!("snapshot {name}")))?;
            self.store.delete(vec![key]).await?;
            return garbage::collect_unpinned(&directory).await;
        }
        check_none(&directory, SNAPSHOTS).await?;
        check_none(&directory, CLONES).await?;
        let is_closed = match check_unused(&directory, force).await {
            Err(DiskError::Corrupt(_)) if force => false,
            Err(_) if directory.newest_checkpoint().await?.is_none() => true,
            checked => checked?,
        };
        // A clone checks this key after it is pinned, so one of the two sees the other. It is empty, so no quota rejects it.
        self.store.put(&directory.key(DELETING), Vec::new(), Condition::None).await?;
        if let Err(error) = check_none(&directory, CLONES).await {
            self.store.delete(vec![directory.key(DELETING)]).await?;
            return Err(error);
        }
        // Its writer stops when it misses this key.
        self.store.delete(vec![directory.key(WRITER)]).await?;
        if !is_closed {
            sleep(3 * POLL_INTERVAL).await;
        }
        self.remove(&directory).await
    }

    /// Deletes the keys of a disk. The checkpoints go first and the header last, so an interrupted deletion leaves a disk
    /// that cannot be opened, and can be repeated.
    async fn remove(&self, directory: &Directory) -> Result<()> {
        for child in ["checkpoints/", "log/"] {
            let (prefix, keys) = (directory.key(child), directory.sequences(child, 0).await?);
            let key = |(sequence, _)| format!("{prefix}{}", layout::sequence_name(sequence));
            self.store.delete(keys.into_iter().map(key).collect()).await?;
        }
        let pin = |parent| format!("{ROOT}{parent}/{CLONES}{}", directory.name);
        self.store
            .delete(directory.header.ancestors.first().map(pin).into_iter().collect())
            .await?;
        self.store.delete(vec![header_key(&directory.name)]).await?;
        self.store.delete(vec![directory.key(WRITER), directory.key(DELETING)]).await?;
        let own = ["checkpoints/", "log/", SNAPSHOTS, CLONES, ""].map(|child| directory.key(child));
        for path in own.into_iter().chain([format!("{ROOT}{}/", directory.name), ROOT.to_owned()]) {
            self.store.remove_directory(&path).await?;
        }
        let Some(parent) = parent_name(&directory.header) else { return Ok(()) };
        match optional(Directory::find(&self.store, parent).await)? {
            Some(parent) => garbage::collect_unpinned(&parent).await,
            None => Ok(()),
        }
    }
}

fn parent_name(header: &Header) -> Option<&str> {
    header.ancestors.first()?.split('/').next()
}

/// The map of a parent as the first checkpoint of its clone.
fn inherited(mut image: Checkpoint) -> Checkpoint {
    image.segments.iter_mut().for_each(|segment| segment.origin += 1);
    Checkpoint { next: 0, attachment: Attachment::Closed.into(), fences: Vec::new(), ..image }
}

async fn put_first_checkpoint(directory: &Directory, checkpoint: Checkpoint) -> Result<()> {
    let pieces = vec![format::encode(&checkpoint)];
    directory.store.put(&directory.checkpoint_key(0), pieces, Condition::None).await
}
