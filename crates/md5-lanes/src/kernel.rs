//! One round of a worker: the same number of blocks from each lane.

use bytes::{Buf, Bytes};
use md5_many::{Md5Many, Md5State};

use crate::streams::Id;

const BLOCK_BYTES: usize = 64;
/// The most that a round takes of one piece, which keeps it below a millisecond, in bytes.
const ROUND_BYTES_MAX: usize = 256 << 10;

pub(crate) struct Lane {
    pub id: Id,
    pub state: Md5State,
    pub piece: Bytes,
}

impl Lane {
    fn update(&mut self, bytes: usize) {
        self.state.update(&self.piece.split_to(bytes.min(self.piece.len())));
    }

    /// Afterwards the piece is empty, or begins with a whole block.
    fn align(&mut self) {
        let buffered = (self.state.bytes_hashed() % BLOCK_BYTES as u64) as usize;
        self.update((BLOCK_BYTES - buffered) % BLOCK_BYTES);
        if self.piece.len() < BLOCK_BYTES {
            self.update(BLOCK_BYTES);
        }
    }
}

/// Hashes the beginning of each piece, and removes it from there.
pub(crate) fn hash(engine: Md5Many, batch: &mut [Lane]) {
    if let [alone] = batch {
        return alone.update(ROUND_BYTES_MAX);
    }
    batch.iter_mut().for_each(Lane::align);
    let mut lanes: Vec<&mut Lane> = batch.iter_mut().filter(|it| !it.piece.is_empty()).collect();
    let Some(shortest) = lanes.iter().map(|lane| lane.piece.len()).min() else { return };
    let bytes = shortest.min(ROUND_BYTES_MAX) / BLOCK_BYTES * BLOCK_BYTES;
    // The library is fastest with all lanes in use, so the unused ones repeat others.
    let filled = || lanes.iter().cycle().take(engine.lanes().max(lanes.len()));
    let mut states: Vec<Md5State> = filled().map(|lane| lane.state).collect();
    let inputs: Vec<&[u8]> = filled().map(|lane| &lane.piece[..bytes]).collect();
    engine.update_many(&mut states, &inputs);
    for (lane, state) in lanes.iter_mut().zip(states) {
        lane.state = state;
        lane.piece.advance(bytes);
        if lane.piece.len() < BLOCK_BYTES {
            lane.update(BLOCK_BYTES);
        }
    }
}
