//! The geometry of a block group.

use std::ops::Range;

use hdds_types::{Ec, EcCodec};

use crate::CodingError;

const UNITS_MAX: u32 = 64;
/// A cell is one chunk.
const CELL_BYTES_MAX: u32 = 32 << 20;

/// A validated replication config.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Layout(Ec);

impl Layout {
    /// # Errors
    /// [`CodingError::Unsupported`].
    pub fn new(ec: Ec) -> Result<Self, CodingError> {
        let is_valid = [ec.data, ec.parity].iter().all(|count| (1..=UNITS_MAX).contains(count))
            && (1..=CELL_BYTES_MAX).contains(&ec.chunk_bytes);
        if is_valid { Ok(Self(ec)) } else { Err(CodingError::Unsupported(ec)) }
    }

    /// The replication config.
    pub fn config(self) -> Ec {
        self.0
    }

    /// Data units; they come first.
    pub fn data(self) -> usize {
        self.0.data as usize
    }

    /// Data and parity units.
    pub fn units(self) -> usize {
        (self.0.data + self.0.parity) as usize
    }

    /// The first so many units can be decoded from: the XOR codec fills only one parity unit.
    pub fn decodable_units(self) -> usize {
        match self.0.codec {
            EcCodec::Rs => self.units(),
            EcCodec::Xor => self.data() + 1,
        }
    }

    /// Bytes of a full cell.
    pub fn cell_bytes(self) -> u64 {
        self.0.chunk_bytes.into()
    }

    /// Data bytes of a full stripe.
    pub fn stripe_bytes(self) -> u64 {
        self.cell_bytes() * u64::from(self.0.data)
    }

    /// Stripes in a group of `length` data bytes.
    pub fn stripes(self, length: u64) -> u64 {
        length.div_ceil(self.stripe_bytes())
    }

    /// Whether a unit has a cell in every stripe. These units store the stripe checksums.
    pub fn is_in_every_stripe(self, unit: usize) -> bool {
        unit == 0 || unit >= self.data()
    }

    /// Bytes of one cell in a group of `length` data bytes.
    pub fn cell_length(self, length: u64, stripe: u64, unit: usize) -> u64 {
        let before = if unit < self.data() { unit as u64 * self.cell_bytes() } else { 0 };
        let rest = length.saturating_sub(stripe.saturating_mul(self.stripe_bytes()));
        rest.saturating_sub(before).min(self.cell_bytes())
    }

    /// Bytes that a unit stores of a group of `length` data bytes.
    pub fn unit_length(self, length: u64, unit: usize) -> u64 {
        let full = length / self.stripe_bytes();
        full * self.cell_bytes() + self.cell_length(length, full, unit)
    }

    /// The data units that hold a range of one stripe, each with its range within the cell.
    pub fn cells_of(self, range: Range<u64>) -> impl Iterator<Item = (usize, Range<u64>)> {
        let cell = self.cell_bytes();
        (range.start / cell..range.end.div_ceil(cell)).map(move |unit| {
            let begin = unit * cell;
            (unit as usize, range.start.saturating_sub(begin)..cell.min(range.end - begin))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;
    const RS_3_2: Ec = Ec { codec: EcCodec::Rs, data: 3, parity: 2, chunk_bytes: 1 << 20 };

    #[test]
    fn replicas_are_as_long_as_those_of_java_ozone() {
        let layout = Layout::new(RS_3_2).unwrap();
        let lengths = |length| [0, 1, 2, 3, 4].map(|unit| layout.unit_length(length, unit));
        assert_eq!(lengths(5), [5, 0, 0, 5, 5]);
        assert_eq!(lengths(3 * MB), [MB; 5]);
        assert_eq!(lengths(4_294_304), [2 * MB, 1_148_576, MB, 2 * MB, 2 * MB]);
    }

    #[test]
    fn a_range_touches_only_its_cells() {
        let cells = |range| Layout::new(RS_3_2).unwrap().cells_of(range).collect::<Vec<_>>();
        assert_eq!(cells(MB + 1..MB + 9), [(1, 1..9)]);
        assert_eq!(cells(MB - 1..3 * MB), [(0, MB - 1..MB), (1, 0..MB), (2, 0..MB)]);
    }

    #[test]
    fn a_config_beyond_the_limits_is_rejected() {
        let huge = Ec { chunk_bytes: u32::MAX, ..RS_3_2 };
        for ec in [Ec { data: 0, ..RS_3_2 }, Ec { parity: u32::MAX, ..RS_3_2 }, huge] {
            assert_eq!(Layout::new(ec), Err(CodingError::Unsupported(ec)));
        }
    }
}
