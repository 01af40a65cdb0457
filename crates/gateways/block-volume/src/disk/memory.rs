//! A disk's share of the memory budget of its server, for its pending batches and the pages of its journal.
//!
//! A disk never waits for the budget. Without a share it has less in flight, and waits only for its own batches. So a disk that is
//! stuck with all the memory slows the others down, but cannot stop them. Trims need no share, since they may be what frees it.

use ozone_gateway::Share;

use super::state::State;
use crate::batch::{self, Batch};
use crate::journal::Journal;

/// Clients may have this much pending, and one more write, whatever is left of the budget.
const GUARANTEED_BYTES: u64 = 1 << 20;
/// The first batch of a disk may fill the budget up to this percentage. The rest is left for reads.
const FIRST_BATCH_PERCENT_MAX: u64 = 90;
/// Further batches may fill the budget up to this percentage, so that a few fast writers leave memory for the first batches of other disks.
const WINDOW_PERCENT_MAX: u64 = 50;
/// Up to this use of the budget, journals keep their free pages, because new ones are slower to write.
const FREE_PAGES_PERCENT_MAX: u64 = 25;
/// The log keys that compaction reads at once, if there is memory for them.
const READS_IN_FLIGHT_MAX: usize = 4;

impl State {
    fn pending_bytes(&self) -> u64 {
        self.pending().map(Batch::bytes).sum()
    }

    fn memory_bytes(&self) -> u64 {
        self.pending_bytes() + self.journal.as_ref().map_or(0, Journal::resident_bytes)
    }

    fn try_reserve(&mut self, more_bytes: u64) -> bool {
        let is_first = self.pending_bytes() < batch::BYTES_MAX as u64;
        let percent_max = if is_first { FIRST_BATCH_PERCENT_MAX } else { WINDOW_PERCENT_MAX };
        let bytes = self.memory_bytes() + more_bytes;
        self.memory.as_mut().is_none_or(|share| share.try_grow(bytes, percent_max))
    }

    /// Reserves memory for a client's write, and returns whether it may proceed. If not, the commit of the pending batches makes room.
    pub fn reserve_write(&mut self, bytes: u64) -> bool {
        let copies = if self.journal.is_some() { 2 } else { 1 };
        self.try_reserve(copies * bytes)
            || self.pending().map(|batch| batch.written_bytes).sum::<u64>() < GUARANTEED_BYTES
    }

    /// Reserves memory for data that compaction moves. Compaction can always fill one batch, since smaller keys would have to be compacted again.
    pub fn reserve_move(&mut self, bytes: u64) -> bool {
        self.try_reserve(bytes)
            || self.pending().skip(1).all(|sealed| sealed.bytes() == sealed.written_bytes)
    }

    /// How many log keys compaction may read at once, and the share to hold meanwhile.
    pub fn reserve_reads(&self) -> (usize, Option<Share>) {
        let mut share = self.memory.as_ref().map(|own| own.budget().share());
        let bytes = (READS_IN_FLIGHT_MAX * batch::BYTES_MAX) as u64;
        let fits = share.as_mut().is_none_or(|share| share.try_grow(bytes, WINDOW_PERCENT_MAX));
        (if fits { READS_IN_FLIGHT_MAX } else { 1 }, share)
    }

    /// Returns to the budget what the disk no longer needs.
    pub fn release_memory(&mut self) {
        let Some(mut share) = self.memory.take() else { return };
        share.shrink(self.memory_bytes());
        // The share may have to grow: it does not cover the guaranteed bytes, or entries that were recovered from the journal.
        let is_covered = share.try_grow(self.memory_bytes(), FIRST_BATCH_PERCENT_MAX);
        if !is_covered || share.budget().is_used_above(FREE_PAGES_PERCENT_MAX) {
            self.journal.iter_mut().for_each(Journal::shrink);
            share.shrink(self.memory_bytes());
        }
        self.memory = Some(share);
    }
}
