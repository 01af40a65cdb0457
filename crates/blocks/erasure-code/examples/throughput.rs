//! Prints the data megabytes per second that one core encodes and decodes. `tests/bench/run erasure-coding coder` compares that with ISA-L.

use std::hint::black_box;
use std::time::{Duration, Instant};

use erasure_code::{Coder, CodingError, Layout};
use hdds_types::{Ec, EcCodec};

const CELL_BYTES: usize = 1 << 20;
const DURATION: Duration = Duration::from_millis(500);

fn rate(
    data: usize,
    mut stripe: impl FnMut() -> Result<(), CodingError>,
) -> Result<f64, CodingError> {
    let (began, mut megabytes) = (Instant::now(), 0);
    while began.elapsed() < DURATION {
        stripe()?;
        megabytes += data;
    }
    Ok(megabytes as f64 / began.elapsed().as_secs_f64())
}

fn main() -> Result<(), CodingError> {
    for (data, parity) in [(3, 2), (6, 3), (10, 4)] {
        let ec = Ec { codec: EcCodec::Rs, data, parity, chunk_bytes: CELL_BYTES as u32 };
        let (coder, data, parity) = (Coder::new(Layout::new(ec)?)?, data as usize, parity as usize);
        let (input, mut output) = (vec![0xa7; data * CELL_BYTES], vec![0; parity * CELL_BYTES]);
        let inputs: Vec<&[u8]> = input.chunks(CELL_BYTES).collect();
        let mut outputs: Vec<&mut [u8]> = output.chunks_mut(CELL_BYTES).collect();
        let encode = rate(data, || coder.encode(black_box(&inputs), &mut outputs))?;
        // As many data cells are lost as there is parity.
        let lost: Vec<usize> = (0..parity).collect();
        let left: Vec<_> =
            lost.iter().map(|_| None).chain(inputs.iter().copied().map(Some)).collect();
        let decode = rate(data, || coder.decode(black_box(&left), &lost, &mut outputs))?;
        println!("{data} {parity} {encode:.0} {decode:.0}");
    }
    Ok(())
}
