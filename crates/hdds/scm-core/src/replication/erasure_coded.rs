//! Closed erasure-coded containers, whose replicas are counted by replica index (`ECReplicationCheckHandler`).
//!
//! | a replica index is | step |
//! |---|---|
//! | corrupt or incomplete | repaired in place (`repair.rs`); reconstructed elsewhere if its datanode cannot do that |
//! | lost | reconstructed from the others, corrupt ones included |
//! | only on a datanode that is going out of service | replicated |
//! | in a crowded rack | replicated to a less crowded one, which makes it a duplicate |
//! | on several datanodes | the surplus is deleted |
//!
//! A corrupt replica has mostly intact cells, and a healthy one may have corrupt cells that no scan has found. So while a replica
//! index is not healthy, the replicas that a deletion counts on are read whole before it.

use std::cmp::Reverse;

use hdds_types::{ContainerState, Ec};
use smallvec::SmallVec;

use super::deletion::Permit;
use super::examine::{AssessedReplica, Copies, SURPLUS, victim_rank};
use super::reconstruction::Sources;
use super::{Copying, DeleteReason, Health, Kind, Plan, Reconstruction, Step};
use crate::ledger::{Container, Replica, ReplicaState};
use crate::node::{NodeIndex, Rack};
use crate::placement::{most_in_one_rack, replicas_in};
use crate::{Core, Millis};

const NO_FREE_DATANODE: &str = "every datanode in service has a replica already";
const UNDECODABLE: &str =
    "some blocks have too few intact cells to be decoded; the logs of the datanodes name them";
/// The message for undecodable blocks when no datanode is free. No replica is deleted to free one,
/// since each may hold a cell that such a block needs.
const UNDECODABLE_AND_NO_FREE_DATANODE: &str = "some blocks have too few intact cells to be decoded, so all replicas \
    are kept; add a datanode to rebuild the other blocks, or delete the keys that `ozone admin fsck` names";

type Indexes = SmallVec<[u8; 4]>;
/// Datanodes whose replicas must be read whole before a deletion.
type Unverified = Vec<NodeIndex>;

/// The replica indexes of a container, by where their best replica is.
#[derive(Default)]
struct IndexStates {
    in_service: usize,
    in_maintenance: Indexes,
    decommissioning: Indexes,
    lost: Indexes,
    /// The number of lost replica indexes of which a corrupt replica remains.
    corrupt: usize,
    /// The rack of each replica index whose datanode is in service or in maintenance.
    racks: SmallVec<[Rack; 4]>,
}

impl IndexStates {
    fn of(ec: Ec, copies: &Copies<'_>) -> Self {
        let mut states = Self::default();
        for index in indexes(ec) {
            let best = healthy(copies, index).max_by_key(|copy| (copy.serves(), copy.rests()));
            match best {
                Some(copy) if copy.serves() => states.in_service += 1,
                Some(copy) if copy.rests() => states.in_maintenance.push(index),
                Some(_) => states.decommissioning.push(index),
                None => {
                    states.lost.push(index);
                    states.corrupt +=
                        usize::from(copies.iter().any(|it| it.replica.index == index));
                }
            }
            states.racks.extend(best.filter(|it| it.serves() || it.rests()).map(|it| it.node.rack));
        }
        states
    }
}

fn indexes(ec: Ec) -> impl Iterator<Item = u8> {
    (1..=u8::MAX).take((ec.data + ec.parity) as usize)
}

fn healthy<'a, 'b>(
    copies: &'a Copies<'b>,
    index: u8,
) -> impl Iterator<Item = &'a AssessedReplica<'b>> {
    copies.iter().filter(move |copy| copy.replica.index == index && copy.good && !copy.doomed)
}

/// The replica that an index is read from: closed, reachable, and the one with the most blocks.
fn source(copies: &Copies<'_>, index: u8) -> Option<NodeIndex> {
    let able = healthy(copies, index).filter(|copy| copy.can_send() && is_closed(copy.replica));
    able.max_by_key(|copy| (copy.replica.keys, !copy.node.is_silent, copy.serves()))
        .map(|copy| copy.replica.node)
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
        now: Millis,
        plan: &mut Plan,
    ) {
        if copies.is_empty() && !container.was_reported() {
            plan.health = Health::Empty;
            return;
        }
        let states = IndexStates::of(ec, copies);
        let (data, readable) = (ec.data as usize, indexes(ec).count() - states.lost.len());
        // During maintenance, enough replica indexes must stay in service to read the container,
        // plus the configured redundancy.
        let least = data + self.rules.maintenance_parts_spare.min(ec.parity) as usize;
        let needed = states.in_maintenance.iter().take(least.saturating_sub(states.in_service));
        let out_of_service: Indexes =
            states.decommissioning.iter().chain(needed).copied().collect();
        for index in &out_of_service {
            let because =
                "the datanode with this replica index is decommissioning or entering maintenance";
            self.replicate_index(container, copies, (*index, &states), because, plan);
        }
        plan.urgency = u8::try_from(readable.saturating_sub(data)).unwrap_or(SURPLUS - 1);
        let mut to_verify = Unverified::new();
        let has_surplus = readable >= data
            && self.remove_duplicates(container, ec, copies, &states, &mut to_verify, plan);
        if readable + states.corrupt >= data {
            self.plan_reconstruction(container, ec, copies, &states, &mut to_verify, plan);
        }
        // Plan no repair beside a deletion, which changes the set of replicas that a repair
        // compares.
        if !plan.steps.iter().any(|it| matches!(it.step, Step::Delete(_))) {
            self.plan_repairs(container, (ec, copies), &to_verify, now, plan);
        }
        let is_undecodable = |copy: &AssessedReplica<'_>| {
            copy.replica.undecodable > 0 && states.lost.contains(&copy.replica.index)
        };
        if readable + states.corrupt < data {
            plan.health = Health::Missing;
            plan.obstacle = Some("fewer replica indexes are left than it has data blocks");
        } else if copies.iter().any(is_undecodable) {
            plan.health = Health::Unhealthy;
            let lacks_target = plan.obstacle == Some(NO_FREE_DATANODE)
                || !out_of_service.is_empty() && self.free_datanodes(container) == 0;
            plan.obstacle =
                Some(if lacks_target { UNDECODABLE_AND_NO_FREE_DATANODE } else { UNDECODABLE });
        } else if readable < data {
            plan.health = Health::Unhealthy;
        } else if !states.lost.is_empty() || !out_of_service.is_empty() {
            plan.health = Health::UnderReplicated;
        } else if has_surplus {
            (plan.health, plan.urgency) = (Health::OverReplicated, SURPLUS);
        } else if let Some(index) = self.crowded_index(copies, &states) {
            plan.health = Health::MisReplicated;
            if !self.is_being_copied(container.id) {
                let because = "its replicas can be scattered more evenly over the racks";
                self.replicate_index(container, copies, (index, &states), because, plan);
            }
        }
    }

    /// Whether a datanode in service has all that the replica on `node` has, or all of it that can be decoded.
    pub(crate) fn is_index_elsewhere(
        &self,
        container: &Container,
        node: NodeIndex,
        now: Millis,
    ) -> bool {
        let (copies, own) = (self.copies_of(container, now), container.replica(node));
        let replaces = |other: &AssessedReplica<'_>, own: &Replica| match other.replica.state {
            ReplicaState::Closed => other.good,
            ReplicaState::Unhealthy => {
                !own.is_sound()
                    && other.replica.keys >= own.keys
                    && self.is_verified(container, &copies, other, true)
            }
            _ => false,
        };
        let mut usable = copies.iter().filter(|it| it.node.is_usable());
        own.is_some_and(|own| usable.any(|it| it.replica.index == own.index && replaces(it, own)))
    }

    fn is_index_coming(&self, container: &Container, index: u8) -> bool {
        let ops = self.replication.pending.of(container.id);
        ops.iter().any(|op| op.kind == Kind::Copy && op.index == index)
    }

    /// The replicas that can be read, except the one on `without`.
    pub(super) fn sources(
        &self,
        ec: Ec,
        copies: &Copies<'_>,
        without: Option<NodeIndex>,
    ) -> Sources {
        let mut copies = copies.clone();
        copies.retain(|copy| Some(copy.replica.node) != without);
        let healthy: Vec<_> =
            indexes(ec).filter_map(|index| Some((index, source(&copies, index)?))).collect();
        let readable = copies.iter().filter(|copy| copy.is_readable());
        let mut others: Vec<_> = readable.map(|it| (it.replica.index, it.replica.node)).collect();
        others.retain(|source| {
            !healthy.contains(source)
                && indexes(ec).any(|index| index == source.0)
                && !planted!(self, CorruptReplicasAreNoSources)
        });
        Sources { healthy, others }
    }

    fn plan_reconstruction(
        &self,
        container: &Container,
        ec: Ec,
        copies: &Copies<'_>,
        states: &IndexStates,
        to_verify: &mut Unverified,
        plan: &mut Plan,
    ) {
        let mut missing = states.lost.clone();
        missing.retain(|index| {
            let is_repaired = |copy: &AssessedReplica<'_>| {
                copy.replica.index == *index && self.awaits_repair(container, copy)
            };
            !self.is_index_coming(container, *index) && !copies.iter().any(is_repaired)
        });
        if missing.is_empty() {
            return;
        }
        let sources = self.sources(ec, copies, None);
        let has_source =
            |index: &u8| sources.healthy.iter().chain(&sources.others).any(|it| it.0 == *index);
        if indexes(ec).filter(has_source).count() < ec.data as usize {
            plan.obstacle = Some("too few replicas are closed and reachable to reconstruct from");
            return;
        }
        let deletes_already = plan.steps.iter().any(|it| matches!(it.step, Step::Delete(_)));
        let is_crowded = self.free_datanodes(container) == 0;
        let mut spare = None;
        for victim in copies.iter().filter(|_| !deletes_already) {
            match self.unverified_for(container, ec, copies, victim, true) {
                Ok(nodes) if nodes.is_empty() => spare = spare.or(Some(victim.replica.node)),
                Ok(nodes) if is_crowded => to_verify.extend(nodes),
                _ => {}
            }
        }
        if spare.is_none() && is_crowded {
            plan.obstacle = Some(NO_FREE_DATANODE);
        }
        let needs_other_sources = sources.healthy.len() < ec.data as usize;
        let beside = states.racks.clone();
        let step = Reconstruction { sources, needs_other_sources, missing, beside, spare };
        plan.add(Step::Reconstruct(step), "these replica indexes are lost or corrupt");
    }

    fn replicate_index(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        (index, states): (u8, &IndexStates),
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
        let (sources, beside) = ([source].into_iter().collect(), states.racks.clone());
        plan.add(Step::Copy(Copying { sources, index, count: 1, beside, spare: None }), because);
    }

    /// Finds a replica index to move out of the most crowded rack, if a rack with a free datanode
    /// has at least two replicas fewer.
    fn crowded_index(&self, copies: &Copies<'_>, states: &IndexStates) -> Option<u8> {
        let most = most_in_one_rack(&states.racks);
        let has_place = |(rack, usable): (Rack, usize)| {
            let taken = copies.iter().filter(|it| it.node.rack == rack && it.node.is_usable());
            replicas_in(&states.racks, rack) + 1 < most && taken.count() < usable
        };
        if most < 2 || !self.nodes.usable_by_rack().any(has_place) {
            return None;
        }
        let is_crowded =
            |it: &&AssessedReplica<'_>| replicas_in(&states.racks, it.node.rack) == most;
        let movable = copies.iter().filter(|copy| copy.good && copy.can_go());
        movable.filter(is_crowded).map(|copy| copy.replica.index).min()
    }

    /// Plans the deletion of one duplicate of a replica index at a time. Returns true if the
    /// container has duplicates.
    fn remove_duplicates(
        &self,
        container: &Container,
        ec: Ec,
        copies: &Copies<'_>,
        states: &IndexStates,
        to_verify: &mut Unverified,
        plan: &mut Plan,
    ) -> bool {
        let has_twin = |copy: &&AssessedReplica<'_>| {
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
            // A duplicate with more blocks than the other replica of its index has missed
            // deletions.
            let excess = (replicas_in(&racks, copy.node.rack), copy.replica.keys);
            let is_whole = copy.good && is_closed(copy.replica);
            (is_whole, !is_moved, Reverse(excess), victim_rank(container, copy.node))
        });
        let mut deletable = duplicates.iter().filter_map(|victim| {
            Some((victim, self.unverified_for(container, ec, copies, victim, false).ok()?))
        });
        match deletable.next() {
            Some((victim, unverified)) if unverified.is_empty() => {
                let reason = DeleteReason::Surplus(victim.replica.node);
                plan.add(Step::Delete(reason), "another datanode has its replica index");
            }
            Some((_, unverified)) => to_verify.extend(unverified),
            None if states.lost.is_empty() => {
                plan.obstacle = Some("no duplicate is known to be complete, so all are kept");
            }
            None => {}
        }
        true
    }

    /// Checks that an EC replica may be deleted: another replica has its index or, with
    /// `makes_room`, it is corrupt and its datanode is needed for a reconstruction.
    pub(super) fn check_index_redundant(
        &self,
        container: &Container,
        ec: Ec,
        copies: &Copies<'_>,
        victim: &AssessedReplica<'_>,
        makes_room: bool,
    ) -> Result<Permit, &'static str> {
        let Replica { node, index, .. } = *victim.replica;
        let is_safe = self.unverified_for(container, ec, copies, victim, makes_room)?.is_empty();
        let permit = Permit::Replica { node, index, force: true, kept: None };
        is_safe.then_some(permit).ok_or("the replicas that replace it are not verified")
    }

    /// Returns the replicas that must be verified before `victim` may be deleted; an error if it
    /// must be kept in any case.
    fn unverified_for(
        &self,
        container: &Container,
        ec: Ec,
        copies: &Copies<'_>,
        victim: &AssessedReplica<'_>,
        makes_room: bool,
    ) -> Result<Unverified, &'static str> {
        let Replica { node, index, keys, .. } = *victim.replica;
        if container.state != ContainerState::Closed || !victim.can_go() {
            return Err(
                "the container is not closed, or the datanode is not healthy and in service",
            );
        }
        let is_unverified = |copy: &&AssessedReplica<'_>| {
            self.is_repairable(copy) && !self.is_verified(container, copies, copy, true)
        };
        let sources = self.sources(ec, copies, Some(node)).healthy;
        if makes_room {
            if victim.good
                || self.awaits_repair(container, victim)
                || sources.len() < ec.data as usize
                || copies.iter().any(|it| it.doomed)
            {
                return Err(
                    "it is healthy, or can be repaired in place, or cannot be reconstructed",
                );
            }
            if victim.replica.empty || planted!(self, CorruptReplicaMakesRoom) {
                return Ok(Unverified::new());
            }
            let is_source =
                |it: &&AssessedReplica<'_>| sources.contains(&(it.replica.index, it.replica.node));
            let unverified = copies.iter().filter(is_source).filter(is_unverified);
            return (sources.len() > ec.data as usize)
                .then(|| unverified.map(|it| it.replica.node).collect())
                .ok_or("the other replicas would have no redundancy left");
        }
        // If all replica indexes exist without this replica, and it has more blocks than any of
        // them, it has missed deletions.
        let others =
            || copies.iter().filter(|it| it.replica.node != node && it.replica.is_settled());
        let is_whole = sources.len() == indexes(ec).count();
        let has_missed_deletions =
            is_whole && victim.replica.delete_transaction < container.delete_transaction;
        let most = others().map(|it| it.replica.keys).max().unwrap_or(0);
        let least = if has_missed_deletions { most.min(keys) } else { keys };
        let replaces = |other: &&AssessedReplica<'_>| {
            other.replica.node != node
                && other.can_go()
                && is_closed(other.replica)
                && other.replica.keys >= least
        };
        let twin = healthy(copies, index).filter(replaces).min_by_key(is_unverified);
        let twin = twin.ok_or("no other replica in service is known to hold its index")?;
        let is_certain = is_whole && twin.replica.keys >= most || victim.replica.empty;
        let twin = Some(twin).filter(|it| !is_certain && is_unverified(it));
        Ok(twin.map(|it| it.replica.node).into_iter().collect())
    }
}
