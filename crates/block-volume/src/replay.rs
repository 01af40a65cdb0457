//! Loads the state of a disk: its newest checkpoint and the log behind it.
//!
//! The disk may have a writer meanwhile, which deletes log keys before each new checkpoint. So a replay counts only if
//! its checkpoint is still the newest afterwards.

use futures_util::{StreamExt, TryStreamExt, stream};

use crate::error::{DiskError, Result, optional};
use crate::format::{self, Checkpoint, Record};
use crate::image::Image;
use crate::layout::Directory;

/// Most records fit into the first read of their key.
const FIRST_READ_BYTES: u64 = 16 << 10;
const READS_IN_FLIGHT: usize = 32;
const ATTEMPTS_MAX: usize = 100;

pub struct Replay {
    pub image: Image,
    /// The sequence number of the checkpoint that it began with.
    pub checkpoint: u64,
}

/// The record of a log key, and the position of its data.
pub async fn read_record(directory: &Directory, sequence: u64) -> Result<(Record, u64)> {
    let key = directory.log_key(sequence);
    let mut head = directory.store.read(&key, 0..FIRST_READ_BYTES).await?;
    let length = format::frame_length(&key, &head)?;
    if length > head.len() {
        head = directory.store.read(&key, 0..length as u64).await?;
    }
    Ok((format::decode(&key, &head)?, length as u64))
}

/// `None` if a newer checkpoint has replaced it.
pub async fn read_checkpoint(directory: &Directory, sequence: u64) -> Result<Option<Checkpoint>> {
    let key = directory.checkpoint_key(sequence);
    let object = optional(directory.store.get(&key).await)?;
    object.map(|object| format::decode(&key, &object.data)).transpose()
}

fn incomplete(directory: &Directory) -> DiskError {
    DiskError::Invalid(format!(
        "disk {} has no checkpoint: its creation or deletion was interrupted, or its keys were deleted",
        directory.name
    ))
}

/// A state that includes every flush which returned before this call. It continues from `earlier` if it can.
pub async fn load(directory: &Directory, mut earlier: Option<Replay>) -> Result<Replay> {
    let mut newest = directory.newest_checkpoint().await?;
    for _ in 0..ATTEMPTS_MAX {
        let checkpoint = newest.ok_or_else(|| incomplete(directory))?;
        let start = match earlier.take().filter(|replay| replay.checkpoint == checkpoint) {
            Some(replay) => Some(replay.image),
            None => read_image(directory, checkpoint).await?,
        };
        let replayed = match start {
            Some(image) => Some(replay_log(directory, image).await),
            None => None,
        };
        newest = directory.newest_checkpoint().await?;
        if let Some(image) = replayed.filter(|_| newest == Some(checkpoint)) {
            return Ok(Replay { image: image?, checkpoint });
        }
    }
    Err(DiskError::Store(format!("disk {} changes too fast to be loaded; retry", directory.name)))
}

async fn read_image(directory: &Directory, sequence: u64) -> Result<Option<Image>> {
    let (key, ancestors) = (directory.checkpoint_key(sequence), directory.header.ancestors.len());
    let checkpoint = read_checkpoint(directory, sequence).await?;
    checkpoint.map(|it| Image::from_checkpoint(&key, &it, ancestors)).transpose()
}

/// Applies the records up to the first gap.
async fn replay_log(directory: &Directory, mut image: Image) -> Result<Image> {
    let listed = directory.sequences("log/", image.next).await?;
    let mut records = stream::iter(listed)
        .map(|(sequence, _)| read_record(directory, sequence))
        .buffered(READS_IN_FLIGHT);
    while let Some((record, position)) = records.try_next().await? {
        // The listing is not atomic: it can miss a record that was committed before a listed one was written.
        while image.next < record.committed {
            let Some((missed, position)) = optional(read_record(directory, image.next).await)?
            else {
                let key = directory.log_key(image.next);
                return Err(DiskError::Corrupt(format!("key {key} is missing")));
            };
            image.apply(&missed, position)?;
        }
        if record.sequence == image.next {
            image.apply(&record, position)?;
        }
    }
    Ok(image)
}
