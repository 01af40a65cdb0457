//! The calls that three members make to the block layer with the default settings. Despite saving calls, they must archive a change within 2 s.

use std::time::Duration;

use tokio::time::sleep;

use super::cluster::Calls;
use super::service::{Om, Service};
use super::{SETTLED, forced};
use crate::Policy;

const MINUTE: Duration = Duration::from_secs(60);
const NAMES: [&str; 3] = ["om1", "om2", "om3"];

/// Three members at index 10, of which the first leads.
async fn three_members() -> (Service, Vec<Om>) {
    let mut service = Service::new(0, 24 * 60 * MINUTE);
    service.policy = Policy {
        log_bytes_min: 64 << 20,
        block_bytes: 8 << 20,
        check_interval: MINUTE,
        ..service.policy
    };
    let oms = Vec::from(NAMES.map(|name| service.start(name, 0, 10)));
    for om in &oms {
        om.disk.lock().role.members = NAMES.map(str::to_owned).into();
        om.follow(&oms[0]);
    }
    sleep(3 * MINUTE).await;
    service.cluster.lock().calls = Calls::default();
    (service, oms)
}

#[tokio::test(start_paused = true)]
async fn two_changes_a_second_cost_about_one_append_a_second_and_no_new_block() {
    let (service, oms) = three_members().await;
    // After the first change, a member reads the older members' logs once, for their recovery points.
    oms.iter().for_each(|om| om.apply(11));
    sleep(2 * MINUTE).await;
    assert!(std::mem::take(&mut service.cluster.lock().calls).reads <= 3);
    for index in 12..=1_211 {
        oms.iter().for_each(|om| om.apply(index));
        sleep(Duration::from_millis(500)).await;
    }
    let calls = service.cluster.lock().calls;
    assert!(calls.appends <= 601 + 2 * 40 && calls.listings <= 30, "in 600 s: {calls:?}");
    assert_eq!((calls.allocations, calls.reads), (0, 0));
    assert!(oms.iter().all(|om| om.disk.lock().requests_to_leader <= 640));
    sleep(SETTLED).await;
    assert!(oms.iter().all(|om| om.archiver.restorable_index() == Some(1_211)));
}

#[tokio::test(start_paused = true)]
async fn an_idle_member_only_lists_once_a_minute() {
    let (service, oms) = three_members().await;
    oms[0].recorder.interrupt("to leave an ended stream in the window");
    sleep(3 * MINUTE).await;
    service.cluster.lock().calls = Calls::default();
    sleep(10 * MINUTE).await;
    let calls = service.cluster.lock().calls;
    assert_eq!(calls, Calls { listings: calls.listings.min(30), ..Calls::default() });
    assert!(oms.iter().all(|om| om.disk.lock().requests_to_leader == 0));
}

#[derive(Clone, Copy, Debug)]
enum Failure {
    /// The leader no longer responds.
    Silence,
    /// The leader responds, but appends nothing.
    StuckLog,
    /// The leader appends to a stream that has no checkpoint.
    NoCheckpoint,
}

#[tokio::test(start_paused = true)]
async fn a_change_is_restorable_within_two_seconds_whenever_and_however_the_leader_fails() {
    const STEP: Duration = Duration::from_millis(200);
    // The rest of the 2 s is for the flush of the database and for slower datanodes.
    const STEPS_MAX: u64 = 8;
    for failure in [Failure::Silence, Failure::StuckLog, Failure::NoCheckpoint] {
        for failing_at in 20..26 {
            let (service, mut oms) = three_members().await;
            let mut losses = Vec::new();
            for index in 11..45 {
                oms.iter().for_each(|om| om.apply(index));
                match failure {
                    _ if index != failing_at => {}
                    Failure::Silence => oms.remove(0).kill().await,
                    Failure::StuckLog => oms[0].kill().await,
                    Failure::NoCheckpoint => {
                        oms[0].disk.lock().role.is_ready = false;
                        oms[0].recorder.interrupt("a Raft snapshot was installed");
                    }
                }
                losses.push((index, service.cluster.frozen()));
                sleep(STEP).await;
            }
            for (index, cluster) in losses {
                let reached = service.rebuild_from(cluster, forced()).await.unwrap().end.index;
                assert!(
                    reached + STEPS_MAX >= index,
                    "{failure:?} at {failing_at}: {reached} of {index}"
                );
            }
            for om in oms {
                om.kill().await;
            }
        }
    }
}
