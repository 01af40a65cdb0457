//! Tests with keys that are lost or replaced, and of their repair.

use super::*;
use crate::store::{Condition, Put, Store};
use crate::{Repair, RepairOptions};

/// Writes the blocks 0 to 2 of a disk, each flushed to a key of its own, and closes the disk. Returns the keys with data.
async fn written(bucket: &Arc<Bucket>, disk: &str, fill: u8) -> Vec<String> {
    let (_, opened) = open(bucket, disk).await;
    for index in 0..3 {
        write_flushed(&opened, index, fill).await;
    }
    close(&opened).await;
    bucket
        .find(&format!("/{disk}/"))
        .into_iter()
        .filter(|(_, size)| *size > BLOCK)
        .map(|(key, _)| key)
        .collect()
}

async fn blocks(bucket: &Arc<Bucket>, disk: &str) -> Result<[u8; 3], DiskError> {
    let data =
        try_open(bucket, disk, OpenOptions::default()).await?.read(0, 3 * BLOCK as u32).await?;
    Ok([0, 1, 2].map(|index| data[index * BLOCK as usize]))
}

#[tokio::test(start_paused = true)]
async fn a_log_that_lacks_a_key_or_its_end_is_corrupt_until_it_is_repaired() {
    for loses_end in [false, true] {
        let (bucket, disks) = with_disk().await;
        let lost = written(&bucket, "vm", 1).await.remove(1);
        bucket
            .keys
            .lock()
            .objects
            .retain(|key, _| !(*key == lost || loses_end && key.contains("/log/") && *key > lost));
        assert_eq!(
            blocks(&bucket, "vm").await,
            Err(DiskError::Corrupt(format!("key {lost} is missing")))
        );
        assert!(
            disks
                .repair("vm", RepairOptions { dry_run: true, ..RepairOptions::default() })
                .await
                .unwrap()
                .was_corrupt
        );
        assert!(disks.check("vm").await.unwrap()[0].detail.contains(&lost));

        disks.repair("vm", RepairOptions::default()).await.unwrap();
        assert_eq!(
            (blocks(&bucket, "vm").await, disks.check("vm").await),
            (Ok([1, 0, 0]), Ok(Vec::new()))
        );
        written(&bucket, "vm", 2).await;
        assert!(!disks.repair("vm", RepairOptions::default()).await.unwrap().was_corrupt);
        assert_eq!(blocks(&bucket, "vm").await, Ok([2; 3]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_clone_does_not_read_another_key_of_the_same_name_and_size() {
    let (bucket, disks) = with_disk().await;
    let empty = bucket.keys.lock().objects.clone();
    let first = written(&bucket, "vm", 1).await;
    disks.clone_disk(&name("vm"), "copy").await.unwrap();
    bucket.keys.lock().objects.retain(|key, _| key.contains("copy"));
    bucket.keys.lock().objects.extend(empty);
    assert_eq!(written(&bucket, "vm", 2).await, first);
    assert!(message(blocks(&bucket, "copy").await).contains("was replaced"));

    assert!(
        message(disks.repair("copy", RepairOptions::default()).await).contains("--zero-missing")
    );
    let repair = disks
        .repair("copy", RepairOptions { zero_missing: true, ..RepairOptions::default() })
        .await;
    assert_eq!(
        (repair.unwrap().zeroed_bytes, blocks(&bucket, "copy").await),
        (3 * BLOCK, Ok([0; 3]))
    );
}

#[tokio::test(start_paused = true)]
async fn a_disk_without_a_checkpoint_returns_to_its_snapshot() {
    let (bucket, disks) = with_disk().await;
    written(&bucket, "vm", 1).await;
    disks.snapshot("vm", "monday").await.unwrap();
    let lost = written(&bucket, "vm", 2).await.remove(4);
    bucket.keys.lock().objects.retain(|key, _| !key.contains("checkpoints") && *key != lost);
    assert!(
        message(disks.repair("vm", RepairOptions::default()).await).contains("rollback --force")
    );
    disks.rollback("vm", "monday", true).await.unwrap();
    disks.delete(&name("vm@monday"), false).await.unwrap();
    assert_eq!(blocks(&bucket, "vm").await, Ok([1; 3]));
}

#[tokio::test(start_paused = true)]
async fn a_disk_whose_only_checkpoint_is_corrupt_is_rebuilt_exactly_from_a_log_without_gaps() {
    let (bucket, disks) = with_disk().await;
    written(&bucket, "vm", 1).await;
    disks.clone_disk(&name("vm"), "copy").await.unwrap();
    let (_, copy) = open(&bucket, "copy").await;
    write_flushed(&copy, 1, 2).await;
    close(&copy).await;
    disks.create("alone", SIZE).await.unwrap();
    written(&bucket, "alone", 3).await;
    for (disk, expected) in [("vm", [1; 3]), ("copy", [1, 2, 1]), ("alone", [3; 3])] {
        bucket.corrupt_checkpoints(disk);
        assert!(disks.check(disk).await.unwrap()[0].is_repairable);
        let repair = disks.repair(disk, RepairOptions::default()).await.unwrap();
        assert_eq!(repair, Repair { was_corrupt: true, ..Repair::default() });
        assert_eq!(blocks(&bucket, disk).await, Ok(expected));
        assert_eq!(disks.info(disk).await.unwrap().size, SIZE);
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_without_data_shows_that_the_one_before_it_is_lost() {
    let (bucket, disks) = with_disk().await;
    let (_, first) = open(&bucket, "vm").await;
    write_flushed(&first, 0, 1).await;
    let before = bucket.keys.lock().objects.clone();
    write_flushed(&first, 1, 2).await;
    let lost = bucket.find("/log/").into_iter().map(|(key, _)| key).max().unwrap();
    close(&first).await;
    assert!(!before.contains_key(&lost));
    // The control key is from before the lost record, so only later records show the loss.
    let control = before.into_iter().filter(|(key, _)| key.ends_with("/writer"));
    bucket.keys.lock().objects.extend(control);
    bucket.keys.lock().objects.remove(&lost);
    bucket.corrupt_checkpoints("vm");
    let rejected = disks.repair("vm", RepairOptions::default()).await;
    assert!(message(rejected).contains("--zero-missing"));
}

#[tokio::test(start_paused = true)]
async fn a_flattened_clone_whose_checkpoint_is_deleted_keeps_its_data_if_zeroes_are_accepted() {
    let (bucket, disks) = with_disk().await;
    written(&bucket, "vm", 1).await;
    disks.clone_disk(&name("vm"), "copy").await.unwrap();
    disks.flatten("copy").await.unwrap();
    disks.delete(&name("vm"), false).await.unwrap();
    bucket.keys.lock().objects.retain(|key, _| !key.contains("checkpoints"));
    let rejected = disks.repair("copy", RepairOptions::default()).await;
    assert!(message(rejected).contains("--zero-missing"));
    let options = RepairOptions { zero_missing: true, ..RepairOptions::default() };
    assert!(disks.repair("copy", options).await.unwrap().is_approximate);
    assert_eq!(blocks(&bucket, "copy").await, Ok([1; 3]));
}

#[tokio::test(start_paused = true)]
async fn a_lost_pin_is_reported_and_restored_and_one_without_its_clone_yields_to_force() {
    let (bucket, disks) = with_disk().await;
    written(&bucket, "vm", 1).await;
    disks.clone_disk(&name("vm"), "copy").await.unwrap();
    bucket.keys.lock().objects.retain(|key, _| !key.contains("/clones/"));
    assert!(!disks.check("copy").await.unwrap()[0].is_data_missing);
    disks.repair("copy", RepairOptions::default()).await.unwrap();
    assert!(message(disks.delete(&name("vm"), true).await).ends_with("first: copy"));

    bucket.keys.lock().objects.retain(|key, _| !key.starts_with(".disks/copy/"));
    assert!(message(disks.delete(&name("vm"), false).await).ends_with("first: copy"));
    disks.delete(&name("vm"), true).await.unwrap();
    assert_eq!(bucket.find(""), []);
}

#[tokio::test(start_paused = true)]
async fn a_diff_has_only_the_changes_and_is_rejected_if_it_is_cut_or_meets_another_base() {
    let (bucket, disks) = with_disk().await;
    written(&bucket, "vm", 1).await;
    disks.snapshot("vm", "a").await.unwrap();
    let (_, disk) = open(&bucket, "vm").await;
    disk.zero(0, BLOCK).await.unwrap();
    write_flushed(&disk, 2, 2).await;
    disks.snapshot("vm", "b").await.unwrap();
    let changes = disks
        .diff("vm", Some("a"), "b")
        .await
        .unwrap()
        .into_iter()
        .map(|it| (it.offset, it.length, it.is_hole));
    assert_eq!(Vec::from_iter(changes), [(0, BLOCK, true), (2 * BLOCK, BLOCK, false)]);

    let (mut full, mut changes) = (Vec::new(), Vec::new());
    disks.export_diff("vm", None, "a", &mut full).await.unwrap();
    disks.export_diff("vm", Some("a"), "b", &mut changes).await.unwrap();
    let cut = &full[..full.len() - 1];
    assert!(message(disks.import_diff("copy", &mut &*cut).await).contains("truncated"));
    assert_eq!(bucket.find("copy"), []);
    disks.create("copy", SIZE).await.unwrap();
    assert!(message(disks.import_diff("copy", &mut &*cut).await).contains("truncated"));
    let mut corrupt = full.clone();
    corrupt[full.len() - 10] ^= 1;
    assert!(message(disks.import_diff("copy", &mut &*corrupt).await).contains("checksum"));
    let as_from_rbd = &full[..full.len() - 5];
    disks.import_diff("copy", &mut &*as_from_rbd).await.unwrap();
    assert!(
        message(disks.import_diff("copy", &mut &changes[..changes.len() - 1]).await)
            .contains("truncated")
    );
    assert_eq!(blocks(&bucket, "copy").await, Ok([1; 3]));
    disks.import_diff("copy", &mut &changes[..]).await.unwrap();
    assert_eq!(
        [blocks(&bucket, "copy@a").await, blocks(&bucket, "copy@b").await],
        [Ok([1; 3]), Ok([0, 1, 2])]
    );
}

#[tokio::test(start_paused = true)]
async fn a_clone_that_was_restored_without_its_pin_keeps_its_parent() {
    let (bucket, disks) = with_disk().await;
    written(&bucket, "vm", 1).await;
    disks.clone_disk(&name("vm"), "copy").await.unwrap();
    let lose_pin = || bucket.keys.lock().objects.retain(|key, _| !key.contains("/clones/"));
    lose_pin();
    assert_eq!(
        message(disks.delete(&name("vm"), true).await),
        "disk vm has clones; delete them first: copy"
    );
    lose_pin();
    disks.attach("copy", true).await.unwrap();
    assert_eq!(disks.info("vm").await.unwrap().clones, ["copy"]);
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_was_interrupted_at_its_start_is_reported_and_can_be_undone() {
    let (bucket, disks) = with_disk().await;
    let marker = bucket.find("/writer").remove(0).0.replace("writer", "deleting");
    bucket.process().put(&marker, Put::new(Bytes::new(), Condition::None)).await.unwrap();
    assert_eq!(disks.check("vm").await.unwrap()[0].detail, "its deletion was interrupted");
    disks.repair("vm", RepairOptions::default()).await.unwrap();
    disks.clone_disk(&name("vm"), "copy").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_copied_header_is_no_second_name_and_is_marked_once_its_disk_is_attached() {
    let (bucket, disks) = with_disk().await;
    disks.rename("vm", "web", false).await.unwrap();
    let (store, original, copy) = (bucket.process(), ".disks/web/header", ".disks/copy/header");
    store
        .put(copy, Put::new(store.get(original).await.unwrap().data, Condition::None))
        .await
        .unwrap();
    assert!(message(disks.attach("copy", true).await).contains("only a copy of the header of web"));
    store.delete(vec![original.to_owned()]).await.unwrap();
    disks.attach("copy", false).await.unwrap();
    assert!(store.status(copy).await.unwrap().mark.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_may_be_partly_restored_is_repaired_only_by_force() {
    let (bucket, disks) = with_disk().await;
    written(&bucket, "vm", 1).await;
    bucket.keys.lock().objects.retain(|key, _| !key.ends_with("/writer"));
    assert!(message(disks.repair("vm", RepairOptions::default()).await).contains("repeat that"));
    disks.repair("vm", RepairOptions { force: true, ..RepairOptions::default() }).await.unwrap();
    assert_eq!(blocks(&bucket, "vm").await, Ok([1; 3]));
}

#[tokio::test(start_paused = true)]
async fn the_advice_for_an_interrupted_clone_is_to_delete_it() {
    for last in ["/writer", "/checkpoints/"] {
        let (bucket, disks) = with_disk().await;
        bucket.keys.lock().black_hole = Some(last.to_owned());
        tokio::time::timeout(
            std::time::Duration::from_secs(60),
            disks.clone_disk(&name("vm"), "copy"),
        )
        .await
        .unwrap_err();
        assert!(message(blocks(&bucket, "copy").await).ends_with("run `ozone disk delete`"));
        assert!(!disks.check("copy").await.unwrap()[0].is_repairable);
        disks.delete(&name("copy"), false).await.unwrap();
    }
}
