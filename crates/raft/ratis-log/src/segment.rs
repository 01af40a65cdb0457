//! The in-memory index of a log: which segment file holds which entries, with sparse byte offsets.

use std::collections::VecDeque;

/// The index stores the byte offset of one in this many entries; a reader scans from there.
const MARK_STRIDE: u64 = 64;

/// The index range, size and sparse entry offsets of one segment file.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    /// Index of the first entry.
    pub first: u64,
    /// Index after the last entry.
    pub next: u64,
    /// Closed segments carry their last index in their name and grow no more.
    pub closed: bool,
    /// Bytes in use, header included, padding not.
    pub bytes: u64,
    /// `(index, offset)` of every 64th entry.
    pub marks: Vec<(u64, u64)>,
}

impl Segment {
    /// A segment with nothing but its header.
    pub fn new(first: u64) -> Self {
        let bytes = crate::format::MAGIC.len() as u64;
        Self { first, next: first, closed: false, bytes, marks: Vec::new() }
    }

    /// Records an appended entry whose frame is `length` bytes long.
    pub fn push(&mut self, length: usize) {
        if (self.next - self.first).is_multiple_of(MARK_STRIDE) {
            self.marks.push((self.next, self.bytes));
        }
        self.next += 1;
        self.bytes += length as u64;
    }

    /// Removes the entries from `index` on; `offset` is the byte offset of that entry.
    pub fn cut(&mut self, index: u64, offset: u64) {
        self.next = index;
        self.bytes = offset;
        self.marks.retain(|(at, _)| *at < index);
    }

    /// The nearest indexed (entry index, byte offset) at or before `index`.
    pub fn mark(&self, index: u64) -> (u64, u64) {
        let after = self.marks.partition_point(|(at, _)| *at <= index);
        after
            .checked_sub(1)
            .and_then(|at| self.marks.get(at).copied())
            .unwrap_or((self.first, crate::format::MAGIC.len() as u64))
    }

    /// The segment's file name, which differs between open and closed segments.
    pub fn name(&self) -> String {
        self.name_if(self.closed)
    }

    /// The segment's name, and the one that its file has between a rename and the update of this index.
    pub fn possible_names(&self) -> [String; 2] {
        [self.closed, !self.closed].map(|closed| self.name_if(closed))
    }

    fn name_if(&self, closed: bool) -> String {
        if closed {
            format!("log_{}-{}", self.first, self.next.saturating_sub(1))
        } else {
            format!("log_inprogress_{}", self.first)
        }
    }

    /// Whether the segment holds no entry.
    pub fn is_empty(&self) -> bool {
        self.next == self.first
    }
}

/// Parses a segment's file name into its first index and, if it is closed, its last index.
pub fn parse_name(name: &str) -> Option<(u64, Option<u64>)> {
    let rest = name.strip_prefix("log_")?;
    if let Some(first) = rest.strip_prefix("inprogress_") {
        return Some((first.parse().ok()?, None));
    }
    let (first, last) = rest.split_once('-')?;
    Some((first.parse().ok()?, Some(last.parse().ok()?)))
}

/// The segments of a group, oldest first; each starts where the one before ends.
#[derive(Debug, Default)]
pub(crate) struct Segments {
    pub list: VecDeque<Segment>,
    /// Index of the next entry.
    pub next: u64,
}

impl Segments {
    /// Index of the first entry in the log, or of the next entry if the log is empty.
    pub fn first(&self) -> u64 {
        self.list.iter().find(|s| !s.is_empty()).map_or(self.next, |s| s.first)
    }

    /// Whether the segments leave no gap up to `next`, and only the last one is open.
    pub fn is_contiguous(&self) -> bool {
        let mut pairs = self.list.iter().zip(self.list.iter().skip(1));
        pairs.all(|(before, after)| before.closed && before.next == after.first)
            && self.list.back().is_none_or(|last| last.next == self.next)
    }

    /// The segment that holds `index`.
    pub fn find(&self, index: u64) -> Option<&Segment> {
        let after = self.list.partition_point(|s| s.first <= index);
        self.list.get(after.checked_sub(1)?).filter(|s| index < s.next)
    }

    /// The segment that is being written.
    pub fn open(&mut self) -> Option<&mut Segment> {
        self.list.back_mut().filter(|s| !s.closed)
    }
}
