//! Closed erasure-coded containers, whose replicas are counted by replica index (`ECReplicationCheckHandler`).
//!
//! | a replica index is | step |
//! |---|---|
//! | lost or corrupt | reconstructed from the others |
//! | only on a datanode that is going out of service | replicated |
//! | in a crowded rack | replicated to a less crowded one, which makes it a duplicate |
//! | on several datanodes | the surplus is deleted |

use std::cmp::Reverse;

use hdds_types::{ContainerState, Ec};
use smallvec::SmallVec;

use super::deletion::Permit;
use super::examine::{Copies, Held, SURPLUS, victim_rank};
use super::{Copying, DeleteReason, Health, Kind, Plan, Reconstruction, Step};
use crate::Core;
use crate::ledger::{Container, Replica, ReplicaState};
use crate::node::{NodeIndex, Rack};
use crate::placement::{most_in_one_rack, replicas_in};

type Indexes = SmallVec<[u8; 4]>;

/// The replica indexes of a container, by where their best replica is.
#[derive(Default)]
struct Census {
    in_service: usize,
    in_maintenance: Indexes,
    decommissioning: Indexes,
    lost: Indexes,
    /// Of those that have a corrupt replica left.
    corrupt: usize,
    /// One for each index that stays where it is.
    racks: SmallVec<[Rack; 4]>,
}

impl Census {
    fn of(ec: Ec, copies: &Copies<'_>) -> Self {
        let mut census = Self::default();
        for index in indexes(ec) {
            let best = healthy(copies, index).max_by_key(|copy| (copy.serves(), copy.rests()));
            match best {
                Some(copy) if copy.serves() => census.in_service += 1,
                Some(copy) if copy.rests() => census.in_maintenance.push(index),
                Some(_) => census.decommissioning.push(index),
                None => {
                    census.lost.push(index);
                    census.corrupt +=
                        usize::from(copies.iter().any(|it| it.replica.index == index));
                }
            }
            census.racks.extend(best.filter(|it| it.serves() || it.rests()).map(|it| it.node.rack));
        }
        census
    }
}

fn indexes(ec: Ec) -> impl Iterator<Item = u8> {
    (1..=u8::MAX).take((ec.data + ec.parity) as usize)
}

fn healthy<'a, 'b>(copies: &'a Copies<'b>, index: u8) -> impl Iterator<Item = &'a Held<'b>> {
    copies.iter().filter(move |copy| copy.replica.index == index && copy.good && !copy.doomed)
}

/// The replica that an index is read from: closed, reachable, and the one with the most blocks.
fn source(copies: &Copies<'_>, index: u8) -> Option<NodeIndex> {
    let able = healthy(copies, index).filter(|copy| copy.can_send() && is_closed(copy.replica));
    able.max_by_key(|copy| (copy.replica.keys, copy.serves())).map(|copy| copy.replica.node)
}

fn is_closed(replica: &Replica) -> bool {
    replica.state == ReplicaState::Closed
}

impl Core {
    pub(super) fn examine_erasure_coded(
        &self,
        container: &Container,
        ec: Ec,
        copies: &Copies<'_>,
        plan: &mut Plan,
    ) {
        if copies.is_empty() && !container.was_reported() {
            plan.health = Health::Empty;
            return;
        }
        let census = Census::of(ec, copies);
        let (data, readable) = (ec.data as usize, indexes(ec).count() - census.lost.len());
        // Enough stay in service to read the container while the others are in maintenance, and some to spare.
        let least = data + self.rules.maintenance_parts_spare.min(ec.parity) as usize;
        let needed = census.in_maintenance.iter().take(least.saturating_sub(census.in_service));
        let leaving: Indexes = census.decommissioning.iter().chain(needed).copied().collect();
        for index in &leaving {
            let because =
                "the datanode with this replica index is decommissioning or entering maintenance";
            self.replicate_index(container, copies, (*index, &census), because, plan);
        }
        plan.urgency = u8::try_from(readable.saturating_sub(data)).unwrap_or(SURPLUS - 1);
        if readable < data {
            let is_missing = readable + census.corrupt < data;
            plan.health = if is_missing { Health::Missing } else { Health::Unhealthy };
            plan.obstacle = Some("fewer replica indexes are healthy than it has data blocks");
            return;
        }
        let has_surplus = self.remove_duplicates(container, copies, &census, plan);
        if !census.lost.is_empty() || !leaving.is_empty() {
            plan.health = Health::UnderReplicated;
            self.plan_reconstruction(container, ec, copies, &census, plan);
        } else if has_surplus {
            (plan.health, plan.urgency) = (Health::OverReplicated, SURPLUS);
        } else if let Some(index) = self.crowded_index(copies, &census) {
            plan.health = Health::MisReplicated;
            if !self.is_being_copied(container.id) {
                let because = "its replicas can be scattered more evenly over the racks";
                self.replicate_index(container, copies, (index, &census), because, plan);
            }
        }
    }

    fn is_index_coming(&self, container: &Container, index: u8) -> bool {
        let orders = self.replication.pending.of(container.id);
        orders.iter().any(|order| order.kind == Kind::Copy && order.index == index)
    }

    fn plan_reconstruction(
        &self,
        container: &Container,
        ec: Ec,
        copies: &Copies<'_>,
        census: &Census,
        plan: &mut Plan,
    ) {
        let mut missing = census.lost.clone();
        missing.retain(|index| !self.is_index_coming(container, *index));
        if missing.is_empty() {
            return;
        }
        let sources: Vec<_> =
            indexes(ec).filter_map(|index| Some((index, source(copies, index)?))).collect();
        if sources.len() < ec.data as usize {
            plan.obstacle = Some("too few replicas are closed and reachable to reconstruct from");
            return;
        }
        let deletes_already = plan.steps.iter().any(|it| matches!(it.step, Step::Delete(_)));
        let spare = copies.iter().map(|copy| copy.replica.node).find(|node| {
            !deletes_already
                && self.check_deletion(container, copies, DeleteReason::MakesRoom(*node)).is_ok()
        });
        if spare.is_none() && self.free_datanodes(container) == 0 {
            plan.obstacle = Some("every datanode in service has a replica already");
        }
        let step = Reconstruction { sources, missing, beside: census.racks.clone(), spare };
        plan.add(Step::Reconstruct(step), "these replica indexes are lost or corrupt");
    }

    fn replicate_index(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        (index, census): (u8, &Census),
        because: &'static str,
        plan: &mut Plan,
    ) {
        if self.is_index_coming(container, index) {
            return;
        }
        let Some(source) = source(copies, index) else {
            plan.obstacle =
                Some("the replica to replicate is not closed yet, or its datanode is unreachable");
            return;
        };
        let (sources, beside) = ([source].into_iter().collect(), census.racks.clone());
        plan.add(Step::Copy(Copying { sources, index, count: 1, beside, spare: None }), because);
    }

    /// An index in the most crowded rack, if a rack with a free datanode has at least two replicas less.
    fn crowded_index(&self, copies: &Copies<'_>, census: &Census) -> Option<u8> {
        let most = most_in_one_rack(&census.racks);
        let has_place = |(rack, usable): (Rack, usize)| {
            let taken = copies.iter().filter(|it| it.node.rack == rack && it.node.is_usable());
            replicas_in(&census.racks, rack) + 1 < most && taken.count() < usable
        };
        if most < 2 || !self.nodes.usable_by_rack().any(has_place) {
            return None;
        }
        let is_crowded = |it: &&Held<'_>| replicas_in(&census.racks, it.node.rack) == most;
        let movable = copies.iter().filter(|copy| copy.good && copy.can_go());
        movable.filter(is_crowded).map(|copy| copy.replica.index).min()
    }

    /// Plans the deletion of one duplicate at a time. True if there are any.
    fn remove_duplicates(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        census: &Census,
        plan: &mut Plan,
    ) -> bool {
        let has_twin = |copy: &&Held<'_>| {
            let mut twins = healthy(copies, copy.replica.index);
            copy.serves() && twins.any(|it| it.replica.node != copy.replica.node && it.serves())
        };
        let mut duplicates: Copies<'_> = copies.iter().filter(has_twin).copied().collect();
        if duplicates.is_empty() || copies.iter().any(|copy| copy.doomed) {
            return !duplicates.is_empty();
        }
        let serving = copies.iter().filter(|copy| copy.good && (copy.serves() || copy.rests()));
        let racks: Vec<Rack> = serving.map(|copy| copy.node.rack).collect();
        duplicates.sort_by_key(|copy| {
            let is_moved = self.replication.is_moved(container.id, copy.replica.node);
            // With more blocks than its twin, it has missed deletions.
            let excess = (replicas_in(&racks, copy.node.rack), copy.replica.keys);
            (is_closed(copy.replica), !is_moved, Reverse(excess), victim_rank(container, copy.node))
        });
        let mut reasons = duplicates.iter().map(|copy| DeleteReason::Surplus(copy.replica.node));
        match reasons.find(|reason| self.check_deletion(container, copies, *reason).is_ok()) {
            Some(reason) => {
                plan.add(Step::Delete(reason), "another datanode has its replica index")
            }
            None if census.lost.is_empty() => {
                plan.obstacle = Some("no duplicate is known to be complete, so all are kept");
            }
            None => {}
        }
        true
    }

    /// Whether a replica may go: for another of its index, or if it is corrupt and `makes_room`, for a reconstruction.
    pub(super) fn check_index_redundant(
        container: &Container,
        ec: Ec,
        copies: &Copies<'_>,
        victim: &Held<'_>,
        makes_room: bool,
    ) -> Result<Permit, &'static str> {
        let Replica { node, index, keys, .. } = *victim.replica;
        if container.state != ContainerState::Closed || !victim.can_go() {
            return Err(
                "the container is not closed, or the datanode is not healthy and in service",
            );
        }
        let permit = Permit::Replica { node, index, force: true, kept: None };
        if makes_room {
            let sources = indexes(ec).filter_map(|index| source(copies, index)).count();
            let is_safe =
                !victim.good && sources >= ec.data as usize && !copies.iter().any(|it| it.doomed);
            return is_safe.then_some(permit).ok_or("it is healthy, or cannot be reconstructed");
        }
        // Every replica lists every block, but a late writer may have recreated one with nothing but its own block.
        let others = copies.iter().filter(|it| it.replica.index != index && is_closed(it.replica));
        let mut counts: Vec<u64> = others.map(|copy| copy.replica.keys).collect();
        counts.sort_unstable();
        let least = counts.get(counts.len() / 2).map_or(keys, |median| keys.min(*median));
        let replaces = |it: &Held<'_>| {
            it.replica.node != node
                && it.can_go()
                && is_closed(it.replica)
                && it.replica.keys >= least
        };
        let is_replaced = healthy(copies, index).any(replaces);
        is_replaced
            .then_some(permit)
            .ok_or("no other replica in service is known to hold its index")
    }
}
