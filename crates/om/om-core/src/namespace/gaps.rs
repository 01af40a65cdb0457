//! Ranges of rows in which a snapshot has nothing, although many rows were created there after it.
//!
//! A scan of a snapshot has to step over those rows. A snapshot never gains a row, so later scans can skip such a range. The
//! ranges are only in memory, and change no result.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use parking_lot::Mutex;

/// The maximum number of ranges that are remembered. At this limit, all are forgotten.
const GAPS_MAX: usize = 4096;
/// The number of rows from which a range is worth a seek.
const GAP_ROWS_MIN: usize = 128;

/// The slot of a table, and the epoch of a snapshot.
type Table = (usize, u64);
pub(super) type Gap = Range<Vec<u8>>;

/// The start of each known range, by its end.
#[derive(Default)]
pub(super) struct Gaps(Mutex<BTreeMap<(Table, Vec<u8>), Vec<u8>>>);

impl Gaps {
    /// The first range that ends after `row`.
    pub fn next(&self, table: Table, row: &[u8]) -> Option<Gap> {
        let gaps = self.0.lock();
        let ((other, end), start) =
            gaps.range((Bound::Excluded((table, row.to_vec())), Bound::Unbounded)).next()?;
        (*other == table).then(|| start.clone()..end.clone())
    }

    pub fn insert(&self, table: Table, gap: Gap) {
        let mut gaps = self.0.lock();
        if gaps.len() >= GAPS_MAX {
            gaps.clear();
        }
        gaps.insert((table, gap.end), gap.start);
    }
}

/// Collects the ranges that one scan passes.
pub(super) struct GapFinder {
    /// Where the current range begins: after the last row that the snapshot has.
    start: Vec<u8>,
    /// The rows of the current range so far.
    absent: usize,
    pub found: Vec<Gap>,
}

impl GapFinder {
    pub fn new(start: &[u8]) -> Self {
        Self { start: start.to_vec(), absent: 0, found: Vec::new() }
    }

    /// Counts a row that the snapshot does not have.
    pub fn skip(&mut self) {
        self.absent += 1;
    }

    /// Ends the current range at a row of the snapshot, or at the end of the scan.
    pub fn end_at(&mut self, row: &[u8]) {
        if std::mem::take(&mut self.absent) >= GAP_ROWS_MIN && self.found.len() < GAPS_MAX {
            self.found.push(self.start.clone()..row.to_vec());
        }
        row.clone_into(&mut self.start);
        self.start.push(0);
    }
}
