//! The vector instructions for parity. Wrong parity would show only after a disk is lost, so they are tested before their first use.

use std::sync::LazyLock;

use rusty_erasure_core::kernel::Kernels;

/// With 1 to 6 outputs, the test uses every coefficient.
const INPUTS: usize = 13;
const OUTPUTS_MAX: usize = 6;
/// Every byte value, several of the widest vectors, and a tail.
const CELL_BYTES: usize = 379;

/// The fastest kernels of this processor that compute correctly.
pub(crate) fn kernels() -> Kernels {
    static KERNELS: LazyLock<Kernels> =
        LazyLock::new(|| rusty_erasure_accel::kernels().map_or(Kernels::scalar(), or_scalar));
    *KERNELS
}

fn or_scalar(vector: Kernels) -> Kernels {
    if is_correct(&vector) {
        return vector;
    }
    tracing::error!(
        kernel = vector.name,
        "the self-test of the erasure coding kernel failed; using the slower scalar one"
    );
    Kernels::scalar()
}

/// Decoding uses the same kernel with other coefficients.
fn is_correct(kernels: &Kernels) -> bool {
    let bytes: Vec<u8> = (0..INPUTS * CELL_BYTES).map(|at| (at * 167 + at / 512) as u8).collect();
    let inputs: Vec<&[u8]> = bytes.chunks(CELL_BYTES).collect();
    let mut all_coefficients = (0..=u8::MAX).cycle();
    (1..=OUTPUTS_MAX).all(|outputs| {
        let coefficients: Vec<u8> = all_coefficients.by_ref().take(outputs * INPUTS).collect();
        let mut found = vec![0xaa; outputs * CELL_BYTES];
        let mut cells: Vec<&mut [u8]> = found.chunks_mut(CELL_BYTES).collect();
        (kernels.encode)(&(kernels.init)(&coefficients), &inputs, &mut cells);
        let sum = |row: &[u8], at: usize| {
            row.iter().zip(&inputs).fold(0, |sum, (factor, cell)| sum ^ multiply(*factor, cell[at]))
        };
        let rows = coefficients.chunks(INPUTS);
        rows.flat_map(|row| (0..CELL_BYTES).map(move |at| sum(row, at))).eq(found)
    })
}

/// In GF(256) with the polynomial 0x11d, bit by bit.
fn multiply(mut a: u8, mut b: u8) -> u8 {
    let mut product = 0;
    while b != 0 {
        product ^= a * (b & 1);
        (a, b) = ((a << 1) ^ (0x1d * (a >> 7)), b >> 1);
    }
    product
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_of_this_processor_pass_and_are_used() {
        assert!(is_correct(&Kernels::scalar()));
        assert_eq!(kernels().name, rusty_erasure::best_kernels().name);
    }

    #[test]
    fn a_kernel_with_one_wrong_bit_or_coefficient_is_replaced() {
        let named = Kernels { name: "faulty", ..Kernels::scalar() };
        let wrong_tail = Kernels {
            encode: |tables, inputs, outputs| {
                (Kernels::scalar().encode)(tables, inputs, outputs);
                if let Some([.., last]) = outputs.get_mut(3) {
                    *last ^= 1;
                }
            },
            ..named
        };
        let wrong_table = Kernels {
            init: |coefficients| {
                let changed: Vec<u8> = coefficients.iter().map(|it| *it.min(&254)).collect();
                (Kernels::scalar().init)(&changed)
            },
            ..named
        };
        let chosen = [named, wrong_tail, wrong_table].map(|kernels| or_scalar(kernels).name);
        assert_eq!(chosen, ["faulty", "scalar", "scalar"]);
    }
}
