//! Second replicas of a container on one datanode. SCM knows one replica per datanode, so only one is served at a time.
//!
//! The second gets no deletions. It is served once the first is deleted. If the first becomes empty and stays, the second is
//! removed where the first proves that all its blocks were deleted, and served otherwise.

use std::sync::Arc;

use hdds_types::ContainerId;

use crate::container::count_open;
use crate::destroy::is_obsolete;
use crate::{Container, ContainerStore, ReplicaState};

/// Orders replicas with the same replica index. An erasure-coded one has no BCSID, so its blocks count.
fn rank(container: &Container) -> (bool, u8, u64, i64) {
    let state = match container.state() {
        ReplicaState::Closed => 3,
        ReplicaState::QuasiClosed => 2,
        ReplicaState::Unhealthy | ReplicaState::Invalid => 0,
        _ => 1,
    };
    let blocks = if container.replica_index() > 0 { container.blocks() } else { 0 };
    (blocks > 0, state, container.bcsid(), blocks)
}

fn is_empty(container: &Container) -> bool {
    container.blocks() == 0 && container.bytes_used() == 0
}

impl ContainerStore {
    /// At the start: of two replicas the more useful one is served. Those with different replica indexes cannot be compared: the
    /// one with `last_index`, the replica index that was created here last, is served, and otherwise the first.
    pub(crate) fn enter(&self, container: Container, last_index: Option<u32>) {
        let container = Arc::new(container);
        let mut containers = self.containers.write();
        if let Some(other) = containers.get(&container.id()) {
            let is_last = |it: &Container| Some(it.replica_index()) == last_index;
            let first_stays = if other.replica_index() == container.replica_index() {
                rank(other) >= rank(&container)
            } else {
                is_last(other) || !is_last(&container)
            };
            let (kept, left) = if first_stays { (other, &container) } else { (&container, other) };
            tracing::error!(
                container = %container.id(), kept = %kept.dir().display(), left = %left.dir().display(),
                "found duplicate replicas of a container on two volumes"
            );
            self.shadowed.lock().push(left.clone());
            if first_stays {
                return;
            }
            count_open(other, -1);
        }
        count_open(&container, 1);
        containers.insert(container.id(), container);
    }

    /// A second replica of a deleted container is reported, so that SCM decides about it as about any other.
    pub(crate) fn serve_shadowed(&self, id: ContainerId) {
        let is_next = |it: &mut Arc<Container>| it.id() == id && !it.volume().is_failed();
        let next = self.shadowed.lock().extract_if(.., is_next).next();
        if let Some(container) = next {
            self.containers.write().entry(id).or_insert_with(|| {
                count_open(&container, 1);
                container.clone()
            });
            self.changed(&container);
        }
    }

    /// Removes or serves the second replicas behind empty ones, which SCM keeps while their containers are not healthy.
    pub(crate) fn resolve_shadowed(&self, may_delete: &dyn Fn(&Container) -> bool) {
        let candidates = self.shadowed.lock().clone();
        for second in candidates.iter().filter(|it| !it.volume().is_failed()) {
            let Some(first) = self.get(second.id()) else { continue };
            let is_settled = first.state().is_closed() || first.state() == ReplicaState::Unhealthy;
            if !is_settled || !is_empty(&first) || second.replica_index() > 0 || !second.has_files()
            {
                continue;
            }
            if is_obsolete(second, &first) && may_delete(second) {
                if let Err(error) = self.remove_shadowed(second, &first) {
                    tracing::warn!(container = %second.id(), %error, "failed to remove a duplicate replica");
                }
            } else if !is_empty(second) {
                self.serve_instead(second, &first);
            }
        }
    }

    fn serve_instead(&self, second: &Arc<Container>, first: &Arc<Container>) {
        // A deletion of the first replica removes whichever is served under its id.
        let Some(_content) = first.content.try_write() else { return };
        let mut containers = self.containers.write();
        let served = containers.get_mut(&second.id()).filter(|it| Arc::ptr_eq(it, first));
        let Some(served) = served else { return };
        *served = second.clone();
        let mut shadowed = self.shadowed.lock();
        shadowed.retain(|it| !Arc::ptr_eq(it, second));
        shadowed.push(first.clone());
        drop((shadowed, containers));
        count_open(second, 1);
        tracing::warn!(container = %second.id(), dir = %second.dir().display(), "serving the duplicate replica: the first is empty");
        self.changed(second);
    }
}
