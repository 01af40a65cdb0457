//! Closed containers with full replicas: which replicas are missing, and which are surplus.

use smallvec::SmallVec;

use super::examine::{AssessedReplica, Copies, SURPLUS, matches_state, victim_rank};
use super::{Copying, DeleteReason, Health, Plan, Step};
use crate::ledger::{Container, Replica, ReplicaState};
use crate::node::{NodeIndex, Rack};
use crate::{Core, Millis, placement};

impl Core {
    /// Plans the replications and deletions for a closed container whose replicas are
    /// interchangeable.
    pub(super) fn examine_full_copies(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        plan: &mut Plan,
    ) {
        if copies.is_empty() {
            let is_missing = match planted!(self, StaleReplicasCount) {
                true => container.keys > 0,
                false => container.was_reported(),
            };
            plan.health = if is_missing { Health::Missing } else { Health::Empty };
            plan.obstacle = is_missing.then_some("no datanode has a replica");
            return;
        }
        // If no good replica is left, the corrupt or stale ones are kept at the required number.
        let only_corrupt = !copies.iter().any(|copy| copy.good);
        let counts = |copy: &&AssessedReplica<'_>| copy.counts && !copy.doomed;
        let wanted = container.replication.required_nodes();
        let serving = copies.iter().filter(counts).filter(|copy| copy.serves()).count();
        let resting = copies.iter().filter(counts).filter(|copy| copy.rests()).count();
        let lacking = self.lacking(wanted, serving, resting);
        let stay = copies.iter().filter(counts).filter(|copy| copy.serves() || copy.rests());
        let racks: SmallVec<[Rack; 4]> = stay.map(|copy| copy.node.rack).collect();
        let coming = self.coming_racks(container);
        let reachable = copies.iter().filter(counts).filter(|copy| copy.can_send()).count();
        plan.urgency = u8::try_from(reachable.saturating_sub(1)).unwrap_or(SURPLUS - 1);

        if lacking > 0 {
            plan.health = match only_corrupt {
                true => Health::UnhealthyUnderReplicated,
                false => Health::UnderReplicated,
            };
            let on_their_way =
                if planted!(self, ComingCopiesDoNotCount) { 0 } else { coming.len() };
            let count = lacking.saturating_sub(on_their_way);
            let because = match copies.iter().any(|copy| !copy.serves() && copy.good) {
                true => "a datanode with a replica is decommissioning or entering maintenance",
                false => "the container is under-replicated",
            };
            self.copy(container, copies, (count, racks), because, plan);
        } else if let Some(source) = self.irreplaceable(container, copies) {
            plan.health = Health::UnderReplicated;
            if coming.is_empty() {
                let sources = [source].into_iter().collect();
                let copying = Copying { sources, index: 0, count: 1, beside: racks, spare: None };
                plan.add(
                    Step::Copy(copying),
                    "a datanode going out of service may have blocks that no other has",
                );
            }
        } else if !placement::is_spread(&racks, self.usable_racks()) {
            plan.health = Health::MisReplicated;
            let count = usize::from(coming.is_empty());
            self.copy(container, copies, (count, racks), "all replicas are in one rack", plan);
        } else {
            if only_corrupt {
                plan.health = Health::Unhealthy;
                plan.obstacle =
                    Some("every replica is corrupt or behind the container's sequence id");
            }
            self.remove_surplus(container, copies, wanted, plan);
        }
    }

    /// Whether a datanode that enters maintenance has a stale or corrupt replica that can only be replaced there, after its return, while the
    /// others are enough for maintenance. Waiting for a replication would never end.
    pub(crate) fn is_stale_until_return(
        &self,
        container: &Container,
        node: NodeIndex,
        now: Millis,
    ) -> bool {
        let copies = self.copies_of(container, now);
        let Some(own) = copies.iter().find(|copy| copy.replica.node == node) else { return false };
        let better = copies.iter().filter(|copy| {
            copy.good
                && copy.serves()
                && !copy.doomed
                && copy.replica.supersedes(own.replica, container)
        });
        let least = self.rules.maintenance_copies_min.min(container.replication.required_nodes());
        own.rests()
            && !own.counts
            && self.free_datanodes(container) == 0
            && better.count() >= least.max(1)
    }

    /// Finds a replica on a datanode that is being decommissioned and that no remaining replica
    /// supersedes.
    fn irreplaceable(&self, container: &Container, copies: &Copies<'_>) -> Option<NodeIndex> {
        let stays = |copy: &&AssessedReplica<'_>| (copy.serves() || copy.rests()) && !copy.doomed;
        let is_replaced = |own: &Replica| {
            copies.iter().filter(stays).map(|copy| copy.replica).any(|other| {
                // A corrupt replica's checksum may change when it is replicated.
                let is_its_replica =
                    !own.is_sound() && other.has_origin_of(own) && other.covers(own);
                is_its_replica || other.supersedes(own, container)
            })
        };
        let mut out_of_service = copies.iter().filter(|copy| !stays(copy) && copy.can_send());
        let found =
            out_of_service.find(|copy| copy.replica.is_settled() && !is_replaced(copy.replica));
        found.filter(|_| !planted!(self, StaleReplicasCount)).map(|copy| copy.replica.node)
    }

    fn copy(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        (count, beside): (usize, SmallVec<[Rack; 4]>),
        because: &'static str,
        plan: &mut Plan,
    ) {
        if count == 0 {
            plan.obstacle = Some("replication is in progress");
            return;
        }
        let sources = sources(copies);
        if sources.is_empty() {
            plan.obstacle = Some(
                "no source replica is available: the replicas are not closed yet, or their datanodes are unreachable",
            );
            return;
        }
        let spare = self.spare(container, copies);
        if spare.is_none() && self.free_datanodes(container) == 0 {
            plan.obstacle = Some("every datanode in service has a replica already");
        }
        plan.add(Step::Copy(Copying { sources, index: 0, count, beside, spare }), because);
    }

    /// Finds the corrupt or stale replica that is furthest behind and may be deleted, so that its
    /// datanode can take a good one.
    fn spare(&self, container: &Container, copies: &Copies<'_>) -> Option<NodeIndex> {
        if copies.iter().any(|copy| copy.doomed) {
            return None;
        }
        let is_spare = |copy: &&AssessedReplica<'_>| {
            let reason = DeleteReason::MakesRoom(copy.replica.node);
            !copy.counts
                && copy.can_go()
                && !copy.awaits_merge(copies)
                && self.check_deletion(container, copies, reason).is_ok()
        };
        let worst = copies.iter().filter(is_spare).min_by_key(|copy| {
            (copy.replica.log_term, copy.replica.last_sequence(), victim_rank(container, copy.node))
        });
        worst.map(|copy| copy.replica.node)
    }

    /// Plans the deletion of surplus replicas: first those that differ from the container, then
    /// those that missed block deletions. A matching replica is deleted only if the rest stay
    /// spread over racks.
    fn remove_surplus(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        wanted: usize,
        plan: &mut Plan,
    ) {
        if copies.iter().filter(|copy| copy.serves()).count() <= wanted {
            return;
        }
        plan.health = match plan.health {
            Health::Unhealthy => Health::UnhealthyOverReplicated,
            _ => Health::OverReplicated,
        };
        plan.urgency = SURPLUS;
        let only_corrupt = !copies.iter().any(|copy| copy.good);
        let is_right = |copy: &AssessedReplica<'_>| {
            copy.counts && (only_corrupt || matches_state(container.state, copy.replica.state))
        };
        let can_go = |copy: &AssessedReplica<'_>| {
            copy.can_go() || planted!(self, SilentCopiesCount) && copy.serves() && !copy.doomed
        };
        let mut candidates: Copies<'_> =
            copies.iter().filter(|copy| can_go(copy)).copied().collect();
        let mut right = candidates.iter().filter(|copy| is_right(copy)).count();
        let wanted = wanted - usize::from(planted!(self, OneTooManyGoes));
        let mut surplus = candidates.len().saturating_sub(wanted);
        candidates.sort_by_key(|copy| {
            let sequence = if only_corrupt { copy.replica.sequence } else { 0 };
            // Prefer the source replica of a balancer move.
            let is_moved = self.replication.is_moved(container.id, copy.replica.node);
            let rank = victim_rank(container, copy.node);
            let rank = rank
                ^ if planted!(self, DoomedCopiesCount) { rank << (self.activity % 8) } else { 0 };
            (is_right(copy), sequence, !copy.replica.has_extra_blocks, !is_moved, rank)
        });
        let racks = self.usable_racks();
        let mut left = candidates.clone();
        for copy in candidates {
            if surplus == 0 || right < wanted || is_right(&copy) && right == wanted {
                break;
            }
            let reason = DeleteReason::Surplus(copy.replica.node);
            if self.check_deletion(container, &left, reason).is_err() {
                plan.obstacle =
                    Some("a replica may have blocks that the others lack, so it is kept");
                if is_right(&copy) {
                    // It is not known yet which of the other replicas this one will replace.
                    break;
                }
                surplus -= 1;
                continue;
            }
            let stay = left.iter().filter(|other| other.replica.node != copy.replica.node);
            let stay: Copies<'_> = stay.copied().collect();
            let kept = stay.iter().filter(|copy| is_right(copy));
            let kept: SmallVec<[Rack; 4]> = kept.map(|copy| copy.node.rack).collect();
            if is_right(&copy)
                && !placement::is_spread(&kept, racks)
                && !planted!(self, SurplusGoesFromAnyRack)
            {
                continue;
            }
            right -= usize::from(is_right(&copy));
            surplus -= 1;
            left = stay;
            plan.add(Step::Delete(reason), "the container is over-replicated");
        }
    }
}

/// Returns the best sources for a replication: the reachable datanodes with the most complete
/// replicas.
fn sources(copies: &Copies<'_>) -> SmallVec<[NodeIndex; 3]> {
    let counting = || copies.iter().filter(|copy| copy.counts && copy.replica.is_settled());
    let able = || counting().filter(|copy| copy.can_send()).map(|copy| copy.replica);
    // If the checksums are equal, a replica's extra blocks are ones whose deletion it missed.
    let agree = able().all(|one| able().all(|other| one.has_checksum_of(other)));
    let rank = |replica: &Replica| {
        let blocks = if agree { u64::from(!replica.has_extra_blocks) } else { replica.keys };
        (replica.is_sound(), replica.state == ReplicaState::Closed, replica.sequence, blocks)
    };
    let best = able().map(rank).max();
    able().filter(|replica| Some(rank(replica)) == best).map(|replica| replica.node).collect()
}
