//! The archive's behaviours, over blocks in memory and in virtual time.

mod clocks;
mod cluster;
mod cost;
mod format;
mod key_changes;
mod retention;
mod seeded;
mod service;

use std::fs;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::{BlockRef, Wanted};
use service::{Om, Service, keys};

const SETTLED: Duration = Duration::from_secs(15);

/// One member with a checkpoint at index 400, and a log up to 480 in several blocks.
async fn archived(window: Duration) -> (Service, Om) {
    let service = Service::new(0, window);
    let om = service.start("om1", 0, 400);
    sleep(SETTLED).await;
    advance(&om, 480).await;
    service.cluster.run_deletions(1.0);
    (service, om)
}

async fn advance(om: &Om, to: u64) {
    let from = om.disk.lock().index;
    for index in (from + 10..=to).step_by(10) {
        om.apply(index);
        sleep(Duration::from_secs(1)).await;
    }
}

async fn reached(service: &Service) -> u64 {
    service.rebuild(Wanted::default()).await.unwrap().end.index
}

async fn rejection(service: &Service, wanted: Wanted) -> String {
    format!("{:#}", service.rebuild(wanted).await.unwrap_err())
}

fn forced() -> Wanted {
    Wanted { force: true, ..Wanted::default() }
}

fn block_ids(service: &Service) -> Vec<BlockRef> {
    service.cluster.lock().blocks.keys().copied().collect()
}

#[tokio::test(start_paused = true)]
async fn a_missing_or_corrupt_block_is_named_unless_another_member_makes_up_for_it() {
    let (service, _om) = archived(Duration::ZERO).await;
    let ids = block_ids(&service);
    let damaged = |id: &BlockRef, is_missing: bool| {
        let cluster = service.cluster.frozen();
        cluster.lock().blocks.get_mut(id).unwrap().1[7] ^= 1;
        cluster.lock().blocks.retain(|other, _| !is_missing || other != id);
        service.rebuild_from(cluster, Wanted::default())
    };
    // Nothing refers to the last block; only the absence of its datanodes shows that it is missing.
    let cases = || ids.iter().flat_map(|id| [(id, false), (id, true)]).take(2 * ids.len() - 1);
    for (id, is_missing) in cases() {
        let error = format!("{:#}", damaged(id, is_missing).await.unwrap_err());
        assert!(error.contains(&id.to_string()), "{id}: {error}");
    }
    let _other = service.start("om2", 0, 480);
    sleep(SETTLED).await;
    for (id, is_missing) in cases() {
        assert_eq!(damaged(id, is_missing).await.unwrap().end.index, 480);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_replaces_any_block_that_the_datanodes_lose() {
    for lost in block_ids(&archived(Duration::ZERO).await.0) {
        let (service, _om) = archived(Duration::ZERO).await;
        service.cluster.lock().blocks.remove(&lost);
        sleep(SETTLED).await;
        assert_eq!(reached(&service).await, 480, "{lost}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_state_without_the_key_is_never_restored() {
    for names in [&[][..], &["z"]] {
        let (mut service, _om) = archived(Duration::ZERO).await;
        let own = std::mem::replace(&mut service.keys, keys(names));
        let _forger = service.start("om2", 0, 900);
        sleep(SETTLED).await;
        service.keys = own;
        assert!(rejection(&service, Wanted::default()).await.contains("was rejected"));
        assert_eq!(service.rebuild(forced()).await.unwrap().end.index, 480);
    }
}

#[tokio::test(start_paused = true)]
async fn a_block_is_valid_only_under_its_own_id() {
    let (service, _om) = archived(Duration::ZERO).await;
    let ids = block_ids(&service);
    let other = service.cluster.lock().blocks[&ids[0]].clone();
    service.cluster.lock().blocks.insert(ids[1], other);
    assert!(rejection(&service, forced()).await.contains("forged"));
}

#[tokio::test(start_paused = true)]
async fn two_absent_datanodes_may_hide_the_end_of_the_log() {
    let (service, om) = archived(Duration::ZERO).await;
    om.kill().await;
    service.cluster.lock().datanodes.pop_first();
    assert_eq!(reached(&service).await, 480);
    service.cluster.lock().datanodes.pop_first();
    assert!(rejection(&service, Wanted::default()).await.contains("2 of 3 datanodes are absent"));
}

#[tokio::test(start_paused = true)]
async fn a_crash_with_waiting_changes_needs_no_checkpoint_but_another_programs_write_does() {
    let (service, mut om) = archived(Duration::ZERO).await;
    om.apply(485);
    let journal = om.fail_to_apply(490);
    service.restart(&mut om, |disk| fs::write(disk.journal(), journal).unwrap()).await;
    sleep(SETTLED).await;
    assert_eq!((reached(&service).await, om.archiver.status().checkpoints), (485, 0));

    let database_bytes = om.archiver.status().bytes;
    service.restart(&mut om, |disk| (disk.index, disk.sequence) = (490, disk.sequence + 9)).await;
    sleep(SETTLED).await;
    assert_eq!((reached(&service).await, om.archiver.status().checkpoints), (490, 1));
    assert!(
        om.archiver.status().written_bytes < database_bytes / 2,
        "unchanged files were uploaded again"
    );
}

#[tokio::test(start_paused = true)]
async fn a_rolled_back_disk_does_not_rely_on_blocks_whose_deletion_is_queued() {
    let (service, mut om) = archived(Duration::ZERO).await;
    let journal = fs::read(om.disk.lock().journal()).unwrap();
    let sequence = om.disk.lock().sequence;
    advance(&om, 560).await;
    om.recorder.interrupt("to take a checkpoint");
    sleep(SETTLED).await;
    service
        .restart(&mut om, |disk| {
            (disk.index, disk.sequence) = (480, sequence);
            fs::write(disk.journal(), journal).unwrap();
        })
        .await;
    om.apply(561);
    om.archiver.await_archived(561).await;
    service.cluster.run_deletions(1.0);
    assert_eq!(reached(&service).await, 561);
}

#[tokio::test(start_paused = true)]
async fn later_states_are_found_after_a_rollback_but_not_by_a_new_database() {
    let (service, mut om) = archived(Duration::ZERO).await;
    let furthest = async |om: &Om| om.archiver.furthest().await.unwrap().state.unwrap().index;
    let journal = fs::read(om.disk.lock().journal()).unwrap();
    let sequence = om.disk.lock().sequence;
    advance(&om, 560).await;
    sleep(SETTLED).await;
    let roll_back = |disk: &mut service::Disk| {
        (disk.index, disk.sequence) = (480, sequence);
        fs::write(disk.journal(), journal).unwrap();
    };
    service.restart(&mut om, roll_back).await;
    assert_eq!(furthest(&om).await, 560);

    om.kill().await;
    let mut empty = service.start("om1", 0, 0);
    advance(&empty, 100).await;
    sleep(SETTLED).await;
    service.restart(&mut empty, |_| ()).await;
    assert_eq!(furthest(&empty).await, 100);
}

#[tokio::test(start_paused = true)]
async fn the_log_continues_while_scm_is_down() {
    let (service, om) = archived(Duration::ZERO).await;
    service.cluster.lock().is_scm_down = true;
    advance(&om, 900).await;
    assert_eq!(reached(&service).await, 900);
}

#[tokio::test(start_paused = true)]
async fn deletions_wait_for_a_failing_archive_until_it_is_suspended() {
    let (service, om) = archived(Duration::ZERO).await;
    assert!(!om.archiver.suspend());
    service.cluster.lock().failures = 1.0;
    om.apply(481);
    timeout(SETTLED, om.archiver.await_archived(481)).await.unwrap_err();
    assert!(om.archiver.suspend());
    sleep(SETTLED).await;
    timeout(SETTLED, om.archiver.await_archived(481)).await.unwrap();
    service.cluster.lock().failures = 0.0;
    sleep(SETTLED).await;
    assert!(!om.archiver.status().is_suspended);
}

#[tokio::test(start_paused = true)]
async fn a_trial_restore_does_not_replace_an_idle_service() {
    let (service, om) = archived(Duration::ZERO).await;
    let trial = service.start("om1", 1_000, 1_000);
    sleep(SETTLED).await;
    trial.kill().await;
    assert!(rejection(&service, forced()).await.contains("--epoch"));
    assert_eq!(
        service.rebuild(Wanted { epoch: Some(0), ..Wanted::default() }).await.unwrap().end.index,
        480
    );
    om.disk.lock().role.is_current_leader = true;
    sleep(SETTLED).await;
    assert_eq!(reached(&service).await, 480);
}

#[tokio::test(start_paused = true)]
async fn the_stream_of_a_diverged_member_is_not_restored() {
    let (service, om) = archived(Duration::ZERO).await;
    let _sound = service.start("om2", 0, 470);
    sleep(SETTLED).await;
    om.archiver.mark_diverged().await.unwrap();
    om.kill().await;
    assert_eq!(service.rebuild(forced()).await.unwrap().writer.node, "om2");
}

#[tokio::test(start_paused = true)]
async fn a_window_that_is_set_after_a_deletion_does_not_cover_it() {
    let (mut service, mut om) = archived(Duration::ZERO).await;
    let at = |service: &Service| Wanted { at_ms: Some(service.now_ms() - 1), ..Wanted::default() };
    let before = at(&service);
    advance(&om, 490).await;
    service.policy.window = Duration::from_secs(3_600);
    om.recorder.save();
    service.restart(&mut om, |_| ()).await;
    sleep(SETTLED).await;
    let after = at(&service);
    advance(&om, 500).await;
    assert!(rejection(&service, before).await.contains("outside ozonide.recovery.retention"));
    assert_eq!(service.rebuild(after).await.unwrap().end.index, 490);
}

#[tokio::test(start_paused = true)]
async fn after_a_rotation_the_old_key_is_not_needed() {
    let (mut service, mut om) = archived(Duration::ZERO).await;
    service.keys = keys(&["b", "a"]);
    service.restart(&mut om, |_| ()).await;
    sleep(SETTLED).await;
    service.keys = keys(&["b"]);
    assert_eq!(reached(&service).await, 480);
}

#[tokio::test(start_paused = true)]
async fn a_block_with_an_unknown_label_is_never_freed() {
    let (service, om) = archived(Duration::ZERO).await;
    om.disk.lock().role.is_current_leader = true;
    let id = BlockRef { container: 1, local: 0 };
    service.cluster.lock().blocks.insert(id, ("of a later release".to_owned(), vec![1]));
    advance(&om, 900).await;
    let queued = service.cluster.lock().queued.clone();
    assert!(!queued.is_empty() && !queued.contains(&id));
    assert!(rejection(&service, Wanted::default()).await.contains("newer release"));
    assert!(om.archiver.status().unreadable.unwrap().cause.contains("newer release"));
}

#[tokio::test(start_paused = true)]
async fn by_default_no_deletion_waits_until_the_cluster_is_large_enough_and_all_do_afterwards() {
    let mut service = Service::new(0, Duration::ZERO);
    service.policy.optional_below = Some(4);
    let om = service.start("om1", 0, 400);
    om.apply(410);
    timeout(SETTLED, om.archiver.await_archived(410)).await.unwrap();
    assert_eq!(service.cluster.lock().written_bytes, 0);
    service.cluster.lock().datanodes.insert("dn4".to_owned());
    sleep(SETTLED).await;
    assert_eq!(reached(&service).await, 410);
    service.cluster.lock().datanodes.clear();
    service.cluster.lock().failures = 1.0;
    om.apply(420);
    timeout(SETTLED, om.archiver.await_archived(420)).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn a_window_that_was_dropped_stays_so_when_scm_is_lost() {
    let (service, om) = archived(Duration::from_secs(3_600)).await;
    let at = || Wanted { at_ms: Some(service.now_ms() - 1), ..Wanted::default() };
    let before = at();
    advance(&om, 490).await;
    om.disk.lock().role.notes.window_dropped_ms = service.now_ms();
    sleep(Duration::from_secs(1)).await;
    let after = at();
    assert!(rejection(&service, before).await.contains("recovery expire"));
    advance(&om, 500).await;
    assert_eq!(service.rebuild(after).await.unwrap().end.index, 490);
}

#[tokio::test(start_paused = true)]
async fn a_restored_state_knows_whether_its_upgrade_was_finalized() {
    let (service, om) = archived(Duration::ZERO).await;
    for held_level in [Some(3), None] {
        om.disk.lock().role.notes.held_level = held_level;
        sleep(Duration::from_secs(1)).await;
        assert_eq!(service.rebuild(Wanted::default()).await.unwrap().held_level, held_level);
    }
}

#[tokio::test(start_paused = true)]
async fn blocks_with_one_replica_are_replaced_when_three_are_wanted() {
    let (mut service, mut om) = archived(Duration::ZERO).await;
    let single = block_ids(&service);
    service.policy.replicas = 3;
    service.restart(&mut om, |_| ()).await;
    sleep(SETTLED).await;
    service.cluster.run_deletions(1.0);
    assert!(block_ids(&service).iter().all(|id| !single.contains(id)));
    assert_eq!(reached(&service).await, 480);
}

#[tokio::test(start_paused = true)]
async fn a_time_at_which_the_archive_was_disabled_is_in_doubt_unless_nothing_changed() {
    for (index, is_in_doubt) in [(480, false), (490, true)] {
        let (service, mut om) = archived(Duration::from_secs(3_600)).await;
        om.kill().await;
        let meanwhile = Wanted { at_ms: Some(service.now_ms()), ..Wanted::default() };
        service
            .restart(&mut om, |disk| (disk.index, disk.sequence) = (index, disk.sequence + 9))
            .await;
        sleep(SETTLED).await;
        let error = service.rebuild(meanwhile).await.err().map(|error| format!("{error:#}"));
        assert_eq!(
            error.as_ref().map(|it| it.contains("disabled")),
            is_in_doubt.then_some(true),
            "{error:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_member_records_that_datanodes_were_replaced_although_its_block_was_closed() {
    let (service, _om) = archived(Duration::ZERO).await;
    service.cluster.lock().failures = 1.0;
    service.cluster.lock().datanodes = ["dn4", "dn5", "dn6"].map(str::to_owned).into();
    sleep(SETTLED).await;
    service.cluster.lock().failures = 0.0;
    sleep(SETTLED).await;
    assert_eq!(reached(&service).await, 480);
}

#[tokio::test(start_paused = true)]
async fn removed_files_cost_one_checkpoint() {
    let (_service, om) = archived(Duration::ZERO).await;
    let before = om.archiver.status().checkpoints;
    om.recorder.note_removed_files();
    sleep(SETTLED).await;
    assert_eq!(om.archiver.status().checkpoints, before + 1);
}

#[tokio::test(start_paused = true)]
async fn a_disabled_archive_is_in_doubt_until_it_is_enabled_again() {
    let (service, mut om) = archived(Duration::ZERO).await;
    om.kill().await;
    let (reader, database) =
        (service.reader(service.cluster.clone()), om.disk.lock().directory.path().to_owned());
    reader.mark_disabled(&database, service.now_ms()).await.unwrap();
    assert!(rejection(&service, Wanted::default()).await.contains("was disabled"));
    assert_eq!(service.rebuild(forced()).await.unwrap().end.index, 480);
    service.restart(&mut om, |_| ()).await;
    sleep(SETTLED).await;
    assert_eq!(reached(&service).await, 480);
}

#[tokio::test(start_paused = true)]
async fn a_follower_whose_clock_is_slow_does_not_silently_move_a_point_in_time() {
    let (service, leader) = archived(Duration::from_secs(3_600)).await;
    leader.disk.lock().role.is_current_leader = true;
    let follower = service.start("om2", 0, 480);
    sleep(SETTLED).await;
    follower.apply(490);
    let at = Wanted { at_ms: Some(service.now_ms()), ..Wanted::default() };
    sleep(SETTLED).await;
    leader.apply(490);
    sleep(SETTLED).await;
    let error = rejection(&service, at.clone()).await;
    let stream = error
        .split_once("--stream ")
        .map(|(_, rest)| u64::from_str_radix(&rest[..16], 16).unwrap());
    assert_eq!(service.rebuild(Wanted { stream, ..at }).await.unwrap().end.index, 480, "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_former_members_log_that_cannot_be_read_is_kept_since_it_may_reach_further() {
    let (service, former) = archived(Duration::ZERO).await;
    former.kill().await;
    let head = block_ids(&service).pop().unwrap();
    let flip = || service.cluster.lock().blocks.get_mut(&head).unwrap().1[7] ^= 1;
    flip();
    let om = service.start("om2", 0, 470);
    om.disk.lock().role.is_current_leader = true;
    sleep(SETTLED).await;
    assert!(!service.cluster.lock().queued.contains(&head));
    assert!(om.archiver.status().unreadable.unwrap().cause.contains("corrupt"));
    flip();
    sleep(SETTLED).await;
    service.cluster.run_deletions(1.0);
    assert_eq!(reached(&service).await, 480);
    assert!(om.archiver.status().unreadable.is_none());
}

/// The oldest time that a member offers, which a restore must accept.
async fn oldest_ms(service: &Service, om: &Om) -> u64 {
    let oldest_ms = *om.archiver.status().points.spans(0, service.now_ms())[0].start();
    service.rebuild(Wanted { at_ms: Some(oldest_ms), ..Wanted::default() }).await.unwrap();
    oldest_ms
}

#[tokio::test(start_paused = true)]
async fn the_oldest_restorable_time_follows_what_is_stored_and_not_the_setting() {
    let (mut service, mut om) = archived(Duration::from_secs(60)).await;
    let first_checkpoint_ms = oldest_ms(&service, &om).await;
    rejection(&service, Wanted { at_ms: Some(first_checkpoint_ms - 1), ..forced() }).await;

    advance(&om, 1_500).await;
    service.cluster.run_deletions(1.0);
    assert_eq!(service.now_ms() - 60_000, oldest_ms(&service, &om).await);

    service.policy.window = Duration::from_secs(3_600);
    service.restart(&mut om, |_| ()).await;
    sleep(SETTLED).await;
    assert_eq!(service.now_ms() - 60_000, oldest_ms(&service, &om).await);

    let dropped_ms = service.now_ms();
    om.disk.lock().role.notes.window_dropped_ms = dropped_ms;
    advance(&om, 1_520).await;
    assert_eq!(oldest_ms(&service, &om).await, dropped_ms);
}
