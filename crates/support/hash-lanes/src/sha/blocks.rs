//! The buffering and padding that SHA-1 and SHA-256 share (FIPS 180-4, 5.1.1).

use crate::BLOCK_BYTES;

pub(super) type Block = [u8; BLOCK_BYTES];
type Compress<const WORDS: usize> = fn(&mut [u32; WORDS], &[Block]);

#[derive(Clone)]
pub(super) struct Blocks<const WORDS: usize> {
    /// The state after the last whole block.
    pub words: [u32; WORDS],
    pub bytes: u64,
    /// Begins with the bytes after that block.
    partial: Block,
}

impl<const WORDS: usize> Blocks<WORDS> {
    pub fn new(words: [u32; WORDS]) -> Self {
        Self { words, bytes: 0, partial: [0; BLOCK_BYTES] }
    }

    fn partial_bytes(&self) -> usize {
        (self.bytes % BLOCK_BYTES as u64) as usize
    }

    pub fn update(&mut self, mut data: &[u8], compress: Compress<WORDS>) {
        let filled = self.partial_bytes();
        self.bytes += data.len() as u64;
        if filled > 0 {
            let head;
            (head, data) = data.split_at(data.len().min(BLOCK_BYTES - filled));
            self.partial[filled..][..head.len()].copy_from_slice(head);
            if filled + head.len() < BLOCK_BYTES {
                return;
            }
            compress(&mut self.words, &[self.partial]);
        }
        let (blocks, rest) = data.as_chunks();
        compress(&mut self.words, blocks);
        self.partial[..rest.len()].copy_from_slice(rest);
    }

    pub fn digest<const BYTES: usize>(&self, compress: Compress<WORDS>) -> [u8; BYTES] {
        let (mut words, filled) = (self.words, self.partial_bytes());
        let bits = self.bytes.wrapping_mul(8).to_be_bytes();
        let mut tail = [0; 2 * BLOCK_BYTES];
        tail[..filled].copy_from_slice(&self.partial[..filled]);
        tail[filled] = 0x80;
        let end = (filled + 1 + bits.len()).next_multiple_of(BLOCK_BYTES);
        tail[end - bits.len()..end].copy_from_slice(&bits);
        compress(&mut words, tail[..end].as_chunks().0);
        std::array::from_fn(|at| words[at / 4].to_be_bytes()[at % 4])
    }
}
