//! The committed state of a disk: its extent map, and how much of each log key is still in use.

mod checkpoint;

use std::collections::BTreeMap;
use std::ops::Range;

use rangemap::RangeMap;

use self::checkpoint::Capture;
use crate::error::{DiskError, Result};
use crate::format::{Attachment, Event, HistoryPoint, JournalPosition, Record, RecordId};
use crate::store::Identity;
use crate::{DISK_BYTES_MAX, WINDOW};

/// The most extents that a scan examines while it holds the disk's lock.
pub const SCAN_EXTENTS_MAX: usize = if cfg!(test) { 16 } else { 4_096 };
/// The most entries of a lineage. A diff across more rollbacks, renames and imports also contains the data that compaction has moved.
const LINEAGE_MAX: usize = 64;

/// Identifies a segment, which is a log key with data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SegmentId {
    /// The disk that wrote the key: 0 for the disk itself, 1 for its parent, and so on.
    pub origin: u32,
    pub sequence: u64,
}

impl SegmentId {
    pub fn own(sequence: u64) -> Self {
        Self { origin: 0, sequence }
    }
}

/// Where the data of an extent are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Location {
    pub segment: SegmentId,
    /// The position in the key minus the offset on the disk, which stays the same when the extent is split.
    shift: u64,
    /// See [`crate::format::RecordExtent::age`].
    age: u64,
}

impl Location {
    fn new(segment: SegmentId, offset: u64, position: u64, age: u64) -> Self {
        Self { segment, shift: position.wrapping_sub(offset), age }
    }

    /// Whether both are the same bytes of the same key.
    pub fn is_same_place(self, other: Self) -> bool {
        (self.segment, self.shift) == (other.segment, other.shift)
    }

    /// The `next` of a state since which no client has changed the extent.
    pub fn unchanged_since(self) -> u64 {
        let SegmentId { origin, sequence } = self.segment;
        if origin > 0 { 0 } else { (sequence + 1).saturating_sub(self.age) }
    }

    /// The position in the key of an offset in the extent.
    pub fn position(self, offset: u64) -> u64 {
        offset.wrapping_add(self.shift)
    }
}

/// How much of a log key is in use, in bytes.
#[derive(Clone, Copy, Default, Debug)]
pub struct Usage {
    pub identity: Identity,
    pub live: u64,
    /// The bytes that snapshots and clones will keep reading. Only compaction fills this in.
    pub retained: u64,
    /// The size of the key's record, if known. It is not garbage, because compaction would write as much again.
    record_bytes: u64,
}

impl Usage {
    pub fn garbage(&self) -> u64 {
        self.identity.bytes.saturating_sub(self.live.max(self.retained) + self.record_bytes)
    }
}

/// The state at the end of the log, without the extents.
#[derive(Clone, Copy, Default, Debug)]
pub struct Head {
    pub size: u64,
    /// The sequence number of the next log record.
    pub next: u64,
    pub last: Option<RecordId>,
    pub attachment: Attachment,
    pub journaled: Option<JournalPosition>,
    pub history: u64,
}

fn invalid(record: &Record) -> DiskError {
    DiskError::Corrupt(format!("log record {} is invalid", record.sequence))
}

impl Head {
    fn point(&self) -> HistoryPoint {
        HistoryPoint { history: self.history, next: self.next }
    }

    /// Returns an empty record of `writer` with the next sequence number.
    pub fn next_record(&self, writer: u64) -> Record {
        Record { writer, sequence: self.next, committed: self.next, ..Record::default() }
    }

    pub fn advance(&mut self, record: &Record) -> Result<()> {
        let event = Event::try_from(record.event).map_err(|_| invalid(record))?;
        let size = record.size.unwrap_or(self.size);
        let is_successor =
            event == Event::Fence || self.last.is_none_or(|it| it.writer == record.writer);
        if record.sequence != self.next || size > DISK_BYTES_MAX || !is_successor {
            return Err(invalid(record));
        }
        *self = Self {
            size,
            next: self.next + if event == Event::Fence { WINDOW } else { 1 },
            last: Some(record.id()),
            attachment: match event {
                Event::None => self.attachment,
                Event::Fence => Attachment::Attached,
                Event::Detach => Attachment::Detached,
                Event::Close => Attachment::Closed,
            },
            journaled: record.journaled.or(self.journaled),
            history: record.history.unwrap_or(self.history),
        };
        Ok(())
    }
}

#[derive(Clone, Default, Debug)]
pub struct Image {
    pub head: Head,
    pub fences: Vec<u64>,
    /// The extent map. Ranges that are not in it read as zeroes.
    pub extents: RangeMap<u64, Location>,
    /// The log keys that extents refer to.
    pub segments: BTreeMap<SegmentId, Usage>,
    /// The bytes of the log keys that have become unused since this image was loaded.
    pub released_bytes: u64,
    /// See [`crate::format::Checkpoint::lineage`].
    lineage: Vec<HistoryPoint>,
    /// The number of the disk's ancestors.
    ancestors: usize,
    /// The checkpoint that is being taken.
    capture: Option<Capture>,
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
        Self { head: Head { size, ..Head::default() }, ..Self::default() }
    }

    /// The bytes that do not read as a hole.
    pub fn allocated_bytes(&self) -> u64 {
        self.segments.values().map(|usage| usage.live).sum()
    }

    /// The bytes within `range` that do not read as a hole.
    pub fn allocated_in(&self, range: &Range<u64>) -> u64 {
        let parts = self.extents.overlapping(range).map(|(extent, _)| intersect(extent, range));
        parts.map(|part| part.end - part.start).sum()
    }

    /// The log keys that extents refer to.
    pub fn identities(&self) -> impl Iterator<Item = (SegmentId, Identity)> {
        self.segments.iter().map(|(id, usage)| (*id, usage.identity))
    }

    /// Whether this image results from `earlier` by writes and trims. That is false for the states that a rollback has discarded.
    pub fn descends_from(&self, earlier: &Head) -> bool {
        let mut points = self.lineage.iter().copied().chain([self.head.point()]);
        points.any(|point| point.history == earlier.history && point.next >= earlier.next)
    }

    /// Applies the next log record, which takes the first `record_bytes` of its key.
    pub fn apply(&mut self, record: &Record, record_bytes: u64) -> Result<()> {
        let before = self.head;
        self.head.advance(record)?;
        if record.event() == Event::Fence && before.attachment != Attachment::Closed {
            self.fences.push(record.sequence);
        }
        if let Some(content) = &record.content {
            let image = Self::from_checkpoint("a rollback", content, self.ancestors)?;
            if image.head.size != self.head.size || image.head.next > record.sequence {
                return Err(invalid(record));
            }
            (self.extents, self.segments) = (image.extents, image.segments);
            self.lineage = image.lineage;
        } else if record.history.is_some() {
            self.lineage.push(before.point());
        }
        self.lineage.drain(..self.lineage.len().saturating_sub(LINEAGE_MAX));
        self.cut_from(before.size);
        let (segment, mut live, mut end) = (SegmentId::own(record.sequence), 0, 0);
        for extent in &record.extents {
            let range = range_within(extent.offset, extent.length, self.head.size);
            let range = range.filter(|range| range.start >= end).ok_or_else(|| invalid(record))?;
            end = range.end;
            self.remove(range.clone());
            if !extent.is_hole {
                let at = Location::new(segment, extent.offset, record_bytes + live, extent.age);
                self.extents.insert(range, at);
                live += extent.length;
            }
        }
        if live > 0 {
            let identity = Identity { writer: Some(record.writer), bytes: record_bytes + live };
            self.segments.insert(segment, Usage { identity, live, retained: 0, record_bytes });
        } else {
            self.released_bytes += record_bytes;
        }
        Ok(())
    }

    /// Changes the size, as a log record does.
    pub fn resize(&mut self, size: u64) {
        let before = std::mem::replace(&mut self.head.size, size);
        self.cut_from(before);
    }

    /// Removes what lies between the end of the disk and its former size.
    fn cut_from(&mut self, former_size: u64) {
        if self.head.size < former_size {
            self.remove(self.head.size..former_size);
        }
    }

    /// Makes a range a hole.
    pub fn remove(&mut self, range: Range<u64>) {
        for (extent, location) in self.extents.overlapping(&range) {
            let (id, removed) = (location.segment, intersect(extent, &range));
            if let Some(capture) = &mut self.capture {
                capture.add(&removed, *location);
            }
            let Some(usage) = self.segments.get_mut(&id) else { continue };
            usage.live -= removed.end - removed.start;
            if usage.live == 0 {
                self.released_bytes += usage.identity.bytes;
                self.segments.remove(&id);
            }
        }
        self.extents.remove(range);
    }
}
