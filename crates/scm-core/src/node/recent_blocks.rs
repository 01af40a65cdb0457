//! How many blocks a datanode was given lately.
//!
//! Pipelines seldom come out even: with eight datanodes one carries fewer than the others. Blocks make up for that.

use crate::Millis;

/// After so long a block counts half: a datanode that is new does not get all that it has missed.
const HALF_LIFE: Millis = 60_000;

/// Blocks, the older the less.
#[derive(Clone, Copy, Default, Debug)]
pub struct RecentBlocks {
    blocks: u64,
    /// In which half-life they were counted.
    period: u64,
}

impl RecentBlocks {
    /// One more.
    pub fn add(&mut self, now: Millis) {
        *self = Self { blocks: self.at(now) + 1, period: now / HALF_LIFE };
    }

    /// How many count by now.
    pub fn at(self, now: Millis) -> u64 {
        self.blocks >> (now / HALF_LIFE).saturating_sub(self.period).min(63)
    }
}
