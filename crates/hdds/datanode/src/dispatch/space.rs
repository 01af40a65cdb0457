//! Keeps writes off a volume that fills up. As its free space falls:
//!
//! 1. At the minimum, its containers are closed, so that new blocks go to other volumes.
//! 2. At the hard limit, writes are rejected.
//! 3. Somewhat below, so are the entries that a pipeline's leader has admitted. That fails the pipeline.
//!
//! Writes that lead to free space carry a mark, which gives them a [`WritePriority`] with lower limits.

use std::sync::Arc;

use container_store::{
    Code, Container, QueuedWrite, ReplicaState, StoreError, Volume, WritePriority, WriteStage,
};
use hdds_client::reserve::Reserve;
use hdds_proto::datanode::{ContainerCommandRequestProto as Request, KeyValue, Type};
use hdds_proto::hdds::container_action::Reason;
use hdds_types::{ContainerId, archive};
use prost::Message;

use super::Dispatcher;

/// The metadata of the chunk and the block in a write.
fn marks(request: &Request) -> impl Iterator<Item = &KeyValue> {
    let write = request.write_chunk.as_deref();
    let chunk = write.and_then(|write| write.chunk_data.as_ref()).map(|chunk| &chunk.metadata);
    let small = request.put_small_file.as_deref().map(|small| &small.block);
    let commits =
        [write.and_then(|write| write.block.as_ref()), request.put_block.as_deref(), small];
    let blocks = commits.into_iter().flatten().map(|put| &put.block_data.metadata);
    chunk.into_iter().chain(blocks).flatten()
}

/// Whether a write is marked as part of an OM's archive.
pub fn is_of_archive(request: &Request) -> bool {
    marks(request).any(|mark| mark.key == archive::SERVICE_KEY)
}

/// The priority that the marks of a write ask for.
pub(super) fn priority(request: &Request) -> WritePriority {
    let of_archive = marks(request).find(|mark| mark.key == archive::SERVICE_KEY);
    match (of_archive, marks(request).find_map(Reserve::of_mark)) {
        // A PutBlock adds no data.
        (Some(mark), _) if request.put_block.is_some() || mark.value() == archive::URGENT => {
            WritePriority::Urgent
        }
        (None, Some(Reserve::Most)) => WritePriority::Reclaiming,
        (None, None) => WritePriority::Ordinary,
        _ => WritePriority::Deferrable,
    }
}

/// The number of data bytes that a request really carries, whatever length it claims.
pub(super) fn payload_bytes(request: &Request) -> u64 {
    let chunk = request.write_chunk.as_deref().and_then(|write| write.data.as_ref());
    let small = request.put_small_file.as_deref().map(|small| &small.data);
    chunk.or(small).map_or(0, |data| data.len() as u64)
}

fn data_bytes(request: &Request) -> u64 {
    let chunk = request.write_chunk.as_deref().and_then(|write| write.chunk_data.as_ref());
    let small = request.put_small_file.as_deref().map(|small| &small.chunk_info);
    chunk.or(small).map_or(0, |chunk| chunk.len)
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
            self.check_space(&container, request, WriteStage::Admission(data_bytes(request)))?;
        }
        Ok(container)
    }

    /// Counts an admitted write that bypasses the Raft log against the free space, until its disk thread is done with it. Otherwise
    /// concurrent writes would all see the same free space, and take the reserve that deletions need.
    pub(crate) fn queue(
        &self,
        container: &Container,
        request: &Request,
        bytes: u64,
    ) -> Result<Option<QueuedWrite>, StoreError> {
        if bytes == 0 {
            return Ok(None);
        }
        let volume = container.volume();
        let queued = volume.count_queued(bytes);
        if volume.usage().is_some_and(|usage| usage.available == 0)
            && priority(request) == WritePriority::Ordinary
        {
            return Err(out_of_space(container));
        }
        Ok(Some(queued))
    }

    /// As [`Self::admit`], for a chunk whose entry is being appended to the Raft log.
    pub(crate) fn admit_appended(&self, request: &Request) -> Result<Arc<Container>, StoreError> {
        let container = self.locate(Type::WriteChunk, request)?;
        self.check_space(&container, request, WriteStage::Append(data_bytes(request)))?;
        Ok(container)
    }

    /// Whether [`Self::admit_appended`] rejects an encoded command for lack of space. Cheap unless a volume is full.
    pub(crate) fn lacks_space_for(&self, container: i64, command: &[u8]) -> bool {
        let is_full = |volume: &Volume| volume.usage().is_some_and(|usage| usage.is_full());
        let may_be_full = match self.store.get(ContainerId(container.cast_unsigned())) {
            Some(container) => is_full(container.volume()),
            None => self.store.volumes().iter().all(|it| it.is_failed() || is_full(it)),
        };
        may_be_full
            && Request::decode(command).is_ok_and(|request| {
                self.admit_appended(&request).is_err_and(|error| error.code == Code::DiskOutOfSpace)
            })
    }

    /// Asks SCM to close the open containers of the volumes that are at their minimum of free space. If all volumes are, the containers stay
    /// open: SCM knows that state from the node report, and uses them again once there is space.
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
        stage: WriteStage,
    ) -> Result<(), StoreError> {
        let (volume, state) = (container.volume(), container.state());
        if !matches!(state, ReplicaState::Open | ReplicaState::Recovering)
            || volume.usage().is_none_or(|usage| !usage.is_full())
        {
            return Ok(());
        }
        let priority = priority(request);
        // Only an ordinary write closes the container. For writes with a priority, SCM would otherwise create a container for each retry.
        if priority == WritePriority::Ordinary && state == ReplicaState::Open {
            self.ask_for_close(container, Reason::ContainerFull);
        }
        if volume.admits(priority, stage) {
            return Ok(());
        }
        Err(out_of_space(container))
    }
}

fn out_of_space(container: &Container) -> StoreError {
    let (volume, id) = (container.volume().root().display(), container.id());
    let message =
        format!("Container write failed: volume {volume} is out of space for container {id}");
    StoreError::new(Code::DiskOutOfSpace, message)
}
