//! The disks of a bucket: creating, finding, describing and opening them. The other commands are in the submodules.

mod attachment;
mod clones;
mod deletion;
mod diff;
mod exclusive;
mod integrity;
mod reconstruction;
mod rewriting;

use std::sync::Arc;

use futures_util::{StreamExt, stream};

pub use self::diff::ChangedExtent;
pub use self::integrity::{Problem, Repair, RepairOptions};
pub use self::rewriting::ResizeOptions;
use crate::disk::{Disk, OpenOptions};
use crate::error::{DiskError, Result, optional};
use crate::format::{self, Attachment, Checkpoint, Control, Header, Pin};
use crate::image::Image;
use crate::layout::{
    CHECKPOINTS, Directory, ROOT, VolumeName, check_name, checkpoint_put, header_key, header_put,
};
use crate::pins::{self, Pinned, SNAPSHOTS};
use crate::store::{Condition, Store};
use crate::{DISK_BYTES_MAX, SECTOR_BYTES, Token, control, replay};

/// The number of small requests that a command has in flight.
const LOOKUPS_IN_FLIGHT: usize = 32;
/// The number of transfers of whole log keys that a command has in flight.
const TRANSFERS_IN_FLIGHT: usize = 8;

/// The summary of a disk. Times are in milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DiskInfo {
    /// The name of the disk in its bucket.
    pub name: String,
    /// The size of the disk, in bytes.
    pub size: u64,
    /// The bytes that are not holes, including data that a clone shares with its parent.
    pub allocated_bytes: u64,
    /// The bytes of the disk's own log and checkpoints in one replica, including data that only snapshots and clones need.
    pub stored_bytes: u64,
    /// The number of entries in the extent map.
    pub extents: u64,
    /// When the disk was created.
    pub creation_time: i64,
    /// Whether a connected client has written to the disk, or its server failed while one was connected.
    pub is_in_use: bool,
    /// Whether a token from [`Disks::attach`] is valid.
    pub is_attached: bool,
    /// The disk that this one was cloned from. `None` if it is not a clone, or has been flattened.
    pub parent: Option<String>,
    /// The snapshots of the disk, oldest first.
    pub snapshots: Vec<SnapshotInfo>,
    /// The disks that were cloned from this one.
    pub clones: Vec<String>,
}

/// The summary of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct SnapshotInfo {
    /// The name of the snapshot, without `DISK@`.
    pub name: String,
    /// The size of the disk when the snapshot was taken, in bytes.
    pub size: u64,
    /// When the snapshot was taken, in milliseconds since 1970.
    pub creation_time: i64,
}

/// The disks of one bucket. Any method can fail with an error of the store, or with [`DiskError::NotFound`].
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
    pinned
        .filter(|it| !it.is_pending)
        .ok_or_else(|| DiskError::NotFound(format!("snapshot {}@{snapshot}", directory.name)))
}

/// Makes an `AlreadyExists` error name the disk or snapshot `what`, instead of the key behind it.
fn exists(what: String) -> impl FnOnce(DiskError) -> DiskError {
    |error| match error {
        DiskError::AlreadyExists(_) => DiskError::AlreadyExists(what),
        other => other,
    }
}

/// A disk or snapshot that was found by its name.
pub struct Volume {
    directory: Directory,
    snapshot: Option<Pinned>,
}

impl Volume {
    /// The unique id, which differs from that of any other disk or snapshot that has had the same name.
    pub fn id(&self) -> &str {
        self.snapshot.as_ref().map_or(&self.directory.header.id, |snapshot| &snapshot.id)
    }

    /// Returns the size in bytes, and whether the volume would be opened read-only.
    ///
    /// # Errors
    /// The token is not valid, or the disk cannot be loaded.
    pub async fn describe(&self, token: Option<Token>) -> Result<(u64, bool)> {
        if let Some(snapshot) = &self.snapshot {
            return Ok((snapshot.image.size, true));
        }
        let key = control::read(&self.directory).await?;
        token.map_or(Ok(()), |token| key.check_token(&self.directory.name, token))?;
        Ok((
            replay::load(&self.directory).await?.head.size,
            key.control.requires_token && token.is_none(),
        ))
    }

    /// Opens the volume, and recovers the writes that an earlier process has left in the journal.
    ///
    /// # Errors
    /// As [`Self::describe`], or writes that were acknowledged to the holder of the token may be missing here.
    pub async fn open(self, options: OpenOptions) -> Result<Disk> {
        match self.snapshot {
            Some(snapshot) => Disk::of_snapshot(self.directory, snapshot),
            None => Box::pin(Disk::open(self.directory, options)).await,
        }
    }
}

impl Disks {
    /// Manages the disks in `store`.
    pub fn new(store: Arc<dyn Store>) -> Self {
        Self { store }
    }

    /// The names of the disks, including those that the user may not read.
    pub async fn list(&self) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for name in self.store.list(ROOT, "").await?.directories {
            if check_name("disk", &name).is_ok() {
                match self.store.status(&header_key(&name)).await {
                    Ok(_) | Err(DiskError::Denied(_)) => names.push(name),
                    Err(DiskError::NotFound(_)) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(names)
    }

    /// Creates an empty disk of `size` bytes.
    pub async fn create(&self, name: &str, size: u64) -> Result<()> {
        check_size(size)?;
        let directory = self.create_header(name, Vec::new()).await?;
        initialize(&directory, Image::new(size).to_checkpoint()).await
    }

    async fn create_header(&self, name: &str, ancestors: Vec<String>) -> Result<Directory> {
        check_name("disk", name)?;
        self.store.check_suitable().await?;
        let header = Header {
            id: format::new_id(),
            creation_time: chrono::Utc::now().timestamp_millis(),
            ancestors,
            home: name.to_owned(),
        };
        let put = header_put(&header, Condition::Absent);
        self.store.put(&header_key(name), put).await.map_err(exists(format!("disk {name}")))?;
        Ok(Directory::new(&self.store, name, name, header))
    }

    /// Looks a disk or snapshot up.
    pub async fn find(&self, name: &VolumeName) -> Result<Volume> {
        let directory = Directory::find(&self.store, &name.disk).await?;
        let snapshot = match &name.snapshot {
            Some(snapshot) => Some(read_snapshot(&directory, snapshot).await?),
            None => None,
        };
        Ok(Volume { directory, snapshot })
    }

    /// Returns the disks whose headers can be read, and whether that is true of all disks.
    async fn scan(&self) -> Result<(Vec<Directory>, bool)> {
        let names = self
            .store
            .list(ROOT, "")
            .await?
            .directories
            .into_iter()
            .filter(|it| om_proto::disks::is_name(it));
        let find =
            |name: String| async move { optional(Directory::find(&self.store, &name).await) };
        let mut found = stream::iter(Vec::from_iter(names)).map(find).buffered(LOOKUPS_IN_FLIGHT);
        let (mut disks, mut is_complete) = (Vec::new(), true);
        while let Some(result) = found.next().await {
            match result {
                Ok(disk) => disks.extend(disk),
                Err(error @ DiskError::Store(_)) => return Err(error),
                Err(_) => is_complete = false,
            }
        }
        Ok((disks, is_complete))
    }

    /// Returns the current name of a disk that may have been renamed, or its first name if it is not found.
    async fn current_name(&self, disk: &Directory) -> Result<String> {
        if Directory::find(&self.store, disk.home()).await.is_ok_and(|it| it.path == disk.path) {
            return Ok(disk.home().to_owned());
        }
        let renamed = self.scan().await?.0.into_iter().find(|it| it.path == disk.path);
        Ok(renamed.map_or_else(|| disk.home().to_owned(), |it| it.name))
    }

    /// The names of a disk's snapshots.
    pub async fn snapshot_names(&self, name: &str) -> Result<Vec<String>> {
        pins::names(&Directory::find(&self.store, name).await?, SNAPSHOTS).await
    }

    /// Describes a disk, without disturbing its writer.
    pub async fn info(&self, name: &str) -> Result<DiskInfo> {
        let directory = Directory::find(&self.store, name).await?;
        let (key, image) = (control::read(&directory).await?, replay::load(&directory).await?);
        let log_bytes: u64 = directory.stored_segments().await?.iter().map(|it| it.1).sum();
        let checkpoint_bytes: u64 =
            directory.sequences(CHECKPOINTS, 0).await?.iter().map(|it| it.1).sum();
        let parent = match directory.parent().filter(|_| !key.control.is_flat) {
            Some(parent) => Some(self.current_name(&parent).await?),
            None => None,
        };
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
            size: image.head.size,
            allocated_bytes: image.allocated_bytes(),
            stored_bytes: log_bytes + checkpoint_bytes,
            extents: image.extents.len() as u64,
            creation_time: directory.header.creation_time,
            is_in_use: key.control.is_in_use
                || key.is_blank && image.head.attachment == Attachment::Attached,
            is_attached: key.control.token.is_some(),
            parent,
            snapshots,
            clones: self.clone_names(&directory).await?,
        })
    }

    /// Takes a snapshot, also of a disk that is in use. The snapshot contains every write that was flushed before this call.
    pub async fn snapshot(&self, name: &str, snapshot: &str) -> Result<()> {
        self.take_snapshot(name, snapshot, None).await
    }

    async fn take_snapshot(
        &self,
        name: &str,
        snapshot: &str,
        original: Option<String>,
    ) -> Result<()> {
        check_name("snapshot", snapshot)?;
        let directory = Directory::find(&self.store, name).await?;
        let pin = Pin {
            id: format::new_id(),
            creation_time: chrono::Utc::now().timestamp_millis(),
            original,
            ..Pin::default()
        };
        let created = pins::create(&directory, &snapshot_key(&directory, snapshot), pin).await;
        created.map(drop).map_err(exists(format!("snapshot {name}@{snapshot}")))
    }
}

/// Completes a disk that has only its header. These keys may use the quota's reserve, so a quota that has admitted the header does not
/// leave the disk incomplete.
async fn initialize(directory: &Directory, checkpoint: Checkpoint) -> Result<()> {
    control::put(directory, &Control::default(), Condition::Absent).await?;
    put_checkpoint(directory, &checkpoint).await
}

async fn put_checkpoint(directory: &Directory, checkpoint: &Checkpoint) -> Result<()> {
    directory
        .store
        .put(&directory.checkpoint_key(checkpoint.next), checkpoint_put(checkpoint))
        .await
}
