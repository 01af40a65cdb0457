//! Ids, taken from the log in batches and handed out from memory (`SequenceIdGenerator`).

use std::collections::BTreeMap;
use std::collections::VecDeque;
use std::ops::RangeInclusive;

use hdds_types::ContainerId;

use crate::ledger::sequence;
use crate::{Core, ReplicatedCall};

/// Batches of ids that this leader owns. A new leader starts with none.
#[derive(Default)]
pub struct IdStock {
    batches: BTreeMap<String, VecDeque<RangeInclusive<i64>>>,
    /// The highest id of each sequence that may be in use, whatever a lost or older database says.
    passed: BTreeMap<String, i64>,
}

/// Beyond any container that a cluster will ever have: a datanode that reports such an id is mistaken.
const CONTAINER_ID_MAX: u64 = 1 << 48;

impl IdStock {
    /// A container with this id exists.
    pub(crate) fn pass_container(&mut self, id: ContainerId) {
        if id.0 <= CONTAINER_ID_MAX {
            self.pass(sequence::CONTAINER_ID, id.0.cast_signed());
        }
    }

    /// No id up to `last` is handed out any more.
    pub(crate) fn pass(&mut self, name: &str, last: i64) {
        if last > self.passed(name) {
            self.passed.insert(name.to_owned(), last);
        }
    }

    /// Gives up the rest of the batches of a sequence.
    pub(crate) fn discard(&mut self, name: &str) {
        self.batches.remove(name);
    }

    /// Ids up to this one are in use.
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
    /// The next id of a sequence; `None` until a batch has come. The next batch is ordered when a
    /// quarter is left, so that nobody waits for the log while ids are used steadily.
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
