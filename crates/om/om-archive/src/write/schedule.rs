//! Decides when the waiting frames are appended.
//!
//! An append costs the datanodes about as much as a small key, however little it carries. A change must be in *one* member's
//! stream within 2 s, so a follower collects its frames for as long as the leader confirms that it has archived them.
//!
//! ```text
//!  0 s ─────────── 1 s ─────────── 1.2 s ─────────── 1.4 s ──────────────── 15 s
//!  a frame         the leader      a follower asks   without a              the follower appends
//!  is recorded     appends it      the leader        confirmation, it       in any case
//!                                                    appends
//! ```
//! So the 2 s also hold if the leader fails, has no archive or no checkpoint, or does not reach the datanodes.

use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::Archiver;

/// The time between two appends. It is halved if [`BUSY_BYTES`] wait, because appends take longer in a busy cluster.
const INTERVAL: Duration = Duration::from_secs(1);
const BUSY_BYTES: usize = 8 << 10;
/// The age of a frame at which a follower asks the leader, and how long it waits for the response.
const CONFIRMATION_AGE: Duration = Duration::from_millis(1_200);
const CONFIRMATION_TIMEOUT: Duration = Duration::from_millis(200);
/// The age and the size up to which a follower collects confirmed frames.
const DEFERRAL_MAX: Duration = Duration::from_secs(15);
const DEFERRED_BYTES_MAX: usize = 1 << 20;

/// Returns when the next append is due. The last one began at `appended`.
pub(super) async fn until_due(archiver: &Archiver, appended: Instant) {
    let oldest = next_frame(archiver, None).await;
    // The append is due when the leader stops confirming, and at the latest after `DEFERRAL_MAX`.
    let _ = timeout_at(oldest + DEFERRAL_MAX, while_confirmed(archiver)).await;
    sleep_until(appended + INTERVAL / 2).await;
    if archiver.recorder.waiting_bytes() < BUSY_BYTES {
        sleep_until(appended + INTERVAL).await;
    }
}

/// Returns once this member must append a frame itself, because it cannot rely on the leader's archive.
async fn while_confirmed(archiver: &Archiver) {
    let (member, recorder, mut confirmed) = (&archiver.member, &archiver.recorder, None);
    loop {
        let recorded = next_frame(archiver, confirmed).await;
        if !member.is_follower() || recorder.waiting_bytes() >= DEFERRED_BYTES_MAX {
            return;
        }
        sleep_until(recorded + CONFIRMATION_AGE).await;
        confirmed = timeout(CONFIRMATION_TIMEOUT, member.archived_by_leader()).await.ok().flatten();
        if recorder
            .first_recorded_after(confirmed)
            .is_some_and(|it| it.elapsed() >= CONFIRMATION_AGE)
        {
            return;
        }
    }
}

/// Waits for a frame beyond a log index, and returns when the first one was recorded.
async fn next_frame(archiver: &Archiver, index: Option<u64>) -> Instant {
    loop {
        match archiver.recorder.first_recorded_after(index) {
            Some(recorded) => return recorded,
            None => archiver.recorder.work.notified().await,
        }
    }
}
