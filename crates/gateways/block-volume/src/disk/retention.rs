//! How compaction treats the log keys that snapshots and clones have pinned.
//!
//! Moving the disk's data out of a pinned key frees nothing at once, but the next snapshot does not pin that key again. So the move pays
//! off if pins come and go, and only takes space if they stay. Compaction cannot know which applies. It expects the oldest pin to be
//! deleted, and counts as garbage what neither the disk nor any other pin reads.

use std::collections::BTreeMap;

use crate::image::{Location, SegmentId, Usage};
use crate::pins::PinCache;

/// A pinned key is compacted regardless of its pins if the disk reads at most one part in this many, because a second copy of so little is cheap.
const REMNANT_FRACTION: u64 = 8;

/// The pins of a disk at one moment.
#[derive(Default)]
pub struct Retention {
    /// For each pinned key, the most bytes that any pin but the oldest reads of it. Later pins read a subset of what earlier ones read.
    retained: BTreeMap<SegmentId, u64>,
    /// The `next` of each pin that is older than the horizon, and then the horizon, in ascending order.
    boundaries: Vec<u64>,
}

impl Retention {
    /// `horizon` is the image's `next` from before the pins were listed, so any snapshot that is missing from `pins` is at least that new.
    pub fn new(pins: &PinCache, horizon: u64) -> Self {
        let (mut holds, mut retained) = (Vec::from_iter(pins.holds()), BTreeMap::new());
        holds.sort_by_key(|hold| hold.next);
        for (rank, hold) in holds.iter().enumerate() {
            for (id, bytes) in &hold.segments {
                let most = retained.entry(*id).or_insert(0);
                if rank > 0 {
                    *most = u64::max(*most, *bytes);
                }
            }
        }
        let earlier = holds.iter().map(|hold| hold.next).filter(|next| *next < horizon);
        Self { retained, boundaries: earlier.chain([horizon]).collect() }
    }

    pub fn is_empty(&self) -> bool {
        self.retained.is_empty()
    }

    /// The value for [`Usage::retained`], if the key is pinned.
    pub fn retained(&self, id: SegmentId, usage: &Usage) -> Option<u64> {
        let bytes = usage.identity.bytes.min(*self.retained.get(&id)?);
        Some(if usage.live * REMNANT_FRACTION <= usage.identity.bytes { 0 } else { bytes })
    }

    /// Returns the age of an extent that moves to the record `sequence`. All extents that were written between the same two snapshots get
    /// the same age, so that adjacent ones merge.
    pub fn age(&self, extent: Location, sequence: u64) -> u64 {
        let since = extent.unchanged_since();
        let boundary = self.boundaries.get(self.boundaries.partition_point(|next| *next < since));
        (sequence + 1).saturating_sub(boundary.copied().unwrap_or(since))
    }
}
