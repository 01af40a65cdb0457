//! The past times that an archive can restore, by what the datanodes have. Does no I/O.
//!
//! A time needs a complete checkpoint before it, the log from there on, and the blocks of the keys that were deleted since.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::catalog::{Catalog, Chain, Link};
use crate::format::{Base, Identity};

/// What one listing shows. It stays valid while the members go on writing. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default)]
pub struct RecoveryPoints {
    /// From the oldest complete checkpoint of each chain to its end.
    spans: Vec<RangeInclusive<u64>>,
    /// Each window that the labels name, and until when it was set.
    windows: BTreeMap<u64, u64>,
    /// When an administrator last freed what the window kept.
    dropped_ms: u64,
}

impl RecoveryPoints {
    /// `complete` are chains with their oldest complete checkpoints. `is_member` tells the writers that still archive.
    pub fn new(
        catalog: &Catalog,
        complete: &[(Chain<'_>, &Base)],
        is_member: impl Fn(&Identity) -> bool,
    ) -> Self {
        // The order of each node's log blocks. One that is unreadable also ends the block before it.
        let starts: BTreeMap<_, _> = (catalog.blocks.values().map(|block| &block.label))
            .filter_map(|it| {
                Some(((&*it.writer.node, it.time_ms, it.block), it.log.as_ref()?.start))
            })
            .collect();
        let end_ms = |Link { label, .. }: Link<'_>| {
            let ((node, ..), start) =
                starts.range((&*label.writer.node, label.time_ms, label.block)..).nth(1)?;
            (*node == label.writer.node).then_some(start.time_ms.max(label.time_ms))
        };
        let mut points = Self { dropped_ms: catalog.listing.window_dropped_ms, ..Self::default() };
        for link in catalog.links() {
            points.dropped_ms = points.dropped_ms.max(link.log.notes.window_dropped_ms);
            let until_ms = points.windows.entry(link.log.window_ms).or_default();
            *until_ms = end_ms(link).unwrap_or(link.label.time_ms).max(*until_ms);
        }
        for (chain, base) in complete {
            let head = chain.head();
            let open_end =
                if is_member(&head.label.writer) { u64::MAX } else { head.label.time_ms };
            points.spans.push(base.until.time_ms..=end_ms(head).unwrap_or(open_end));
        }
        points
    }

    /// The oldest time that can be restored at `now_ms`, from `earliest_ms` on.
    pub fn oldest_ms(&self, earliest_ms: u64, now_ms: u64) -> Option<u64> {
        let freed = (self.windows.iter())
            .map(|(window_ms, until_ms)| now_ms.saturating_sub(*window_ms).min(*until_ms));
        let kept_ms = freed.fold(earliest_ms.max(self.dropped_ms), u64::max);
        let spans = self.spans.iter().filter(|span| *span.end() >= kept_ms);
        spans.map(|span| kept_ms.max(*span.start())).min()
    }
}
