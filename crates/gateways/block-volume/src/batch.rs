//! Writes that are gathered for one log key. A later write replaces an earlier one in the same batch.

use std::ops::Range;

use bytes::Bytes;
use rangemap::RangeMap;

use crate::format::{Event, Record, RecordExtent};

/// A batch is sealed when it has taken this many bytes, or requests.
pub const BYTES_MAX: usize = 4 << 20;
const REQUESTS_MAX: usize = 8_192;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Content {
    Hole,
    /// An index into the batch's buffers.
    Data(usize),
}

/// What a client does to a range that is not empty.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    Write(u64, Bytes),
    Trim(Range<u64>),
}

impl Change {
    pub fn range(&self) -> Range<u64> {
        match self {
            Self::Write(offset, data) => *offset..offset + data.len() as u64,
            Self::Trim(range) => range.clone(),
        }
    }
}

struct Buffer {
    /// On the disk.
    offset: u64,
    data: Bytes,
    /// See [`RecordExtent::age`].
    age: u64,
}

#[derive(Default)]
pub struct Batch {
    pub extents: RangeMap<u64, Content>,
    pub event: Option<Event>,
    /// The bytes of committed data that its clients have overwritten.
    pub overwritten_bytes: u64,
    /// The bytes that its clients have written. The others come from compaction.
    pub written_bytes: u64,
    buffers: Vec<Buffer>,
    bytes: usize,
    requests: usize,
}

impl Batch {
    pub fn is_empty(&self) -> bool {
        self.requests == 0 && self.event.is_none()
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX || self.requests >= REQUESTS_MAX
    }

    /// The size of its buffers, including what later writes have replaced.
    pub fn bytes(&self) -> u64 {
        self.bytes as u64
    }

    pub fn add(&mut self, change: Change) {
        if let Change::Write(_, data) = &change {
            self.written_bytes += data.len() as u64;
        }
        self.add_with_age(change, 0);
    }

    /// For data that compaction moves; see [`RecordExtent::age`].
    pub fn add_with_age(&mut self, change: Change, age: u64) {
        let range = change.range();
        self.requests += 1;
        let Change::Write(offset, data) = change else {
            return self.extents.insert(range, Content::Hole);
        };
        self.extents.insert(range, Content::Data(self.buffers.len()));
        self.bytes += data.len();
        self.buffers.push(Buffer { offset, data, age });
    }

    /// The bytes of a buffer at a range of the disk.
    pub fn slice(&self, buffer: usize, range: &Range<u64>) -> Bytes {
        let Buffer { offset, data, .. } = &self.buffers[buffer];
        data.slice((range.start - offset) as usize..(range.end - offset) as usize)
    }

    /// Its record without the writer's numbers, and the data that follow it.
    pub fn to_record(&self) -> (Record, Vec<Bytes>) {
        let (mut extents, mut data) = (Vec::<RecordExtent>::new(), Vec::new());
        for (range, content) in self.extents.iter() {
            let (length, is_hole) = (range.end - range.start, *content == Content::Hole);
            let age = match content {
                Content::Data(buffer) => self.buffers[*buffer].age,
                Content::Hole => 0,
            };
            match extents.last_mut() {
                Some(last)
                    if (last.is_hole, last.age) == (is_hole, age)
                        && last.offset + last.length == range.start =>
                {
                    last.length += length;
                }
                _ => extents.push(RecordExtent { offset: range.start, length, is_hole, age }),
            }
            if let Content::Data(buffer) = content {
                data.push(self.slice(*buffer, range));
            }
        }
        let event = self.event.unwrap_or(Event::None).into();
        (Record { event, extents, ..Record::default() }, data)
    }
}
