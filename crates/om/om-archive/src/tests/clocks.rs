//! The archive of a member whose clock was ahead.

use super::*;

const WINDOW: Duration = Duration::from_secs(600);

#[tokio::test(start_paused = true)]
async fn the_times_before_and_after_a_wrong_clock_are_restored_and_those_between_are_in_doubt() {
    // The longer logs get checkpoints with wrong times.
    for (corrected, restarts) in [(500, false), (500, true), (900, false), (900, true)] {
        println!("corrected at index {corrected}, with a restart: {restarts}");
        let (service, mut om) = archived(WINDOW).await;
        let present = || Wanted { at_ms: Some(service.now_ms() - 1), ..Wanted::default() };
        let before = present();
        // The doubt begins at the last change with a right time.
        advance(&om, 490).await;
        *service.clock_error.lock() = Duration::from_secs(8 * 3_600);
        advance(&om, corrected).await;
        let during = present();
        *service.clock_error.lock() = Duration::ZERO;
        if restarts {
            service.restart(&mut om, |_| ()).await;
        }
        sleep(SETTLED).await;
        advance(&om, corrected + 20).await;
        let after = present();
        advance(&om, corrected + 40).await;
        sleep(SETTLED).await;
        service.cluster.run_deletions(1.0);

        assert_eq!(service.rebuild(before).await.unwrap().end.index, 480);
        assert!(rejection(&service, during.clone()).await.contains("a clock that was ahead"));
        assert_eq!(service.rebuild(Wanted { force: true, ..during }).await.unwrap().end.index, 490);
        assert_eq!(service.rebuild(after).await.unwrap().end.index, corrected + 20);
        assert_eq!(reached(&service).await, corrected + 40);

        sleep(WINDOW).await;
        service.cluster.run_deletions(1.0);
        let (streams, _) = service.reader(service.cluster.frozen()).streams().await.unwrap();
        assert_eq!(streams.len(), 1, "the postdated stream has outlasted the window");
    }
}
