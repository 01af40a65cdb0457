//! Which writes a volume takes as it fills up. Each priority has a floor of free space:
//!
//! | priority | at admission | in the Raft log |
//! |---|---|---|
//! | `Ordinary` | the hard limit | three quarters of it |
//! | `Deferrable` | half of the hard limit | as `Reclaiming` |
//! | `Reclaiming` | as in the log, plus a few writes of its size | three quarters of the released reserve |
//! | `Urgent` | half of the released reserve | the same |

use super::reserve::small_bytes;
use super::{Usage, Volume};

/// A write needs space for so many of its size, since others may be admitted before it shows in the free space.
const CONCURRENT_WRITES: u64 = 4;

/// How much of a full volume's free space a write may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WritePriority {
    /// The data of clients, imports and reconstructions.
    Ordinary,
    /// It frees space later and can wait: a checkpoint of an archive, or the compaction of a block volume.
    Deferrable,
    /// A block volume cannot free space without it.
    Reclaiming,
    /// The log of an archive, for which all deletions wait.
    Urgent,
}

/// When a write is checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteStage {
    /// A rejection fails only the write, which has so many bytes.
    Admission(u64),
    /// Its entry is being appended to a Raft log. A rejection fails the pipeline, so the floors are lower.
    Append,
}

impl Volume {
    /// Whether this volume has space for a write. Blocks if it is full.
    pub fn admits(&self, priority: WritePriority, stage: WriteStage) -> bool {
        use WritePriority::{Deferrable, Ordinary, Reclaiming, Urgent};
        use WriteStage::{Admission, Append};

        let Some(usage) = self.usage().filter(Usage::is_full) else { return true };
        let leaves_reserve = |quarters: u64, bytes: u64| {
            self.make_room();
            let capacity = self.host.capacity(&self.root);
            capacity
                .is_ok_and(|fs| fs.available.saturating_sub(bytes) > small_bytes(fs) / 4 * quarters)
        };
        match (priority, stage) {
            (Ordinary, Admission(_)) => false,
            (Ordinary, Append) => !usage.is_exhausted(),
            (Deferrable, Admission(_)) => usage.available > usage.free_hard / 2,
            (Reclaiming, Admission(bytes)) => {
                leaves_reserve(3, bytes.saturating_mul(CONCURRENT_WRITES))
            }
            (Deferrable | Reclaiming, Append) => leaves_reserve(3, 0),
            (Urgent, _) => leaves_reserve(2, 0),
        }
    }
}
