//! Passes changes of Raft leadership to the core.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use multiraft::{GroupId, Leadership, MultiRaft, Role};
use ozone_daemon::tasks;
use ozone_http::suspension::Suspension;
use scm_core::Core;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::shared::Shared;

/// The longest wait for a leader before the RPC ports open. Without one, callers get a not-leader
/// error.
const LEADER_WAIT: Duration = Duration::from_secs(10);

/// Spawns the task that passes leadership changes to the core. The returned value turns true once a
/// ready leader is known.
pub(crate) fn follow_leadership(
    raft: &MultiRaft,
    group: GroupId,
    shared: &Arc<Shared>,
    suspension: Suspension,
    tasks: &TaskTracker,
    stop: &CancellationToken,
) -> anyhow::Result<watch::Receiver<bool>> {
    let mut leadership = raft.leadership(group).context("the SCM Raft group has stopped")?;
    let (ready, result) = watch::channel(false);
    let (raft, shared, stop) = (raft.clone(), Arc::clone(shared), stop.clone());
    tasks::spawn_tracked(tasks, async move {
        let mut leading = None;
        loop {
            let now = leadership.borrow_and_update().clone();
            let is_suspended = suspension.check().is_err();
            let before = leading;
            take_role(&shared, &now, is_suspended, &mut leading);
            if leading != before && raft.has_other_voters(group) {
                shared.with(Core::continue_waits);
            }
            let follows = now.role == Role::Follower && now.leader.is_some();
            if follows {
                // Each SCM evaluates the safe mode rules itself, so followers leave safe mode too.
                shared.with(|core, now| core.machine_is_ready(now));
            }
            ready.send_replace(follows || leading.is_some());
            tokio::select! {
                () = stop.cancelled() => return,
                () = suspension.changed_from(is_suspended) => {}
                changed = leadership.changed() => if changed.is_err() { return },
            }
        }
    });
    Ok(result)
}

/// A suspended SCM acts as a follower: it serves no client and sends no command to datanodes.
fn take_role(shared: &Shared, now: &Leadership, is_suspended: bool, leading: &mut Option<u64>) {
    let term = (now.role == Role::Leader { ready: true } && !is_suspended).then_some(now.term);
    if term == *leading {
        return;
    }
    *leading = term;
    match term {
        Some(term) => {
            tracing::info!(term, "this SCM is the leader");
            shared.with(|core, now| {
                core.become_leader(term, now);
                core.machine_is_ready(now);
            });
        }
        None => {
            tracing::info!(term = now.term, "this SCM is not the leader");
            shared.with(|core, _| core.become_follower());
        }
    }
}

pub(crate) async fn wait_for_leader(mut ready: watch::Receiver<bool>) {
    let known = tokio::time::timeout(LEADER_WAIT, ready.wait_for(|known| *known)).await;
    if known.is_err() {
        tracing::warn!("the SCM Raft group has no leader yet; clients will retry");
    }
}
