//! Sets of pages.

use std::ops::Range;

pub const PAGE_BYTES: u64 = 4096;

/// The pages that a range of bytes touches.
pub fn pages_of(bytes: &Range<u64>) -> Range<u64> {
    if bytes.is_empty() { 0..0 } else { bytes.start / PAGE_BYTES..bytes.end.div_ceil(PAGE_BYTES) }
}

/// Disjoint ranges of page numbers.
#[derive(Clone, Default)]
pub struct Pages(Vec<Range<u64>>);

impl Pages {
    pub fn ranges(&self) -> &[Range<u64>] {
        &self.0
    }

    pub fn bytes(&self) -> u64 {
        self.0.iter().map(|range| (range.end - range.start) * PAGE_BYTES).sum()
    }

    pub fn insert(&mut self, pages: Range<u64>) {
        self.remove(&pages);
        self.0.push(pages);
    }

    pub fn remove(&mut self, pages: &Range<u64>) {
        if !pages.is_empty() {
            let rests = |own: &Range<u64>| {
                [own.start..own.end.min(pages.start), own.start.max(pages.end)..own.end]
            };
            self.0 = self.0.iter().flat_map(rests).filter(|rest| !rest.is_empty()).collect();
        }
    }
}
