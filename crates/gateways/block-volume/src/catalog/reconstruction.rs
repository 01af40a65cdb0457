//! Rebuilds the extent map of a disk that has no readable checkpoint.
//!
//! Every log key with live data still exists, and its record says where these data belong. So the remaining records are applied in order,
//! on top of the newest map that a pin has kept. Garbage collection may have deleted records without live data, and with them a trim or a
//! rollback. The result is therefore exact only if the log has no gap.

use futures_util::{StreamExt, TryStreamExt, stream};

use super::clones::{inherited, pins_of};
use super::{LOOKUPS_IN_FLIGHT, RepairOptions};
use crate::error::Result;
use crate::format::{self, Checkpoint, Record};
use crate::image::{Image, SegmentId};
use crate::layout::Directory;
use crate::{SECTOR_BYTES, control, pins, replay};

pub struct Reconstruction {
    pub image: Image,
    /// Whether the rebuilt map is certain to equal the lost one.
    pub is_exact: bool,
}

/// Rebuilds the extent map. Returns `None` if nothing is left to rebuild it from, as after an interrupted creation.
pub async fn reconstruct(
    directory: &Directory,
    options: RepairOptions,
) -> Result<Option<Reconstruction>> {
    let (stored, checkpoint) =
        (directory.stored_segments().await?, directory.newest_checkpoint().await?);
    let (pinned, size) =
        (newest_pin(directory, options).await?, noted_size(directory, checkpoint, options).await?);
    if stored.is_empty() && checkpoint.is_none() && pinned.is_none() {
        return Ok(None);
    }
    let log = Log { directory, options, stored: stored.into_iter().map(|(id, _)| id).collect() };
    let base = match pinned {
        None => pin_on_parent(directory, options).await?,
        own => own,
    };
    let is_base_exact = base.is_some() || directory.header.ancestors.is_empty() && size.is_some();
    let mut image = log.image_of(&match base {
        Some(base) => base,
        None => log.of_copies().await?,
    })?;
    let gap = log.apply(&mut image, 0, checkpoint.zip(size)).await?;
    let control = options.readable(control::read(directory).await)?;
    let log_end = control.map_or(0, |it| it.control.log_end).max(checkpoint.unwrap_or(0));
    let is_exact = is_base_exact && !gap.has_lost_records && gap.sequence >= log_end;
    Ok((image.head.size > 0).then_some(Reconstruction { image, is_exact }))
}

/// Returns the size of the disk from the note of a checkpoint key. Copied keys, and those of earlier releases, have no note.
async fn noted_size(
    directory: &Directory,
    checkpoint: Option<u64>,
    options: RepairOptions,
) -> Result<Option<u64>> {
    let Some(key) = checkpoint.map(|it| directory.checkpoint_key(it)) else { return Ok(None) };
    let note = options.readable(directory.store.status(&key).await)?.and_then(|it| it.note);
    Ok(note.and_then(|note| format::decode::<Checkpoint>(&key, &note).ok()).map(|it| it.size))
}

async fn read_map(
    directory: &Directory,
    key: &str,
    options: RepairOptions,
) -> Result<Option<Checkpoint>> {
    let pin = options.readable(pins::read(directory, key).await)?.flatten();
    // A pin that `pin_again` has restored only lists log keys, and has no extent map.
    Ok(pin.map(|pin| pin.image).filter(|map| map.size > 0))
}

async fn newest_pin(directory: &Directory, options: RepairOptions) -> Result<Option<Checkpoint>> {
    let (mut newest, mut keys) = (None, pins::keys(directory, 0));
    while let Some(key) = keys.try_next().await? {
        let map = read_map(directory, &key, options).await?;
        newest = newest.into_iter().chain(map).max_by_key(|map: &Checkpoint| map.next);
    }
    Ok(newest)
}

/// Returns the extent map that a clone began with, from its pin on the parent.
async fn pin_on_parent(
    directory: &Directory,
    options: RepairOptions,
) -> Result<Option<Checkpoint>> {
    let Some(parent) = directory.parent() else { return Ok(None) };
    let pins = options.readable(pins_of(&parent).await)?.unwrap_or_default();
    let Some(own) = pins.iter().find(|pin| pin.id == directory.header.id) else { return Ok(None) };
    Ok(read_map(&parent, &own.key, options).await?.map(inherited))
}

/// The first record that a log lacks.
struct Gap {
    sequence: u64,
    /// Whether records were lost. Otherwise the gap is just the end of the log.
    has_lost_records: bool,
}

/// The log keys in the directory of a disk.
struct Log<'a> {
    directory: &'a Directory,
    options: RepairOptions,
    stored: Vec<SegmentId>,
}

impl Log<'_> {
    fn image_of(&self, map: &Checkpoint) -> Result<Image> {
        Image::from_checkpoint(&self.directory.key(""), map, self.directory.header.ancestors.len())
    }

    /// Rebuilds the inherited extent map from the log keys that a flattened clone has copied from its ancestors.
    async fn of_copies(&self) -> Result<Checkpoint> {
        let mut map = Checkpoint::default();
        for origin in (1..=self.directory.header.ancestors.len() as u32).rev() {
            let mut image = self.image_of(&map)?;
            self.apply(&mut image, origin, None).await?;
            map = inherited(image.to_checkpoint());
        }
        Ok(map)
    }

    /// Applies the readable records of one origin. `size` is a sequence number, and the size that the disk had before it.
    async fn apply(
        &self,
        image: &mut Image,
        origin: u32,
        mut size: Option<(u64, u64)>,
    ) -> Result<Gap> {
        let first = image.head.next;
        size.take_if(|(sequence, _)| *sequence < first);
        let ids = self.stored.iter().filter(|id| id.origin == origin && id.sequence >= first);
        let read =
            |id: SegmentId| async move { (id, replay::read_record_of(self.directory, id).await) };
        let mut records =
            stream::iter(Vec::from_iter(ids.copied())).map(read).buffered(LOOKUPS_IN_FLIGHT);
        let (mut gap, mut has_lost_records) = (None, false);
        while let Some((SegmentId { sequence, .. }, read)) = records.next().await {
            // A fenced writer has left this record, which was never committed.
            if sequence < image.head.next {
                continue;
            }
            let Some((record, bytes)) = self.options.readable(read)? else {
                has_lost_records = true;
                continue;
            };
            if sequence > image.head.next {
                gap.get_or_insert(image.head.next);
            }
            has_lost_records |= !record.is_repair && gap.is_some_and(|gap| gap < record.committed);
            if let Some((_, size)) = size.take_if(|(before, _)| *before <= sequence) {
                image.resize(size);
            }
            image.resize(image.head.size.max(end_of(&record)));
            (image.head.next, image.head.last) = (sequence, None);
            image.apply(&record, bytes)?;
        }
        size.into_iter().for_each(|(_, size)| image.resize(size));
        Ok(Gap { sequence: gap.unwrap_or(image.head.next), has_lost_records })
    }
}

/// The smallest size of a disk that holds all extents of `record`.
fn end_of(record: &Record) -> u64 {
    let end = record.extents.last().map_or(0, |it| it.offset.saturating_add(it.length));
    end.min(crate::DISK_BYTES_MAX).next_multiple_of(SECTOR_BYTES)
}
