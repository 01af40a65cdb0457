//! Stops a leader whose state is older than the archive, as after its disk was restored from a snapshot.
//!
//! Raft relies on disks that keep what they have synced, so such a member leads like any other. It would serve an earlier namespace
//! without a hold, and free the archive of the later one. A true leader has every entry that any member has archived.

use std::time::Duration;

use om_archive::{Archiver, Unsupported, utc};
use tokio::time::sleep;

use super::Archive;
use crate::raft_handle::ReadLease;

/// The pauses between comparisons that lack a part of the archive. The first are short, since datanodes often register just after the start.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);

impl Archive {
    /// Compares the state with the archive in each term that this OM leads. Returns when it has stopped the OM.
    pub(super) async fn stop_if_stale(&self, archiver: &Archiver) {
        let (raft, mut compared) = (&self.member.raft, None);
        let mut leadership = raft.leadership.clone();
        let is_ready = multiraft::Role::Leader { ready: true };
        while let Ok(term) = leadership
            .wait_for(|it| it.role == is_ready && Some(it.term) != compared)
            .await
            .map(|it| it.term)
        {
            if let Some(reason) = self.compare(archiver, term).await {
                return self.member.history.stop(reason).await;
            }
            compared = Some(term);
        }
    }

    /// Returns the reason if the state is stale, and `None` if it is not, or this OM has lost the leadership of `term`.
    async fn compare(&self, archiver: &Archiver, term: u64) -> Option<String> {
        let (raft, mut pause) = (&self.member.raft, PAUSE_MIN);
        while raft.term() == term {
            match archiver.furthest().await {
                // The barrier follows the listing, because a deposed leader would take its successor's entries for lost ones.
                Ok(furthest) if raft.await_readable(ReadLease::Declined).await.is_ok() => {
                    let info =
                        raft.server.info(raft.group).filter(|it| it.leadership.term == term)?;
                    let last = info.commit.max(info.applied)?;
                    if let Some(later) = furthest.state.filter(|state| state.index > last) {
                        return Some(format!(
                            "its state is stale, as after a restore of a disk snapshot: it ends at log entry {last}, but the archive has \
                             changes up to entry {} of {} (see \"A reverted disk\" in docs/recover/members.md)",
                            later.index,
                            utc(later.time_ms)
                        ));
                    }
                    if furthest.is_final {
                        return None;
                    }
                }
                Err(error) if error.is::<Unsupported>() => return None,
                _ => {}
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
        None
    }
}
