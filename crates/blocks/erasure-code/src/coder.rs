//! Parity as Hadoop's `RSRawEncoder` and `XORRawEncoder` compute it.

use std::borrow::Cow;
use std::fmt::Display;

use hdds_types::EcCodec;
use rusty_erasure::Matrix;

use crate::kernels::kernels;
use crate::{CodingError, Layout};

/// Encodes and decodes the stripes of one replication config.
pub struct Coder {
    layout: Layout,
    inner: rusty_erasure::Coder,
}

impl Coder {
    /// # Errors
    /// The library rejects the matrix.
    pub fn new(layout: Layout) -> Result<Self, CodingError> {
        let (data, units) = (layout.data(), layout.units());
        let matrix = match layout.config().codec {
            EcCodec::Rs => Matrix::cauchy(data, units - data),
            EcCodec::Xor => {
                let row = |row| (0..data).map(move |column| u8::from(row == column || row == data));
                Matrix::from_bytes(units, data, (0..units).flat_map(row).collect())
            }
        };
        let inner = matrix.and_then(|matrix| rusty_erasure::Coder::with_kernels(matrix, kernels()));
        Ok(Self { layout, inner: inner.map_err(failed)? })
    }

    /// Computes the parity cells, which have one length, from all data cells, which may be shorter.
    ///
    /// # Errors
    /// The number or the lengths of the cells are wrong.
    pub fn encode(&self, data: &[&[u8]], parity: &mut [&mut [u8]]) -> Result<(), CodingError> {
        let length = parity.first().map_or(0, |cell| cell.len());
        let padded: Vec<_> = data.iter().map(|cell| padded(cell, length)).collect();
        let data: Vec<&[u8]> = padded.iter().map(AsRef::as_ref).collect();
        self.inner.encode(&data, parity).map_err(failed)
    }

    /// Computes the cells of the units `lost` into `out`, which have one length. `cells` has an entry for each unit: the same range of
    /// its cell, which may be shorter, or `None`.
    ///
    /// # Errors
    /// Fewer cells are given than there are data units, or their lengths are wrong.
    pub fn decode(
        &self,
        cells: &[Option<&[u8]>],
        lost: &[usize],
        out: &mut [&mut [u8]],
    ) -> Result<(), CodingError> {
        let length = out.first().map_or(0, |cell| cell.len());
        let usable = |(unit, cell): (usize, &Option<_>)| {
            cell.filter(|_| unit < self.layout.decodable_units()).map(|cell| padded(cell, length))
        };
        let padded: Vec<_> = cells.iter().enumerate().map(usable).collect();
        let cells: Vec<Option<&[u8]>> = padded.iter().map(Option::as_deref).collect();
        let present: Vec<bool> = cells.iter().map(Option::is_some).collect();
        let plan = self.inner.decode_plan(&present, lost).map_err(failed)?;
        self.inner.recover_with(&plan, &cells, out).map_err(failed)
    }
}

fn padded(cell: &[u8], length: usize) -> Cow<'_, [u8]> {
    if cell.len() >= length {
        return Cow::Borrowed(cell);
    }
    let mut padded = vec![0; length];
    padded[..cell.len()].copy_from_slice(cell);
    Cow::Owned(padded)
}

fn failed(error: impl Display) -> CodingError {
    CodingError::Cells(error.to_string())
}

#[cfg(test)]
mod tests {
    use hdds_types::Ec;

    use super::*;

    fn coder(codec: EcCodec, data: u32, parity: u32) -> Coder {
        Coder::new(Layout::new(Ec { codec, data, parity, chunk_bytes: 1024 }).unwrap()).unwrap()
    }

    fn parity(coder: &Coder, data: &[&[u8]]) -> Vec<Vec<u8>> {
        let mut parity = vec![vec![0xaa; data[0].len()]; coder.layout.units() - data.len()];
        let mut out: Vec<&mut [u8]> = parity.iter_mut().map(Vec::as_mut_slice).collect();
        coder.encode(data, &mut out).unwrap();
        parity
    }

    /// The expected values were computed with the jars of Ozone 2.2.0.
    #[test]
    fn parity_is_that_of_java_ozone() {
        let counting: Vec<u8> = (1..=48).collect();
        for (codec, data, cell_bytes, expected) in [
            (EcCodec::Rs, 3, 8, "6fe299e59e1368e3 388b11f06ad943a4"),
            (EcCodec::Rs, 6, 8, "1cf2a8336987ddc3 f61842d9836d37b1 c0fb198d6f54b6a9"),
            (EcCodec::Rs, 10, 4, "43b6e5d4 12e7b492 dd9b5299 de9851dc"),
            (EcCodec::Xor, 2, 8, "0808080808080818 0000000000000000"),
        ] {
            let expected: Vec<_> = expected.split(' ').map(|it| hex::decode(it).unwrap()).collect();
            let cells: Vec<&[u8]> = counting.chunks(cell_bytes).take(data as usize).collect();
            assert_eq!(parity(&coder(codec, data, expected.len() as u32), &cells), expected);
        }
        let short = parity(&coder(EcCodec::Rs, 3, 2), &[b"hello", b"", b""]);
        assert_eq!(short.iter().map(hex::encode).collect::<Vec<_>>(), ["d323242425", "1a5e1b1bd2"]);
    }

    #[test]
    fn any_units_up_to_the_parity_count_are_decoded_and_no_more() {
        const CELL: usize = 133;
        for (data, parities) in [(3, 2), (6, 3), (10, 4)] {
            let coder = coder(EcCodec::Rs, data, parities);
            let bytes: Vec<u8> = (0..data * CELL as u32 - 7).map(|at| (at % 251) as u8).collect();
            let mut cells: Vec<&[u8]> = bytes.chunks(CELL).collect();
            let parity = parity(&coder, &cells);
            cells.extend(parity.iter().map(Vec::as_slice));
            for set in (1_u32..1 << cells.len()).filter(|set| set.count_ones() <= parities + 1) {
                let is_lost = |unit: &usize| set >> unit & 1 == 1;
                let lost: Vec<usize> = (0..cells.len()).filter(is_lost).collect();
                let left: Vec<_> =
                    (0..cells.len()).map(|unit| (!is_lost(&unit)).then_some(cells[unit])).collect();
                let mut decoded = vec![0xaa; lost.len() * CELL];
                let result =
                    coder.decode(&left, &lost, &mut decoded.chunks_mut(CELL).collect::<Vec<_>>());
                assert_eq!(result.is_ok(), set.count_ones() <= parities, "{lost:?}");
                for (unit, cell) in lost.iter().zip(decoded.chunks(CELL)).filter(|_| result.is_ok())
                {
                    assert_eq!(cell, &*padded(cells[*unit], CELL), "{lost:?}");
                }
            }
        }
    }

    #[test]
    fn xor_decodes_from_its_first_parity_unit_only() {
        let (coder, mut out) = (coder(EcCodec::Xor, 2, 2), [0]);
        coder.decode(&[None, Some(&[5]), Some(&[6]), None], &[0], &mut [&mut out]).unwrap();
        assert_eq!(out, [3]);
        coder.decode(&[None, Some(&[5]), None, Some(&[0])], &[0], &mut [&mut out]).unwrap_err();
    }
}
