//! Second replicas of a container on one datanode. SCM knows one replica per datanode, so only one is served at a time.

use std::sync::Arc;

use hdds_types::ContainerId;

use crate::{Container, ContainerStore, ReplicaState};

impl ContainerStore {
    /// A second replica of a deleted container is reported, so that SCM decides about it as about any other.
    pub(crate) fn serve_shadowed(&self, id: ContainerId) {
        let is_next = |it: &mut Arc<Container>| it.id() == id && !it.volume().is_failed();
        let next = self.shadowed.lock().extract_if(.., is_next).next();
        if let Some(container) = next {
            self.containers.write().entry(id).or_insert_with(|| container.clone());
            self.changed(&container);
        }
    }

    /// An empty UNHEALTHY replica changes places with a second one that has data. SCM keeps the former while the container has no
    /// healthy replica, and the latter would neither be read nor get deletions meanwhile.
    pub(crate) fn serve_shadowed_by_empty(&self) {
        let is_empty = |it: &Container| it.blocks() == 0 && it.bytes_used() == 0;
        let candidates = self.shadowed.lock().clone();
        for second in candidates.iter().filter(|it| !is_empty(it) && !it.volume().is_failed()) {
            let Some(first) = self.get(second.id()) else { continue };
            if first.state() != ReplicaState::Unhealthy || !is_empty(&first) {
                continue;
            }
            // A deletion of the first replica removes whichever is served under its id.
            let Some(_content) = first.content.try_write() else { continue };
            let mut containers = self.containers.write();
            let served = containers.get_mut(&second.id()).filter(|it| Arc::ptr_eq(it, &first));
            let Some(served) = served else { continue };
            *served = second.clone();
            let mut shadowed = self.shadowed.lock();
            shadowed.retain(|it| !Arc::ptr_eq(it, second));
            shadowed.push(first.clone());
            drop((shadowed, containers));
            tracing::warn!(container = %second.id(), dir = %second.dir().display(), "serving the second replica: the first is unhealthy and empty");
            self.changed(second);
        }
    }
}
