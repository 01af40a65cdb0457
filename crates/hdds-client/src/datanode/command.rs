//! Builders for the requests of the datanode container protocol.

use std::ops::Range;

use bytes::{BufMut, Bytes};
use hadoop_rpc::trace;
use hdds_proto::datanode::{
    BlockData, ChunkInfo, ContainerCommandRequestProto, DatanodeBlockId, EchoRequestProto,
    FinalizeBlockRequestProto, GetBlockRequestProto, GetSmallFileRequestProto, KeyValue,
    PutBlockRequestProto, ReadBlockRequestProto, ReadChunkRequestProto, ReadChunkVersion, Type,
    WriteChunkRequestProto,
};
use hdds_types::BlockId;
use prost::Message;
use prost::encoding::fixed32;

/// The `ClientVersion` that is sent with every datanode command.
const CLIENT_VERSION: u32 = 3;
/// The field number of `descriptionChecksum`.
const DESCRIPTION_CHECKSUM_TAG: u32 = 1000;
/// The block metadata key under which an erasure-coded block stores the data length of its whole
/// group.
pub(crate) const GROUP_LENGTH: &str = "blockGroupLen";
/// The metadata key, in the range of a GetBlock, that makes an Ozonide datanode sync the block's
/// container before it responds.
pub const SYNC: &str = "sync";

/// Builds the datanode commands for one block from the fields that they all share.
#[derive(Clone, Debug)]
pub struct BlockCommands {
    /// The block that the commands address.
    pub block: BlockId,
    /// The EC replica index, starting at 1; 0 for a replicated block.
    pub replica_index: i32,
    /// UUID of the first member of the pipeline, or of the node for EC.
    pub node: String,
    /// Encoded block token.
    pub token: Option<String>,
}

impl BlockCommands {
    fn envelope(&self, kind: Type) -> ContainerCommandRequestProto {
        ContainerCommandRequestProto {
            cmd_type: kind.into(),
            trace_id: Some(trace::current()),
            container_id: self.block.container.0.cast_signed(),
            datanode_uuid: self.node.clone(),
            encoded_token: self.token.clone(),
            version: Some(CLIENT_VERSION),
            ..Default::default()
        }
    }

    /// Returns the block id in its protobuf form.
    pub fn wire_id(&self) -> DatanodeBlockId {
        DatanodeBlockId {
            container_id: self.block.container.0.cast_signed(),
            local_id: self.block.local.0.cast_signed(),
            block_commit_sequence_id: Some(self.block.bcsid),
            replica_index: (self.replica_index > 0).then_some(self.replica_index),
        }
    }

    /// GetBlock: the chunks of the block.
    pub fn get_block(&self) -> ContainerCommandRequestProto {
        ContainerCommandRequestProto {
            get_block: Some(Box::new(GetBlockRequestProto { block_id: self.wire_id() })),
            ..self.envelope(Type::GetBlock)
        }
    }

    /// GetBlock for a range. Ozonide's datanodes return only the chunks that overlap it; others return all.
    pub(crate) fn get_block_range(&self, range: &Range<u64>) -> ContainerCommandRequestProto {
        let len = range.end - range.start;
        let range = ChunkInfo { offset: range.start, len, ..ChunkInfo::default() };
        ContainerCommandRequestProto {
            read_chunk: self.read_chunk(range).read_chunk,
            ..self.get_block()
        }
    }

    /// As [`Self::get_block_range`]. Ozonide's datanodes also return the data, and only their checksums.
    pub(crate) fn get_block_with_data(&self, range: &Range<u64>) -> ContainerCommandRequestProto {
        let read = ReadBlockRequestProto {
            block_id: self.wire_id(),
            offset: range.start,
            length: Some(range.end - range.start),
            response_data_size: None,
        };
        ContainerCommandRequestProto {
            read_block: Some(Box::new(read)),
            ..self.get_block_range(range)
        }
    }

    /// Builds a GetBlock with [`SYNC`], which asks the datanode to sync the block to disk.
    pub(crate) fn sync_block(&self) -> ContainerCommandRequestProto {
        let metadata = vec![KeyValue { key: SYNC.to_owned(), value: None }];
        let range = ChunkInfo { len: 1, metadata, ..ChunkInfo::default() };
        ContainerCommandRequestProto {
            read_chunk: self.read_chunk(range).read_chunk,
            ..self.get_block()
        }
    }

    /// Reports a checksum error in the chunk at `offset`: a GetBlock with a ReadContainer part, so that the block token authorizes
    /// it. Ozonide's datanodes verify the chunk; others ignore the part.
    pub fn report_corrupt(&self, offset: u64) -> ContainerCommandRequestProto {
        ContainerCommandRequestProto {
            read_container: Some(Box::default()),
            ..self.get_block_range(&(offset..offset.saturating_add(1)))
        }
    }

    /// GetSmallFile: all data of the block, and its last chunk.
    pub fn get_small_file(&self) -> ContainerCommandRequestProto {
        ContainerCommandRequestProto {
            get_small_file: Some(Box::new(GetSmallFileRequestProto {
                block: GetBlockRequestProto { block_id: self.wire_id() },
                read_chunk_version: Some(ReadChunkVersion::V1.into()),
            })),
            ..self.envelope(Type::GetSmallFile)
        }
    }

    /// ReadChunk of the part that `chunk` describes.
    pub fn read_chunk(&self, chunk: ChunkInfo) -> ContainerCommandRequestProto {
        ContainerCommandRequestProto {
            read_chunk: Some(Box::new(ReadChunkRequestProto {
                block_id: self.wire_id(),
                chunk_data: chunk,
                read_chunk_version: Some(ReadChunkVersion::V1.into()),
            })),
            ..self.envelope(Type::ReadChunk)
        }
    }

    /// Builds the `BlockData` of a PutBlock: the chunk list, and the `TYPE=KEY` metadata that Java
    /// Ozone writes.
    pub fn block_data(&self, chunks: Vec<ChunkInfo>) -> BlockData {
        let kind = KeyValue { key: "TYPE".to_owned(), value: Some("KEY".to_owned()) };
        BlockData {
            block_id: self.wire_id(),
            flags: None,
            metadata: vec![kind],
            chunks,
            size: None,
        }
    }

    /// PutBlock: commits the list of chunks; `eof` after the last.
    pub fn put_block(&self, chunks: Vec<ChunkInfo>, eof: bool) -> ContainerCommandRequestProto {
        ContainerCommandRequestProto {
            put_block: Some(Box::new(PutBlockRequestProto {
                block_data: self.block_data(chunks),
                eof: Some(eof),
            })),
            ..self.envelope(Type::PutBlock)
        }
    }

    /// PutBlock for one replica of a block group that has `group_length` data bytes so far.
    pub fn put_group_block(
        &self,
        chunks: Vec<ChunkInfo>,
        group_length: u64,
        eof: bool,
    ) -> ContainerCommandRequestProto {
        let mut request = self.put_block(chunks, eof);
        if let Some(put) = &mut request.put_block {
            let value = Some(group_length.to_string());
            put.block_data.metadata.push(KeyValue { key: GROUP_LENGTH.to_owned(), value });
        }
        request
    }

    /// WriteChunk with its data, for a datanode that is written to without Raft.
    pub fn write_cell(&self, chunk: ChunkInfo, data: Bytes) -> ContainerCommandRequestProto {
        let mut request = self.write_chunk(ChunkInfo { stripe_checksum: None, ..chunk }, None);
        if let Some(write) = &mut request.write_chunk {
            write.data = Some(data);
        }
        request
    }

    /// An Echo that changes nothing. Any response shows that the datanode is alive.
    pub(crate) fn probe(&self) -> ContainerCommandRequestProto {
        let echo = EchoRequestProto { read_only: Some(true), ..Default::default() };
        ContainerCommandRequestProto { echo: Some(Box::new(echo)), ..self.envelope(Type::Echo) }
    }

    /// Builds a FinalizeBlock, after which the datanode rejects writes to the block.
    pub fn finalize_block(&self) -> ContainerCommandRequestProto {
        ContainerCommandRequestProto {
            finalize_block: Some(Box::new(FinalizeBlockRequestProto { block_id: self.wire_id() })),
            ..self.envelope(Type::FinalizeBlock)
        }
    }

    /// Builds a WriteChunk header, to which [`ratis_message`] appends the data. With `commit`, the
    /// command also commits the block.
    pub fn write_chunk(
        &self,
        chunk: ChunkInfo,
        commit: Option<PutBlockRequestProto>,
    ) -> ContainerCommandRequestProto {
        ContainerCommandRequestProto {
            write_chunk: Some(Box::new(WriteChunkRequestProto {
                block_id: self.wire_id(),
                chunk_data: Some(chunk),
                data: None,
                block: commit,
            })),
            ..self.envelope(Type::WriteChunk)
        }
    }
}

/// A command as the message of a Raft request: length of the header, header, bulk data
/// (`ContainerCommandRequestMessage`).
pub fn ratis_message(header: &ContainerCommandRequestProto, data: &[u8]) -> Bytes {
    let checksum = chunk_checksum::description_checksum(header);
    let header_bytes = header.encoded_len()
        + checksum.map_or(0, |it| fixed32::encoded_len(DESCRIPTION_CHECKSUM_TAG, &it));
    let mut message = Vec::with_capacity(4 + header_bytes + data.len());
    // A header is a few kilobytes; with its chunk list bounded by the block it fits 32 bits.
    message.put_u32(u32::try_from(header_bytes).unwrap_or(u32::MAX));
    header.encode_raw(&mut message);
    checksum.iter().for_each(|it| fixed32::encode(DESCRIPTION_CHECKSUM_TAG, it, &mut message));
    message.extend_from_slice(data);
    message.into()
}
