//! Compaction, quotas and full datanodes.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::{sleep, timeout};

use super::memory_store::RESERVE_BYTES;
use super::*;

const MINUTE: Duration = Duration::from_secs(60);

async fn full_disk() -> (Arc<Bucket>, Disks, Disk) {
    let (bucket, disks) = with_disk().await;
    let (_, disk) = open(&bucket, "vm").await;
    for offset in (0..SIZE).step_by(64 << 10) {
        disk.write(offset, vec![1; 64 << 10].into()).await.unwrap();
        disk.flush().await.unwrap();
    }
    (bucket, disks, disk)
}

async fn overwrite_randomly(disk: &Disk, blocks: u64) {
    let mut rng = StdRng::seed_from_u64(1);
    for count in 0..blocks {
        disk.write(rng.random_range(0..SIZE / BLOCK) * BLOCK, block(7)).await.unwrap();
        if count % 16 == 0 {
            disk.flush().await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn constant_overwrites_never_take_more_than_one_and_a_half_times_the_data() {
    let (bucket, _, disk) = full_disk().await;
    overwrite_randomly(&disk, 10 * SIZE / BLOCK).await;
    let peak = bucket.keys.lock().peak_bytes;
    assert!(peak <= SIZE * 3 / 2, "{peak} bytes");

    disk.zero(0, SIZE).await.unwrap();
    close(&disk).await;
    assert!(bucket.bytes() < 4096, "{:?}", bucket.find(""));
}

#[tokio::test(start_paused = true)]
async fn overwrites_wait_for_compaction_within_a_tight_quota() {
    for quota in [(SIZE * 5 / 4, usize::MAX), (u64::MAX, 12)] {
        let (bucket, _, disk) = full_disk().await;
        bucket.keys.lock().quota = Some(quota);
        overwrite_randomly(&disk, 4 * SIZE / BLOCK).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_flush_fails_while_the_quota_is_full_and_succeeds_with_all_data_afterwards() {
    let (bucket, _) = with_disk().await;
    let (_, disk) = open(&bucket, "vm").await;
    write_flushed(&disk, 1, 1).await;
    bucket.keys.lock().quota = Some((BLOCK, usize::MAX));
    disk.write(0, block(1)).await.unwrap();
    for _ in 0..2 {
        assert!(matches!(disk.flush().await, Err(DiskError::QuotaExceeded(_))));
    }
    bucket.keys.lock().quota = None;
    disk.flush().await.unwrap();
    assert_eq!(read_block(&open(&bucket, "vm").await.1, 0).await, Ok(block(1)));
}

#[tokio::test(start_paused = true)]
async fn a_disk_is_read_trimmed_shrunk_and_deleted_with_a_full_quota() {
    let (bucket, disks, disk) = full_disk().await;
    close(&disk).await;
    bucket.keys.lock().quota = Some((SIZE * 3 / 4, usize::MAX));
    let (_, disk) = open(&bucket, "vm").await;
    assert!(matches!(disk.write(0, block(2)).await, Err(DiskError::QuotaExceeded(_))));
    assert_eq!(read_block(&disk, 0).await, Ok(block(1)));
    disk.zero(0, SIZE / 2).await.unwrap();
    write_flushed(&disk, 0, 2).await;
    close(&disk).await;

    bucket.keys.lock().quota = Some((0, 0));
    disks.resize("vm", BLOCK, resizing(true, false)).await.unwrap();
    assert!(bucket.bytes() < 2 * BLOCK, "{:?}", bucket.find(""));
    disks.delete(&name("vm"), false).await.unwrap();
    assert_eq!(bucket.find(""), []);
}

#[tokio::test(start_paused = true)]
async fn on_full_datanodes_a_trim_frees_space_and_a_flush_waits_for_it() {
    // Half of the trimmed data share their keys with live ones, which are moved only while the reserve is ample.
    for (left, stored) in [(RESERVE_BYTES, SIZE / 4), (SIZE / 16, SIZE / 2)] {
        let (bucket, _, disk) = full_disk().await;
        bucket.keys.lock().reserve_left = Some(left);
        disk.write(SIZE - BLOCK, block(2)).await.unwrap();
        timeout(MINUTE, disk.flush()).await.unwrap_err();
        disk.zero(0, SIZE / 2).await.unwrap();
        for offset in (0..SIZE).step_by(64 << 10) {
            disk.zero(offset, 32 << 10).await.unwrap();
        }
        timeout(MINUTE, disk.flush()).await.unwrap().unwrap();
        sleep(MINUTE).await;
        assert!((stored..stored + 4 * BLOCK).contains(&bucket.bytes()), "{}", bucket.bytes());

        disk.write(0, block(3)).await.unwrap();
        timeout(MINUTE, disk.flush()).await.unwrap_err();
        bucket.keys.lock().reserve_left = None;
        disk.flush().await.unwrap();
        let (_, reader) = open(&bucket, "vm").await;
        assert_eq!(read_block(&reader, 0).await, Ok(block(3)));
        assert_eq!(read_block(&reader, SIZE / BLOCK - 1).await, Ok(block(2)));
    }
}

#[tokio::test(start_paused = true)]
async fn writes_between_trims_do_not_use_up_the_reserve() {
    let (bucket, _, disk) = full_disk().await;
    bucket.keys.lock().reserve_left = Some(RESERVE_BYTES);
    while timeout(MINUTE, disk.write(0, vec![2; 1 << 20].into())).await.is_ok() {
        disk.zero(SIZE - BLOCK, BLOCK).await.unwrap();
        disk.flush().await.unwrap();
        assert!(bucket.keys.lock().reserve_left > Some(RESERVE_BYTES / 2));
    }
}

#[tokio::test(start_paused = true)]
async fn an_attach_that_fails_leaves_the_disk_detached() {
    let (bucket, disks) = with_disk().await;
    bucket.keys.lock().reserve_left = Some(0);
    assert!(matches!(disks.attach("vm", false).await, Err(DiskError::OutOfSpace(_))));
    bucket.keys.lock().reserve_left = Some(BLOCK);
    disks.attach("vm", false).await.unwrap();
}
