//! What snapshots and clones mean for compaction.
//!
//! Moving the disk's data out of a pinned key frees nothing now, but the next snapshot does not pin that key again. So the move pays
//! if pins come and go, and only takes space if they stay. Compaction cannot know which. It expects the oldest pin to go, and counts as
//! garbage what neither the disk nor any other pin reads.

use std::collections::BTreeMap;

use crate::image::{Location, SegmentId, Usage};
use crate::pins::PinCache;

/// If the disk reads at most this fraction of a pinned key, a second copy costs too little to wait until the pins go.
const REMNANT_FRACTION: u64 = 8;

/// The pins of a disk at one moment.
#[derive(Default)]
pub struct Retention {
    /// For each pinned key, the most that a pin other than the oldest reads of it. Later pins read parts of what earlier ones do.
    retained: BTreeMap<SegmentId, u64>,
    /// The `next` of each pin up to the horizon, and the horizon, sorted.
    boundaries: Vec<u64>,
}

impl Retention {
    /// `horizon` is the image's `next` from before the pins were listed, so no snapshot that they lack is older.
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

    /// The age of an extent that moves to the record `sequence`. It is the same for all that were written between two snapshots,
    /// so that adjacent ones merge.
    pub fn age(&self, extent: Location, sequence: u64) -> u64 {
        let since = extent.unchanged_since();
        let boundary = self.boundaries.get(self.boundaries.partition_point(|next| *next < since));
        (sequence + 1).saturating_sub(boundary.copied().unwrap_or(since))
    }
}
