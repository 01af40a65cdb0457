//! How much memory the writer of a key holds. Buffers count with their capacity: a reused one is resident in full.

use hdds_types::ReplicationConfig;

use super::chunk::capacity_for;
use super::striped::STRIPES_IN_FLIGHT_MAX;
use crate::BlockSettings;

impl BlockSettings {
    /// The most bytes that are held while a key of `length` bytes is written: unacknowledged data, the chunk or stripe that is being
    /// gathered, and parity that is being sent.
    pub fn writer_bytes_max(&self, replication: ReplicationConfig, length: u64) -> u64 {
        let (piece, cell, parity) = match replication {
            ReplicationConfig::Ec(ec) => {
                let cell = u64::from(ec.chunk_bytes);
                (cell * u64::from(ec.data), cell, u64::from(ec.parity))
            }
            _ => (self.chunk_bytes as u64, 0, 0),
        };
        let piece = piece.max(1);
        let length = length.min((self.unacknowledged_bytes_max / piece).max(1) * piece + piece);
        let data = length / piece * capacity_for(piece) + capacity_for(length % piece);
        let in_flight = length.div_ceil(piece).min(STRIPES_IN_FLIGHT_MAX as u64);
        data + in_flight * capacity_for(parity * cell.min(length))
    }
}

#[cfg(test)]
mod tests {
    use hdds_types::{Ec, EcCodec};

    use super::*;

    #[test]
    fn buffers_count_with_their_capacity_and_stripes_with_their_parity() {
        const MB: u64 = 1 << 20;
        let rs = |data, parity, chunk_bytes| {
            ReplicationConfig::Ec(Ec { codec: EcCodec::Rs, data, parity, chunk_bytes })
        };
        for (replication, length, bytes) in [
            (ReplicationConfig::DEFAULT, 70_000, 70_000),
            (ReplicationConfig::DEFAULT, 300_000, MB),
            (ReplicationConfig::DEFAULT, u64::MAX, 36 * MB),
            (rs(3, 2, 1 << 20), 70_000, 210_000),
            (rs(3, 2, 1 << 20), 8 * MB, 14 * MB),
            (rs(10, 4, 4 << 20), u64::MAX, 112 * MB),
        ] {
            let found = BlockSettings::default().writer_bytes_max(replication, length);
            assert_eq!(found, bytes, "{replication}, {length} bytes");
        }
    }
}
