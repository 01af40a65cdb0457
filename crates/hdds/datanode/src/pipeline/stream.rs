//! Port 9855: blocks that Java clients write with Ratis streaming.
//!
//! ```text
//!  header   StreamInit, which names the block
//!  data     the bytes of the block │ its last PutBlock │ the length of that, 4 bytes
//! ```
//! Every PutBlock also goes through the Raft log, and only that one commits. The block's length is
//! unknown until the stream ends, so each packet is written to the file before it is acknowledged,
//! and the trailer is truncated at the end. Each PutBlock is compared with the CRCs of the packets.

use std::sync::Arc;
use std::time::Instant;

use async_trait::async_trait;
use bytes::{Buf, Bytes};
use chunk_checksum::StreamCrcs;
use container_store::{Container, ContainerStore, StoreError, is_shared};
use hdds_proto::datanode::{ContainerCommandRequestProto as Request, Type};
use hdds_types::DatanodeId;
use multiraft::GroupId;
use parking_lot::Mutex;
use ratis::Exception;
use ratis::data_stream::{StreamHandler, StreamSink};
use ratis_proto::common::RaftPeerProto;

use super::{io, message, to_ratis_error};
use crate::dispatch::{self, Dispatcher};
use crate::node::Services;

/// The name of the streaming port in the datanode's details.
pub const PORT: &str = "RATIS_DATASTREAM";
/// Maximum size in bytes of the PutBlock that ends a stream
/// (`BlockDataStreamOutput.PUT_BLOCK_REQUEST_LENGTH_MAX`).
const PUT_BLOCK_BYTES_MAX: u64 = 1 << 20;
const LENGTH_BYTES: u64 = 4;

/// Accepts Ratis data streams and writes each to a block file.
pub struct Streams {
    /// This datanode's id, which is its Raft server id.
    pub own: DatanodeId,
    /// The datanode's Raft groups and container store.
    pub services: Arc<Services>,
}

#[async_trait]
impl StreamHandler for Streams {
    fn server_id(&self) -> Bytes {
        self.own.to_string().into()
    }

    fn members(&self, group: GroupId) -> Option<Vec<RaftPeerProto>> {
        self.services.raft.info(group).map(|info| info.peers)
    }

    async fn open(&self, group: GroupId, message: Bytes) -> Result<Box<dyn StreamSink>, Exception> {
        let dispatcher = self.services.dispatcher.clone();
        let (mut request, _) = message::decode(message).map_err(io)?;
        if request.cmd_type() != Type::StreamInit {
            return Err(io("a stream must begin with StreamInit").into());
        }
        dispatcher.check_token(&request).await.map_err(to_exception)?;
        message::address(&mut request, group).map_err(io)?;
        let local_id = dispatch::need(&request.write_chunk, "StreamInit")
            .map_err(to_exception)?
            .block_id
            .local_id;
        let crcs = dispatcher.streamed.begin((request.container_id, local_id));
        let stream = BlockStream { dispatcher, request, local_id, length: 0, crcs };
        stream
            .on_disk(Type::StreamInit, 0, move |store, container| {
                store.begin_stream(container, local_id)
            })
            .await?;
        Ok(Box::new(stream))
    }
}

fn to_exception(error: StoreError) -> Exception {
    to_ratis_error(&error).into()
}

struct BlockStream {
    dispatcher: Arc<Dispatcher>,
    request: Request,
    local_id: i64,
    length: u64,
    crcs: Arc<Mutex<StreamCrcs>>,
}

impl Drop for BlockStream {
    fn drop(&mut self) {
        self.dispatcher.streamed.end((self.request.container_id, self.local_id));
    }
}

impl BlockStream {
    /// Runs a step on the write lane of the block, if a chunk could be written there now.
    async fn on_disk(
        &self,
        kind: Type,
        bytes: u64,
        step: impl FnOnce(&ContainerStore, &Container) -> Result<(), StoreError> + Send + 'static,
    ) -> Result<(), Exception> {
        let container =
            self.dispatcher.admit(Type::WriteChunk, &self.request).map_err(to_exception)?;
        let (dispatcher, volume) = (self.dispatcher.clone(), container.volume().clone());
        let queued = dispatcher.queue(&container, &self.request, bytes).map_err(to_exception)?;
        let pending = volume.threads.write(self.local_id.cast_unsigned(), move || {
            let _queued = queued;
            let begun = Instant::now();
            let done = step(&dispatcher.store, &container);
            dispatcher.metrics.done(kind, begun.elapsed(), bytes, done.is_err());
            done.inspect_err(|error| {
                if !is_shared(error.code) {
                    dispatcher.doubt(&container, error);
                }
            })
        });
        pending.wait().await.map_err(to_exception)
    }
}

#[async_trait]
impl StreamSink for BlockStream {
    async fn write(&mut self, data: Bytes, sync: bool) -> Result<(), Exception> {
        let (local_id, offset, bytes) = (self.local_id, self.length, data.len() as u64);
        self.length += bytes;
        self.crcs.lock().add(&data);
        self.on_disk(Type::StreamWrite, bytes, move |store, container| {
            store.write_stream(container, local_id, offset, &data, sync)
        })
        .await
    }

    async fn close(&mut self) -> Result<(), Exception> {
        let (local_id, length) = (self.local_id, self.length);
        self.on_disk(Type::StreamWrite, 0, move |store, container| {
            let end = block_length(length, |offset, len| {
                store.read_chunk(container, local_id, offset, len)
            })?;
            store.end_stream(container, local_id, end)
        })
        .await
    }
}

/// Returns the block's length in a stream of `length` bytes, checked against the chunks of the
/// trailing PutBlock.
fn block_length(
    length: u64,
    read: impl Fn(u64, u64) -> Result<Bytes, StoreError>,
) -> Result<u64, StoreError> {
    let malformed =
        || StoreError::malformed("the stream does not end with the PutBlock of its data");
    let behind = length.checked_sub(LENGTH_BYTES).ok_or_else(malformed)?;
    let bytes = u64::from(read(behind, LENGTH_BYTES)?.try_get_u32().map_err(|_| malformed())?);
    let end = behind
        .checked_sub(bytes)
        .filter(|_| (1..=PUT_BLOCK_BYTES_MAX).contains(&bytes))
        .ok_or_else(malformed)?;
    let put = message::decode(read(end, bytes)?).ok().and_then(|(request, _)| request.put_block);
    let outcome = put.and_then(|put| {
        put.block_data.chunks.iter().try_fold(0_u64, |sum, chunk| sum.checked_add(chunk.len))
    });
    outcome.filter(|outcome| *outcome == end).ok_or_else(malformed)
}
