//! State transitions of a replica: each is written to its descriptor before it counts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use invariant::invariant;
use ozone_db::{Batch, Durability};

use crate::committed::Committed;
use crate::state::InvalidStep;
use crate::{
    Code, Container, ContainerStore, ReplicaEvent, ReplicaState, StoreError, scanner, tables,
};

impl ContainerStore {
    /// Moves a replica to CLOSING, in which writes in progress may still finish.
    ///
    /// # Errors
    /// See [`Self::step`].
    pub fn mark_closing(&self, container: &Container) -> Result<(), StoreError> {
        self.step(container, ReplicaEvent::MarkClosing, None)
    }

    /// Closes without a quorum.
    ///
    /// # Errors
    /// See [`Self::step`].
    pub fn quasi_close(&self, container: &Container) -> Result<(), StoreError> {
        self.step(container, ReplicaEvent::QuasiClose, Some("Closed without a Raft quorum"))
    }

    /// Closes for good (`CloseContainer`).
    ///
    /// # Errors
    /// See [`Self::step`].
    pub fn close_container(&self, container: &Container) -> Result<(), StoreError> {
        self.step(container, ReplicaEvent::Close, None)
    }

    /// Records that the replica is corrupt or incomplete.
    ///
    /// # Errors
    /// See [`Self::step`].
    pub fn mark_unhealthy(&self, container: &Container, reason: &str) -> Result<(), StoreError> {
        tracing::warn!(container = %container.id(), reason, "container marked unhealthy");
        self.step(container, ReplicaEvent::MarkUnhealthy, Some(reason))
    }

    /// As [`Self::mark_unhealthy`], for callers that have an error of their own to return.
    pub fn report_corrupt(&self, container: &Container, reason: &str) {
        if let Err(error) = self.mark_unhealthy(container, reason) {
            tracing::error!(container = %container.id(), %error, "failed to record the UNHEALTHY state");
        }
    }

    /// Makes a transition: data and rows durable when the replica closes, descriptor written, SCM notified. A repeated
    /// transition does nothing. Blocks on the disk. `reason` is for the container log.
    ///
    /// # Errors
    /// `INVALID_CONTAINER_STATE`, or `CONTAINER_UNHEALTHY` for a corrupt replica; I/O failed.
    pub fn step(
        &self,
        container: &Container,
        event: ReplicaEvent,
        reason: Option<&str>,
    ) -> Result<(), StoreError> {
        container.volume().make_room();
        self.ensure_on_disk(container)?;
        let next = |from: ReplicaState| from.on(event).map_err(|error| invalid(container, error));
        let from = container.state();
        if from.takes_writes() && next(from)?.is_closed() {
            self.make_durable(container, event)?;
        }
        if from != ReplicaState::Closed && next(from)? == ReplicaState::Closed {
            self.delete_uncommitted(container)?;
        }
        let mut descriptor = container.descriptor.lock();
        let from = container.state();
        let to = next(from)?;
        if to == from {
            return Ok(());
        }
        // These two states apply even if the descriptor write fails: no write may follow a gap, and
        // a deletion takes effect by a rename.
        let is_unconditional = matches!(to, ReplicaState::Unhealthy | ReplicaState::Deleted);
        if is_unconditional {
            self.enter_state(container, from, to, reason);
        }
        descriptor.state = to;
        let (host, path) = (container.host(), container.descriptor_path());
        if let Err(error) = container.volume().persist(|| descriptor.write(host, &path)) {
            if to == ReplicaState::Deleted {
                return Ok(());
            }
            descriptor.state = container.state();
            return Err(container.descriptor_not_written(&error));
        }
        if !is_unconditional {
            self.enter_state(container, from, to, reason);
        }
        Ok(())
    }

    fn enter_state(
        &self,
        container: &Container,
        from: ReplicaState,
        to: ReplicaState,
        reason: Option<&str>,
    ) {
        invariant!(from != ReplicaState::Deleted, "a deleted replica stays deleted");
        invariant!(
            !matches!(to, ReplicaState::Open | ReplicaState::Recovering),
            "a replica is OPEN or RECOVERING only from its creation"
        );
        invariant!(
            from != ReplicaState::Closed
                || matches!(to, ReplicaState::Unhealthy | ReplicaState::Deleted),
            "a closed replica never reopens"
        );
        if to == ReplicaState::Closed {
            container.clear_log_end();
        }
        *container.state.write() = to;
        let volume = container.volume();
        if from == ReplicaState::Open {
            volume.space.add_open(-1, container.unfilled(container.bytes_used()));
        }
        if to.is_closed() {
            volume.open_blocks.close_all(container.id());
            volume.open_packs.forget(container.id());
        }
        tracing::info!(container = %container.id(), %from, %to, "container state changed");
        let level = match to {
            ReplicaState::Unhealthy => tracing::Level::ERROR,
            ReplicaState::QuasiClosed => tracing::Level::WARN,
            _ => tracing::Level::INFO,
        };
        self.log_event(container, level, reason);
        // A deletion is reported once it has taken effect.
        if to != ReplicaState::Deleted {
            self.changed(container);
        }
    }

    /// Syncs data, then rows: a synced write carries the log of all earlier ones with it.
    fn make_durable(&self, container: &Container, event: ReplicaEvent) -> Result<(), StoreError> {
        *container.committed.lock() = Committed::UNKNOWN;
        self.sync_data(container)?;
        if container.was_open_at_start.load(Ordering::Acquire) {
            let was_replayed = event == ReplicaEvent::Close || container.last_log_term().is_some();
            self.verify_after_restart(container, was_replayed)?;
            container.was_open_at_start.store(false, Ordering::Release);
        }
        let mut batch = Batch::default();
        let rows = container.rows()?;
        rows.put_counter(&mut batch, tables::BYTES_USED, container.bytes_used().cast_signed());
        if container.bcsid() > 0 {
            rows.put_counter(&mut batch, tables::BCSID, container.bcsid().cast_signed());
        }
        rows.database.write(batch, Durability::Synced)
    }

    /// A power cut may have left rows without their data. The Raft log restores small blocks, and chunks are synced, unless an
    /// earlier release or the setting said otherwise: so sizes are compared, and checksums too where there was no log.
    fn verify_after_restart(
        &self,
        container: &Container,
        was_replayed: bool,
    ) -> Result<(), StoreError> {
        let Some(recount) = container.recount()? else { return Ok(()) };
        container.set_bytes_used(recount.bytes);
        let fault = match recount.truncated {
            Some(local_id) => format!("the data of block {local_id} are missing or truncated"),
            None if was_replayed => {
                self.suspect(container);
                return Ok(());
            }
            None => match self.verify_blocks(container) {
                Err(error) if scanner::is_corruption(&error) => error.message,
                verified => return verified,
            },
        };
        self.report_corrupt(container, &fault);
        Err(StoreError::new(Code::ContainerUnhealthy, fault))
    }

    /// Merges `metadata` into the descriptor (`UpdateContainer`).
    ///
    /// # Errors
    /// `UNSUPPORTED_REQUEST` for a container that is not open unless `force`d; I/O failed.
    pub fn update_metadata(
        &self,
        container: &Container,
        metadata: BTreeMap<String, String>,
        force: bool,
    ) -> Result<(), StoreError> {
        let state = container.state();
        if !force && !state.takes_writes() {
            return Err(StoreError::new(
                Code::UnsupportedRequest,
                format!(
                    "Updating a closed container without force option is not allowed. ContainerID: {}",
                    container.id()
                ),
            ));
        }
        self.ensure_on_disk(container)?;
        let mut descriptor = container.descriptor.lock();
        let mut changed = descriptor.clone();
        changed.metadata.extend(metadata);
        container.write_descriptor(&changed)?;
        *descriptor = changed;
        Ok(())
    }

    /// The containers that were created through a pipeline, by id.
    pub fn containers_of(&self, pipeline: &str) -> Vec<Arc<Container>> {
        let containers = self.containers.read();
        let own = containers.values().filter(|container| container.origin_pipeline() == pipeline);
        let mut own: Vec<_> = own.cloned().collect();
        own.sort_unstable_by_key(|container| container.id());
        own
    }

    /// Returns the BCSID of each on-disk container of a pipeline, for the pipeline's Raft snapshot.
    pub fn bcsids_of(&self, pipeline: &str) -> BTreeMap<i64, i64> {
        let containers = self.containers_of(pipeline).into_iter().filter(|it| it.is_on_disk());
        containers.map(|it| (it.id().0.cast_signed(), it.bcsid().cast_signed())).collect()
    }
}

fn invalid(container: &Container, error: InvalidStep) -> StoreError {
    let code = match error.from {
        ReplicaState::Unhealthy => Code::ContainerUnhealthy,
        _ => Code::InvalidContainerState,
    };
    StoreError::new(code, format!("container {}: {error}", container.id()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::open_container;

    fn enter(from: ReplicaState, to: ReplicaState) {
        let (_dir, store, container) = open_container();
        store.enter_state(&container, from, to, None);
    }

    #[test]
    #[should_panic(expected = "stays deleted")]
    fn closing_a_deleted_replica_breaks_an_invariant() {
        enter(ReplicaState::Deleted, ReplicaState::Closed);
    }

    #[test]
    #[should_panic(expected = "only from its creation")]
    fn opening_a_closing_replica_breaks_an_invariant() {
        enter(ReplicaState::Closing, ReplicaState::Open);
    }

    #[test]
    #[should_panic(expected = "never reopens")]
    fn quasi_closing_a_closed_replica_breaks_an_invariant() {
        enter(ReplicaState::Closed, ReplicaState::QuasiClosed);
    }
}
