//! Loads the state of a disk: its newest checkpoint and the log records after it.
//!
//! Meanwhile, a writer may store a new checkpoint and delete the log keys that precede it. So a replay is valid only if its checkpoint is
//! still the newest afterwards.

use futures_util::{StreamExt, TryStreamExt, stream};

use crate::error::{DiskError, Result, optional};
use crate::format::{self, Checkpoint, Control, Record, RecordId};
use crate::image::{Head, Image, SegmentId};
use crate::layout::{Directory, LOG};
use crate::{control, off_runtime};

/// Most records fit into the first read of their key.
const FIRST_READ_BYTES: u64 = 16 << 10;
const READS_IN_FLIGHT: usize = 32;
const ATTEMPTS_MAX: usize = 100;

/// The records, and possibly a checkpoint, that bring an image up to date.
#[derive(Default)]
pub struct Replay {
    /// The state after the last record.
    pub head: Head,
    /// The sequence number of the newest checkpoint.
    pub checkpoint: u64,
    /// The image of a checkpoint, which replaces the caller's image before the records are applied.
    base: Option<Image>,
    /// The records to apply, each with its encoded size.
    records: Vec<(Record, u64)>,
}

/// The record of a log key, and the position of its data.
pub async fn read_record(directory: &Directory, sequence: u64) -> Result<(Record, u64)> {
    read_record_of(directory, SegmentId::own(sequence)).await
}

/// As [`read_record`], for any log key in the disk's directory, such as a copy of an ancestor's key.
pub async fn read_record_of(directory: &Directory, segment: SegmentId) -> Result<(Record, u64)> {
    let key = directory.segment_key(segment, 0);
    let mut head = directory.store.read_start(&key, FIRST_READ_BYTES).await?;
    let length = format::frame_length(&key, &head)?;
    if length > head.len() {
        head = directory.store.read_start(&key, length as u64).await?;
    }
    Ok((format::decode(&key, &head)?, length as u64))
}

pub async fn has_record(directory: &Directory, id: RecordId) -> Result<bool> {
    let status = optional(directory.store.status(&directory.log_key(id.sequence)).await)?;
    Ok(status.is_some_and(|status| status.writer().is_none_or(|writer| writer == id.writer)))
}

pub async fn read_checkpoint(directory: &Directory, sequence: u64) -> Result<Checkpoint> {
    let key = directory.checkpoint_key(sequence);
    format::decode(&key, &directory.store.get(&key).await?.data)
}

pub async fn read_image(directory: &Directory, sequence: u64) -> Result<Image> {
    let (key, ancestors) = (directory.checkpoint_key(sequence), directory.header.ancestors.len());
    let checkpoint = read_checkpoint(directory, sequence).await?;
    off_runtime(checkpoint.extent_gaps.len(), move || {
        Image::from_checkpoint(&key, &checkpoint, ancestors)
    })
    .await?
}

fn missing(directory: &Directory, sequence: u64) -> DiskError {
    DiskError::Corrupt(format!("key {} is missing", directory.log_key(sequence)))
}

/// The error of a server that finds the log shorter than it has known it.
pub fn log_went_back() -> DiskError {
    let text = "its log has lost committed writes, as after a restore of the Ozone Manager; --force accepts that";
    DiskError::Corrupt(text.to_owned())
}

/// Loads an image that includes every flush which returned before this call.
pub async fn load(directory: &Directory) -> Result<Image> {
    let control = control::read(directory).await?.control;
    let mut image = Replay::load(directory, &control).await?.into_image()?;
    image.head.size = image.head.size.max(control.size);
    Ok(image)
}

impl Replay {
    /// Replays the whole disk, and fails if the log ends before `control.log_end`. `control` must have been read before this call.
    pub async fn load(directory: &Directory, control: &Control) -> Result<Self> {
        let mut replay = Self::default();
        replay.catch_up(directory).await?;
        if replay.head.next < control.log_end {
            return Err(missing(directory, replay.head.next));
        }
        Ok(replay)
    }

    /// Starts an empty replay for an image that already has this head.
    pub fn after(head: Head) -> Self {
        Self { head, ..Self::default() }
    }

    /// Adds the records that were committed after `self.head`.
    pub async fn catch_up(&mut self, directory: &Directory) -> Result<()> {
        let mut newest = directory.newest_checkpoint().await?;
        for _ in 0..ATTEMPTS_MAX {
            let checkpoint = newest.ok_or_else(|| {
                DiskError::Corrupt(format!(
                    "disk {} has no checkpoint. Run `ozone disk repair`; after an interrupted creation, clone, copy or deletion, run `ozone disk delete`",
                    directory.name
                ))
            })?;
            let more = Self::read(directory, self.head, checkpoint).await;
            newest = directory.newest_checkpoint().await?;
            if newest != Some(checkpoint) {
                continue;
            }
            let mut more = more?;
            if more.base.is_none() {
                self.records.append(&mut more.records);
                (more.base, more.records) = (self.base.take(), std::mem::take(&mut self.records));
            }
            *self = more;
            return Ok(());
        }
        Err(DiskError::Store(format!(
            "disk {} changes too fast to be loaded; retry",
            directory.name
        )))
    }

    /// Reads the records up to the first gap, and the checkpoint unless `head` has passed it.
    async fn read(directory: &Directory, head: Head, checkpoint: u64) -> Result<Self> {
        let mut replay = Self { checkpoint, ..Self::after(head) };
        match head.last.filter(|_| checkpoint < head.next) {
            Some(last) if !has_record(directory, last).await? => return Err(log_went_back()),
            Some(_) => {}
            None if checkpoint == head.next && head.last.is_some() => {}
            None => replay.head = replay.base.insert(read_image(directory, checkpoint).await?).head,
        }
        let listed = directory.sequences(LOG, replay.head.next).await?;
        let mut records = stream::iter(listed)
            .map(|(sequence, _)| read_record(directory, sequence))
            .buffered(READS_IN_FLIGHT);
        while let Some((record, bytes)) = records.try_next().await? {
            // The listing is not atomic: it can miss a record that was committed before a listed one was written.
            while replay.head.next < record.committed {
                let missed = optional(read_record(directory, replay.head.next).await)?;
                replay.push(missed.ok_or_else(|| missing(directory, replay.head.next))?)?;
            }
            if record.sequence == replay.head.next {
                replay.push((record, bytes))?;
            }
        }
        if replay.head.next < head.next { Err(log_went_back()) } else { Ok(replay) }
    }

    pub fn push(&mut self, record: (Record, u64)) -> Result<()> {
        self.head.advance(&record.0)?;
        self.records.push(record);
        Ok(())
    }

    pub fn apply_to(self, image: &mut Image) -> Result<()> {
        if let Some(base) = self.base {
            *image = base;
        }
        self.records.iter().try_for_each(|(record, bytes)| image.apply(record, *bytes))
    }

    /// Builds the image of a replay that began with [`Self::load`].
    pub fn into_image(self) -> Result<Image> {
        let mut image = Image::default();
        self.apply_to(&mut image).map(|()| image)
    }
}
