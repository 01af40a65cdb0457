//! Converts an image to a checkpoint, and back.
//!
//! A writer captures its checkpoint in small steps, between which the image changes. The result is still the image as it was at the start:
//! the capture skips extents in later log keys, and `Image::remove` hands it the extents that are removed ahead of its cursor.

use std::ops::Range;

use super::{Head, Image, Location, SCAN_EXTENTS_MAX, SegmentId, Usage, range_within};
use crate::DISK_BYTES_MAX;
use crate::error::{DiskError, Result};
use crate::format::{Attachment, Checkpoint, CheckpointSegment};
use crate::store::Identity;

/// No log key is larger; this keeps sums of stored numbers from overflowing.
const SEGMENT_BYTES_MAX: u64 = 1 << 30;
const SEQUENCE_MAX: u64 = 1 << 62;

/// An image as it was at one moment.
#[derive(Clone, Debug)]
pub struct Capture {
    /// The checkpoint without its extents.
    checkpoint: Checkpoint,
    extents: Vec<(Range<u64>, Location)>,
    /// All extents before this offset have been captured.
    cursor: u64,
}

impl Checkpoint {
    pub fn segment_ids(&self) -> impl Iterator<Item = SegmentId> {
        self.segments.iter().map(CheckpointSegment::id)
    }

    /// Returns the bytes that this map reads of each log key. The pin of a restored clone has no extents, and counts as reading whole keys.
    pub fn bytes_by_segment(&self) -> Vec<(SegmentId, u64)> {
        let is_whole = self.extent_lengths.is_empty();
        let start = |it: &CheckpointSegment| (it.id(), if is_whole { it.bytes } else { 0 });
        let mut sums = Vec::from_iter(self.segments.iter().map(start));
        for (segment, length) in self.extent_segments.iter().zip(&self.extent_lengths) {
            if let Some((_, sum)) = sums.get_mut(*segment as usize) {
                *sum = sum.saturating_add(*length);
            }
        }
        sums
    }
}

impl CheckpointSegment {
    pub fn identity(&self) -> Identity {
        Identity { writer: self.writer, bytes: self.bytes }
    }

    pub fn id(&self) -> SegmentId {
        SegmentId { origin: self.origin, sequence: self.sequence }
    }
}

impl Capture {
    fn new(image: &Image) -> Self {
        let Head { size, next, last, attachment, journaled, history } = image.head;
        let segment = |(SegmentId { origin, sequence }, Identity { writer, bytes })| {
            CheckpointSegment { origin, sequence, bytes, writer }
        };
        let checkpoint = Checkpoint {
            size,
            next,
            last,
            attachment: attachment.into(),
            journaled,
            history,
            fences: image.fences.clone(),
            lineage: image.lineage.clone(),
            segments: image.identities().map(segment).collect(),
            ..Checkpoint::default()
        };
        // The list gets spare capacity, because writes split extents meanwhile and growing it would copy it under the disk's lock.
        Self { checkpoint, extents: Vec::with_capacity(2 * image.extents.len()), cursor: 0 }
    }

    pub(super) fn add(&mut self, range: &Range<u64>, location: Location) {
        let SegmentId { origin, sequence } = location.segment;
        if range.start >= self.cursor && (origin > 0 || sequence < self.checkpoint.next) {
            self.extents.push((range.clone(), location));
        }
    }

    pub fn extent_count(&self) -> usize {
        self.extents.len()
    }

    pub fn into_checkpoint(self) -> Checkpoint {
        let Self { mut checkpoint, mut extents, .. } = self;
        extents.sort_by_key(|(extent, _)| extent.start);
        if extents.iter().any(|(_, location)| location.age > 0) {
            checkpoint.extent_ages = extents.iter().map(|(_, location)| location.age).collect();
        }
        let mut end = 0;
        for (extent, location) in extents {
            let segment = checkpoint.segments.partition_point(|it| it.id() < location.segment);
            checkpoint.extent_gaps.push(extent.start - end);
            checkpoint.extent_lengths.push(extent.end - extent.start);
            checkpoint.extent_segments.push(segment as u64);
            checkpoint.extent_positions.push(location.position(extent.start));
            end = extent.end;
        }
        checkpoint
    }
}

impl Image {
    pub fn begin_capture(&mut self) {
        self.capture = Some(Capture::new(self));
    }

    /// Captures some more extents. Returns the capture when it has all.
    pub fn continue_capture(&mut self) -> Option<Capture> {
        let (capture, mut count) = (self.capture.as_mut()?, 0);
        for (extent, location) in
            self.extents.overlapping(capture.cursor..u64::MAX).take(SCAN_EXTENTS_MAX)
        {
            capture.add(extent, *location);
            (capture.cursor, count) = (extent.end, count + 1);
        }
        self.capture.take_if(|_| count < SCAN_EXTENTS_MAX)
    }

    pub fn to_checkpoint(&self) -> Checkpoint {
        let mut capture = Capture::new(self);
        self.extents.iter().for_each(|(extent, location)| capture.add(extent, *location));
        capture.into_checkpoint()
    }

    /// Reads the checkpoint in `key` of a disk with this many ancestors.
    pub fn from_checkpoint(key: &str, checkpoint: &Checkpoint, ancestors: usize) -> Result<Self> {
        Self::try_from_checkpoint(checkpoint, ancestors)
            .ok_or_else(|| DiskError::Corrupt(format!("the extent map in {key} is invalid")))
    }

    fn try_from_checkpoint(checkpoint: &Checkpoint, ancestors: usize) -> Option<Self> {
        let Checkpoint { extent_gaps, extent_lengths, extent_segments, extent_positions, .. } =
            checkpoint;
        let Checkpoint { size, next, last, journaled, history, .. } = *checkpoint;
        let lists = [extent_lengths, extent_segments, extent_positions];
        if lists.iter().any(|list| list.len() != extent_gaps.len())
            || ![0, extent_gaps.len()].contains(&checkpoint.extent_ages.len())
            || size > DISK_BYTES_MAX
            || next > SEQUENCE_MAX
        {
            return None;
        }
        let attachment = Attachment::try_from(checkpoint.attachment).ok()?;
        let head = Head { size, next, last, attachment, journaled, history };
        let (fences, lineage) = (checkpoint.fences.clone(), checkpoint.lineage.clone());
        let mut image = Self { head, fences, lineage, ancestors, ..Self::default() };
        let mut end = 0_u64;
        for (at, gap) in extent_gaps.iter().enumerate() {
            let (length, position) = (extent_lengths[at], extent_positions[at]);
            let range = range_within(end.checked_add(*gap)?, length, size)?;
            let segment = checkpoint.segments.get(usize::try_from(extent_segments[at]).ok()?)?;
            let (id, identity) = (segment.id(), segment.identity());
            let is_known = id.origin as usize <= ancestors && (id.origin > 0 || id.sequence < next);
            let usage = image.segments.entry(id).or_insert(Usage { identity, ..Usage::default() });
            range_within(position, length, usage.identity.bytes)
                .filter(|_| is_known && identity.bytes <= SEGMENT_BYTES_MAX)?;
            usage.live += length;
            end = range.end;
            let age = checkpoint.extent_ages.get(at).copied().unwrap_or(0);
            image.extents.insert(range.clone(), Location::new(id, range.start, position, age));
        }
        Some(image)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;
    use crate::format::{Record, RecordExtent};

    #[test]
    fn a_checkpoint_that_is_taken_between_writes_has_the_extents_of_its_start() {
        for seed in 0..50 {
            let (mut image, mut rng) = (Image::new(10_100), StdRng::seed_from_u64(seed));
            let mut write = |image: &mut Image, count| {
                for _ in 0..count {
                    let (offset, length) = (rng.random_range(0..10_000), rng.random_range(1..100));
                    let (is_hole, age) = (rng.random_ratio(1, 5), rng.random_range(0..3));
                    let extents = vec![RecordExtent { offset, length, is_hole, age }];
                    image.apply(&Record { extents, ..image.head.next_record(1) }, 30).unwrap();
                }
            };
            write(&mut image, 500);
            let expected = image.to_checkpoint();
            image.begin_capture();
            let capture = loop {
                write(&mut image, 10);
                if let Some(capture) = image.continue_capture() {
                    break capture;
                }
            };
            let taken = Image::from_checkpoint("", &capture.into_checkpoint(), 0).unwrap();
            assert_eq!(taken.to_checkpoint(), expected, "seed {seed}");
        }
    }
}
