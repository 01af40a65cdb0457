//! Verifies a write command as a whole: its data by the chunk's checksums, and these and the rest of its description by one more.
//!
//! A bit that changes in a PutBlock would otherwise be stored by all replicas, and make correct data unreadable.

use hdds_proto::datanode::{ContainerCommandRequestProto as Request, Type};
use prost::Message;

use crate::ChecksumError;

/// The value for the field `descriptionChecksum`, if the command writes a block.
pub fn description_checksum(request: &Request) -> Option<u32> {
    let mut bytes = request.container_id.to_be_bytes().to_vec();
    match request.cmd_type() {
        Type::WriteChunk => {
            let write = request.write_chunk.as_ref()?;
            write.block_id.encode_raw(&mut bytes);
            write.chunk_data.iter().for_each(|chunk| chunk.encode_raw(&mut bytes));
            write.block.iter().for_each(|put| put.encode_raw(&mut bytes));
        }
        Type::PutBlock => request.put_block.as_ref()?.encode_raw(&mut bytes),
        Type::PutSmallFile => {
            let small = request.put_small_file.as_ref()?;
            small.block.encode_raw(&mut bytes);
            small.chunk_info.encode_raw(&mut bytes);
        }
        _ => return None,
    }
    Some(crc32fast::hash(&bytes))
}

/// Verifies a command. `bulk` is the data of a WriteChunk that travels beside it. Java's commands have no checksum of their description.
///
/// # Errors
/// The command has changed since its checksums were computed.
pub fn verify_command(request: &Request, bulk: &[u8]) -> Result<(), ChecksumError> {
    if request.description_checksum.is_some_and(|sent| Some(sent) != description_checksum(request))
    {
        return Err(ChecksumError::Description);
    }
    if let Some(small) = &request.put_small_file {
        crate::verify(&small.chunk_info.checksum_data, 0, &small.data)?;
    }
    let Some(write) = &request.write_chunk else { return Ok(()) };
    let data = write.data.as_deref().filter(|data| !data.is_empty()).unwrap_or(bulk);
    write.chunk_data.as_ref().map_or(Ok(()), |chunk| crate::verify(&chunk.checksum_data, 0, data))
}

#[cfg(test)]
mod tests {
    use hdds_proto::datanode::{
        BlockData, ChunkInfo, PutBlockRequestProto, WriteChunkRequestProto,
    };

    use super::*;
    use crate::{Algorithm, compute};

    #[test]
    fn no_flipped_bit_changes_what_a_write_stores() {
        let data = [7; 40];
        let checksum_data = compute(Algorithm::Crc32, 16, &data);
        let chunk = ChunkInfo { offset: 16, len: 40, checksum_data, ..ChunkInfo::default() };
        let block_data = BlockData { chunks: vec![chunk.clone()], ..BlockData::default() };
        let write = WriteChunkRequestProto {
            chunk_data: Some(chunk),
            data: Some(data.to_vec().into()),
            block: Some(PutBlockRequestProto { block_data, eof: Some(true) }),
            ..WriteChunkRequestProto::default()
        };
        let mut request = Request {
            cmd_type: Type::WriteChunk.into(),
            write_chunk: Some(Box::new(write)),
            ..Request::default()
        };
        request.description_checksum = description_checksum(&request);
        let sent = request.encode_to_vec();
        assert_eq!(verify_command(&request, &[]), Ok(()));
        for bit in 0..sent.len() * 8 {
            let mut flipped = sent.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let Ok(received) = Request::decode(&flipped[..]) else { continue };
            // The store rejects a chunk whose data has another length.
            let has_data = received.write_chunk.as_ref().and_then(|it| it.data.as_ref());
            if has_data.is_some_and(|it| it.len() == 40) && verify_command(&received, &[]).is_ok() {
                assert_eq!(received.write_chunk, request.write_chunk, "bit {bit}");
            }
        }
    }
}
