//! Commands that change a container. The caller has checked space and existence.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use container_store::{
    ChunkWrite, Code, CommittedBlock, Container, ContainerStore, PutBlock, ReplicaDeletion,
    ReplicaState, StoreError,
};
use hdds_proto::datanode::{
    ChunkInfo, CloseContainerResponseProto, ContainerCommandRequestProto as Request,
    CreateContainerResponseProto, DeleteContainerResponseProto, FinalizeBlockResponseProto,
    KeyValue, PutBlockRequestProto, PutBlockResponseProto, PutSmallFileResponseProto, Type,
    UpdateContainerResponseProto, WriteChunkRequestProto, WriteChunkResponseProto,
};

use super::read;
use super::reply::{self, Handled};
use super::{Dispatcher, need, unsupported};

/// Where a command comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// The command came from a client on port 9859, and is written and committed in one step.
    Direct,
    /// Applied from a Raft log at this index: bulk bytes were written when the entry was appended.
    Applied(u64),
}

impl Origin {
    /// Returns the Raft index that becomes the block's BCSID; 0 outside Raft.
    pub fn index(self) -> u64 {
        match self {
            Self::Direct => 0,
            Self::Applied(index) => index,
        }
    }
}

/// Runs a write on the thread of the caller.
pub fn run(
    dispatcher: &Dispatcher,
    container: &Arc<Container>,
    kind: Type,
    request: &Request,
    origin: Origin,
) -> Handled {
    let (store, mut response) = (&*dispatcher.store, reply::success(request));
    match kind {
        Type::CreateContainer => {
            store.ensure_on_disk(container)?;
            response.create_container = Some(Box::new(CreateContainerResponseProto {}));
        }
        Type::WriteChunk => {
            let write = need(&request.write_chunk, "WriteChunk")?;
            let committed = write_chunk(store, container, write, origin)?;
            response.write_chunk = Some(Box::new(wrote(committed)));
        }
        Type::PutBlock => {
            let put = to_put(need(&request.put_block, "PutBlock")?.clone(), origin, true);
            response.put_block = Some(Box::new(put_block(store.put_block(container, put)?)));
        }
        Type::PutSmallFile => {
            let committed = put_small_file(store, container, request, origin)?;
            let committed_block_length = reply::committed(committed);
            response.put_small_file =
                Some(Box::new(PutSmallFileResponseProto { committed_block_length }));
        }
        Type::UpdateContainer => {
            let update = need(&request.update_container, "UpdateContainer")?;
            let metadata = pairs(&update.metadata);
            store.update_metadata(container, metadata, update.force_update.unwrap_or(false))?;
            response.update_container = Some(Box::new(UpdateContainerResponseProto {}));
        }
        Type::DeleteContainer => {
            let delete = need(&request.delete_container, "DeleteContainer")?;
            let reason = match delete.force_delete.unwrap_or(false) {
                true => ReplicaDeletion::Redundant { kept_bcsid: None },
                false => ReplicaDeletion::Empty,
            };
            dispatcher.delete_replica(container, reason)?;
            response.delete_container = Some(Box::new(DeleteContainerResponseProto {}));
        }
        Type::CloseContainer => {
            need(&request.close_container, "CloseContainer")?;
            if origin != Origin::Direct && container.state() == ReplicaState::QuasiClosed {
                // A quasi-closed replica has rejected later blocks, so it must not close here. SCM
                // closes it if there were none.
                container.check_writable()?;
            }
            store.mark_closing(container)?;
            store.close_container(container)?;
            response.close_container = Some(Box::new(CloseContainerResponseProto::default()));
        }
        Type::FinalizeBlock => {
            let id = need(&request.finalize_block, "FinalizeBlock")?.block_id;
            let block_data = store.finalize_block(container, &id)?;
            response.finalize_block = Some(Box::new(FinalizeBlockResponseProto { block_data }));
        }
        // This entry ends a stream, whose data is already in the block file.
        Type::StreamInit if origin != Origin::Direct => container.check_writable()?,
        Type::Echo => response.echo = Some(Box::new(read::echo(request)?)),
        other => return Err(unsupported(other)),
    }
    Ok(response)
}

/// Writes a direct WriteChunk's data to the block file, and commits the piggybacked PutBlock, if
/// any.
fn write_chunk(
    store: &ContainerStore,
    container: &Arc<Container>,
    write: &WriteChunkRequestProto,
    origin: Origin,
) -> Result<Option<CommittedBlock>, StoreError> {
    container.check_writable()?;
    if origin == Origin::Direct {
        let data = write.data.clone().unwrap_or_default();
        store.write_chunk(container, &to_chunk(write, data)?)?;
    }
    match &write.block {
        None => Ok(None),
        Some(put) => store.put_block(container, to_put(put.clone(), origin, false)).map(Some),
    }
}

fn put_small_file(
    store: &ContainerStore,
    container: &Arc<Container>,
    request: &Request,
    origin: Origin,
) -> Result<CommittedBlock, StoreError> {
    let small = need(&request.put_small_file, "PutSmallFile")?;
    container.check_writable()?;
    let mut put = to_put(small.block.clone(), origin, true);
    let write = ChunkWrite {
        local_id: put.data.block_id.local_id,
        info: small.chunk_info.clone(),
        data: small.data.clone(),
    };
    write_small(store, container, &write, origin)?;
    put.data.chunks = vec![small.chunk_info.clone()];
    put.data.size = None;
    store.put_block(container, put)
}

/// Writes the data of a WriteChunk that is a whole small block; what is left is to commit it.
pub fn small_block(
    store: &ContainerStore,
    container: &Container,
    write: Option<WriteChunkRequestProto>,
    data: Bytes,
    origin: Origin,
) -> Result<PutBlock, StoreError> {
    let mut write = write.ok_or_else(|| StoreError::malformed("Malformed WriteChunk request"))?;
    let put = write.block.take().ok_or_else(|| StoreError::malformed("no block to commit"))?;
    container.check_writable()?;
    write_small(store, container, &to_chunk(&write, data)?, origin)?;
    Ok(to_put(put, origin, true))
}

/// Writes a block whose data is entirely in one command. A replay restores the data at its earlier
/// location.
fn write_small(
    store: &ContainerStore,
    container: &Container,
    chunk: &ChunkWrite,
    origin: Origin,
) -> Result<(), StoreError> {
    match origin {
        Origin::Applied(index) if (1..=container.bcsid()).contains(&index) => {
            store.restore_small(container, chunk, index)
        }
        _ => store.write_small(container, chunk),
    }
}

/// Builds the store's chunk write from a WriteChunk request and its data.
pub fn to_chunk(write: &WriteChunkRequestProto, data: Bytes) -> Result<ChunkWrite, StoreError> {
    Ok(ChunkWrite { local_id: write.block_id.local_id, info: chunk_info(write)?.clone(), data })
}

/// Returns the chunk description of a WriteChunk, or `MALFORMED_REQUEST` if it is absent.
pub fn chunk_info(write: &WriteChunkRequestProto) -> Result<&ChunkInfo, StoreError> {
    let info = write.chunk_data.as_ref();
    info.ok_or_else(|| StoreError::malformed("Malformed WriteChunk request. No chunkData."))
}

/// Converts a PutBlock request for the store. `eof` is the default if the request omits that field.
pub fn to_put(put: PutBlockRequestProto, origin: Origin, eof: bool) -> PutBlock {
    PutBlock { data: put.block_data, eof: put.eof.unwrap_or(eof), index: origin.index() }
}

/// Payload of a PutBlock's reply.
pub fn put_block(block: CommittedBlock) -> PutBlockResponseProto {
    PutBlockResponseProto { committed_block_length: reply::committed(block) }
}

/// Payload of a WriteChunk's reply.
pub fn wrote(block: Option<CommittedBlock>) -> WriteChunkResponseProto {
    WriteChunkResponseProto { committed_block_length: block.map(reply::committed) }
}

/// Key-value pairs as a map; later ones win.
pub fn pairs(list: &[KeyValue]) -> BTreeMap<String, String> {
    list.iter().map(|pair| (pair.key.clone(), pair.value.clone().unwrap_or_default())).collect()
}

/// Whether a write that ends with this result code leaves the replica intact
/// (`HddsDispatcher.canIgnoreException`).
pub fn leaves_container_sound(code: Code) -> bool {
    matches!(
        code,
        Code::Success
            | Code::ContainerUnhealthy
            | Code::ClosedContainerIo
            | Code::DeleteOnOpenContainer
            | Code::DeleteOnNonEmptyContainer
            | Code::UnsupportedRequest
            | Code::MalformedRequest
            | Code::ContainerMissing
            | Code::ContainerAlreadyExists
            | Code::ContainerExists
            | Code::BlockAlreadyFinalized
            | Code::InvalidContainerState
    )
}
