//! The state of one MD5: of `md5-many` if its kernels pass a test on this processor, else of `md-5`.

use std::sync::LazyLock;

use bytes::Bytes;
use md5::{Digest, Md5};
use md5_many::Md5Many;

use crate::State;
use crate::round::{self, Lane};

/// Computes an MD5 on the caller's thread.
#[derive(Clone)]
pub struct Md5State(Implementation);

#[derive(Clone)]
enum Implementation {
    Fast(md5_many::Md5State),
    /// With the length of the data.
    Portable(Md5, u64),
}

static ENGINE: LazyLock<Md5Many> = LazyLock::new(Md5Many::new);

impl Default for Md5State {
    fn default() -> Self {
        static EMPTY: LazyLock<Md5State> = LazyLock::new(|| Md5State::tested(round::hash));
        EMPTY.clone()
    }
}

impl Md5State {
    /// An empty state, of `md5-many` if `hash` computes correctly.
    pub(crate) fn tested(hash: impl Fn(&mut [Lane<Self>])) -> Self {
        let fast = Self(Implementation::Fast(md5_many::Md5State::new()));
        let lanes = fast.lanes();
        if [1, 2, lanes].into_iter().all(|count| hashes_correctly(&fast, count, &hash)) {
            return fast;
        }
        tracing::error!(
            lanes,
            "the self-test of the MD5 kernels failed; using slower portable code"
        );
        Self(Implementation::Portable(Md5::new(), 0))
    }

    /// Appends data.
    pub fn update(&mut self, data: &[u8]) {
        match &mut self.0 {
            Implementation::Fast(state) => state.update(data),
            Implementation::Portable(state, bytes) => {
                state.update(data);
                *bytes += data.len() as u64;
            }
        }
    }

    /// The digest of the data so far.
    pub fn finalize(&self) -> [u8; 16] {
        match &self.0 {
            Implementation::Fast(state) => state.finalize(),
            Implementation::Portable(state, _) => state.clone().finalize().into(),
        }
    }

    fn fast(&self) -> Option<md5_many::Md5State> {
        match self.0 {
            Implementation::Fast(state) => Some(state),
            Implementation::Portable(..) => None,
        }
    }
}

impl State for Md5State {
    type Digest = [u8; 16];

    fn lanes(&self) -> usize {
        self.fast().map_or(1, |_| ENGINE.lanes())
    }

    fn bytes_hashed(&self) -> u64 {
        match &self.0 {
            Implementation::Fast(state) => state.bytes_hashed(),
            Implementation::Portable(_, bytes) => *bytes,
        }
    }

    fn update(&mut self, data: &[u8]) {
        Self::update(self, data);
    }

    fn update_many(states: &mut [&mut Self], inputs: &[&[u8]]) {
        // The library is fastest with all lanes in use, so the unused ones repeat others.
        let lanes = ENGINE.lanes().max(states.len());
        let fast = states.iter().cycle().take(lanes).map(|state| state.fast());
        let mut fast: Vec<_> = fast.collect::<Option<_>>().expect("portable states have one lane");
        let inputs: Vec<&[u8]> = inputs.iter().copied().cycle().take(lanes).collect();
        ENGINE.update_many(&mut fast, &inputs);
        for (state, fast) in states.iter_mut().zip(fast) {
            state.0 = Implementation::Fast(fast);
        }
    }

    fn finalize(&self) -> [u8; 16] {
        Self::finalize(self)
    }
}

/// Hashes so many streams of different lengths together, and compares their digests with those of `md-5`.
fn hashes_correctly(empty: &Md5State, count: usize, hash: impl Fn(&mut [Lane<Md5State>])) -> bool {
    let piece = |lane: usize| -> Bytes {
        (0..4096 + 61 * lane).map(|at| (at * 167 + at / 256 + lane * 29) as u8).collect()
    };
    let lane = |at| Lane { id: 0, state: empty.clone(), piece: piece(at) };
    let mut batch: Vec<_> = (0..count).map(lane).collect();
    // Each round finishes at least one.
    (0..count).for_each(|_| hash(&mut batch));
    (0..count).all(|at| batch[at].state.finalize() == Md5::digest(piece(at))[..])
}
