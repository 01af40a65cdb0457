//! The seeded random numbers, and the digests by which two runs are compared.

/// A SplitMix64 generator. It is implemented here so that no update of a dependency changes what a seed does.
pub struct Random(pub u64);

impl Random {
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        for (shift, factor) in [(30, 0xbf58_476d_1ce4_e5b9), (27, 0x94d0_49bb_1331_11eb)] {
            mixed = (mixed ^ (mixed >> shift)).wrapping_mul(factor);
        }
        mixed ^ (mixed >> 31)
    }

    pub fn below(&mut self, end: u64) -> u64 {
        self.next() % end.max(1)
    }

    pub fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    /// Returns a number between a half and one and a half times `mean`.
    pub fn around(&mut self, mean: u64) -> u64 {
        mean / 2 + self.below(mean)
    }

    pub fn fill(&mut self, bytes: &mut [u8]) {
        for word in bytes.chunks_mut(8) {
            word.copy_from_slice(&self.next().to_le_bytes()[..word.len()]);
        }
    }

    /// Returns a random UUID with a line end, as `/proc/sys/kernel/random/uuid` does.
    pub fn uuid(&mut self) -> String {
        let [a, b, c, d, e] = [32, 16, 12, 12, 48].map(|bits| self.below(1 << bits));
        format!("{a:08x}-{b:04x}-4{c:03x}-8{d:03x}-{e:012x}\n")
    }
}

#[derive(Default)]
pub struct Digest(pub u64);

impl Digest {
    pub fn add(&mut self, word: u64) {
        self.0 = (self.0 ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
    }

    pub fn add_bytes(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        words.iter().for_each(|word| self.add(u64::from_le_bytes(*word)));
        rest.iter().for_each(|byte| self.add(u64::from(*byte)));
    }
}
