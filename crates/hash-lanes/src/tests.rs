use std::time::Duration;

use ::md5::{Digest, Md5};
use rand::rngs::StdRng;
use rand::{Rng, RngCore, SeedableRng};

use super::*;

type Md5Lanes = Lanes<Md5State>;

/// Feeds pieces of random lengths; one stream in five is abandoned.
async fn stream(lanes: (Md5Lanes, Lanes<Sha256State>), source: Bytes, seed: u64) {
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

#[tokio::test(start_paused = true)]
async fn a_stalled_stream_delays_no_other_and_backlogs_stay_bounded() {
    let (lanes, piece) = (Md5Lanes::default(), || Bytes::from(vec![7; 1 << 20]));
    let (mut stalled, mut busy) = (lanes.hasher(), lanes.hasher());
    stalled.update(piece()).await;
    let pieces: Vec<Bytes> = (0..20).map(|_| piece()).collect();
    let work = async {
        for piece in &pieces {
            busy.update(piece.clone()).await;
            let held = pieces.iter().filter(|piece| !piece.is_unique()).count();
            assert!(held << 20 <= streams::BACKLOG_BYTES_MAX, "{held}");
        }
        busy.finish().await
    };
    let digest = tokio::time::timeout(Duration::from_secs(1), work).await.unwrap();
    assert_eq!(digest, Md5::digest(pieces.concat())[..]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_alone_is_hashed_before_it_waits() {
    let (mut hasher, piece) = (Md5Lanes::default().hasher(), Bytes::from(vec![7; 1 << 20]));
    hasher.update(piece.clone()).await;
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert!(piece.is_unique());
}

#[tokio::test]
async fn kernels_that_fail_their_test_are_not_used() {
    let wrong_in_last_lane = |batch: &mut [round::Lane<Md5State>]| {
        round::hash(batch);
        if let Some(lane) = batch.get_mut(Md5State::default().lanes() - 1) {
            lane.state.update(&[0]);
        }
    };
    let fallback = Md5State::tested(wrong_in_last_lane);
    for (empty, uses_lanes) in [(Md5State::default(), true), (fallback, false)] {
        let (mut hasher, piece) = (Lanes::new(empty).hasher(), vec![7; 1 << 20]);
        hasher.update(piece.clone().into()).await;
        assert_eq!(hasher.is_deferred(), uses_lanes);
        assert_eq!(hasher.finish().await, Md5::digest(piece)[..]);
    }
}
