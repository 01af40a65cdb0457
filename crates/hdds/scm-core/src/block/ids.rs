//! Id allocation. The leader reserves ids in batches through the Raft log and assigns them from
//! memory (`SequenceIdGenerator`).

use std::collections::BTreeMap;
use std::collections::VecDeque;
use std::ops::RangeInclusive;

use hdds_types::{ContainerId, lost_ids};

use crate::ledger::load::local_id_start;
use crate::ledger::sequence;
use crate::{Core, Millis, ReplicatedCall};

/// A rate of block allocations that no cluster sustains.
pub(crate) const LOCAL_IDS_PER_SECOND_MAX: u64 = 10_000_000;

/// Batches of ids that this leader owns. A new leader starts with none.
#[derive(Default)]
pub struct IdStock {
    batches: BTreeMap<String, VecDeque<RangeInclusive<i64>>>,
    /// The highest id of each sequence that may be in use, whatever a lost or older database says.
    passed: BTreeMap<String, i64>,
}

/// An upper bound that no real container id reaches. A higher id in a datanode's report is treated
/// as invalid.
const CONTAINER_ID_MAX: u64 = 1 << 48;

impl IdStock {
    /// Records that a container with this id exists, so that no id up to it is assigned again.
    pub(crate) fn pass_container(&mut self, id: ContainerId) {
        if id.0 <= CONTAINER_ID_MAX {
            self.pass(sequence::CONTAINER_ID, id.0.cast_signed());
        }
    }

    /// Marks all ids of the sequence `name` up to `last` as used.
    pub(crate) fn pass(&mut self, name: &str, last: i64) {
        if last > self.passed(name) {
            self.passed.insert(name.to_owned(), last);
        }
    }

    /// Discards the unused ids in the reserved batches of a sequence.
    pub(crate) fn discard(&mut self, name: &str) {
        self.batches.remove(name);
    }

    /// Returns the highest id of the sequence that is marked as used.
    fn passed(&self, name: &str) -> i64 {
        self.passed.get(name).copied().unwrap_or(0)
    }

    fn take(&mut self, name: &str) -> Option<i64> {
        let passed = self.passed(name);
        let batches = self.batches.get_mut(name)?;
        loop {
            let batch = batches.front_mut()?;
            if !batch.is_empty() && *batch.start() <= passed {
                *batch = passed + 1..=*batch.end();
            }
            let id = batch.next();
            if id.is_some() {
                return id;
            }
            batches.pop_front();
        }
    }

    fn left(&self, name: &str) -> i64 {
        let passed = self.passed(name);
        let batches = self.batches.get(name).into_iter().flatten();
        let free = |batch: &RangeInclusive<i64>| batch.end() - passed.max(batch.start() - 1);
        batches.filter(|batch| !batch.is_empty()).map(|batch| free(batch).max(0)).sum()
    }

    pub(crate) fn add(&mut self, name: &str, ids: RangeInclusive<i64>) {
        if let Some(batches) = self.batches.get_mut(name) {
            batches.push_back(ids);
        } else {
            self.batches.insert(name.to_owned(), VecDeque::from([ids]));
        }
    }

    pub(crate) fn clear(&mut self) {
        self.batches.clear();
    }
}

impl Core {
    /// Makes the local ids continue from the time of day. Nothing shows that `scm.db` was restored from a disk snapshot while its
    /// containers are still open, and a block with a reused id would overwrite an acknowledged one.
    pub(crate) fn pass_earlier_local_ids(&mut self, now: Millis) {
        if self.ledger.first_container().is_some() {
            let now_ms = self.ledger.wall(now);
            let start = local_id_start(now_ms).cast_unsigned();
            let last = lost_ids::skip(0, start, LOCAL_IDS_PER_SECOND_MAX, now_ms);
            self.ids.pass(sequence::LOCAL_ID, last.cast_signed());
        }
    }

    /// Returns the next id of a sequence; `None` until a batch is reserved. The next batch is
    /// proposed when a quarter is left, so that steady allocation never waits for the Raft log.
    pub fn next_id(&mut self, name: &str) -> Option<i64> {
        let id = self.ids.take(name);
        if self.ids.left(name) < self.rules.id_batch / 4 {
            let expected = self.ledger.last_id(name);
            let first = expected.max(self.ids.passed(name));
            if let Some(last) = first.checked_add(self.rules.id_batch) {
                self.propose(ReplicatedCall::AllocateBatch {
                    name: name.to_owned(),
                    expected,
                    last,
                });
            }
        }
        id
    }
}
