//! Reclaims the space of deleted blocks in open containers. Datanodes delete blocks only in closed
//! containers, and a container that never fills up would stay open. So SCM closes one that mostly
//! holds deleted blocks, and its writers get another.
//! While writes fail for lack of space, it closes any container with deleted blocks.

use std::collections::{BTreeMap, VecDeque};

use hdds_proto::hdds::DeletedBlocksTransaction;
use hdds_types::{ContainerId, ReplicationConfig};

use crate::ledger::Container;
use crate::{Core, Millis};

/// The maximum containers closed to reclaim space in one round of block deletion, so that writers
/// do not run out of open containers.
const CLOSED_PER_ROUND_MAX: usize = 4;
/// Closing a container counts as a small gain if it frees less than 1/`SMALL_SHARE` of the
/// container size.
const SMALL_SHARE: u64 = 20;
/// The maximum containers closed per hour for a small gain, since each remains as an empty
/// container.
const SMALL_PER_HOUR_MAX: usize = 12;
/// The minimum deleted bytes for closing a container in which most blocks are still in use.
const DELETED_BYTES_MIN: u64 = 1 << 20;
const HOUR_MS: Millis = 3_600_000;

/// Deletions that wait for open containers to close.
#[derive(Default)]
pub(super) struct Reclaim {
    /// The pending deletions of each open container, from the transactions scanned so far.
    waiting: BTreeMap<ContainerId, Waiting>,
    /// The times within the last hour at which containers were closed for a small gain.
    small: VecDeque<Millis>,
}

#[derive(Clone, Copy, Default)]
struct Waiting {
    blocks: u64,
    bytes: u64,
}

impl Reclaim {
    /// Clears the counts, because the scan of deletion transactions starts from the beginning
    /// again.
    pub(super) fn restart(&mut self) {
        self.waiting.clear();
    }

    /// Counts the blocks and bytes of a deletion transaction whose container is open.
    pub(super) fn add(&mut self, id: ContainerId, transaction: &DeletedBlocksTransaction) {
        let waiting = self.waiting.entry(id).or_default();
        waiting.blocks += transaction.local_id.len() as u64;
        waiting.bytes += transaction.total_size_per_replica.unwrap_or(0);
    }

    /// Whether a container may be closed now to free `bytes`. A small gain counts against the
    /// hourly limit.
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

/// Whether at least `share` of an open container's blocks or bytes are waiting for deletion.
fn is_mostly_deleted(container: &Container, waiting: Waiting, share: f64) -> bool {
    let by_blocks = waiting.blocks as f64 >= share * container.blocks_max().max(1) as f64;
    // The used bytes come only from replica reports. A report with fewer bytes than are deleted is
    // out of date.
    let used = container.replicas.iter().map(|replica| replica.used_bytes);
    let reported = match container.replication {
        // EC replicas differ in size, and a transaction carries the mean size per replica.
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
    /// Whether writes like those of an open container fail for lack of space. Until then it must stay open: its datanodes may have
    /// no space for a successor.
    fn needs_space_of(&self, id: ContainerId, now: Millis) -> bool {
        let container = self.ledger.container(id).filter(|_| self.rules.close_deleted_share > 0.0);
        container.is_some_and(|it| self.space_shortage(it.replication, now).is_some())
    }

    /// Closes open containers that mostly hold deleted blocks, starting with those that free the
    /// most space.
    pub(super) fn close_mostly_deleted(&mut self, now: Millis) {
        let share = self.rules.close_deleted_share;
        let ripe = self.deletion.reclaim.waiting.iter().filter_map(|(id, waiting)| {
            let container = self.ledger.container(*id)?;
            (is_mostly_deleted(container, *waiting, share) || self.needs_space_of(*id, now))
                .then(|| (*id, *waiting, container.blocks_max().max(waiting.blocks)))
        });
        let mut ripe: Vec<_> = ripe.collect();
        ripe.sort_by_key(|(_, waiting, _)| std::cmp::Reverse((waiting.bytes, waiting.blocks)));
        for (id, waiting, held) in ripe.into_iter().take(CLOSED_PER_ROUND_MAX) {
            self.deletion.reclaim.waiting.remove(&id);
            if self.needs_space_of(id, now)
                || self.deletion.reclaim.allows(waiting.bytes, self.rules.container_bytes, now)
            {
                self.note(format!(
                    "closing container {id} to reclaim space: {} of its {held} blocks are deleted ({} bytes)",
                    waiting.blocks, waiting.bytes
                ));
                self.close_container(id, now);
            }
        }
    }
}
