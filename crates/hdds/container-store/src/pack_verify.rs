//! Checks a packed block against its row, before another copy of it is removed or overwrites it.

use std::io;

use hdds_proto::datanode::{BlockData, ChunkInfo};
use hdds_types::SMALL_BLOCK_BYTES_MAX;

use crate::rows::Rows;
use crate::{Container, StoreError, pack};

/// Whether the pack holds the record that the row of a block names, with the right checksums.
pub(crate) fn verify_record(
    container: &Container,
    rows: &Rows<'_>,
    local_id: i64,
) -> Result<bool, StoreError> {
    let (Some(block), Some(location)) = (rows.block(local_id)?, rows.location(local_id)?) else {
        return Ok(false);
    };
    let path = pack::path(&container.chunks_dir(), location.pack);
    let len = usize::try_from(location.record_bytes()).unwrap_or(0).min(2 * SMALL_BLOCK_BYTES_MAX);
    let record = match container.volume().block_io.read(&path, location.record_offset(), len) {
        Ok(record) => record,
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) =>
        {
            return Ok(false);
        }
        Err(error) => {
            return Err(StoreError::io(format!("failed to read {}", path.display()), &error));
        }
    };
    let data = &record[len.saturating_sub(location.size.unsigned_abs() as usize)..];
    Ok(record == pack::record(local_id, data) && has_checksums_of(&block, data))
}

/// Whether `data` match the checksums of all chunks of a block.
pub(crate) fn has_checksums_of(block: &BlockData, data: &[u8]) -> bool {
    let matches = |chunk: &ChunkInfo| {
        let range = chunk.offset as usize..chunk.offset.saturating_add(chunk.len) as usize;
        data.get(range)
            .is_some_and(|it| chunk_checksum::verify(&chunk.checksum_data, 0, it).is_ok())
    };
    block.chunks.iter().all(matches)
}
