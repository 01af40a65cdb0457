//! Pins: the extent maps of snapshots, clones and rollbacks, whose log keys must not be deleted.
//!
//! A pin is taken without the disk's writer, in two steps. It is created without a map, and then replaced by one with
//! the map of a replay that began afterwards. Garbage collection lists the pins after its checkpoint is stored, so it
//! either sees the pin, or the pin's replay starts from that checkpoint or a later one. Anyone who finds a pin without a
//! map completes it, so an interrupted command blocks nothing. It stays pending until its creator confirms it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
pub use om_proto::disks::{CLONES, SNAPSHOTS};

use crate::error::{DiskError, Result, optional};
use crate::format::{self, Checkpoint, Pin};
use crate::image::{Image, SegmentId};
use crate::layout::{Directory, sequence_of};
use crate::replay;
use crate::store::{Condition, Put};

pub const ROLLBACKS: &str = "rollbacks/";
/// Pins are checked concurrently, because a round of compaction checks every pin three times and writers may wait for it.
const STATUSES_IN_FLIGHT_MAX: usize = 128;

/// A pin with its map.
pub struct Pinned {
    pub key: String,
    pub id: String,
    pub original: Option<String>,
    pub creation_time: i64,
    pub image: Checkpoint,
    pub generation: u64,
    pub is_pending: bool,
}

impl Pinned {
    pub fn to_image(&self, directory: &Directory) -> Result<Image> {
        Image::from_checkpoint(&self.key, &self.image, directory.header.ancestors.len())
    }

    /// Whether the pin was neither deleted nor taken again. A new generation alone does not show that, because an edit of the ACL changes it too.
    pub async fn still_exists(&mut self, directory: &Directory) -> Result<bool> {
        let status = optional(directory.store.status(&self.key).await)?;
        if status.is_some_and(|it| it.generation == self.generation) {
            return Ok(true);
        }
        let current = read(directory, &self.key).await?.filter(|it| it.id == self.id);
        Ok(current.map(|it| self.generation = it.generation).is_some())
    }
}

/// Creates a pin with the map in `pin`, or else with the disk's current map. A pending pin of the same name is replaced.
pub async fn create(directory: &Directory, key: &str, pin: Pin) -> Result<Pinned> {
    let pin = Pin { is_pending: pin.image.is_none(), ..pin };
    let pending = read(directory, key).await?.filter(|it| it.is_pending);
    let condition = pending.map_or(Condition::Absent, |it| Condition::Generation(it.generation));
    let put = Put::new(format::encode(&pin), condition);
    match directory.store.put(key, put.clone()).await {
        // Full datanodes must not prevent a pin: a chain of backups needs its next snapshot before it can delete the last one.
        Err(DiskError::OutOfSpace(_)) => directory.store.put(key, put.with_reserve()).await?,
        stored => stored?,
    }
    let pinned =
        complete(directory, key, Some(&pin.id)).await?.filter(|pinned| pinned.id == pin.id);
    pinned.ok_or_else(|| {
        DiskError::Store(format!("key {key} was deleted or replaced while it was created"))
    })
}

/// Reads a pin, and completes it if it has no map yet.
pub async fn read(directory: &Directory, key: &str) -> Result<Option<Pinned>> {
    complete(directory, key, None).await
}

/// Reads and completes a pin as [`read`] does, and also confirms it if it has the id `own`.
async fn complete(directory: &Directory, key: &str, own: Option<&str>) -> Result<Option<Pinned>> {
    loop {
        let Some(object) = optional(directory.store.get(key).await)? else { return Ok(None) };
        let generation = object.generation;
        let pin: Pin = format::decode(key, &object.data)?;
        let is_pending = pin.is_pending && own != Some(&pin.id);
        let image = match pin.image {
            Some(image) if is_pending == pin.is_pending => {
                let Pin { id, original, creation_time, .. } = pin;
                return Ok(Some(Pinned {
                    key: key.to_owned(),
                    id,
                    original,
                    creation_time,
                    image,
                    generation,
                    is_pending,
                }));
            }
            Some(image) => Some(image),
            None => Some(replay::load(directory).await?.to_checkpoint()),
        };
        let complete = Put::new(
            format::encode(&Pin { image, is_pending, ..pin }),
            Condition::Generation(generation),
        );
        match directory.store.put(key, complete.with_reserve()).await {
            Ok(()) | Err(DiskError::AlreadyExists(_)) => {}
            Err(error) => return Err(error),
        }
    }
}

/// The names in [`SNAPSHOTS`] or [`CLONES`].
pub async fn names(directory: &Directory, kind: &str) -> Result<Vec<String>> {
    let keys = directory.store.list(&directory.key(kind), "").await?.keys;
    Ok(keys.into_iter().map(|(name, _)| name).collect())
}

/// The keys of all pins, except rollbacks before the record `first`. Each kind is listed when the previous one has been consumed.
///
/// Snapshots come first: a clone of a snapshot, and a rollback to it, are pinned before it can be deleted.
pub fn keys(directory: &Directory, first: u64) -> BoxStream<'_, Result<String>> {
    keys_by_kind(directory, first).map_ok(|keys| stream::iter(keys).map(Ok)).try_flatten().boxed()
}

fn keys_by_kind(directory: &Directory, first: u64) -> BoxStream<'_, Result<Vec<String>>> {
    let kinds = [SNAPSHOTS, CLONES, ROLLBACKS].map(str::to_owned);
    let listings = stream::iter(kinds).then(move |kind| async move {
        let mut names = names(directory, &kind).await?;
        names.retain(|name| kind != ROLLBACKS || sequence_of(name) >= Some(first));
        Ok(names.iter().map(|name| directory.key(&format!("{kind}{name}"))).collect())
    });
    listings.boxed()
}

/// A key with its generation, if it exists.
async fn with_generation(directory: &Directory, key: String) -> Result<(String, Option<u64>)> {
    let status = optional(directory.store.status(&key).await)?;
    Ok((key, status.map(|it| it.generation)))
}

/// The part of a pin that garbage collection and compaction need.
pub struct Hold {
    generation: u64,
    /// The first log record that the pin's map lacks.
    pub next: u64,
    /// The bytes that the pin's map reads of each log key.
    pub segments: Vec<(SegmentId, u64)>,
}

impl From<Pinned> for Hold {
    fn from(Pinned { generation, image, .. }: Pinned) -> Self {
        Self { generation, next: image.next, segments: image.bytes_by_segment() }
    }
}

/// The pins by their keys, so that a map is read only once.
#[derive(Default)]
pub struct PinCache(BTreeMap<String, Arc<Hold>>);

impl PinCache {
    /// The pins that [`Self::pinned`] has last seen.
    pub fn holds(&self) -> impl Iterator<Item = &Hold> {
        self.0.values().map(Arc::as_ref)
    }

    /// The generations of the pins that [`Self::pinned`] has last seen.
    pub fn generations(&self) -> Vec<u64> {
        self.holds().map(|hold| hold.generation).collect()
    }

    /// Refreshes the cache, and returns the log keys that pins hold. Rollbacks before the record `first` are ignored.
    pub async fn pinned(
        &mut self,
        directory: &Directory,
        first: u64,
    ) -> Result<BTreeSet<SegmentId>> {
        let mut current = BTreeMap::new();
        let mut kinds = keys_by_kind(directory, first);
        while let Some(keys) = kinds.try_next().await? {
            let statuses = stream::iter(keys).map(|key| with_generation(directory, key));
            let found: Vec<_> = statuses.buffered(STATUSES_IN_FLIGHT_MAX).try_collect().await?;
            for (key, generation) in found {
                let entry = match self.0.get(&key).filter(|it| Some(it.generation) == generation) {
                    Some(entry) => Some(entry.clone()),
                    None => read(directory, &key).await?.map(|pin| Arc::new(pin.into())),
                };
                current.extend(entry.map(|entry| (key, entry)));
            }
        }
        self.0 = current;
        Ok(self.holds().flat_map(|hold| &hold.segments).map(|(id, _)| *id).collect())
    }
}
