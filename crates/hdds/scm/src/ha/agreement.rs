//! Detects divergence between the databases of the SCMs.

use std::sync::Arc;

use multiraft::{GroupId, MultiRaft, StateMachine};
use ozone_http::PageClient;
use ozone_http::digests::{Comparison, Other, OzonideMembers};
use ozone_http::health::Condition;
use ozone_http::rivals::Leader;
use ozone_http::suspension::Suspension;
use tokio_util::sync::CancellationToken;

use super::{HaManager, Member};
use crate::machine::Machine;

/// Describes this SCM's leadership, if it leads, so that the other members can recognize a rival leader.
pub fn as_leader(raft: &MultiRaft, group: GroupId) -> Option<Leader> {
    raft.led_group(group).map(|led| Leader::new(group, led))
}

/// Keeps comparing database digests with the other SCMs, and stops this SCM if it diverges from the
/// majority. Also looks out for a rival.
pub async fn watch(
    machine: Arc<Machine>,
    ha: HaManager,
    pages: PageClient,
    suspension: Suspension,
    stop: CancellationToken,
) {
    let other = |member: Member| {
        let address = if pages.is_secure() { &member.https } else { &member.http };
        Other { address: address.to_string(), name: member.node.node }
    };
    let (own, leader) = (|| machine.digests(), || as_leader(ha.raft(), ha.group()));
    let compared = async {
        let mut members = ha.member_changes();
        loop {
            let others: Vec<Other> = ha.others().into_iter().map(other).collect();
            let has_others = !others.is_empty();
            let comparison = Comparison::new(
                pages.clone(),
                others,
                OzonideMembers::default(),
                suspension.clone(),
            );
            tokio::select! {
                reason = comparison.until_diverged(own, leader), if has_others => return reason,
                _ = members.changed() => {}
            }
        }
    };
    if let Some(reason) = stop.run_until_cancelled(compared).await {
        machine.diverged(&reason);
    }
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
