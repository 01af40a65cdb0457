//! Datanodes that lose nothing: blocks in memory behind the container protocol. `hdds-sim` covers the real ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use futures_util::future::BoxFuture;
use hdds_client::raft_group::{RaftGroup, RaftGroupError, RaftGroupReply};
use hdds_client::{BlockLocation, BlockSettings, Datanodes, Node, Transport, WatchLevel};
use hdds_proto::datanode::read_chunk_response_proto::ResponseData;
use hdds_proto::datanode::{
    BlockData, ChunkInfo, ContainerCommandRequestProto as Request,
    ContainerCommandResponseProto as Response, DatanodeBlockId, FinalizeBlockResponseProto,
    GetBlockResponseProto, GetCommittedBlockLengthResponseProto, GetSmallFileResponseProto,
    PutBlockResponseProto, ReadChunkResponseProto, Result as Code, WriteChunkResponseProto,
};
use hdds_proto::{convert, hdds};
use hdds_types::{PipelineId, ReplicationConfig};
use om_proto::KeyLocation;
use prost::Message;
use uuid::Uuid;

use super::Cluster;
use crate::pause;
use crate::step::Replication;

const PIPELINE: PipelineId = PipelineId(Uuid::from_u128(1));
/// Containers are small, so that a deletion closes the containers of only some writers.
const BLOCKS_PER_CONTAINER: usize = 3;

pub fn config_of(replication: Replication) -> ReplicationConfig {
    let (kind, text) = match replication {
        Replication::One => ("RATIS", "ONE"),
        Replication::Three => ("RATIS", "THREE"),
        Replication::Ec => ("EC", "rs-3-2-1024k"),
    };
    ReplicationConfig::parse(kind, text).expect("the config is valid")
}

pub fn located(block: &KeyLocation) -> BlockLocation {
    BlockLocation::from_wire(
        &block.block_id,
        block.offset,
        block.length,
        None,
        block.pipeline.as_ref(),
    )
}

fn node_id(index: u32) -> String {
    Uuid::from_u128(index.into()).to_string()
}

struct Container {
    replication: ReplicationConfig,
    blocks: usize,
    is_closed: bool,
}

#[derive(Default)]
struct Replica {
    data: Vec<u8>,
    committed: Option<BlockData>,
    is_finalized: bool,
}

#[derive(Default)]
pub struct BlockStore {
    /// Counts the changes, and serves as the BCSID.
    pub index: u64,
    containers: BTreeMap<i64, Container>,
    /// The replicas of blocks, by local id and replica index.
    replicas: BTreeMap<(i64, i32), Replica>,
    /// The index of the last change of every block that was ever allocated.
    changed: BTreeMap<i64, u64>,
}

impl BlockStore {
    pub fn allocate(
        &mut self,
        local_id: i64,
        replication: ReplicationConfig,
        length: u64,
    ) -> KeyLocation {
        let has_room = |container: &Container| {
            container.replication == replication
                && !container.is_closed
                && container.blocks < BLOCKS_PER_CONTAINER
        };
        let open = self.containers.iter().find(|(_, container)| has_room(container));
        let container_id = open.map_or(self.containers.len() as i64 + 1, |(id, _)| *id);
        self.containers
            .entry(container_id)
            .or_insert(Container { replication, blocks: 0, is_closed: false })
            .blocks += 1;
        self.changed.insert(local_id, 0);
        let container_block_id = hdds::ContainerBlockId { container_id, local_id };
        let block_id = hdds::BlockId { container_block_id, block_commit_sequence_id: Some(0) };
        KeyLocation {
            block_id,
            length,
            pipeline: Some(self.pipeline(container_id)),
            ..KeyLocation::default()
        }
    }

    /// The pipeline of a container. One datanode stands for all equal replicas.
    pub fn pipeline(&self, container: i64) -> hdds::Pipeline {
        let Container { replication, is_closed, .. } = self.containers[&container];
        let (kind, factor, ec) = convert::replication_proto(replication);
        let indexes = if ec.is_some() { 1..=replication.required_nodes() as u32 } else { 0..=0 };
        let member = |index| hdds::DatanodeDetailsProto {
            uuid: Some(node_id(index)),
            current_version: Some(3),
            ..Default::default()
        };
        let state = if is_closed {
            hdds::PipelineState::PipelineClosed
        } else {
            hdds::PipelineState::PipelineOpen
        };
        hdds::Pipeline {
            id: convert::pipeline_id_proto(PIPELINE),
            members: indexes.clone().map(member).collect(),
            member_replica_indexes: indexes.collect(),
            state: Some(state.into()),
            r#type: Some(kind.into()),
            factor,
            ec_replication_config: ec,
            ..Default::default()
        }
    }

    pub fn locate(&self, block: &mut KeyLocation) {
        block.pipeline = Some(self.pipeline(block.block_id.container_block_id.container_id));
    }

    pub fn close_containers(&mut self) {
        self.containers.values_mut().for_each(|container| container.is_closed = true);
    }

    /// Closes a container, as SCM does before it deletes from one, and deletes blocks of it.
    pub fn delete(&mut self, container: i64, local_ids: &[i64]) {
        self.containers.entry(container).and_modify(|container| container.is_closed = true);
        self.replicas.retain(|(id, _), _| !local_ids.contains(id));
        self.index += 1;
        self.changed.extend(local_ids.iter().map(|id| (*id, self.index)));
    }

    pub fn last_change(&self, local_id: i64) -> u64 {
        self.changed[&local_id]
    }

    pub fn allocated(&self) -> BTreeSet<i64> {
        self.changed.keys().copied().collect()
    }

    /// The blocks that take space.
    pub fn stored(&self) -> BTreeSet<i64> {
        self.replicas.keys().map(|(id, _)| *id).collect()
    }

    fn serve(&mut self, request: Request) -> Response {
        let mut response = Response { cmd_type: request.cmd_type, ..Response::default() };
        response.result =
            self.execute(request, &mut response).err().unwrap_or(Code::Success).into();
        response
    }

    fn execute(&mut self, request: Request, response: &mut Response) -> Result<(), Code> {
        if let Some(get) = request.get_block {
            let block_data = self.committed(get.block_id)?;
            response.get_block = Some(Box::new(GetBlockResponseProto { block_data }));
        } else if let Some(read) = request.read_chunk {
            response.read_chunk = Some(Box::new(self.read(read.block_id, read.chunk_data)?));
        } else if let Some(get) = request.get_small_file {
            let id = get.block.block_id;
            let last = self.committed(id)?.chunks.pop().ok_or(Code::NoSuchBlock)?;
            let all =
                self.read(id, ChunkInfo { len: last.offset + last.len, ..ChunkInfo::default() })?;
            let data = ReadChunkResponseProto { chunk_data: last, ..all };
            response.get_small_file = Some(Box::new(GetSmallFileResponseProto { data }));
        } else if let Some(write) = request.write_chunk {
            let data = &mut self.writable(write.block_id)?.data;
            assert_eq!(
                write.chunk_data.map(|it| it.offset),
                Some(data.len() as u64),
                "chunks come in order"
            );
            data.extend_from_slice(&write.data.unwrap_or_default());
            let committed_block_length =
                write.block.map(|put| self.put(put.block_data)).transpose()?;
            response.write_chunk =
                Some(Box::new(WriteChunkResponseProto { committed_block_length }));
        } else if let Some(put) = request.put_block {
            let committed_block_length = self.put(put.block_data)?;
            response.put_block = Some(Box::new(PutBlockResponseProto { committed_block_length }));
        } else if let Some(finalize) = request.finalize_block {
            let id = finalize.block_id;
            self.check_open(id)?;
            let block_data = self.committed(id)?;
            self.replicas.entry((id.local_id, 0)).or_default().is_finalized = true;
            response.finalize_block = Some(Box::new(FinalizeBlockResponseProto { block_data }));
        }
        Ok(())
    }

    fn replica(&self, id: DatanodeBlockId) -> Result<&Replica, Code> {
        self.replicas.get(&(id.local_id, id.replica_index())).ok_or(Code::NoSuchBlock)
    }

    fn committed(&self, id: DatanodeBlockId) -> Result<BlockData, Code> {
        self.replica(id)?.committed.clone().ok_or(Code::NoSuchBlock)
    }

    fn read(
        &self,
        block_id: DatanodeBlockId,
        chunk_data: ChunkInfo,
    ) -> Result<ReadChunkResponseProto, Code> {
        let range = chunk_data.offset as usize..(chunk_data.offset + chunk_data.len) as usize;
        let data = self.replica(block_id)?.data.get(range).ok_or(Code::UnableToFindChunk)?;
        let response_data = Some(ResponseData::Data(Bytes::copy_from_slice(data)));
        Ok(ReadChunkResponseProto { block_id, chunk_data, response_data })
    }

    fn check_open(&self, id: DatanodeBlockId) -> Result<(), Code> {
        if self.containers[&id.container_id].is_closed {
            Err(Code::ClosedContainerIo)
        } else {
            Ok(())
        }
    }

    fn writable(&mut self, id: DatanodeBlockId) -> Result<&mut Replica, Code> {
        self.check_open(id)?;
        self.index += 1;
        self.changed.insert(id.local_id, self.index);
        let replica = self.replicas.entry((id.local_id, id.replica_index())).or_default();
        if replica.is_finalized { Err(Code::BlockAlreadyFinalized) } else { Ok(replica) }
    }

    fn put(&mut self, mut block: BlockData) -> Result<GetCommittedBlockLengthResponseProto, Code> {
        let block_length = block.chunks.iter().map(|chunk| chunk.len.cast_signed()).sum();
        (block.size, block.block_id.block_commit_sequence_id) =
            (Some(block_length), Some(self.index + 1));
        let block_id = block.block_id;
        self.writable(block_id)?.committed = Some(block);
        Ok(GetCommittedBlockLengthResponseProto { block_id, block_length })
    }
}

pub fn client(cluster: &Cluster, settings: BlockSettings) -> Datanodes {
    let datanodes = Datanodes::over(settings, Arc::new(cluster.clone()));
    datanodes.install_raft_group(PIPELINE, Arc::new(cluster.clone()));
    datanodes
}

impl Transport for Cluster {
    fn exchange(&self, _: &Node, request: Request) -> BoxFuture<'static, Result<Response, String>> {
        let cluster = self.clone();
        Box::pin(async move {
            if cluster.are_datanodes_down() {
                return Err("connection refused".to_owned());
            }
            if request.get_block.is_some() {
                pause::point().await;
            }
            Ok(cluster.lock().blocks.serve(request))
        })
    }
}

impl RaftGroup for Cluster {
    fn write(
        &self,
        mut message: Bytes,
    ) -> BoxFuture<'static, Result<RaftGroupReply, RaftGroupError>> {
        let header_bytes = message.get_u32() as usize;
        let mut request =
            Request::decode(message.split_to(header_bytes)).expect("the client encodes requests");
        if let Some(write) = &mut request.write_chunk {
            write.data = Some(message);
        }
        let (cluster, finalizes) = (self.clone(), request.finalize_block.is_some());
        let serve = move || {
            let blocks = &mut cluster.lock().blocks;
            let message = blocks.serve(request).encode_to_vec().into();
            Ok(RaftGroupReply {
                log_index: blocks.index,
                message,
                commits: vec![(node_id(0), blocks.index)],
            })
        };
        // A writer's commands must enter the log in the order of the calls.
        if !finalizes {
            return Box::pin(std::future::ready(serve()));
        }
        Box::pin(async move {
            pause::point().await;
            serve()
        })
    }

    fn watch(
        &self,
        index: u64,
        _: WatchLevel,
    ) -> BoxFuture<'static, Result<Vec<(String, u64)>, RaftGroupError>> {
        Box::pin(std::future::ready(Ok(vec![(node_id(0), index)])))
    }
}
