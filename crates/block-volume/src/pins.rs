//! Snapshots and clones: extent maps whose log keys must not be deleted.
//!
//! A pin is taken without the disk's writer, in two steps. It is created without a map, and then replaced by one with
//! the map of a replay that began afterwards. Garbage collection lists the pins after its checkpoint is stored, so it
//! either sees the pin, or the pin's replay starts from that checkpoint or a later one. Anyone who finds a pin without a
//! map completes it, so an interrupted command blocks nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::error::{DiskError, Result, optional};
use crate::format::{self, Checkpoint, Pin};
use crate::layout::Directory;
use crate::replay;
use crate::store::Condition;

pub const SNAPSHOTS: &str = "snapshots/";
pub const CLONES: &str = "clones/";

/// A pin with its map.
pub struct Pinned {
    pub id: String,
    pub creation_time: i64,
    pub image: Checkpoint,
    generation: u64,
}

/// Creates a pin with this map, or with the disk's current one.
pub async fn create(directory: &Directory, key: &str, pin: Pin) -> Result<Pinned> {
    directory.store.put(key, vec![format::encode(&pin)], Condition::Absent).await?;
    let pinned = read(directory, key).await?.filter(|pinned| pinned.id == pin.id);
    pinned.ok_or_else(|| DiskError::Store(format!("key {key} was deleted while it was created")))
}

/// Reads a pin, and completes it if it has no map yet.
pub async fn read(directory: &Directory, key: &str) -> Result<Option<Pinned>> {
    loop {
        let Some(object) = optional(directory.store.get(key).await)? else { return Ok(None) };
        let generation = object.generation;
        let pin: Pin = format::decode(key, &object.data)?;
        if let Some(image) = pin.image {
            let Pin { id, creation_time, .. } = pin;
            return Ok(Some(Pinned { id, creation_time, image, generation }));
        }
        let image = Some(replay::load(directory, None).await?.image.to_checkpoint());
        let complete = vec![format::encode(&Pin { image, ..pin })];
        match directory.store.put(key, complete, Condition::Generation(generation)).await {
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

/// The disk's own log keys that a map refers to.
pub fn own_segments(image: &Checkpoint) -> impl Iterator<Item = u64> {
    image.segments.iter().filter(|segment| segment.origin == 0).map(|segment| segment.sequence)
}

/// The log keys that each pin holds, by the pin's key and with its generation, so that a map is read only once.
#[derive(Default)]
pub struct PinCache(BTreeMap<String, (u64, Arc<[u64]>)>);

impl PinCache {
    /// The log keys that pins hold now.
    pub async fn pinned(&mut self, directory: &Directory) -> Result<BTreeSet<u64>> {
        let mut current = BTreeMap::new();
        // Snapshots first: a clone of a snapshot is pinned before that snapshot can be deleted.
        for kind in [SNAPSHOTS, CLONES] {
            for name in names(directory, kind).await? {
                let key = directory.key(&format!("{kind}{name}"));
                let generation = optional(directory.store.generation(&key).await)?;
                let entry = match self.0.get(&key).filter(|entry| Some(entry.0) == generation) {
                    Some(entry) => Some(entry.clone()),
                    None => read(directory, &key)
                        .await?
                        .map(|pin| (pin.generation, own_segments(&pin.image).collect())),
                };
                current.extend(entry.map(|entry| (key, entry)));
            }
        }
        self.0 = current;
        Ok(self.0.values().flat_map(|(_, segments)| segments.iter().copied()).collect())
    }
}
