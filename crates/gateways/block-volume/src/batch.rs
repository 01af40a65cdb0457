//! A batch: the writes and trims that are gathered for one log key. A later change replaces an earlier one in the same batch.

use std::ops::Range;

use bytes::Bytes;
use rangemap::RangeMap;

use crate::format::{Event, Record, RecordExtent};

/// A batch is sealed when it holds this many bytes, or [`REQUESTS_MAX`] requests.
pub const BYTES_MAX: usize = 4 << 20;
const REQUESTS_MAX: usize = 8_192;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Content {
    Hole,
    /// An index into the batch's buffers.
    Data(usize),
}

/// A client's write or trim. Its range is never empty.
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
    /// The offset of the data on the disk.
    offset: u64,
    data: Bytes,
    /// See [`RecordExtent::age`].
    age: u64,
}

#[derive(Default)]
pub struct Batch {
    pub extents: RangeMap<u64, Content>,
    pub event: Option<Event>,
    /// The bytes of committed data that clients overwrite with this batch.
    pub overwritten_bytes: u64,
    /// The bytes that clients have written to this batch. The rest of its bytes come from compaction.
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

    /// The size of the batch's buffers, including data that later writes have replaced.
    pub fn bytes(&self) -> u64 {
        self.bytes as u64
    }

    pub fn add(&mut self, change: Change) {
        if let Change::Write(_, data) = &change {
            self.written_bytes += data.len() as u64;
        }
        self.add_with_age(change, 0);
    }

    /// Adds a change with an age, which is 0 except for data that compaction moves; see [`RecordExtent::age`].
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

    /// Returns the bytes of a buffer that belong to `range`, which is given in disk offsets.
    pub fn slice(&self, buffer: usize, range: &Range<u64>) -> Bytes {
        let Buffer { offset, data, .. } = &self.buffers[buffer];
        data.slice((range.start - offset) as usize..(range.end - offset) as usize)
    }

    /// Returns the batch's log record, and the data that follow it in the key. The caller fills in the writer and the sequence numbers.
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
