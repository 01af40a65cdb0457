//! Extracts and validates the type, container id and required fields of a container command.

use container_store::{Code, StoreError};
use hdds_proto::datanode::{ContainerCommandRequestProto as Request, Type};
use hdds_types::ContainerId;

use crate::pipeline::first_chunk::BlockKey;

/// Returns a command's type, if this datanode supports it.
///
/// # Errors
/// `UNSUPPORTED_REQUEST`; `CONTAINER_INTERNAL_ERROR` for block and chunk deletions by clients,
/// which no longer exist.
pub fn kind(request: &Request) -> Result<Type, StoreError> {
    match Type::try_from(request.cmd_type) {
        // These types are rejected before they can touch a container.
        Ok(
            kind @ (Type::ListContainer
            | Type::ListChunk
            | Type::CompactChunk
            | Type::DeleteBlock
            | Type::DeleteChunk
            | Type::StreamWrite),
        ) => Err(unsupported(kind)),
        Ok(kind) => Ok(kind),
        Err(_) => Err(StoreError::new(
            Code::UnsupportedRequest,
            format!("Request type {} not supported", request.cmd_type),
        )),
    }
}

/// The container a command names.
///
/// # Errors
/// `MALFORMED_REQUEST` for a negative id.
pub fn container_id(request: &Request) -> Result<ContainerId, StoreError> {
    u64::try_from(request.container_id)
        .map(ContainerId)
        .map_err(|_| StoreError::malformed("Container ID is negative"))
}

/// Returns a required sub-message of a command, or `MALFORMED_REQUEST` if it is absent.
pub(crate) fn need<'a, T>(field: &'a Option<Box<T>>, name: &str) -> Result<&'a T, StoreError> {
    field.as_deref().ok_or_else(|| StoreError::malformed(format!("Malformed {name} request")))
}

pub(crate) fn unsupported(kind: Type) -> StoreError {
    let code = match kind {
        Type::DeleteBlock | Type::DeleteChunk => Code::ContainerInternalError,
        _ => Code::UnsupportedRequest,
    };
    StoreError::new(code, format!("{} is not supported", kind.as_str_name()))
}

/// The block that a command writes to or commits.
pub(crate) fn written_block(request: &Request) -> Option<BlockKey> {
    let id = match request.cmd_type() {
        Type::WriteChunk => request.write_chunk.as_ref()?.block_id,
        Type::PutBlock => request.put_block.as_ref()?.block_data.block_id,
        Type::PutSmallFile => request.put_small_file.as_ref()?.block.block_data.block_id,
        _ => return None,
    };
    Some((request.container_id, id.local_id))
}
