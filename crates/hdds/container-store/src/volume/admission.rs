//! Decides which writes a volume accepts as it fills up. Each priority has a floor of free space, below which its writes are rejected:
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

/// At admission, a write needs this multiple of its size, since other writes may be admitted before it shows in the free space.
const CONCURRENT_WRITES: u64 = 4;
/// The same multiple for a write that is appended to the Raft log. Large writes thus leave space for small ones on a follower that is fuller
/// than its leader. Otherwise every trim of a block volume would fail a pipeline there.
const APPENDED_WRITES: u64 = 2;

/// How much of a full volume's free space a write may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WritePriority {
    /// The data of clients, imports and reconstructions.
    Ordinary,
    /// A write that frees space later and can wait: a checkpoint of an archive, or the compaction of a block volume.
    Deferrable,
    /// A write without which a block volume cannot free space.
    Reclaiming,
    /// The log of an archive, for which all deletions wait.
    Urgent,
}

/// The stage at which a write is checked, with the size of the write in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteStage {
    /// The write has just arrived. A rejection fails only the write.
    Admission(u64),
    /// The write's entry is being appended to a Raft log. A rejection fails the pipeline, so the floors are lower.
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
    /// Counts a write that has passed its last check against the free space, since the queue of a slow disk can hold more bytes than the
    /// volume's minimum of free space.
    pub fn count_queued(self: &Arc<Self>, bytes: u64) -> QueuedWrite {
        self.space.queued.fetch_add(bytes, Relaxed);
        QueuedWrite { volume: Arc::clone(self), bytes }
    }

    /// Whether this volume has space for a write. On a full volume, this does blocking I/O.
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
