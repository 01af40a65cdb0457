//! A blind fuzzer for every test run: the corpora, damaged at random.

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use fuzz_targets::TARGETS;
use seeded::{Random, seeds};

/// Inputs per target of the ordinary test.
const MUTATIONS: u64 = 150;

fn corpus(target: &str) -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../fuzz/corpus").join(target);
    let mut files: Vec<_> = fs::read_dir(folder).unwrap().map(|e| e.unwrap().path()).collect();
    files.sort();
    files.iter().map(|file| fs::read(file).unwrap()).collect()
}

fn mutated(seed: u64, corpus: &[Vec<u8>]) -> Vec<u8> {
    const EDGES: [u8; 8] = [0, 1, 0x7f, 0x80, 0xff, 0x0a, 0x08, b'/'];
    let mut random = Random::new(seed);
    let mut data = corpus[random.index(corpus.len())].clone();
    for _ in 0..=random.index(4) {
        let at = random.index(data.len() + 1);
        let length = random.index(16).min(data.len() - at);
        match random.index(7) {
            0 if at < data.len() => data[at] ^= 1 << random.index(8),
            1 if at < data.len() => data[at] = EDGES[random.index(EDGES.len())],
            2 => data.insert(at, EDGES[random.index(EDGES.len())]),
            3 => drop(data.drain(at..at + length)),
            4 => {
                let copy = data[at..at + length].to_vec();
                let to = random.index(data.len() + 1);
                data.splice(to..to, copy);
            }
            5 => {
                let other = &corpus[random.index(corpus.len())];
                let from = random.index(other.len() + 1);
                data.splice(at.., other[from..].iter().copied());
            }
            _ => data[at..at + length].fill_with(|| random.number().to_le_bytes()[0]),
        }
    }
    data
}

#[test]
fn corrupt_corpora_harm_no_decoder() {
    for (name, target) in TARGETS {
        let corpus = corpus(name);
        for seed in seeds(0..MUTATIONS) {
            let data = mutated(seed, &corpus);
            let outcome = catch_unwind(AssertUnwindSafe(|| target(&data)));
            assert!(outcome.is_ok(), "{name} fails with SEEDS={seed}: {}", hex::encode(&data));
        }
    }
}
