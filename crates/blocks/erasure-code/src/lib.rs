//! Erasure coding without I/O: where the bytes of a block group are ([`Layout`]), and how parity is computed ([`Coder`]).
//!
//! ```text
//!              unit 0   unit 1   unit 2 │ unit 3   unit 4       a unit is one replica; its replica index is unit + 1
//!  stripe 0    cell     cell     cell   │ parity   parity
//!  stripe 1    cell     ce              │ parity   parity       the last stripe may be short
//! ```
//! A short cell counts as filled up with zeros, which are not stored. Parity is as long as the first cell of its stripe.

mod coder;
mod kernels;
mod layout;

pub use coder::Coder;
pub use layout::Layout;

/// Why cells cannot be encoded or decoded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CodingError {
    /// The replication config is beyond the limits.
    #[error(
        "unsupported EC replication {0}: a stripe has 1 to 64 data cells and 1 to 64 parity cells of at most 32 MB"
    )]
    Unsupported(hdds_types::Ec),
    /// The cells do not fit the code.
    #[error("erasure coding failed: {0}")]
    Cells(String),
}
