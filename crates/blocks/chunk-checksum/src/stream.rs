//! Verifies a block that arrives as a stream of packets, whose checksums come only with a later PutBlock.

use crc_fast::{CrcAlgorithm, Digest};
use hdds_proto::datanode::ChunkInfo;

use crate::{Algorithm, ChecksumError, algorithm_of};

/// The CRCs of a stream up to the end of each of its packets. A client ends a packet with each chunk.
pub struct StreamCrcs {
    crc32: crc32fast::Hasher,
    crc32c: Digest,
    /// The length of the stream, its CRC-32 and its CRC-32C.
    ends: Vec<(u64, u32, u32)>,
}

impl Default for StreamCrcs {
    fn default() -> Self {
        let crc32c = Digest::new(CrcAlgorithm::Crc32Iscsi);
        Self { crc32: crc32fast::Hasher::new(), crc32c, ends: Vec::new() }
    }
}

/// Packets beyond this many are not recorded, which bounds the memory of a stream.
const PACKETS_MAX: usize = 1 << 16;

impl StreamCrcs {
    /// Adds the next packet.
    pub fn add(&mut self, packet: &[u8]) {
        if self.ends.len() < PACKETS_MAX {
            self.crc32.update(packet);
            self.crc32c.update(packet);
            let length = self.ends.last().map_or(0, |end| end.0) + packet.len() as u64;
            self.ends.push((length, self.crc32.clone().finalize(), self.crc32c.finalize() as u32));
        }
    }

    /// Compares the stream with the chunks from the start of the block. Chunks whose checksums are no CRCs pass.
    ///
    /// # Errors
    /// The stream has other bytes.
    pub fn verify(&self, chunks: &[ChunkInfo]) -> Result<(), ChecksumError> {
        let Some(first) = chunks.first().filter(|chunk| chunk.offset == 0) else { return Ok(()) };
        let algorithm = algorithm_of(&first.checksum_data)?;
        let length = chunks.iter().fold(0_u64, |sum, chunk| sum.saturating_add(chunk.len));
        let Ok(at) = self.ends.binary_search_by_key(&length, |end| end.0) else { return Ok(()) };
        let computed = match algorithm {
            Algorithm::Crc32 => self.ends[at].1,
            Algorithm::Crc32c => self.ends[at].2,
            Algorithm::None | Algorithm::Sha256 | Algorithm::Md5 => return Ok(()),
        };
        let mut stored = 0;
        for ChunkInfo { len, checksum_data, .. } in chunks {
            let mut rest = *len;
            for sum in &checksum_data.checksums {
                let bytes = rest.min(checksum_data.bytes_per_checksum.into());
                let sum = sum[..].try_into().map_or(0, u32::from_be_bytes);
                stored = crate::combine(algorithm, stored, sum, bytes).unwrap_or_default();
                rest -= bytes;
            }
        }
        crate::compare(0, &stored.to_be_bytes(), &computed.to_be_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_matches_only_the_chunks_of_its_own_bytes() {
        let data: Vec<u8> = (0..250).collect();
        for algorithm in [Algorithm::Crc32, Algorithm::Crc32c] {
            let describe = |(at, chunk): (usize, &[u8])| ChunkInfo {
                offset: at as u64 * 100,
                len: chunk.len() as u64,
                checksum_data: crate::compute(algorithm, 32, chunk),
                ..ChunkInfo::default()
            };
            let chunks: Vec<_> = data.chunks(100).enumerate().map(describe).collect();
            let (mut received, mut crcs) = (data.clone(), StreamCrcs::default());
            received[150] ^= 4;
            received.chunks(100).for_each(|packet| crcs.add(packet));
            let verdicts = [1, 2, 3].map(|count| crcs.verify(&chunks[..count]).is_ok());
            assert_eq!(verdicts, [true, false, false], "{algorithm}");
        }
    }
}
