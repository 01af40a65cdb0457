//! One round of a worker: the same number of blocks from each lane.

use bytes::{Buf, Bytes};

use crate::streams::Id;
use crate::{BLOCK_BYTES, State};

/// The most that a round takes of one piece, which keeps it near a millisecond, in bytes.
const ROUND_BYTES_MAX: usize = 256 << 10;

pub(crate) struct Lane<S> {
    pub id: Id,
    pub state: S,
    pub piece: Bytes,
}

impl<S: State> Lane<S> {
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
pub(crate) fn hash<S: State>(batch: &mut [Lane<S>]) {
    if let [alone] = batch {
        return alone.update(ROUND_BYTES_MAX);
    }
    batch.iter_mut().for_each(Lane::align);
    let mut lanes: Vec<_> = batch.iter_mut().filter(|it| !it.piece.is_empty()).collect();
    let Some(shortest) = lanes.iter().map(|lane| lane.piece.len()).min() else { return };
    let bytes = shortest.min(ROUND_BYTES_MAX) / BLOCK_BYTES * BLOCK_BYTES;
    let (mut states, inputs): (Vec<_>, Vec<_>) =
        lanes.iter_mut().map(|lane| (&mut lane.state, &lane.piece[..bytes])).unzip();
    match &mut states[..] {
        [alone] => alone.update(inputs[0]),
        several => S::update_many(several, &inputs),
    }
    for lane in lanes {
        lane.piece.advance(bytes);
        if lane.piece.len() < BLOCK_BYTES {
            lane.update(BLOCK_BYTES);
        }
    }
}
