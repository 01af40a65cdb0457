//! Which states stay, and which are offered.

use hdds_proto::recovery::{Kept, KeptSpan};

use super::key_changes::skip;
use super::*;

const DAY: Duration = Duration::from_secs(86_400);

fn at(at_ms: u64) -> Wanted {
    Wanted { at_ms: Some(at_ms), ..Wanted::default() }
}

fn is_offered(service: &Service, om: &Om, at_ms: u64) -> bool {
    om.archiver.status().points.spans(0, service.now_ms()).iter().any(|span| span.contains(&at_ms))
}

async fn last_states(service: &Service) -> Vec<u64> {
    service.cluster.run_deletions(1.0);
    let histories =
        service.reader(service.cluster.frozen()).recovery_points(service.now_ms()).await;
    histories.unwrap().iter().map(|history| history.end.index).collect()
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_history_stays_for_a_week_after_the_restore_unless_it_is_given_up() {
    for is_given_up in [false, true] {
        let (service, om) = archived(Duration::ZERO).await;
        om.kill().await;
        skip(30 * DAY).await;
        let restored = service.start("om1", 1_000, 1_000);
        restored.disk.lock().role.epoch_began_ms = service.now_ms();
        restored.disk.lock().role.is_current_leader = true;
        skip(6 * DAY).await;
        assert_eq!(last_states(&service).await, [1_000, 480]);
        let abandoned = || Wanted { epoch: Some(0), ..Wanted::default() };
        assert!(rejection(&service, abandoned()).await.contains("may have lost their blocks"));
        // The release of the hold lets SCM keep those blocks.
        let span = KeptSpan { from_ms: 0, to_ms: Some(service.now_ms()), expires_ms: None };
        let former =
            service.cluster.lock().kept.replace(Kept { spans: vec![span], ..Kept::default() });
        service.rebuild(abandoned()).await.unwrap();
        service.cluster.lock().kept = former;
        service.cluster.lock().dropped_ms = if is_given_up { service.now_ms() } else { 0 };
        skip(if is_given_up { SETTLED } else { DAY }).await;
        assert_eq!(last_states(&service).await, [1_000]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_former_members_chain_stays_until_the_lag_of_the_leader_has_left_the_window() {
    let window = Duration::from_secs(60);
    let (service, former) = archived(window).await;
    former.kill().await;
    let om = service.start("om2", 0, 470);
    om.disk.lock().role.is_current_leader = true;
    sleep(2 * window).await;
    let lagged_ms = service.now_ms() - 1;
    om.apply(480);
    sleep(SETTLED).await;
    service.cluster.run_deletions(1.0);
    assert_eq!(service.rebuild(at(lagged_ms)).await.unwrap().end.index, 480);

    sleep(window).await;
    service.cluster.run_deletions(1.0);
    let (streams, _) = service.reader(service.cluster.frozen()).streams().await.unwrap();
    assert_eq!(Vec::from_iter(streams.iter().map(|it| it.writer.node.as_str())), ["om2"]);
}

#[tokio::test(start_paused = true)]
async fn a_member_without_a_retention_time_keeps_and_offers_what_scm_keeps() {
    for cause in ["retention", "hold", "protection"] {
        println!("{cause}");
        let (service, om) = archived(Duration::ZERO).await;
        let from_ms = service.now_ms() - 1;
        let span = KeptSpan {
            from_ms,
            to_ms: (cause == "protection").then_some(from_ms + 5_000),
            expires_ms: None,
        };
        service.cluster.lock().kept = Some(match cause {
            "retention" => Kept { retention_ms: 3_600_000, since_ms: from_ms, spans: Vec::new() },
            _ => Kept { spans: vec![span], ..Kept::default() },
        });
        advance(&om, 1_000).await;
        let later_ms = service.now_ms() - 1;
        advance(&om, 1_500).await;
        service.cluster.run_deletions(1.0);
        sleep(SETTLED).await;
        assert_eq!(oldest_ms(&service, &om).await, from_ms);
        assert_eq!(service.rebuild(at(from_ms + 5_000)).await.unwrap().end.index, 530);
        assert_eq!(is_offered(&service, &om, later_ms), cause != "protection");
        assert_eq!(service.rebuild(at(later_ms)).await.is_ok(), cause != "protection");

        service.cluster.lock().kept = Some(Kept::default());
        sleep(SETTLED).await;
        service.cluster.run_deletions(1.0);
        assert!(!is_offered(&service, &om, from_ms));
        assert!(rejection(&service, at(from_ms)).await.contains("no state before"));
    }
}

#[tokio::test(start_paused = true)]
async fn no_time_before_an_scm_that_keeps_no_deleted_blocks_is_offered_again() {
    let (service, om) = archived(DAY).await;
    let before_ms = service.now_ms() - 1;
    service.cluster.lock().is_scm_java = true;
    advance(&om, 600).await;
    assert!(!om.archiver.status().unchecked.is_zero());
    service.cluster.lock().is_scm_java = false;
    sleep(SETTLED).await;
    assert!(om.archiver.status().unchecked.is_zero() && !is_offered(&service, &om, before_ms));
    rejection(&service, at(before_ms)).await;
}

#[tokio::test(start_paused = true)]
async fn an_archive_that_all_members_have_turned_off_restores_for_a_week_and_is_then_freed() {
    let (service, om) = archived(DAY).await;
    let (other, earlier_ms) = (service.start("om2", 0, 480), service.now_ms() - 1);
    sleep(SETTLED).await;
    advance(&om, 490).await;
    let (reader, members) =
        (service.reader(service.cluster.clone()), ["om1", "om2"].map(str::to_owned));
    for (member, is_last) in [(om, false), (other, true)] {
        member.kill().await;
        let database = member.disk.lock().directory.path().to_owned();
        reader.mark_disabled(&database, service.now_ms()).await.unwrap();
        assert_eq!(service.rebuild(at(earlier_ms)).await.unwrap().end.index, 480);
        for (days, is_freed) in [(6, false), (8, is_last)] {
            let later_ms = service.now_ms() + days * 86_400_000;
            assert_eq!(reader.expire_disabled(&members, later_ms).await.unwrap(), is_freed);
        }
    }
    service.cluster.run_deletions(1.0);
    assert_eq!(block_ids(&service), []);
}
