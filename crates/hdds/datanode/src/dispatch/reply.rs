//! Replies of container commands.

use bytes::Bytes;
use container_store::{Code, CommittedBlock, StoreError};
use hdds_proto::datanode::{
    ContainerCommandRequestProto, ContainerCommandResponseProto,
    GetCommittedBlockLengthResponseProto, ReadChunkRequestProto, ReadChunkResponseProto,
    ReadChunkVersion, read_chunk_response_proto::ResponseData,
};

/// The result of a container command handler.
pub type Handled = Result<ContainerCommandResponseProto, StoreError>;

/// Builds a success response without a payload, echoing the request's trace id.
pub fn success(request: &ContainerCommandRequestProto) -> ContainerCommandResponseProto {
    ContainerCommandResponseProto {
        cmd_type: request.cmd_type,
        trace_id: Some(request.trace_id.clone().unwrap_or_default()),
        result: Code::Success.into(),
        message: Some(String::new()),
        ..ContainerCommandResponseProto::default()
    }
}

/// Builds an error response with the result code and message of `error`.
pub fn error_response(
    request: &ContainerCommandRequestProto,
    error: &StoreError,
) -> ContainerCommandResponseProto {
    ContainerCommandResponseProto {
        cmd_type: request.cmd_type,
        trace_id: Some(request.trace_id.clone().unwrap_or_default()),
        result: error.code.into(),
        message: Some(error.message.clone()),
        ..ContainerCommandResponseProto::default()
    }
}

/// Converts a committed block's id and length to their wire form.
pub fn committed(block: CommittedBlock) -> GetCommittedBlockLengthResponseProto {
    GetCommittedBlockLengthResponseProto { block_id: block.block_id, block_length: block.length }
}

/// Builds a ReadChunk response that echoes the requested chunk, with the data in the requested
/// version's form.
pub fn read_chunk(request: &ReadChunkRequestProto, data: Bytes) -> ReadChunkResponseProto {
    ReadChunkResponseProto {
        block_id: request.block_id,
        chunk_data: request.chunk_data.clone(),
        response_data: Some(payload(request.read_chunk_version, data)),
    }
}

/// Wraps data as a single buffer or, for V1, a list of one. Clients verify checksums over the
/// concatenation.
pub fn payload(version: Option<i32>, data: Bytes) -> ResponseData {
    if version == Some(ReadChunkVersion::V1.into()) {
        let buffers = vec![data];
        return ResponseData::DataBuffers(hdds_proto::datanode::DataBuffers { buffers });
    }
    ResponseData::Data(data)
}
