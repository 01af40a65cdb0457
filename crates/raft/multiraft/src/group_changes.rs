//! The locks for adding and removing groups. A removal waits for the state machine, whose disk may hang, so it blocks no other group.

use std::sync::Arc;
use std::time::Duration;

use rustc_hash::FxHashMap;
use tokio::sync::{Mutex, MutexGuard, OwnedMutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::time::{Instant, timeout};

use crate::types::GroupId;

/// How long an addition waits for the previous one, whose disk may hang.
const ADDITION_WAIT_MAX: Duration = Duration::from_secs(10);

/// The locks, in the order in which they are taken.
#[derive(Default)]
pub(crate) struct GroupChanges {
    all: RwLock<()>,
    groups: parking_lot::Mutex<FxHashMap<GroupId, GroupLock>>,
    additions: Mutex<()>,
}

struct GroupLock {
    lock: Arc<Mutex<()>>,
    /// When the first of the changes began that have followed each other without a pause.
    since: Instant,
}

impl GroupLock {
    fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.lock) > 1
    }
}

type GroupGuard<'a> = (RwLockReadGuard<'a, ()>, OwnedMutexGuard<()>);

impl GroupChanges {
    /// Excludes other changes of one group.
    pub async fn of_group(&self, id: GroupId) -> GroupGuard<'_> {
        let all = self.all.read().await;
        let group = {
            let mut groups = self.groups.lock();
            groups.retain(|_, group| group.is_in_use());
            let unused = || GroupLock { lock: Arc::default(), since: Instant::now() };
            groups.entry(id).or_insert_with(unused).lock.clone()
        };
        (all, group.lock_owned().await)
    }

    /// For how long changes of a group have been in progress; zero if there is none.
    pub fn duration(&self, id: GroupId) -> Duration {
        let groups = self.groups.lock();
        groups.get(&id).filter(|it| it.is_in_use()).map_or(Duration::ZERO, |it| it.since.elapsed())
    }

    /// Also waits for the additions of other groups, since each chooses its disk by the groups that exist.
    pub async fn adding(&self, id: GroupId) -> (GroupGuard<'_>, Option<MutexGuard<'_, ()>>) {
        (self.of_group(id).await, timeout(ADDITION_WAIT_MAX, self.additions.lock()).await.ok())
    }

    /// Waits for the changes in progress, and excludes further ones.
    pub async fn exclude_all(&self) -> RwLockWriteGuard<'_, ()> {
        self.all.write().await
    }
}
