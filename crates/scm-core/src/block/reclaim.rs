//! Space in open containers comes back, too. Datanodes free blocks of closed containers only, and nobody
//! closes a container that does not fill up: so one that mostly holds deleted blocks is closed here, and its
//! writers get another.

use std::collections::{BTreeMap, VecDeque};

use hdds_proto::hdds::DeletedBlocksTransaction;
use hdds_types::{ContainerId, ReplicationConfig};

use crate::ledger::Container;
use crate::{Core, Millis};

/// Containers closed for this reason in one round of block deletion: writers must not run out of them.
const CLOSED_PER_ROUND_MAX: usize = 4;
/// A container that gives back less than this share of its full size counts as small…
const SMALL_SHARE: u64 = 20;
/// …and so many small ones are closed in an hour: each stays behind as an empty container.
const SMALL_PER_HOUR_MAX: usize = 12;
/// Fewer deleted bytes than this close no container in which most blocks are in use.
const DELETED_BYTES_MIN: u64 = 1 << 20;
const HOUR_MS: Millis = 3_600_000;

/// Deletions that wait for open containers to close.
#[derive(Default)]
pub(super) struct Reclaim {
    /// By container, as far as the transactions were looked at.
    waiting: BTreeMap<ContainerId, Waiting>,
    /// When small containers were closed during the last hour.
    small: VecDeque<Millis>,
}

#[derive(Clone, Copy, Default)]
struct Waiting {
    blocks: u64,
    bytes: u64,
}

impl Reclaim {
    /// The transactions are gone through from the start again.
    pub(super) fn restart(&mut self) {
        self.waiting.clear();
    }

    /// A transaction whose container is open.
    pub(super) fn add(&mut self, id: ContainerId, transaction: &DeletedBlocksTransaction) {
        let waiting = self.waiting.entry(id).or_default();
        waiting.blocks += transaction.local_id.len() as u64;
        waiting.bytes += transaction.total_size_per_replica.unwrap_or(0);
    }

    /// Whether a container that gives back `bytes` may be closed now.
    fn allows(&mut self, bytes: u64, container_bytes: u64, now: Millis) -> bool {
        if bytes >= container_bytes / SMALL_SHARE {
            return true;
        }
        while self.small.front().is_some_and(|then| now.saturating_sub(*then) >= HOUR_MS) {
            self.small.pop_front();
        }
        let allowed = self.small.len() < SMALL_PER_HOUR_MAX;
        if allowed {
            self.small.push_back(now);
        }
        allowed
    }
}

/// Enough of what an open container holds is deleted, by blocks or by bytes.
fn is_mostly_deleted(container: &Container, waiting: Waiting, share: f64) -> bool {
    let by_blocks = waiting.blocks as f64 >= share * container.blocks_max().max(1) as f64;
    // Only reports know the bytes. One that counts less than what is deleted is too old to judge by.
    let used = container.replicas.iter().map(|replica| replica.used_bytes);
    let reported = match container.replication {
        // Its replicas differ in size, and a transaction has the mean.
        ReplicationConfig::Ec(ec) => {
            used.fold(0, u64::saturating_add) / u64::from(ec.data + ec.parity)
        }
        _ => used.max().unwrap_or(0),
    };
    let is_recent = reported >= waiting.bytes
        || container.replicas.iter().any(|replica| replica.keys >= container.blocks_max().max(1));
    let by_bytes = is_recent
        && waiting.bytes.min(reported) >= DELETED_BYTES_MIN
        && waiting.bytes as f64 >= share * reported as f64;
    !matches!(container.replication, ReplicationConfig::StandAlone(_))
        && share > 0.0
        && (by_blocks || by_bytes)
}

impl Core {
    /// Closes open containers that mostly hold deleted blocks, those that give back most first.
    pub(super) fn close_mostly_deleted(&mut self, now: Millis) {
        let share = self.rules.close_deleted_share;
        let ripe = self.deletion.reclaim.waiting.iter().filter_map(|(id, waiting)| {
            let container = self.ledger.container(*id)?;
            is_mostly_deleted(container, *waiting, share)
                .then(|| (*id, *waiting, container.blocks_max().max(waiting.blocks)))
        });
        let mut ripe: Vec<_> = ripe.collect();
        ripe.sort_by_key(|(_, waiting, _)| std::cmp::Reverse((waiting.bytes, waiting.blocks)));
        for (id, waiting, held) in ripe.into_iter().take(CLOSED_PER_ROUND_MAX) {
            self.deletion.reclaim.waiting.remove(&id);
            if self.deletion.reclaim.allows(waiting.bytes, self.rules.container_bytes, now) {
                self.note(format!(
                    "closing container {id} to reclaim space: {} of its {held} blocks are deleted ({} bytes)",
                    waiting.blocks, waiting.bytes
                ));
                self.close_container(id, now);
            }
        }
    }
}
