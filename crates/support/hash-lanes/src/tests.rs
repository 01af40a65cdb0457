use std::time::Duration;

use ::md5::{Digest, Md5};

use super::*;

type Md5Lanes = Lanes<Md5State>;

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
