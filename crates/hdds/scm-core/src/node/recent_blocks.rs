//! Counts the blocks recently allocated on a datanode.
//!
//! Pipelines rarely divide evenly: of eight datanodes, one has fewer than the others. Block
//! allocation uses these counts to compensate.

use crate::Millis;

/// The half-life of the recent block count. Without decay, a new datanode would get all blocks
/// until it had caught up.
const HALF_LIFE: Millis = 60_000;

/// An exponentially decaying count of the blocks allocated on a datanode.
#[derive(Clone, Copy, Default, Debug)]
pub struct RecentBlocks {
    blocks: u64,
    /// The number of the half-life period in which `blocks` was last updated.
    period: u64,
}

impl RecentBlocks {
    /// Counts one newly allocated block.
    pub fn add(&mut self, now: Millis) {
        *self = Self { blocks: self.at(now) + 1, period: now / HALF_LIFE };
    }

    /// Returns the block count, decayed to the time `now`.
    pub fn at(self, now: Millis) -> u64 {
        self.blocks >> (now / HALF_LIFE).saturating_sub(self.period).min(63)
    }
}
