//! Tests of disks, each for one behaviour.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::*;
use crate::layout::sequence_name;
use crate::{Durability, JournalFile, JournalOwner};

#[tokio::test(start_paused = true)]
async fn requests_past_the_end_are_rejected_and_unaligned_ones_are_served() {
    let (bucket, _) = with_disk().await;
    let (_, disk) = open(&bucket, "vm").await;
    for offset in [SIZE - BLOCK + 1, u64::MAX] {
        assert_eq!(disk.write(offset, block(1)).await, Err(DiskError::OutOfRange));
        assert_eq!(disk.zero(offset, BLOCK).await, Err(DiskError::OutOfRange));
        assert_eq!(disk.read(offset, BLOCK as u32).await, Err(DiskError::OutOfRange));
    }
    disk.write((1 << 20) - 2, Bytes::from_static(b"abcde")).await.unwrap();
    disk.zero(1 << 20, 1).await.unwrap();
    disk.flush().await.unwrap();
    assert_eq!(disk.read((1 << 20) - 3, 7).await.unwrap(), b"\0ab\0de\0"[..]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_behind_a_gap_is_neither_acknowledged_nor_replayed() {
    let (bucket, _) = with_disk().await;
    let (_, disk) = open(&bucket, "vm").await;
    bucket.keys.lock().black_hole = Some(sequence_name(crate::WINDOW));
    for index in 0..2 {
        disk.write(index * BLOCK, block(1)).await.unwrap();
        assert!(timeout(Duration::from_secs(5), disk.flush()).await.is_err());
    }
    drop(disk);
    assert_eq!(bucket.find(&sequence_name(crate::WINDOW + 1)).len(), 1);
    bucket.keys.lock().black_hole = None;
    assert_eq!(read_block(&open(&bucket, "vm").await.1, 1).await, Ok(block(0)));
}

#[tokio::test(start_paused = true)]
async fn a_missing_key_is_an_error_and_never_zeroes() {
    let (bucket, disks) = with_disk().await;
    let (_, disk) = open(&bucket, "vm").await;
    for index in 0..3 {
        write_flushed(&disk, index, 1).await;
    }
    let (lost, _) = bucket.find(&sequence_name(crate::WINDOW + 1)).remove(0);
    bucket.keys.lock().objects.remove(&lost);
    let corrupt = DiskError::Corrupt(format!("key {lost} is missing"));
    assert_eq!(read_block(&disk, 1).await, Err(corrupt.clone()));
    assert_eq!(read_block(&disk, 2).await, Ok(block(1)));
    assert_eq!(try_open(&bucket, "vm", OpenOptions::default()).await.err(), Some(corrupt));

    bucket.keys.lock().objects.retain(|key, _| !key.contains("checkpoints"));
    assert!(
        message(try_open(&bucket, "vm", OpenOptions::default()).await)
            .contains("has no checkpoint")
    );
    drop(disk);
    disks.delete(&name("vm"), false).await.unwrap();
    assert_eq!(bucket.find(""), []);
}

#[tokio::test(start_paused = true)]
async fn unflushed_writes_are_bounded_while_the_cluster_hangs() {
    let (bucket, _) = with_disk().await;
    let (process, disk) = open(&bucket, "vm").await;
    write_flushed(&disk, 300, 1).await;
    process.is_paused.send_replace(true);
    let (data, mut megabytes) = (Bytes::from(vec![1; 1 << 20]), 0);
    while timeout(Duration::from_millis(1), disk.write(0, data.clone())).await.is_ok() {
        megabytes += 1;
    }
    assert_eq!(megabytes, 4 * (crate::WINDOW + 1));
}

#[tokio::test(start_paused = true)]
async fn a_disk_is_taken_by_the_first_write_and_its_idle_writer_soon_stops_reading() {
    let (bucket, _) = with_disk().await;
    let (_, first) = open(&bucket, "vm").await;
    write_flushed(&first, 0, 1).await;
    let (_, second) = open(&bucket, "vm").await;
    write_flushed(&first, 0, 2).await;
    sleep(Duration::from_secs(4)).await;
    assert_eq!(read_block(&second, 0).await, Ok(block(2)));

    write_flushed(&second, 0, 3).await;
    sleep(Duration::from_secs(3)).await;
    assert_eq!(read_block(&first, 0).await, Err(DiskError::Fenced));
}

#[tokio::test(start_paused = true)]
async fn an_attached_disk_without_a_connection_is_changed_only_by_force_or_after_its_detach() {
    let (bucket, disks) = with_disk().await;
    disks.snapshot("vm", "monday").await.unwrap();
    let token = disks.attach("vm", false).await.unwrap();
    for result in [
        disks.attach("vm", false).await.map(drop),
        disks.rollback("vm", "monday", false).await,
        disks.rename("vm", "new", false).await,
        disks.resize("vm", BLOCK, resizing(true, false)).await,
    ] {
        assert!(message(result).contains("is attached"));
    }
    disks.detach("vm", token).await.unwrap();
    assert!(
        message(
            try_open(&bucket, "vm", OpenOptions { token: Some(token), ..OpenOptions::default() })
                .await
        )
        .contains("not valid")
    );
    assert!(open(&bucket, "vm").await.1.is_read_only());
    disks.rollback("vm", "monday", false).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn opening_replays_only_the_log_behind_the_last_checkpoint_and_leaves_no_keys_behind() {
    let (bucket, _) = with_disk().await;
    for _ in 0..40 {
        let (_, disk) = open(&bucket, "vm").await;
        write_flushed(&disk, 0, 1).await;
        close(&disk).await;
    }
    bucket.keys.lock().reads = 0;
    open(&bucket, "vm").await;
    assert!(bucket.keys.lock().reads < 16 && bucket.find("log/").len() < 16);
}

#[tokio::test(start_paused = true)]
async fn snapshots_and_clones_copy_no_data_and_their_deletion_returns_space() {
    let (bucket, disks) = with_disk().await;
    let (_, disk) = open(&bucket, "vm").await;
    disk.write(0, vec![1; SIZE as usize].into()).await.unwrap();
    disk.flush().await.unwrap();
    disks.snapshot("vm", "monday").await.unwrap();
    disks.clone_disk(&name("vm@monday"), "copy").await.unwrap();
    assert!(bucket.bytes() < SIZE + 4096);

    disk.zero(0, SIZE).await.unwrap();
    close(&disk).await;
    let (_, snapshot) = open(&bucket, "vm@monday").await;
    assert_eq!(read_block(&snapshot, 9).await, Ok(block(1)));
    assert_eq!(snapshot.write(0, block(2)).await, Err(DiskError::ReadOnly));
    assert!(message(disks.delete(&name("vm"), true).await).ends_with("first: monday"));

    disks.delete(&name("vm@monday"), false).await.unwrap();
    let (_, copy) = open(&bucket, "copy").await;
    assert_eq!(read_block(&copy, 9).await, Ok(block(1)));
    close(&copy).await;
    assert!(message(disks.delete(&name("vm"), true).await).ends_with("first: copy"));
    disks.delete(&name("copy"), false).await.unwrap();
    assert!(bucket.bytes() < 4096, "{:?}", bucket.find(""));
}

#[tokio::test(start_paused = true)]
async fn a_disk_in_use_grows_but_is_shrunk_or_deleted_only_by_force_which_fences_its_writer() {
    let (bucket, disks) = with_disk().await;
    let (_, disk) = open(&bucket, "vm").await;
    write_flushed(&disk, 0, 1).await;
    assert!(disks.info("vm").await.unwrap().is_in_use);
    assert!(message(disks.resize("vm", BLOCK, resizing(true, false)).await).contains("is in use"));
    assert!(message(disks.delete(&name("vm"), false).await).contains("is in use"));
    disks.resize("vm", 2 * SIZE, resizing(false, false)).await.unwrap();
    disk.admit().await.unwrap();
    write_flushed(&disk, SIZE / BLOCK, 1).await;

    disks.resize("vm", SIZE, resizing(true, true)).await.unwrap();
    let _ = disk.write(0, block(2)).await;
    assert_eq!(disk.flush().await, Err(DiskError::Fenced));
    let (_, disk) = open(&bucket, "vm").await;
    assert_eq!((disk.size(), read_block(&disk, 0).await), (SIZE, Ok(block(1))));

    write_flushed(&disk, 0, 2).await;
    disks.delete(&name("vm"), true).await.unwrap();
    assert_eq!(disk.write(0, block(3)).await, Err(DiskError::Fenced));
    assert_eq!(bucket.find(""), []);
}

#[tokio::test(start_paused = true)]
async fn data_behind_a_shrunk_end_do_not_come_back() {
    let (bucket, disks) = with_disk().await;
    let (_, disk) = open(&bucket, "vm").await;
    write_flushed(&disk, 5, 1).await;
    close(&disk).await;
    assert!(message(disks.resize("vm", BLOCK, resizing(false, false)).await).contains("--shrink"));
    disks.resize("vm", BLOCK, resizing(true, false)).await.unwrap();
    disks.resize("vm", SIZE, resizing(false, false)).await.unwrap();
    assert_eq!(read_block(&open(&bucket, "vm").await.1, 5).await, Ok(block(0)));
}

#[tokio::test(start_paused = true)]
async fn invalid_names_and_sizes_and_taken_names_are_rejected() {
    let (_, disks) = with_disk().await;
    for bad in ["", "a/b", "..", "a b", "-a", &"x".repeat(129)] {
        assert!(message(disks.create(bad, SIZE).await).starts_with("invalid disk name"), "{bad}");
    }
    for bad in [0, 1000, crate::DISK_BYTES_MAX + 512] {
        assert!(message(disks.create("new", bad).await).contains("multiple of 512"));
    }
    assert_eq!(message(disks.create("vm", SIZE).await), "disk vm already exists");
    assert_eq!(message(disks.clone_disk(&name("vm@no"), "new").await), "snapshot vm@no not found");
    assert_eq!(disks.list().await.unwrap(), ["vm"]);
}

#[tokio::test(start_paused = true)]
async fn a_disk_whose_client_may_return_after_a_restart_of_its_server_is_not_deleted() {
    let (bucket, disks) = with_disk().await;
    let (_, disk) = open(&bucket, "vm").await;
    write_flushed(&disk, 0, 1).await;
    disk.close(&CancellationToken::new(), true).await.unwrap();
    let (_, passing_reader) = open(&bucket, "vm").await;
    close(&passing_reader).await;
    assert!(message(disks.delete(&name("vm"), false).await).contains("is in use"));
}

#[tokio::test(start_paused = true)]
async fn a_disk_without_a_journal_is_detached_only_once_its_server_is_dead() {
    let (bucket, disks) = with_disk().await;
    let token = disks.attach("vm", false).await.unwrap();
    let options = OpenOptions { token: Some(token), ..OpenOptions::default() };
    let disk = try_open(&bucket, "vm", options).await.unwrap();
    write_flushed(&disk, 0, 1).await;
    assert!(message(disks.detach("vm", token).await).contains("is in use"));
    write_flushed(&disk, 0, 2).await;
    disk.abandon();
    disks.detach("vm", token).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_journal_that_could_not_be_created_is_retried() {
    let ((bucket, _), root) = (with_disk().await, tempfile::tempdir().unwrap());
    let directory = root.path().join("late");
    let journal = Some(JournalFile::new(&directory, "id", JournalOwner::default()));
    let options = OpenOptions { journal, ..OpenOptions::default() };
    let disk = try_open(&bucket, "vm", options.clone()).await.unwrap();
    std::fs::write(&directory, "in the way").unwrap();
    assert_eq!(disk.write(0, block(1)).await, Ok(Durability::NeedsFlush));
    std::fs::remove_file(directory).unwrap();
    sleep(Duration::from_secs(5)).await;
    assert_eq!(disk.write(0, block(2)).await, Ok(Durability::Journaled));
    drop(disk);
    assert_eq!(read_block(&try_open(&bucket, "vm", options).await.unwrap(), 0).await, Ok(block(2)));
}

#[tokio::test(start_paused = true)]
async fn a_header_that_may_not_be_read_does_not_fail_the_listing() {
    let (bucket, disks) = with_disk().await;
    disks.create("own", SIZE).await.unwrap();
    bucket.keys.lock().denied = Some(".disks/vm/header".to_owned());
    assert_eq!(disks.list().await.unwrap(), ["own", "vm"]);
}

/// The options with which a server opens the disk if its journals are in `directory`.
fn served_from(directory: &std::path::Path, token: crate::Token) -> OpenOptions {
    let journal = Some(JournalFile::new(directory, "id", JournalOwner::default()));
    OpenOptions { journal, token: Some(token), ..OpenOptions::default() }
}

#[tokio::test(start_paused = true)]
async fn a_removed_directory_of_journals_is_created_again_also_for_an_open_disk() {
    let ((bucket, disks), root) = (with_disk().await, tempfile::tempdir().unwrap());
    let options = served_from(&root.path().join("a/b"), disks.attach("vm", false).await.unwrap());
    let disk = try_open(&bucket, "vm", options.clone()).await.unwrap();
    assert_eq!(disk.write(0, block(1)).await, Ok(Durability::Journaled));
    std::fs::remove_dir_all(root.path().join("a")).unwrap();
    sleep(Duration::from_secs(5)).await;
    assert_eq!(disk.write(0, block(2)).await, Ok(Durability::Journaled));
    drop(disk);
    assert_eq!(read_block(&try_open(&bucket, "vm", options).await.unwrap(), 0).await, Ok(block(2)));
}

#[tokio::test(start_paused = true)]
async fn a_token_outlives_the_machine_only_if_its_client_was_idle() {
    let ((bucket, disks), root) = (with_disk().await, tempfile::tempdir().unwrap());
    let token = disks.attach("vm", false).await.unwrap();
    let boot = |name| try_open(&bucket, "vm", served_from(&root.path().join(name), token));
    let idle = || sleep(Duration::from_secs(15));
    let disk = boot("first").await.unwrap();
    write_flushed(&disk, 0, 1).await;
    idle().await;
    assert!(message(boot("rival").await).contains("in use through another server"));
    drop(disk);

    let disk = boot("second").await.unwrap();
    assert_eq!(read_block(&disk, 0).await, Ok(block(1)));
    write_flushed(&disk, 0, 2).await;
    idle().await;
    assert_eq!(disk.write(0, block(3)).await, Ok(Durability::NeedsFlush));
    sleep(Duration::from_secs(2)).await;
    assert_eq!(disk.write(0, block(4)).await, Ok(Durability::Journaled));
    drop(disk);
    assert!(message(boot("third").await).contains("writes were lost"));
    assert!(message(disks.detach("vm", token).await).contains("is in use"));

    let disk = boot("second").await.unwrap();
    assert_eq!(read_block(&disk, 0).await, Ok(block(4)));
    idle().await;
    drop(disk);
    disks.detach("vm", token).await.unwrap();
}
