//! Clones, which share the log keys of their ancestors until they are flattened.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::integrity::pin_again;
use super::rewriting::upgrade;
use super::{Disks, TRANSFERS_IN_FLIGHT, Volume, initialize};
use crate::control::{self, ControlKey};
use crate::error::{DiskError, Result, optional};
use crate::format::{self, Checkpoint, Control, Pin};
use crate::image::SegmentId;
use crate::layout::{DELETING, Directory, VolumeName};
use crate::pins::{self, CLONES};
use crate::store::{Identity, Put};
use crate::{garbage, reading, replay};

/// A clone's pin on its parent, which keeps the shared log keys from being deleted.
pub struct ClonePin {
    pub key: String,
    /// The first name of the clone.
    pub home: String,
    pub id: String,
}

pub fn pin_key(parent: &Directory, clone: &Directory) -> String {
    parent.key(&format!("{CLONES}{}@{}", clone.home(), clone.header.id))
}

pub async fn pins_of(parent: &Directory) -> Result<Vec<ClonePin>> {
    let mut found = Vec::new();
    for name in pins::names(parent, CLONES).await? {
        let key = parent.key(&format!("{CLONES}{name}"));
        if let Some((home, id)) = name.split_once('@') {
            found.push(ClonePin { key, home: home.to_owned(), id: id.to_owned() });
        } else if let Some(object) = optional(parent.store.get(&key).await)? {
            // In data format 4, the clone's id is in the content of the pin and not in its name.
            found.push(ClonePin {
                id: format::decode::<Pin>(&key, &object.data)?.id,
                key,
                home: name,
            });
        }
    }
    Ok(found)
}

/// Turns the extent map of a parent into the first checkpoint of its clone.
pub fn inherited(mut image: Checkpoint) -> Checkpoint {
    image.segments.iter_mut().for_each(|segment| segment.origin = segment.origin.saturating_add(1));
    (image.extent_ages, image.lineage) = Default::default();
    Checkpoint { next: 0, attachment: 0, fences: Vec::new(), last: None, journaled: None, ..image }
}

/// Returns the ancestors' log keys that a disk, its snapshots and its clones refer to. The disk can never need any other key of its ancestors.
pub async fn inherited_segments(directory: &Directory) -> Result<BTreeMap<SegmentId, Identity>> {
    loop {
        let image = replay::load(directory).await?;
        let (mut segments, mut keys) =
            (BTreeMap::from_iter(image.identities()), pins::keys(directory, 0));
        while let Some(key) = keys.try_next().await? {
            if let Some(pin) = pins::read(directory, &key).await? {
                segments.extend(pin.image.segments.iter().map(|it| (it.id(), it.identity())));
            }
        }
        // A rollback may have brought back the keys of a snapshot that was deleted before it was read.
        if replay::load(directory).await?.head.history == image.head.history {
            segments.retain(|id, _| {
                (1..=directory.header.ancestors.len()).contains(&(id.origin as usize))
            });
            return Ok(segments);
        }
    }
}

/// Returns the [`inherited_segments`] of which a clone has no copy yet.
async fn shared_segments(directory: &Directory) -> Result<BTreeMap<SegmentId, Identity>> {
    // The copies are listed first, because the clone's writer deletes those that are no longer needed.
    let copies = directory.stored_segments().await?;
    let mut segments = inherited_segments(directory).await?;
    for (copied, _) in copies {
        segments.remove(&copied);
    }
    Ok(segments)
}

/// Whether a clone is flattened and needs nothing of its ancestors. A flattened clone can need them again after one of its own clones was restored.
async fn is_independent(clone: &Directory) -> Result<bool> {
    Ok(control::read(clone).await?.control.is_flat && shared_segments(clone).await?.is_empty())
}

/// Whether `holder` has the pin of a clone only because it is a copy of the clone's parent.
/// If the parent's path has no checkpoint, the parent was moved rather than copied, and the pin is still needed.
async fn has_other_parent(clone: &Directory, holder: &Directory) -> Result<bool> {
    let Some(parent) = clone.parent().filter(|it| it.path != holder.path) else { return Ok(false) };
    Ok(parent.newest_checkpoint().await?.is_some())
}

/// Whether a clone needs its pin in `holder`. A check that fails counts as yes.
async fn relies_on(clone: &Directory, holder: &Directory) -> bool {
    has_other_parent(clone, holder).await != Ok(true) && is_independent(clone).await != Ok(true)
}

impl Disks {
    /// Creates a disk with the content of a disk or snapshot. The two share their data.
    pub async fn clone_disk(&self, source: &VolumeName, name: &str) -> Result<()> {
        let Volume { directory: parent, mut snapshot } = self.find(source).await?;
        // The header comes first, so that an interrupted clone is a disk that can be listed and deleted.
        let ancestors = std::iter::once(&parent.path).chain(&parent.header.ancestors).cloned();
        let clone = self.create_header(name, ancestors.collect()).await?;
        let pinned = async {
            let image = snapshot.as_mut().map(|pinned| std::mem::take(&mut pinned.image));
            let pin = Pin {
                id: clone.header.id.clone(),
                creation_time: chrono::Utc::now().timestamp_millis(),
                image,
                ..Pin::default()
            };
            let pinned = pins::create(&parent, &pin_key(&parent, &clone), pin).await?;
            // If the source still exists now, nothing of it was deleted before the pin was there.
            let is_deleted = optional(self.store.status(&parent.key(DELETING)).await)?.is_some()
                || parent.newest_checkpoint().await?.is_none() && snapshot.is_none();
            let is_replaced = match &mut snapshot {
                Some(snapshot) => !snapshot.still_exists(&parent).await?,
                None => false,
            };
            if is_deleted || is_replaced {
                return Err(DiskError::Invalid(format!("{source} is being deleted")));
            }
            Ok(pinned.image)
        };
        match pinned.await {
            Ok(image) => initialize(&clone, inherited(image)).await,
            Err(error) => {
                if let Err(error) = self.remove(&clone).await {
                    tracing::warn!(disk = name, %error, "failed to remove an incomplete clone");
                }
                Err(error)
            }
        }
    }

    /// Returns the names of the clones that rely on pins in `parent`. A clone that is not found is listed under its first name.
    pub(super) async fn clone_names(&self, parent: &Directory) -> Result<Vec<String>> {
        let (mut names, mut scanned) = (Vec::new(), None);
        for pin in pins_of(parent).await? {
            if let Ok(clone) = Directory::find(&self.store, &pin.home).await
                && clone.header.id == pin.id
                && relies_on(&clone, parent).await
            {
                names.push(pin.home);
                continue;
            }
            let (disks, is_complete) = match &mut scanned {
                Some(scanned) => scanned,
                none => none.insert(self.scan().await?),
            };
            let (clones, count) =
                (Vec::from_iter(disks.iter().filter(|it| it.header.id == pin.id)), names.len());
            for clone in &clones {
                if relies_on(clone, parent).await {
                    names.push(clone.name.clone());
                }
            }
            if names.len() == count && (clones.is_empty() || !*is_complete) {
                names.push(pin.home);
            }
        }
        names.sort();
        Ok(names)
    }

    /// Prepares a disk that may be a key-by-key copy: removes the pins that belong to clones of the original, and restores the disk's own
    /// pin on its parent.
    pub(super) async fn adopt(&self, directory: &Directory) -> Result<()> {
        if !directory.is_legacy() && directory.header.home != directory.home() {
            let disks = self.scan().await?.0;
            for pin in pins_of(directory).await? {
                if let Some(clone) = disks.iter().find(|it| it.header.id == pin.id)
                    && has_other_parent(clone, directory).await?
                {
                    self.store.delete(vec![pin.key]).await?;
                }
            }
        }
        pin_again(directory).await
    }

    /// Copies the data that a clone, its snapshots and its own clones share with its parent, which can then be deleted.
    /// Flattening does not disturb clients, and continues where an interrupted call has stopped.
    pub async fn flatten(&self, name: &str) -> Result<()> {
        let directory = &Directory::find(&self.store, name).await?;
        if directory.parent().is_none() {
            return Err(DiskError::Invalid(format!("disk {name} is not a clone")));
        }
        if !is_independent(directory).await? {
            self.upgrade_descendants(directory).await?;
            let segments = shared_segments(directory).await?;
            let copy = |(id, identity): (SegmentId, Identity)| async move {
                let data = reading::read_key(directory, id, identity, 0..identity.bytes).await?;
                match self
                    .store
                    .put(
                        &directory.segment_key(id, 0),
                        Put::log_key(format::writer_of(&data), vec![data]),
                    )
                    .await
                {
                    Err(DiskError::AlreadyExists(_)) => Ok(()),
                    copied => copied,
                }
            };
            stream::iter(segments)
                .map(copy)
                .buffer_unordered(TRANSFERS_IN_FLIGHT)
                .try_collect::<()>()
                .await?;
            let mark = |key: ControlKey| {
                key.check_exists(directory).map(|()| Control { is_flat: true, ..key.control })
            };
            control::put_properties(directory, control::update(directory, mark).await?).await?;
        }
        self.unpin(directory).await
    }

    /// Upgrades a disk and its descendants before flattening, because a server of data format 4 would not find the copied log keys.
    async fn upgrade_descendants(&self, directory: &Directory) -> Result<()> {
        for disk in self
            .scan()
            .await?
            .0
            .iter()
            .filter(|it| it.is_legacy() && it.header.ancestors.contains(&directory.path))
        {
            upgrade(disk, false).await?;
        }
        upgrade(directory, false).await
    }

    /// Removes a clone's pin from its parent, unless a key-by-key copy of the clone relies on the same pin.
    pub(super) async fn unpin(&self, clone: &Directory) -> Result<()> {
        let Some(parent) = clone.parent() else { return Ok(()) };
        for copy in self
            .scan()
            .await?
            .0
            .iter()
            .filter(|it| it.header.id == clone.header.id && it.path != clone.path)
        {
            if !is_independent(copy).await? {
                return Ok(());
            }
        }
        let own = pins_of(&parent).await?.into_iter().filter(|pin| pin.id == clone.header.id);
        self.store.delete(own.map(|pin| pin.key).collect()).await?;
        garbage::collect_unpinned(&parent).await
    }
}
