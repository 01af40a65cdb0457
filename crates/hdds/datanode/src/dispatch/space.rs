//! Keeps writes off a volume that fills up. As its free space falls:
//!
//! 1. At the minimum, its containers are closed, so that new blocks go to other volumes.
//! 2. At the hard limit, writes are rejected.
//! 3. Somewhat below, so are the entries that a pipeline's leader has admitted. That fails the pipeline.

use std::sync::Arc;

use container_store::{ArchiveWrite, Code, Container, ReplicaState, StoreError, Usage, Volume};
use hdds_client::reserve::Reserve;
use hdds_proto::datanode::{ContainerCommandRequestProto as Request, Type};
use hdds_proto::hdds::container_action::Reason;

use super::{Dispatcher, archive_write, reserve_of};

/// When a write is checked.
#[derive(Clone, Copy)]
enum Stage {
    Admission,
    /// A rejection now fails the pipeline, so the limits are lower.
    Append,
}

/// Whether a full volume takes a write by which a block volume frees space.
fn admits_reserve(volume: &Volume, request: &Request, reserve: Reserve, stage: Stage) -> bool {
    let chunk = request.write_chunk.as_deref().and_then(|write| write.chunk_data.as_ref());
    match (stage, reserve) {
        (Stage::Append, _) => volume.admits_reclaiming(0),
        (_, Reserve::Most) => volume.admits_reclaiming(chunk.map_or(0, |chunk| chunk.len)),
        _ => volume.admits_archive(ArchiveWrite::Bulk),
    }
}

impl Dispatcher {
    /// Finds a command's container with [`Self::locate`] and, for a write, checks that its volume
    /// has free space.
    ///
    /// # Errors
    /// Those of [`Self::locate`]; `DISK_OUT_OF_SPACE`.
    pub fn admit(&self, kind: Type, request: &Request) -> Result<Arc<Container>, StoreError> {
        let container = self.locate(kind, request)?;
        if matches!(kind, Type::WriteChunk | Type::PutBlock | Type::PutSmallFile) {
            self.check_space(&container, request, Stage::Admission)?;
        }
        Ok(container)
    }

    /// As [`Self::admit`], for a chunk whose entry is being appended to the Raft log.
    pub(crate) fn admit_appended(&self, request: &Request) -> Result<Arc<Container>, StoreError> {
        let container = self.locate(Type::WriteChunk, request)?;
        self.check_space(&container, request, Stage::Append)?;
        Ok(container)
    }

    /// Asks SCM to close the open containers of the volumes that are at their minimum. If all are,
    /// SCM knows that from the node report, and the containers are used again once there is space.
    pub fn leave_full_volumes(&self) {
        let is_at_minimum = |volume: &Volume| volume.usage().is_some_and(|it| it.is_at_minimum());
        let working = || self.store.volumes().iter().filter(|volume| !volume.is_failed());
        if working().all(|it| is_at_minimum(it)) || !working().any(|it| is_at_minimum(it)) {
            return;
        }
        for container in self.store.writable_containers() {
            if container.state() == ReplicaState::Open && is_at_minimum(container.volume()) {
                self.ask_for_close(&container, Reason::ContainerFull);
            }
        }
    }

    /// Asks SCM to close an open container on a full volume, and rejects the write at the limit of its stage.
    fn check_space(
        &self,
        container: &Container,
        request: &Request,
        stage: Stage,
    ) -> Result<(), StoreError> {
        let volume = container.volume();
        let Some(usage) = volume.usage().filter(Usage::is_full) else { return Ok(()) };
        if container.state() != ReplicaState::Open
            || archive_write(request).is_some_and(|write| volume.admits_archive(write))
        {
            return Ok(());
        }
        let is_admitted = if let Some(reserve) = reserve_of(request) {
            // The container stays open, or SCM would create one for each retry.
            admits_reserve(volume, request, reserve, stage)
        } else {
            self.ask_for_close(container, Reason::ContainerFull);
            matches!(stage, Stage::Append) && !usage.is_exhausted()
        };
        if is_admitted {
            return Ok(());
        }
        Err(StoreError::new(
            Code::DiskOutOfSpace,
            format!(
                "Container write failed: volume {} is out of space for container {}",
                volume.root().display(),
                container.id()
            ),
        ))
    }
}
