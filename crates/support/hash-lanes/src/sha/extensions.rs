//! Two streams of SHA-256 with the SHA extensions. A round instruction waits for the one before it, for twice as long as it
//! occupies its unit, so a second stream is almost free.

use std::arch::x86_64::{
    __m128i, _mm_add_epi32, _mm_alignr_epi8, _mm_extract_epi32, _mm_set_epi32, _mm_set_epi64x,
    _mm_sha256msg1_epu32, _mm_sha256msg2_epu32, _mm_sha256rnds2_epu32, _mm_shuffle_epi8,
    _mm_shuffle_epi32,
};

use super::blocks::Block;
use super::vector::SHA256_CONSTANTS;

/// The working variables, in the order of the round instruction.
#[derive(Clone, Copy)]
struct Working {
    abef: __m128i,
    cdgh: __m128i,
}

/// The first word is the most significant.
#[inline]
#[target_feature(enable = "sha,sse4.1")]
fn pack(words: [u32; 4]) -> __m128i {
    let [a, b, c, d] = words;
    _mm_set_epi32(a.cast_signed(), b.cast_signed(), c.cast_signed(), d.cast_signed())
}

#[inline]
#[target_feature(enable = "sha,sse4.1")]
fn unpack(vector: __m128i) -> [u32; 4] {
    let (a, b) = (_mm_extract_epi32::<3>(vector), _mm_extract_epi32::<2>(vector));
    let (c, d) = (_mm_extract_epi32::<1>(vector), _mm_extract_epi32::<0>(vector));
    [a, b, c, d].map(i32::cast_unsigned)
}

/// The words of a block, four to a vector.
#[inline]
#[target_feature(enable = "sha,sse4.1")]
fn load(block: &Block) -> [__m128i; 4] {
    let big_endian = pack([0x0c0d0e0f, 0x08090a0b, 0x04050607, 0x00010203]);
    let half = |at: usize| i64::from_le_bytes(block.as_chunks().0[at]);
    let quarter = |at| _mm_shuffle_epi8(_mm_set_epi64x(half(at + 1), half(at)), big_endian);
    [quarter(0), quarter(2), quarter(4), quarter(6)]
}

/// Moves the window of the message schedule by four words.
#[inline]
#[target_feature(enable = "sha,sse4.1")]
fn advance([a, b, c, d]: [__m128i; 4]) -> [__m128i; 4] {
    let partial = _mm_add_epi32(_mm_sha256msg1_epu32(a, b), _mm_alignr_epi8::<4>(d, c));
    [b, c, d, _mm_sha256msg2_epu32(partial, d)]
}

/// Four rounds of both streams.
#[inline]
#[target_feature(enable = "sha,sse4.1")]
fn step(working: &mut [Working; 2], words: &mut [[__m128i; 4]; 2], number: usize) {
    let [a, b, c, d] = SHA256_CONSTANTS.as_chunks().0[number];
    let constants = pack([d, c, b, a]);
    for (Working { abef, cdgh }, words) in working.iter_mut().zip(words) {
        let input = _mm_add_epi32(words[0], constants);
        *cdgh = _mm_sha256rnds2_epu32(*cdgh, *abef, input);
        *abef = _mm_sha256rnds2_epu32(*abef, *cdgh, _mm_shuffle_epi32::<0x0e>(input));
        *words = advance(*words);
    }
}

/// Two streams with the same number of blocks.
#[target_feature(enable = "sha,sse4.1")]
pub(super) fn sha256_pair(states: &mut [[u32; 8]], inputs: &[&[Block]]) {
    let packed = |[a, b, c, d, e, f, g, h]: [u32; 8]| Working {
        abef: pack([a, b, e, f]),
        cdgh: pack([c, d, g, h]),
    };
    let mut working = [packed(states[0]), packed(states[1])];
    for (first, second) in inputs[0].iter().zip(inputs[1]) {
        let (before, mut words) = (working, [load(first), load(second)]);
        // Unrolled, so that the windows stay in their registers and the unused ends of the schedules are dropped.
        macro_rules! steps {
            ($($number:literal)*) => { $(step(&mut working, &mut words, $number);)* };
        }
        steps!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
        for (now, before) in working.iter_mut().zip(before) {
            now.abef = _mm_add_epi32(now.abef, before.abef);
            now.cdgh = _mm_add_epi32(now.cdgh, before.cdgh);
        }
    }
    for (state, Working { abef, cdgh }) in states.iter_mut().zip(working) {
        let ([a, b, e, f], [c, d, g, h]) = (unpack(abef), unpack(cdgh));
        *state = [a, b, c, d, e, f, g, h];
    }
}
