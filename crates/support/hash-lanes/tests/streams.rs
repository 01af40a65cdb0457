//! Hundreds of megabytes through the kernels. A unit test would compile them without optimization, and take many minutes on a
//! processor without SHA extensions.

use bytes::Bytes;
use hash_lanes::{Lanes, Md5State, Sha256State};
use md5::{Digest, Md5};
use rand::rngs::StdRng;
use rand::{Rng, RngCore, SeedableRng};

/// Feeds pieces of random lengths; one stream in five is abandoned.
async fn stream(lanes: (Lanes<Md5State>, Lanes<Sha256State>), source: Bytes, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let (mut md5, mut sha256) = (lanes.0.hasher(), lanes.1.hasher());
    let mut expected = (Md5::new(), sha2::Sha256::new());
    for _ in 0..random.random_range(0..120) {
        let length = random.random_range(0..[70, 20_000, 600_000][seed as usize % 3]);
        let piece = source.slice(random.random_range(0..1000)..).slice(..length);
        expected.0.update(&piece);
        expected.1.update(&piece);
        sha256.update(piece.clone()).await;
        md5.update(piece).await;
        if random.random_ratio(1, 4) {
            tokio::task::yield_now().await;
        }
    }
    if random.random_ratio(4, 5) {
        assert_eq!(sha256.finish().await, expected.1.finalize()[..], "seed {seed}");
        assert_eq!(md5.finish().await, expected.0.finalize()[..], "seed {seed}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn any_number_of_concurrent_streams_get_their_digests() {
    let seed: u64 = rand::random::<u32>().into();
    println!("seed {seed}");
    let (lanes, mut source) = ((Lanes::default(), Lanes::default()), vec![0; 1 << 20]);
    StdRng::seed_from_u64(seed).fill_bytes(&mut source);
    let source = Bytes::from(source);
    for count in [1, 2, 3, 9, 40] {
        let start =
            |at| tokio::spawn(stream(lanes.clone(), source.clone(), seed + 50 * count + at));
        for task in (0..count).map(start).collect::<Vec<_>>() {
            task.await.unwrap();
        }
    }
}
