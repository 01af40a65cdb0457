//! The committed state of a disk: its extent map, and how much of each log key is still in use.

use std::collections::BTreeMap;
use std::ops::Range;

use rangemap::RangeMap;

use crate::error::{DiskError, Result};
use crate::format::{Attachment, Checkpoint, CheckpointSegment, Event, Record};
use crate::{DISK_BYTES_MAX, WINDOW};

/// No log key is larger; this keeps sums of stored numbers from overflowing.
const SEGMENT_BYTES_MAX: u64 = 1 << 30;
const SEQUENCE_MAX: u64 = 1 << 62;

/// A log key with data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SegmentId {
    /// 0 for the disk itself, 1 for its parent, and so on.
    pub origin: u32,
    pub sequence: u64,
}

/// Where the data of an extent are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Location {
    pub segment: SegmentId,
    /// The position in the key minus the offset on the disk, which stays the same when the extent is split.
    shift: u64,
}

impl Location {
    fn new(segment: SegmentId, offset: u64, position: u64) -> Self {
        Self { segment, shift: position.wrapping_sub(offset) }
    }

    /// The position in the key of an offset in the extent.
    pub fn position(self, offset: u64) -> u64 {
        offset.wrapping_add(self.shift)
    }
}

/// In bytes.
#[derive(Clone, Copy, Default, Debug)]
pub struct Usage {
    pub stored: u64,
    pub live: u64,
}

#[derive(Clone, Debug)]
pub struct Image {
    pub size: u64,
    /// The sequence number of the next log record.
    pub next: u64,
    pub attachment: Attachment,
    pub fences: Vec<u64>,
    /// What is not in the map reads as zeroes.
    pub extents: RangeMap<u64, Location>,
    /// The log keys that extents refer to.
    pub segments: BTreeMap<SegmentId, Usage>,
    /// The bytes of own log keys that have fallen out of use since this value was made.
    pub released_bytes: u64,
}

pub fn intersect(a: &Range<u64>, b: &Range<u64>) -> Range<u64> {
    a.start.max(b.start)..a.end.min(b.end)
}

/// A range that is not empty and lies on a disk of this size.
fn range_within(offset: u64, length: u64, size: u64) -> Option<Range<u64>> {
    Some(offset..offset.checked_add(length).filter(|end| length > 0 && *end <= size)?)
}

impl Image {
    pub fn new(size: u64) -> Self {
        Self {
            size,
            next: 0,
            attachment: Attachment::Closed,
            fences: Vec::new(),
            extents: RangeMap::new(),
            segments: BTreeMap::new(),
            released_bytes: 0,
        }
    }

    /// The bytes that do not read as a hole.
    pub fn allocated_bytes(&self) -> u64 {
        self.segments.values().map(|usage| usage.live).sum()
    }

    /// Applies the next log record, whose data begin at `position` of its key.
    pub fn apply(&mut self, record: &Record, mut position: u64) -> Result<()> {
        let invalid = || DiskError::Corrupt(format!("log record {} is invalid", record.sequence));
        let event = Event::try_from(record.event).map_err(|_| invalid())?;
        let size = record.size.unwrap_or(self.size);
        if record.sequence != self.next || size > DISK_BYTES_MAX {
            return Err(invalid());
        }
        if size < self.size {
            self.remove(size..self.size);
        }
        self.size = size;
        let segment = SegmentId { origin: 0, sequence: record.sequence };
        let (mut live, mut end) = (0, 0);
        for extent in &record.extents {
            let range = range_within(extent.offset, extent.length, size);
            let range = range.filter(|range| range.start >= end).ok_or_else(invalid)?;
            end = range.end;
            self.remove(range.clone());
            if !extent.is_hole {
                self.extents.insert(range, Location::new(segment, extent.offset, position));
                (position, live) = (position + extent.length, live + extent.length);
            }
        }
        if live > 0 {
            self.segments.insert(segment, Usage { stored: position, live });
        } else {
            self.released_bytes += position;
        }
        self.next += if event == Event::Fence { WINDOW } else { 1 };
        if event == Event::Fence && self.attachment != Attachment::Closed {
            self.fences.push(record.sequence);
        }
        self.attachment = match event {
            Event::None => self.attachment,
            Event::Fence => Attachment::Attached,
            Event::Detach => Attachment::Detached,
            Event::Close => Attachment::Closed,
        };
        Ok(())
    }

    fn remove(&mut self, range: Range<u64>) {
        for (extent, location) in self.extents.overlapping(&range) {
            let (id, removed) = (location.segment, intersect(extent, &range));
            let Some(usage) = self.segments.get_mut(&id) else { continue };
            usage.live -= removed.end - removed.start;
            if usage.live == 0 {
                self.released_bytes += if id.origin == 0 { usage.stored } else { 0 };
                self.segments.remove(&id);
            }
        }
        self.extents.remove(range);
    }

    pub fn to_checkpoint(&self) -> Checkpoint {
        let mut checkpoint = Checkpoint {
            size: self.size,
            next: self.next,
            attachment: self.attachment.into(),
            fences: self.fences.clone(),
            ..Checkpoint::default()
        };
        let ids: Vec<SegmentId> = self.segments.keys().copied().collect();
        checkpoint.segments.extend(self.segments.iter().map(|(id, usage)| CheckpointSegment {
            origin: id.origin,
            sequence: id.sequence,
            bytes: usage.stored,
        }));
        let mut end = 0;
        for (extent, location) in self.extents.iter() {
            checkpoint.extent_gaps.push(extent.start - end);
            checkpoint.extent_lengths.push(extent.end - extent.start);
            checkpoint
                .extent_segments
                .push(ids.partition_point(|id| *id < location.segment) as u64);
            checkpoint.extent_positions.push(location.position(extent.start));
            end = extent.end;
        }
        checkpoint
    }

    /// Reads the checkpoint in `key` of a disk with this many ancestors.
    pub fn from_checkpoint(key: &str, checkpoint: &Checkpoint, ancestors: usize) -> Result<Self> {
        Self::try_from_checkpoint(checkpoint, ancestors)
            .ok_or_else(|| DiskError::Corrupt(format!("the extent map in {key} is invalid")))
    }

    fn try_from_checkpoint(checkpoint: &Checkpoint, ancestors: usize) -> Option<Self> {
        let Checkpoint { extent_gaps, extent_lengths, extent_segments, extent_positions, .. } =
            checkpoint;
        let lists = [extent_lengths, extent_segments, extent_positions];
        let is_valid = lists.iter().all(|list| list.len() == extent_gaps.len())
            && checkpoint.size <= DISK_BYTES_MAX
            && checkpoint.next <= SEQUENCE_MAX;
        let mut image = Self {
            next: is_valid.then_some(checkpoint.next)?,
            attachment: Attachment::try_from(checkpoint.attachment).ok()?,
            fences: checkpoint.fences.clone(),
            ..Self::new(checkpoint.size)
        };
        let mut end = 0_u64;
        for (at, gap) in extent_gaps.iter().enumerate() {
            let (length, position) = (extent_lengths[at], extent_positions[at]);
            let range = range_within(end.checked_add(*gap)?, length, image.size)?;
            let segment = checkpoint.segments.get(usize::try_from(extent_segments[at]).ok()?)?;
            let id = SegmentId { origin: segment.origin, sequence: segment.sequence };
            let is_known =
                id.origin as usize <= ancestors && (id.origin > 0 || id.sequence < image.next);
            let usage =
                image.segments.entry(id).or_insert(Usage { stored: segment.bytes, live: 0 });
            range_within(position, length, usage.stored)
                .filter(|_| is_known && usage.stored <= SEGMENT_BYTES_MAX)?;
            usage.live += length;
            end = range.end;
            image.extents.insert(range.clone(), Location::new(id, range.start, position));
        }
        Some(image)
    }
}
