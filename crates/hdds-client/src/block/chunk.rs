//! A buffer that collects a chunk's data behind space for the command, so that it can be sent
//! without another copy.
//!
//! ```text
//!  │ unused │ length, command │ data │     the command has the checksums of the data, so it is written last
//! ```

use bulk_buffers::{Buffer, Buffers};
use bytes::Bytes;
use hdds_proto::datanode::ContainerCommandRequestProto;

use crate::command::ratis_message;

/// Chunks below this size in bytes use an ordinary allocation instead of a bulk buffer, so that a
/// slow writer holds little more memory than it has data.
pub(super) const BULK_BYTES_MIN: usize = 256 << 10;
/// The allocation granularity of bulk buffers, in bytes.
const BULK_STEP_BYTES: u64 = 1 << 20;
/// The bytes reserved for the encoded command in front of the chunk data.
const HEADER_BYTES_MAX: usize = 32 << 10;

/// Returns the buffer capacity, in bytes, that is allocated for `bytes` of data.
pub(super) fn capacity_for(bytes: u64) -> u64 {
    if bytes < BULK_BYTES_MIN as u64 { bytes } else { bytes.next_multiple_of(BULK_STEP_BYTES) }
}

/// Data for [`crate::BlockWriter::write_chunk`].
#[derive(Default)]
pub struct Chunk {
    few: Vec<u8>,
    /// The bulk buffer and the length of its data. Replaces `few` once the chunk is large.
    bulk: Option<(Buffer, usize)>,
}

impl Chunk {
    /// Adds data to a chunk that is going to have `expected` bytes in all.
    pub fn extend(&mut self, more: &[u8], expected: usize) {
        let (before, after) = (self.len(), self.len() + more.len());
        let fits =
            self.bulk.as_ref().is_some_and(|(buffer, _)| HEADER_BYTES_MAX + after <= buffer.len());
        if !fits && after >= BULK_BYTES_MIN {
            let capacity = if after <= expected { expected } else { 2 * after };
            *self = match Buffers::shared().take(HEADER_BYTES_MAX + capacity) {
                Ok(mut buffer) => {
                    buffer[HEADER_BYTES_MAX..][..before].copy_from_slice(self);
                    Self { few: Vec::new(), bulk: Some((buffer, before)) }
                }
                // No bulk buffer is available; an ordinary allocation may still succeed.
                Err(_) => Self { few: self.to_vec(), bulk: None },
            };
        }
        match &mut self.bulk {
            Some((buffer, length)) => {
                buffer[HEADER_BYTES_MAX..][before..after].copy_from_slice(more);
                *length = after;
            }
            None => self.few.extend_from_slice(more),
        }
    }

    /// Returns the chunk's data without the space reserved for the command.
    pub(super) fn into_bytes(self) -> Bytes {
        match self.bulk {
            Some((buffer, length)) => {
                buffer.freeze().slice(HEADER_BYTES_MAX..HEADER_BYTES_MAX + length)
            }
            None => self.few.into(),
        }
    }

    /// Builds the Raft message of `command` and this data, in the format of [`ratis_message`]. The
    /// data is not copied if the command fits in front of it.
    pub(super) fn into_message(mut self, command: &ContainerCommandRequestProto) -> Bytes {
        if self.bulk.is_some() {
            let head = ratis_message(command, &[]);
            if let Some((mut buffer, length)) =
                self.bulk.take_if(|_| head.len() <= HEADER_BYTES_MAX)
            {
                let begin = HEADER_BYTES_MAX - head.len();
                buffer[begin..HEADER_BYTES_MAX].copy_from_slice(&head);
                return buffer.freeze().slice(begin..HEADER_BYTES_MAX + length);
            }
        }
        ratis_message(command, &self)
    }
}

impl std::ops::Deref for Chunk {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.bulk
            .as_ref()
            .map_or(&self.few, |(buffer, length)| &buffer[HEADER_BYTES_MAX..][..*length])
    }
}

impl From<&[u8]> for Chunk {
    fn from(data: &[u8]) -> Self {
        let mut chunk = Self::default();
        chunk.extend(data, data.len());
        chunk
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_is_the_same_however_its_data_came_and_whatever_was_expected() {
        let data: Vec<u8> = (0..1_300_000_u32).map(|at| (at % 251) as u8).collect();
        for (length, piece, expected) in
            [(9, 4, 9), (data.len(), 70_001, 4 << 20), (data.len(), 999, 1)]
        {
            for command_bytes in [36, HEADER_BYTES_MAX] {
                let datanode_uuid = "d".repeat(command_bytes);
                let command = ContainerCommandRequestProto { datanode_uuid, ..Default::default() };
                let mut chunk = Chunk::default();
                data[..length].chunks(piece).for_each(|piece| chunk.extend(piece, expected));
                assert!(chunk.into_message(&command) == ratis_message(&command, &data[..length]));
            }
        }
    }
}
