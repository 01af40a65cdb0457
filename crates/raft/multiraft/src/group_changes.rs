//! The locks for adding and removing groups. A removal waits for the state machine, whose disk may hang, so it blocks no other group.

use std::sync::Arc;

use rustc_hash::FxHashMap;
use tokio::sync::{Mutex, MutexGuard, OwnedMutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::types::GroupId;

/// The locks, in the order in which they are taken.
#[derive(Default)]
pub(crate) struct GroupChanges {
    all: RwLock<()>,
    groups: parking_lot::Mutex<FxHashMap<GroupId, Arc<Mutex<()>>>>,
    additions: Mutex<()>,
}

type GroupGuard<'a> = (RwLockReadGuard<'a, ()>, OwnedMutexGuard<()>);

impl GroupChanges {
    /// Excludes other changes of one group.
    pub async fn of_group(&self, id: GroupId) -> GroupGuard<'_> {
        let all = self.all.read().await;
        let group = {
            let mut groups = self.groups.lock();
            groups.retain(|_, lock| Arc::strong_count(lock) > 1);
            groups.entry(id).or_default().clone()
        };
        (all, group.lock_owned().await)
    }

    /// Also excludes the additions of other groups, since each chooses its disk by the groups that exist.
    pub async fn adding(&self, id: GroupId) -> (GroupGuard<'_>, MutexGuard<'_, ()>) {
        (self.of_group(id).await, self.additions.lock().await)
    }

    /// Waits for the changes in progress, and excludes further ones.
    pub async fn exclude_all(&self) -> RwLockWriteGuard<'_, ()> {
        self.all.write().await
    }
}
