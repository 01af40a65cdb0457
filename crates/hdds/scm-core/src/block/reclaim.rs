//! Reclaims the space of deleted blocks in open containers.
//!
//! Datanodes delete blocks only in closed containers, and a container that never fills up would stay open. So SCM closes
//! it, and its writers get another. Each early close leaves a small container that SCM must keep tracking, so the less
//! space a close frees, the longer SCM waits.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use hdds_proto::hdds::DeletedBlocksTransaction;
use hdds_types::{ContainerId, ContainerState, ReplicationConfig};
use rustc_hash::FxHashMap;

use crate::ledger::Container;
use crate::{Core, Millis};

/// The maximum number of containers that are closed to reclaim space in one round of block deletion.
const CLOSED_PER_ROUND_MAX: usize = 1_000;
/// Closing a container counts as a small gain if it frees less than 1/`SMALL_SHARE` of the
/// container size.
const SMALL_SHARE: u64 = 20;
/// The maximum number of containers that are closed per hour for a small gain, while clients write.
const SMALL_PER_HOUR_MAX: usize = 12;
/// Deleted bytes below this amount are by themselves no reason to close a container.
const DELETED_BYTES_MIN: u64 = 1 << 20;
/// A datanode needs the space of a container's deleted blocks once they take 1/`SCARCE_SHARE` of what it has left.
const SCARCE_SHARE: u64 = 16;
/// The time without a block allocation after which the cluster is quiet.
const QUIET_AFTER_MS: Millis = 2 * 60_000;
const HOUR_MS: Millis = 3_600_000;
/// The age of an open container from which a single deleted block is enough to close it.
const AGE_MAX_MS: Millis = 24 * HOUR_MS;

/// Deletions that wait for open containers to close.
#[derive(Default)]
pub(super) struct Reclaim {
    /// The pending deletions of each open container, from the transactions scanned so far.
    waiting: BTreeMap<ContainerId, Waiting>,
    /// The times within the last hour at which containers were closed for a small gain.
    small: VecDeque<Millis>,
    /// When this SCM was last asked for a block of a key.
    pub(super) last_allocation: Millis,
}

#[derive(Clone, Copy, Default)]
struct Waiting {
    blocks: u64,
    bytes: u64,
    /// The number of blocks of unknown size. Their writers have aborted, before or after writing them.
    uncommitted: u64,
}

/// What closing a container would free in each replica.
struct Gain {
    bytes: u64,
    /// The freed bytes if every uncommitted block was written in full.
    bytes_max: u64,
    /// The deleted fraction of the container's blocks or bytes, whichever is larger.
    share: f64,
}

impl Reclaim {
    /// Clears the counts, because the scan of deletion transactions starts from the beginning
    /// again.
    pub(super) fn restart(&mut self) {
        self.waiting.clear();
    }

    /// Counts the blocks and bytes of a deletion transaction whose container is open.
    pub(super) fn add(&mut self, id: ContainerId, transaction: &DeletedBlocksTransaction) {
        let (waiting, blocks) = (self.waiting.entry(id).or_default(), transaction.local_id.len());
        match transaction.total_size_per_replica {
            None => waiting.uncommitted += blocks as u64,
            // Blocks of size 0 were reserved for small keys, and are hardly ever written.
            Some(0) => {}
            Some(bytes) => {
                waiting.blocks += blocks as u64;
                waiting.bytes = waiting.bytes.saturating_add(bytes);
            }
        }
    }

    /// Counts a small gain against the hourly limit. Returns false at the limit.
    fn admits_small_gain(&mut self, now: Millis) -> bool {
        self.small.retain(|then| now.saturating_sub(*then) < HOUR_MS);
        let is_admitted = self.small.len() < SMALL_PER_HOUR_MAX;
        self.small.extend(is_admitted.then_some(now));
        is_admitted
    }
}

impl Gain {
    /// Estimates the gain from the last container reports. A block of unknown size counts as an average one.
    fn of(container: &Container, waiting: Waiting, block_bytes: u64) -> Self {
        let used = container.replicas.iter().map(|replica| replica.used_bytes);
        let reported = match container.replication {
            // EC replicas differ in size, and a transaction carries the mean size per replica.
            ReplicationConfig::Ec(ec) => {
                used.fold(0, u64::saturating_add) / u64::from(ec.data + ec.parity)
            }
            _ => used.max().unwrap_or(0),
        };
        let keys = container.replicas.iter().map(|replica| replica.keys).max().unwrap_or(0);
        let average = (reported / keys.max(1)).max(waiting.bytes / waiting.blocks.max(1));
        let unreported = container.blocks_max().saturating_sub(keys);
        let held = reported.saturating_add(unreported.saturating_mul(average));
        let with_uncommitted = |each: u64| {
            waiting.bytes.saturating_add(waiting.uncommitted.saturating_mul(each)).min(held)
        };
        let fraction = |part: u64, whole: u64| part as f64 / whole.max(1) as f64;
        let by_blocks = fraction(
            waiting.blocks + waiting.uncommitted,
            container.blocks_max() + waiting.uncommitted,
        );
        let is_notable = with_uncommitted(0) >= DELETED_BYTES_MIN;
        let by_bytes = if is_notable { fraction(waiting.bytes, held) } else { 0.0 };
        Self {
            bytes: with_uncommitted(average),
            bytes_max: with_uncommitted(block_bytes),
            share: by_blocks.max(by_bytes),
        }
    }
}

impl Core {
    /// Closes the open containers whose deleted blocks are due, starting with those that free the
    /// most space.
    pub(super) fn close_to_reclaim(&mut self, now: Millis) {
        if self.rules.close_deleted_share <= 0.0 {
            return;
        }
        let open = self.deletion.reclaim.waiting.iter().filter_map(|(id, waiting)| {
            let container = self.ledger.container(*id)?;
            let gain = Gain::of(container, *waiting, self.rules.block_bytes);
            (container.state == ContainerState::Open).then_some((*id, container.replication, gain))
        });
        let mut open: Vec<_> = open.collect();
        open.sort_by_key(|(_, _, gain)| Reverse(gain.bytes));
        let (mut closed, mut shortages) = (BTreeSet::new(), FxHashMap::default());
        for (id, replication, gain) in open {
            let (lacks_space, lacks_datanodes) =
                *shortages.entry(replication).or_insert_with(|| {
                    let datanodes = self.datanode_shortage(replication, now);
                    (self.space_shortage(replication, now).is_some(), datanodes.is_some())
                });
            let reason = if lacks_space {
                // The container's writers cannot go on anyway, so it closes without a grace period.
                self.leader.without_grace.insert(id);
                "writes fail for lack of space"
            } else if !(lacks_datanodes && self.is_irreplaceable(id, &closed, now))
                && let Some(reason) = self.reason_to_reclaim(id, &gain, now)
            {
                reason
            } else {
                continue;
            };
            self.note(format!(
                "closing container {id} to reclaim about {} bytes: {reason}",
                gain.bytes
            ));
            self.close_container(id, now);
            closed.insert(id);
            if closed.len() == CLOSED_PER_ROUND_MAX {
                break;
            }
        }
    }

    fn reason_to_reclaim(
        &mut self,
        id: ContainerId,
        gain: &Gain,
        now: Millis,
    ) -> Option<&'static str> {
        let container = self.ledger.container(id)?;
        if matches!(container.replication, ReplicationConfig::StandAlone(_)) {
            return None;
        }
        // The age survives restarts and failovers. A wrong clock only closes the container early.
        if self.ledger.wall(now).abs_diff(container.state_entered_ms) >= AGE_MAX_MS {
            return Some("it has been open for a day");
        }
        if self.is_space_scarce(container, gain) {
            return Some("a datanode needs the space");
        }
        // Only the leader sees allocations, so only the time as leader counts as quiet.
        let is_quiet =
            self.time_led_since(self.deletion.reclaim.last_allocation, now) >= QUIET_AFTER_MS;
        let reclaim = &mut self.deletion.reclaim;
        let is_due = gain.share >= self.rules.close_deleted_share
            && (gain.bytes >= self.rules.container_bytes / SMALL_SHARE
                || gain.bytes >= DELETED_BYTES_MIN && is_quiet
                || reclaim.admits_small_gain(now));
        is_due.then_some("most of it is deleted")
    }

    /// Whether the deleted blocks matter to one of the container's datanodes. On a small disk they
    /// would otherwise stop writes long before they are half of the container.
    fn is_space_scarce(&self, container: &Container, gain: &Gain) -> bool {
        let mut nodes = container.replicas.iter().filter_map(|replica| self.nodes.at(replica.node));
        nodes.any(|node| {
            let bytes = if node.has_ample_space(&self.rules) { gain.bytes } else { gain.bytes_max };
            bytes >= DELETED_BYTES_MIN.max(node.usable_bytes() / SCARCE_SHARE)
        })
    }

    /// Whether this is the only container of its pipeline that takes blocks, and the pipeline cannot get another. The containers that were
    /// just `closed` do not count.
    fn is_irreplaceable(
        &self,
        id: ContainerId,
        closed: &BTreeSet<ContainerId>,
        now: Millis,
    ) -> bool {
        let Some(container) = self.ledger.container(id) else { return false };
        let Some(pipeline) = container.pipeline.and_then(|id| self.ledger.pipeline(id)) else {
            return false;
        };
        // An erasure-coded pipeline is closed with its only container.
        let gets_another = !matches!(container.replication, ReplicationConfig::Ec(_))
            && (container.is_archive() || self.has_space_for_container(pipeline.id, now));
        let size = self.rules.block_bytes.min(self.rules.container_bytes);
        let open = self.ledger.open_containers(pipeline.id).filter(|id| !closed.contains(id));
        let writable = (open.filter_map(|id| self.ledger.container(id)))
            .filter(|it| it.owner == container.owner && self.takes_block(pipeline, it, size));
        !gets_another && !self.has_full_member(pipeline.id) && writable.map(|it| it.id).eq([id])
    }
}
