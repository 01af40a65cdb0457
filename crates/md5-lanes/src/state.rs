//! The state of one MD5: of `md5-many` if its kernels pass a test on this processor, else of `md-5`.

use std::sync::LazyLock;

use bytes::Bytes;
use md5::{Digest, Md5};
use md5_many::Md5Many;

use crate::kernel::{self, Lane};

/// Computes an MD5 on the caller's thread.
#[derive(Clone)]
pub struct Md5State(pub(crate) Implementation);

#[derive(Clone)]
pub(crate) enum Implementation {
    Fast(md5_many::Md5State),
    Portable(Md5),
}

impl Default for Md5State {
    fn default() -> Self {
        static EMPTY: LazyLock<Md5State> =
            LazyLock::new(|| Md5State::tested(Md5Many::new(), kernel::hash));
        EMPTY.clone()
    }
}

impl Md5State {
    /// An empty state, of `md5-many` if `hash` computes correctly.
    pub(crate) fn tested(engine: Md5Many, hash: impl Fn(Md5Many, &mut [Lane])) -> Self {
        let is_correct = |count| hashes_correctly(count, |batch| hash(engine, batch));
        if [1, 2, engine.lanes()].into_iter().all(is_correct) {
            return Self(Implementation::Fast(md5_many::Md5State::new()));
        }
        let lanes = engine.lanes();
        tracing::error!(
            lanes,
            "the self-test of the MD5 kernels failed; using slower portable code"
        );
        Self(Implementation::Portable(Md5::new()))
    }

    /// Appends data.
    pub fn update(&mut self, data: &[u8]) {
        match &mut self.0 {
            Implementation::Fast(state) => state.update(data),
            Implementation::Portable(state) => state.update(data),
        }
    }

    /// The digest of the data so far.
    pub fn finalize(&self) -> [u8; 16] {
        match &self.0 {
            Implementation::Fast(state) => state.finalize(),
            Implementation::Portable(state) => state.clone().finalize().into(),
        }
    }
}

/// Hashes so many streams of different lengths together, and compares their digests with those of `md-5`.
fn hashes_correctly(count: usize, hash: impl Fn(&mut [Lane])) -> bool {
    let piece = |lane: usize| -> Bytes {
        (0..4096 + 61 * lane).map(|at| (at * 167 + at / 256 + lane * 29) as u8).collect()
    };
    let lane = |at| Lane { id: 0, state: md5_many::Md5State::new(), piece: piece(at) };
    let mut batch: Vec<Lane> = (0..count).map(lane).collect();
    // Each round finishes at least one.
    (0..count).for_each(|_| hash(&mut batch));
    (0..count).all(|at| batch[at].state.finalize() == Md5::digest(piece(at))[..])
}
