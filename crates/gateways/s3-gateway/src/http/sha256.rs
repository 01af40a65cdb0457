//! SHA-256 of signed chunks and of checksums. `ring` uses the SHA extensions as `sha2` does, and vector instructions where a processor lacks them.

use ring::digest::{Context, Digest, SHA256};

/// Computes the SHA-256 of one body or chunk incrementally.
pub struct Sha256(Context);

impl Default for Sha256 {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl Sha256 {
    pub fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    pub fn finish(self) -> Digest {
        self.0.finish()
    }
}
