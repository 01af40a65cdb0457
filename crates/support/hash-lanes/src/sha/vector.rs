//! SHA-1 and SHA-256 (FIPS 180-4, 6.1.2 and 6.2.2) on vectors of eight words, in safe code for any instruction set.
//!
//! A lane holds a block. The rounds of one stream depend on each other, but the message schedules of its blocks do not.
//! Everything is inlined, so that it is compiled with the target features of its caller.
//! PERFORMANCE CRITICAL: without SHA extensions, this is the largest cost of a signed upload.

#![expect(unsafe_code, reason = "SIMD intrinsics")]

use std::arch::asm;
use std::ops::{BitAnd, BitOr, BitXor};

use fearless_simd::prelude::*;
use fearless_simd::{Simd, u32x8};

use super::blocks::Block;

pub(super) const LANES: usize = 8;

const SHA1_CONSTANTS: [u32; 4] = [0x5a827999, 0x6ed9eba1, 0x8f1bbcdc, 0xca62c1d6];
pub(super) const SHA256_CONSTANTS: [u32; 64] = [
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
];

/// A word, or a vector of words.
trait Word: Copy + BitAnd<Output = Self> + BitOr<Output = Self> + BitXor<Output = Self> {
    fn plus(self, other: Self) -> Self;
    /// To the right.
    fn rotated(self, bits: u32) -> Self;

    /// The same value. The compiler cannot merge its terms with later ones, which would lengthen the critical path.
    #[inline(always)]
    fn settled(self) -> Self {
        self
    }
}

impl Word for u32 {
    #[inline(always)]
    fn plus(self, other: Self) -> Self {
        self.wrapping_add(other)
    }

    #[inline(always)]
    fn rotated(self, bits: u32) -> Self {
        self.rotate_right(bits)
    }

    #[inline(always)]
    fn settled(mut self) -> Self {
        // SAFETY: there is no instruction.
        unsafe {
            asm!("/* {:e} */", inout(reg) self, options(pure, nomem, nostack, preserves_flags))
        };
        self
    }
}

impl<S: Simd> Word for u32x8<S> {
    #[inline(always)]
    fn plus(self, other: Self) -> Self {
        self + other
    }

    #[inline(always)]
    fn rotated(self, bits: u32) -> Self {
        (self >> bits) | (self << (32 - bits))
    }
}

#[inline(always)]
fn choice<W: Word>(x: W, y: W, z: W) -> W {
    (x & (y ^ z)) ^ z
}

#[inline(always)]
fn majority<W: Word>(x: W, y: W, z: W) -> W {
    ((x ^ y) & (y ^ z)) ^ y
}

/// Puts word `n` of each block into `words[n]`.
#[inline(always)]
fn load<S: Simd>(simd: S, blocks: [&Block; LANES], words: &mut [u32x8<S>]) {
    for half in 0..2 {
        let mut rows = [u32x8::splat(simd, 0); LANES];
        for (row, block) in rows.iter_mut().zip(blocks) {
            let bytes = &block.as_chunks().0[half * LANES..];
            *row = u32x8::from_fn(simd, |at| u32::from_be_bytes(bytes[at]));
        }
        // Three perfect shuffles transpose eight rows.
        for _ in 0..3 {
            let before = rows;
            for at in 0..LANES / 2 {
                (rows[2 * at], rows[2 * at + 1]) = before[at].interleave(before[at + LANES / 2]);
            }
        }
        words[half * LANES..][..LANES].copy_from_slice(&rows);
    }
}

/// A word of the message schedule, from those before it.
#[inline(always)]
fn sha256_word<S: Simd>(words: &[u32x8<S>; 64], at: usize) -> u32x8<S> {
    let (x, y) = (words[at - 15], words[at - 2]);
    let first = x.rotated(7) ^ x.rotated(18) ^ (x >> 3);
    let second = y.rotated(17) ^ y.rotated(19) ^ (y >> 10);
    words[at - 16] + first + words[at - 7] + second
}

#[inline(always)]
fn sha256_round<W: Word>([a, b, c, d, e, f, g, h]: [W; 8], input: W) -> [W; 8] {
    let first = h.plus(input).settled().plus(choice(e, f, g)).settled();
    let first = first.plus(e.rotated(6) ^ e.rotated(11) ^ e.rotated(25)).settled();
    let second = first.plus(majority(a, b, c)).settled();
    [second.plus(a.rotated(2) ^ a.rotated(13) ^ a.rotated(22)), a, b, c, d.plus(first), e, f, g]
}

/// `input` is a word of the schedule plus its constant.
#[inline(always)]
fn sha256_rounds<W: Word>(state: &mut [W; 8], input: impl Fn(usize) -> W) {
    let mut working = *state;
    for group in 0..8 {
        // Unrolled: after eight rounds, each variable is back in its register.
        macro_rules! rounds {
            ($($at:literal)*) => { $(working = sha256_round(working, input(8 * group + $at));)* };
        }
        rounds!(0 1 2 3 4 5 6 7);
    }
    for at in 0..8 {
        state[at] = state[at].plus(working[at]);
    }
}

/// Up to [`LANES`] streams with the same number of blocks.
#[inline(always)]
pub(super) fn sha256_many<S: Simd>(simd: S, states: &mut [[u32; 8]], inputs: &[&[Block]]) {
    let zero = u32x8::splat(simd, 0);
    let (mut state, mut words) = ([zero; 8], [zero; 64]);
    // Unused lanes repeat others.
    let inputs: [&[Block]; LANES] = std::array::from_fn(|lane| inputs[lane % inputs.len()]);
    for (at, word) in state.iter_mut().enumerate() {
        *word = u32x8::from_fn(simd, |lane| states[lane % states.len()][at]);
    }
    for number in 0..inputs[0].len() {
        load(simd, inputs.map(|blocks| &blocks[number]), &mut words);
        for at in 16..64 {
            words[at] = sha256_word(&words, at);
        }
        sha256_rounds(
            &mut state,
            #[inline(always)]
            |at| words[at] + SHA256_CONSTANTS[at],
        );
    }
    for (lane, own) in states.iter_mut().enumerate() {
        *own = state.map(|word| word[lane]);
    }
}

/// Calls `rounds` for each block of one stream, with the words of its schedule, plus their constants, in a lane. Between these
/// calls the schedules of the next group are computed, so that vector and scalar units work at the same time.
#[inline(always)]
fn for_each_schedule<S: Simd, const WORDS: usize>(
    simd: S,
    groups: &[[Block; LANES]],
    word: impl Fn(&[u32x8<S>; WORDS], usize) -> u32x8<S>,
    constants: &[u32; WORDS],
    mut rounds: impl FnMut(&[u32x8<S>; WORDS], usize),
) {
    if groups.is_empty() {
        return;
    }
    let [words, current, next] = &mut [[u32x8::splat(simd, 0); WORDS]; 3];
    let (mut current, mut next) = (current, next);
    let (extended, completed) = ((WORDS - 16) / LANES, WORDS / LANES);
    for number in 0..=groups.len() {
        if let Some(group) = groups.get(number) {
            load(simd, group.each_ref(), words);
        }
        for lane in 0..LANES {
            if number < groups.len() {
                for step in 0..extended {
                    let at = 16 + lane * extended + step;
                    words[at] = word(words, at);
                }
                for step in 0..completed {
                    let at = lane * completed + step;
                    next[at] = words[at] + constants[at];
                }
            }
            if number > 0 {
                rounds(current, lane);
            }
        }
        (current, next) = (next, current);
    }
}

/// One stream.
#[inline(always)]
pub(super) fn sha256<S: Simd>(simd: S, state: &mut [u32; 8], blocks: &[Block]) {
    let (groups, rest) = blocks.as_chunks();
    for_each_schedule(
        simd,
        groups,
        #[inline(always)]
        |words, at| sha256_word(words, at),
        &SHA256_CONSTANTS,
        #[inline(always)]
        |inputs, lane| sha256_rounds(state, |at| inputs[at].as_slice()[lane]),
    );
    sha2::block_api::compress256(state, rest);
}

/// The twenty rounds that share a function.
#[inline(always)]
fn sha1_stage<S: Simd>(
    mut working: [u32; 5],
    (words, lane): (&[u32x8<S>; 20], usize),
    function: impl Fn(u32, u32, u32) -> u32,
) -> [u32; 5] {
    for word in words {
        let [a, b, c, d, e] = working;
        let sum = e.plus(word.as_slice()[lane]).settled().plus(function(b, c, d)).settled();
        working = [sum.plus(a.rotate_left(5)), a, b.rotate_left(30), c, d];
    }
    working
}

/// One stream.
#[inline(always)]
pub(super) fn sha1<S: Simd>(simd: S, state: &mut [u32; 5], blocks: &[Block]) {
    let (groups, rest) = blocks.as_chunks();
    for_each_schedule::<S, 80>(
        simd,
        groups,
        #[inline(always)]
        |words, at| (words[at - 16] ^ words[at - 14] ^ words[at - 8] ^ words[at - 3]).rotated(31),
        &std::array::from_fn(|at| SHA1_CONSTANTS[at / 20]),
        #[inline(always)]
        |inputs, lane| {
            let stages = inputs.as_chunks().0;
            let working = sha1_stage(*state, (&stages[0], lane), choice);
            let working = sha1_stage(working, (&stages[1], lane), |x, y, z| x ^ y ^ z);
            let working = sha1_stage(working, (&stages[2], lane), majority);
            let working = sha1_stage(working, (&stages[3], lane), |x, y, z| x ^ y ^ z);
            for at in 0..5 {
                state[at] = state[at].plus(working[at]).settled();
            }
        },
    );
    sha1::block_api::compress(state, rest);
}
