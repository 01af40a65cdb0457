//! SHA-1 and SHA-256 where the libraries leave a processor's vector units idle.
//!
//! | Kernel | One stream | Several streams of SHA-256 |
//! |---|---|---|
//! | SHA extensions | the library | two, interleaved |
//! | AVX-512, AVX2 | message schedules of eight blocks in vectors, scalar rounds | eight, in vectors |
//! | any other, including ARM | the library | one after another |

mod blocks;
#[cfg(target_arch = "x86_64")]
mod extensions;
#[cfg(test)]
mod tests;
#[cfg(target_arch = "x86_64")]
mod vector;
#[cfg(target_arch = "x86_64")]
mod x86;

use std::sync::LazyLock;

use blocks::{Block, Blocks};

use crate::State;

const SHA1_INITIAL: [u32; 5] = [0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476, 0xc3d2e1f0];
const SHA256_INITIAL: [u32; 8] = [
    0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19,
];

/// The compression functions for one kind of processor.
#[derive(Clone, Copy)]
struct Kernel {
    name: &'static str,
    sha1: fn(&mut [u32; 5], &[Block]),
    sha256: fn(&mut [u32; 8], &[Block]),
    /// Takes two to `lanes` streams, with the same number of blocks each.
    sha256_many: fn(&mut [[u32; 8]], &[&[Block]]),
    lanes: usize,
}

static LIBRARY: Kernel = Kernel {
    name: "library",
    sha1: sha1::block_api::compress,
    sha256: sha2::block_api::compress256,
    sha256_many: |states, inputs| {
        let streams = states.iter_mut().zip(inputs);
        streams.for_each(|(state, blocks)| sha2::block_api::compress256(state, blocks));
    },
    lanes: 1,
};

impl Kernel {
    /// Those that this processor can run, the fastest first.
    fn supported() -> Vec<Self> {
        #[cfg(target_arch = "x86_64")]
        return x86::supported();
        #[cfg(not(target_arch = "x86_64"))]
        Vec::new()
    }

    fn best() -> &'static Self {
        static BEST: LazyLock<Kernel> =
            LazyLock::new(|| Kernel::first_correct(Kernel::supported()));
        &BEST
    }

    fn first_correct(kernels: Vec<Self>) -> Self {
        for kernel in kernels {
            if kernel.is_correct() {
                return kernel;
            }
            tracing::error!(
                kernel = kernel.name,
                "the self-test of a SHA kernel failed; using a slower one"
            );
        }
        LIBRARY
    }

    /// Compares each function with the library's.
    fn is_correct(&self) -> bool {
        const BLOCKS: usize = 19;
        let length = self.lanes * BLOCKS * size_of::<Block>();
        let bytes: Vec<u8> = (0..length).map(|at| (at * 167 + at / 256) as u8).collect();
        let blocks = bytes.as_chunks().0;
        let inputs: Vec<&[Block]> = blocks.chunks(BLOCKS).collect();
        let results = |kernel: &Self| {
            let (mut sha1, mut sha256) = (SHA1_INITIAL, SHA256_INITIAL);
            (kernel.sha1)(&mut sha1, blocks);
            (kernel.sha256)(&mut sha256, blocks);
            let mut states = vec![sha256; self.lanes];
            for count in 2..=self.lanes {
                (kernel.sha256_many)(&mut states[..count], &inputs[..count]);
            }
            (sha1, states)
        };
        results(self) == results(&LIBRARY)
    }
}

/// Computes a SHA-1 on the caller's thread.
#[derive(Clone)]
pub struct Sha1State {
    kernel: &'static Kernel,
    blocks: Blocks<5>,
}

impl Default for Sha1State {
    fn default() -> Self {
        Self { kernel: Kernel::best(), blocks: Blocks::new(SHA1_INITIAL) }
    }
}

impl Sha1State {
    /// Appends data.
    pub fn update(&mut self, data: &[u8]) {
        self.blocks.update(data, self.kernel.sha1);
    }

    /// The digest of the data so far.
    pub fn finalize(&self) -> [u8; 20] {
        self.blocks.digest(self.kernel.sha1)
    }
}

/// Computes a SHA-256 on the caller's thread.
#[derive(Clone)]
pub struct Sha256State {
    kernel: &'static Kernel,
    blocks: Blocks<8>,
}

impl Default for Sha256State {
    fn default() -> Self {
        Self { kernel: Kernel::best(), blocks: Blocks::new(SHA256_INITIAL) }
    }
}

impl State for Sha256State {
    type Digest = [u8; 32];

    fn lanes(&self) -> usize {
        self.kernel.lanes
    }

    fn bytes_hashed(&self) -> u64 {
        self.blocks.bytes
    }

    fn update(&mut self, data: &[u8]) {
        self.blocks.update(data, self.kernel.sha256);
    }

    fn update_many(states: &mut [&mut Self], inputs: &[&[u8]]) {
        let mut words: Vec<_> = states.iter().map(|state| state.blocks.words).collect();
        let blocks: Vec<&[Block]> = inputs.iter().map(|input| input.as_chunks().0).collect();
        (states[0].kernel.sha256_many)(&mut words, &blocks);
        for ((state, words), input) in states.iter_mut().zip(words).zip(inputs) {
            state.blocks.words = words;
            state.blocks.bytes += input.len() as u64;
        }
    }

    fn finalize(&self) -> [u8; 32] {
        self.blocks.digest(self.kernel.sha256)
    }
}
