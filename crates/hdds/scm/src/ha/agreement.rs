//! Detects divergence between the databases of the SCMs.

use std::sync::Arc;

use multiraft::{GroupId, MultiRaft, StateMachine};
use ozone_daemon::diverged;
use ozone_http::PageClient;
use ozone_http::digests::{Comparison, Other, OzonideMembers};
use ozone_http::health::Condition;
use ozone_http::rivals::Leader;
use ozone_http::suspension::Suspension;
use tokio_util::sync::CancellationToken;

use super::Member;
use crate::machine::Machine;

/// What other members need to recognize a rival, if this SCM leads.
pub fn as_leader(raft: &MultiRaft, group: GroupId) -> Option<Leader> {
    raft.led_group(group).map(|led| Leader::new(group, led))
}

/// Keeps comparing database digests with the other SCMs, and stops this SCM if it diverges from the
/// majority. Also looks out for a rival.
pub async fn watch(
    machine: Arc<Machine>,
    leader: impl Fn() -> Option<Leader>,
    pages: PageClient,
    own: Member,
    members: Vec<Member>,
    suspension: Suspension,
    stop: CancellationToken,
) {
    let others: Vec<Other> = members
        .into_iter()
        .filter(|member| member.node.node != own.node.node)
        .map(|member| {
            let address = if pages.is_secure() { &member.https } else { &member.http };
            Other { address: address.to_string(), name: member.node.node }
        })
        .collect();
    if others.is_empty() {
        return;
    }
    let compared = Comparison::new(pages, others, OzonideMembers::default(), suspension)
        .until_diverged(|| machine.digests(), leader);
    let Some(reason) = stop.run_until_cancelled(compared).await else { return };
    if let Err(error) = diverged::note(machine.directory(), "scm", &reason) {
        tracing::error!(%error, "failed to record that scm.db has diverged; reset this SCM before restarting it");
    }
    machine.stop(format!("scm.db has diverged from the majority: {reason}"));
}

/// Removes this SCM from its service once it is suspended as the leader of former members. Their followers would keep sending
/// clients to it, and Raft cannot remove them, because a rebuilt SCM has another id.
pub async fn leave_former_group(
    machine: Arc<Machine>,
    has_followers: impl Fn() -> bool,
    suspension: Suspension,
) {
    let mut is_suspended = false;
    while suspension.condition() != Some(Condition::Rival) {
        suspension.changed_from(is_suspended).await;
        is_suspended = !is_suspended;
    }
    if has_followers() {
        machine.left();
    }
}
