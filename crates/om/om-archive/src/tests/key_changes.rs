//! The key file is added, replaced, or removed.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::service::{Om, Service, keys};
use super::{SETTLED, advance, block_ids, forced, oldest_ms, reached, rejection};
use crate::{Keys, Wanted};

const HOUR: Duration = Duration::from_secs(3_600);

/// A member at index 440, and the time at which it was at 420.
async fn archived_with(names: &[&str], window: Duration) -> (Service, Om, Wanted) {
    let mut service = Service::new(0, window);
    service.keys = keys(names);
    let om = service.start("om1", 0, 400);
    sleep(SETTLED).await;
    advance(&om, 420).await;
    let earlier = Wanted { at_ms: Some(service.now_ms() - 1), ..Wanted::default() };
    advance(&om, 440).await;
    (service, om, earlier)
}

/// Lets much time pass, without the checks in between.
pub(super) async fn skip(duration: Duration) {
    tokio::time::advance(duration).await;
    sleep(SETTLED).await;
}

async fn restart_with(service: &mut Service, om: &mut Om, names: &[&str]) {
    service.keys = keys(names);
    service.restart(om, |_| ()).await;
    sleep(SETTLED).await;
    service.cluster.run_deletions(1.0);
}

#[tokio::test(start_paused = true)]
async fn no_sequence_of_key_files_erases_the_window() {
    let files: [&[&str]; 4] = [&[], &["a"], &["b"], &["b", "a"]];
    for (first, second) in files.into_iter().flat_map(|first| files.map(|second| (first, second))) {
        for is_power_cut in [false, true] {
            println!("{first:?}, then {second:?}; power cut: {is_power_cut}");
            let (mut service, mut om, earlier) = archived_with(first, HOUR).await;
            let oldest = oldest_ms(&service, &om).await;
            om.disk.lock().sequence += u64::from(is_power_cut);
            restart_with(&mut service, &mut om, second).await;
            advance(&om, 460).await;
            for last in [&[&["c"], first].concat()[..], first] {
                restart_with(&mut service, &mut om, last).await;
                assert_eq!(service.rebuild(earlier.clone()).await.unwrap().end.index, 420);
                assert_eq!(oldest_ms(&service, &om).await, oldest);
                assert_eq!(reached(&service).await, 460);
            }
            om.kill().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_key_is_a_finding_until_it_is_back_under_any_name() {
    let (mut service, mut om, earlier) = archived_with(&["a"], HOUR).await;
    restart_with(&mut service, &mut om, &["b"]).await;
    let cause = "its key \"a\" is not in";
    assert!(om.archiver.status().unreadable.unwrap().cause.contains(cause));
    assert!(rejection(&service, earlier.clone()).await.contains(cause));
    assert!(Some(oldest_ms(&service, &om).await) > earlier.at_ms);
    restart_with(&mut service, &mut om, &["b", "a, renamed"]).await;
    assert!(om.archiver.status().unreadable.is_none());
    assert_eq!(service.rebuild(earlier).await.unwrap().end.index, 420);
}

#[tokio::test(start_paused = true)]
async fn unreadable_blocks_stay_for_the_window_and_at_least_a_day() {
    for (window, kept) in [(Duration::ZERO, 24 * HOUR), (27 * HOUR, 27 * HOUR)] {
        let (mut service, mut om, _) = archived_with(&["a"], window).await;
        service.cluster.run_deletions(1.0);
        let old = block_ids(&service);
        restart_with(&mut service, &mut om, &["b"]).await;
        skip(kept - HOUR).await;
        service.cluster.run_deletions(1.0);
        assert!(block_ids(&service).starts_with(&old));
        skip(2 * HOUR).await;
        assert!(om.archiver.status().unreadable.is_none());
        service.cluster.run_deletions(1.0);
        assert!(block_ids(&service).iter().all(|id| !old.contains(id)));
    }
}

#[tokio::test(start_paused = true)]
async fn unencrypted_blocks_restore_with_a_warning_and_go_with_the_window() {
    let (mut service, mut om, earlier) = archived_with(&[], HOUR).await;
    let unencrypted = block_ids(&service);
    restart_with(&mut service, &mut om, &["a"]).await;
    assert!(om.archiver.status().unreadable.is_none());
    assert!(service.rebuild(earlier).await.unwrap().warnings[0].contains("not authenticated"));
    assert_eq!(service.rebuild(Wanted::default()).await.unwrap().warnings, [""; 0]);
    skip(2 * HOUR).await;
    service.cluster.run_deletions(1.0);
    assert!(block_ids(&service).iter().all(|id| !unencrypted.contains(id)));
}

#[tokio::test(start_paused = true)]
async fn an_unencrypted_state_from_after_the_first_key_is_never_restored() {
    let (mut service, mut om, _) = archived_with(&[], HOUR).await;
    restart_with(&mut service, &mut om, &["a"]).await;
    om.kill().await;
    service.keys = keys(&[]);
    let without_key = service.start("om1", 0, 900);
    sleep(SETTLED).await;
    without_key.kill().await;
    restart_with(&mut service, &mut om, &["a"]).await;
    assert!(rejection(&service, Wanted::default()).await.contains("not encrypted"));
    for at_ms in [None, Some(service.now_ms() - 20_000)] {
        assert_eq!(service.rebuild(Wanted { at_ms, ..forced() }).await.unwrap().end.index, 440);
    }
}

#[tokio::test(start_paused = true)]
async fn a_finished_rotation_is_no_finding_although_the_freed_blocks_are_still_there() {
    let (mut service, mut om, _) = archived_with(&["a"], Duration::ZERO).await;
    for names in [&["b", "a"][..], &["b"]] {
        service.keys = keys(names);
        service.restart(&mut om, |_| ()).await;
        sleep(SETTLED).await;
    }
    assert!(om.archiver.status().unreadable.is_none());
}

#[tokio::test(start_paused = true)]
async fn rotated_cluster_keys_are_passed_on_until_their_states_have_expired() {
    let derived = |ids: &[u8]| {
        Arc::new(Keys::new(None, ids.iter().map(|id| (id.to_string(), [*id; 32])).collect()))
    };
    let mut service = Service::new(0, HOUR);
    service.keys = derived(&[1]);
    let mut om = service.start("om1", 0, 400);
    sleep(SETTLED).await;
    let earlier = Wanted { at_ms: Some(service.now_ms() - 1), ..Wanted::default() };
    advance(&om, 420).await;
    for ids in [&[2, 1][..], &[2], &[3, 2], &[3]] {
        service.keys = derived(ids);
        service.restart(&mut om, |_| ()).await;
        sleep(SETTLED).await;
        assert!(om.archiver.status().unreadable.is_none());
        service.keys = derived(ids);
        assert_eq!(service.rebuild(earlier.clone()).await.unwrap().end.index, 400);
    }
    for index in [1_000, 1_500, 2_000, 2_500] {
        advance(&om, index).await;
        skip(2 * HOUR).await;
        service.cluster.run_deletions(1.0);
        sleep(SETTLED).await;
    }
    service.keys = derived(&[3]);
    assert_eq!((reached(&service).await, service.keys.inherited_count()), (2_500, 0));
}
