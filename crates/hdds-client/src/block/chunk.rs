//! The data of a chunk, gathered where they are sent from.
//!
//! ```text
//!  │ …room… │ length, command │ data │     the command has the checksums of the data, so it is written last
//! ```

use bulk_buffers::{Buffer, Buffers};
use bytes::Bytes;
use hdds_proto::datanode::ContainerCommandRequestProto;

use crate::command::ratis_message;

/// Fewer bytes stay in ordinary memory: a slow writer holds little more than what it has sent.
pub(super) const BULK_BYTES_MIN: usize = 256 << 10;
/// Bulk buffers are made in multiples of this.
const BULK_STEP_BYTES: u64 = 1 << 20;
/// Room for the command, in bytes.
const HEADER_BYTES_MAX: usize = 32 << 10;

/// The memory that `bytes` of data take.
pub(super) fn capacity_for(bytes: u64) -> u64 {
    if bytes < BULK_BYTES_MIN as u64 { bytes } else { bytes.next_multiple_of(BULK_STEP_BYTES) }
}

/// Data for [`crate::BlockWriter::write_chunk`].
#[derive(Default)]
pub struct Chunk {
    few: Vec<u8>,
    /// In the place of `few`, with the length of the data.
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
                // No memory of that kind; an ordinary allocation may still succeed.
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

    /// The data alone.
    pub(super) fn into_bytes(self) -> Bytes {
        match self.bulk {
            Some((buffer, length)) => {
                buffer.freeze().slice(HEADER_BYTES_MAX..HEADER_BYTES_MAX + length)
            }
            None => self.few.into(),
        }
    }

    /// As [`ratis_message`] makes it.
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
