//! Which writes a volume takes as it fills up. Each priority has a floor of free space:
//!
//! | priority | at admission | in the Raft log |
//! |---|---|---|
//! | `Ordinary` | the hard limit | three quarters of it |
//! | `Deferrable` | half of the hard limit | as `Reclaiming` |
//! | `Reclaiming` | as in the log, plus two more writes | three quarters of the released reserve, plus two writes of its size |
//! | `Urgent` | half of the released reserve | the same |

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::reserve::small_bytes;
use super::{Usage, Volume};

/// A write needs space for so many of its size, since others may be admitted before it shows in the free space.
const CONCURRENT_WRITES: u64 = 4;
/// The same in the log. Large writes thus leave space for small ones on a follower that is fuller than its leader, where
/// otherwise every trim would fail a pipeline.
const APPENDED_WRITES: u64 = 2;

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

/// When a write of so many bytes is checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteStage {
    /// A rejection fails only the write.
    Admission(u64),
    /// Its entry is being appended to a Raft log. A rejection fails the pipeline, so the floors are lower.
    Append(u64),
}

/// Counts a write against its volume's free space until it is dropped.
#[must_use]
pub struct QueuedWrite {
    volume: Arc<Volume>,
    bytes: u64,
}

impl Drop for QueuedWrite {
    fn drop(&mut self) {
        self.volume.space.queued.fetch_sub(self.bytes, Relaxed);
    }
}

impl Volume {
    /// Records a write that has passed its last check. The queue of a slow disk can hold more than its minimum of free space.
    pub fn count_queued(self: &Arc<Self>, bytes: u64) -> QueuedWrite {
        self.space.queued.fetch_add(bytes, Relaxed);
        QueuedWrite { volume: Arc::clone(self), bytes }
    }

    /// Whether this volume has space for a write. Blocks if it is full.
    pub fn admits(&self, priority: WritePriority, stage: WriteStage) -> bool {
        use WritePriority::{Deferrable, Ordinary, Reclaiming, Urgent};
        use WriteStage::{Admission, Append};

        let Some(usage) = self.usage().filter(Usage::is_full) else { return true };
        let leaves_reserve = |quarters: u64, bytes: u64| {
            self.make_room();
            let bytes = bytes.saturating_add(self.space.queued.load(Relaxed));
            let capacity = self.host.capacity(&self.root);
            capacity
                .is_ok_and(|fs| fs.available.saturating_sub(bytes) > small_bytes(fs) / 4 * quarters)
        };
        match (priority, stage) {
            (Ordinary, Admission(_)) => false,
            (Ordinary, Append(_)) => !usage.is_exhausted(),
            (Deferrable, Admission(bytes)) => {
                usage.available > usage.free_hard / 2
                    && leaves_reserve(3, bytes.saturating_mul(APPENDED_WRITES))
            }
            (Reclaiming, Admission(bytes)) => {
                leaves_reserve(3, bytes.saturating_mul(CONCURRENT_WRITES))
            }
            (Deferrable | Reclaiming, Append(bytes)) => {
                leaves_reserve(3, bytes.saturating_mul(APPENDED_WRITES))
            }
            (Urgent, _) => leaves_reserve(2, 0),
        }
    }
}
