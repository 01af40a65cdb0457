//! The block deletions that fail on a volume, for metrics and `ozone admin status`.

use std::collections::BTreeMap;

use hdds_types::ContainerId;
use ozone_metrics::Counter;
use parking_lot::Mutex;

use crate::{StoreError, Volume};

/// The two steps of a deletion, which fail and recover independently.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DeletionStep {
    Record,
    Remove,
}

#[derive(Default)]
pub(crate) struct DeletionFailures {
    /// The error of each step whose last attempt has failed.
    errors: Mutex<BTreeMap<(ContainerId, DeletionStep), String>>,
    count: Counter,
}

impl DeletionFailures {
    pub fn note<T>(&self, id: ContainerId, step: DeletionStep, result: &Result<T, StoreError>) {
        let mut errors = self.errors.lock();
        errors.remove(&(id, step));
        if let Err(error) = result {
            self.count.inc();
            errors.insert((id, step), error.message.clone());
        }
    }

    /// Forgets the errors of a container that has left the volume.
    pub fn forget(&self, id: ContainerId) {
        self.errors.lock().retain(|(of, _), _| *of != id);
    }
}

impl Volume {
    /// The error of a container on this volume in which the deletion of blocks fails, if there is one.
    pub fn deletion_error(&self) -> Option<String> {
        let errors = self.deletion_failures.errors.lock();
        errors.first_key_value().map(|((id, _), error)| format!("container {id}: {error}"))
    }

    /// The number of failed attempts to delete blocks since the start.
    pub fn failed_deletions(&self) -> u64 {
        self.deletion_failures.count.get()
    }
}
