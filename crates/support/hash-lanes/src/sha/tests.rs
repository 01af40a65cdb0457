use rand::rngs::StdRng;
use rand::{Rng, RngCore, SeedableRng};
use sha2::Digest;

use super::*;

fn kernels() -> &'static [Kernel] {
    Kernel::supported().into_iter().chain([LIBRARY]).collect::<Vec<_>>().leak()
}

fn seeded() -> StdRng {
    let seed = rand::random();
    println!("seed {seed}");
    StdRng::seed_from_u64(seed)
}

fn data(random: &mut StdRng, length: usize) -> Vec<u8> {
    let mut data = vec![0; length];
    random.fill_bytes(&mut data);
    data
}

#[test]
fn every_kernel_computes_the_digests_of_any_length_in_any_pieces() {
    let mut random = seeded();
    for kernel in kernels() {
        for length in (0..1200).chain([100_000]) {
            let data = data(&mut random, length);
            let mut sha1 = Sha1State { kernel, ..Default::default() };
            let mut sha256 = Sha256State { kernel, ..Default::default() };
            for piece in data.chunks(random.random_range(1..=2 * length + 1)) {
                sha1.update(piece);
                sha256.update(piece);
            }
            assert_eq!(sha1.finalize(), sha1::Sha1::digest(&data)[..], "{}", kernel.name);
            assert_eq!(sha256.finalize(), sha2::Sha256::digest(&data)[..], "{}", kernel.name);
        }
    }
}

#[test]
fn every_kernel_keeps_its_lanes_apart() {
    let mut random = seeded();
    for kernel in kernels() {
        for count in 2..=kernel.lanes {
            let streams: Vec<_> = (0..count).map(|_| data(&mut random, 100 * 64)).collect();
            let mut states = vec![Sha256State { kernel, ..Default::default() }; count];
            for range in [0..64, 64..100 * 64] {
                let inputs: Vec<_> = streams.iter().map(|data| &data[range.clone()]).collect();
                Sha256State::update_many(&mut states.iter_mut().collect::<Vec<_>>(), &inputs);
            }
            for (state, data) in states.iter().zip(streams) {
                assert_eq!(state.finalize(), sha2::Sha256::digest(data)[..], "{}", kernel.name);
            }
        }
    }
}

#[test]
fn only_a_kernel_that_fails_its_test_is_skipped() {
    assert!(kernels().iter().all(Kernel::is_correct));
    let faulty = Kernel { name: "faulty", lanes: 4, ..LIBRARY };
    let kernels = vec![
        Kernel { sha1: |state, blocks| (LIBRARY.sha1)(state, &blocks[1..]), ..faulty },
        Kernel { sha256: |state, blocks| (LIBRARY.sha256)(state, &blocks[1..]), ..faulty },
        Kernel {
            sha256_many: |states, inputs| {
                (LIBRARY.sha256_many)(states, &inputs[..inputs.len().min(3)]);
            },
            ..faulty
        },
        Kernel { name: "correct", ..faulty },
    ];
    assert_eq!(Kernel::first_correct(kernels).name, "correct");
}
