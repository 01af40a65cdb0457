//! Quasi-closed containers of which no replica can be closed yet, because origins are missing. Each distinct content is replicated
//! by itself, as far as there are datanodes for it (`QuasiClosedStuckReplicationCheck`).

use smallvec::SmallVec;

use super::examine::{AssessedReplica, Copies, victim_rank};
use super::{Copying, DeleteReason, Health, Kind, Plan, Step};
use crate::Core;
use crate::ledger::{Container, Replica};
use crate::node::NodeIndex;

/// A group of replicas of a stuck quasi-closed container that have the same content, from one
/// origin or several.
struct Line<'a> {
    copies: Copies<'a>,
    /// Whether no other group of replicas is known to have all blocks of this one.
    is_best: bool,
    wanted: usize,
}

impl<'a> Line<'a> {
    fn content(&self) -> &Replica {
        self.copies[0].replica
    }

    /// Returns the group's replicas whose origin has no replica on a datanode that stays. The
    /// container cannot be closed without its origins.
    fn out_of_service_origins(&self) -> Copies<'a> {
        let stays = |copy: &AssessedReplica<'_>| {
            self.copies.iter().any(|other| {
                other.replica.origin == copy.replica.origin
                    && (other.serves() || other.rests())
                    && !other.doomed
            })
        };
        self.copies.iter().filter(|copy| !stays(copy)).copied().collect()
    }
}

impl Core {
    pub(super) fn examine_stuck(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        plan: &mut Plan,
    ) {
        if copies.is_empty() {
            let seems_empty = container.keys == 0 && planted!(self, StaleReplicasCount);
            plan.health = if seems_empty { Health::Empty } else { Health::QuasiClosedStuckMissing };
            plan.obstacle = Some("no datanode has a replica");
            return;
        }
        plan.health = Health::QuasiClosedStuck;
        plan.obstacle = Some(match copies.iter().any(|copy| copy.good) {
            true => {
                "origins are missing, and may have more blocks; if they will not return, run `ozone admin container close \
                 --origins-lost`"
            }
            false => "every replica is corrupt or behind the container's sequence id",
        });
        let lines = self.lines(copies);
        let mut free = match planted!(self, WaitsForEveryOrigin) {
            true => usize::MAX,
            false => self.free_datanodes(container),
        };
        for line in &lines {
            if self.replicate_line(container, copies, (line, &lines), &mut free, plan) {
                plan.health = Health::QuasiClosedStuckUnderReplicated;
            }
        }
        if plan.health == Health::QuasiClosedStuck {
            let mut left = copies.clone();
            for line in &lines {
                self.trim_line(container, &mut left, line, plan);
            }
        }
    }

    /// Groups the replicas by content, with the most complete groups first.
    fn lines<'a>(&self, copies: &Copies<'a>) -> SmallVec<[Line<'a>; 3]> {
        let is_same = |one: &Replica, other: &Replica| {
            let by_origin = !one.is_sound() || planted!(self, WaitsForEveryOrigin);
            one.is_sound() == other.is_sound()
                && one.last_sequence() == other.last_sequence()
                && one.covers(other)
                && other.covers(one)
                && !one.conflicts_with(other)
                && (!by_origin || one.origin == other.origin)
        };
        let mut lines: SmallVec<[Line<'a>; 3]> = SmallVec::new();
        for copy in copies.iter().filter(|copy| copy.replica.is_settled()) {
            match lines.iter_mut().find(|line| is_same(line.content(), copy.replica)) {
                Some(line) => line.copies.push(*copy),
                None => {
                    let copies = [*copy].into_iter().collect();
                    lines.push(Line { copies, is_best: false, wanted: 0 });
                }
            }
        }
        let is_single = lines.len() == 1;
        for line in &mut lines {
            let own = line.content();
            let mut sound = copies.iter().map(|copy| copy.replica).filter(|it| it.is_sound());
            let is_covered =
                sound.any(|other| other.covers(own) && !(own.is_sound() && own.covers(other)));
            let wanted = match (own.is_sound() || is_single, is_covered) {
                (true, false) => self.rules.stuck_best_copies,
                (true, true) | (false, false) => self.rules.stuck_other_copies,
                (false, true) => 1,
            };
            (line.is_best, line.wanted) = (!is_covered, wanted);
        }
        lines.sort_by_key(|line| (!line.is_best, !line.content().is_sound()));
        lines
    }

    fn lacking_of(&self, line: &Line<'_>, is_single: bool) -> usize {
        let stay = || line.copies.iter().filter(|copy| !copy.doomed);
        let serving = stay().filter(|copy| copy.serves()).count();
        match stay().filter(|copy| copy.rests()).count() {
            0 => line.wanted.saturating_sub(serving),
            _ if is_single => self.rules.maintenance_copies_min.saturating_sub(serving),
            _ => usize::from(serving == 0),
        }
    }

    /// Plans the missing replicas of one group on the `free` datanodes. Returns true if the group
    /// makes the container under-replicated. Replicas that no datanode can take do not, as long as
    /// enough are in service and one of those has the group's blocks.
    fn replicate_line(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        (line, lines): (&Line<'_>, &[Line<'_>]),
        free: &mut usize,
        plan: &mut Plan,
    ) -> bool {
        let out_of_service = line.out_of_service_origins();
        let lacking = match self.lacking_of(line, lines.len() == 1) {
            _ if !out_of_service.is_empty() => 1,
            0 => return false,
            lacking => lacking,
        };
        let of_line = |source| line.copies.iter().any(|copy| copy.replica.node == source);
        let pending = self.replication.pending.of(container.id);
        let coming = pending.iter().filter(|op| op.source.is_some_and(of_line)).count();
        let count = lacking.saturating_sub(coming).min(*free);
        *free -= count;
        let serving = || copies.iter().filter(|copy| copy.serves() && !copy.doomed);
        if count > 0 {
            let from = if out_of_service.is_empty() { &line.copies } else { &out_of_service };
            let sources: SmallVec<[NodeIndex; 3]> =
                from.iter().filter(|copy| copy.can_send()).map(|copy| copy.replica.node).collect();
            if !sources.is_empty() {
                let beside = serving().map(|copy| copy.node.rack).collect();
                let copying = Copying { sources, index: 0, count, beside, spare: None };
                plan.add(Step::Copy(copying), "the data of an origin are under-replicated");
            }
            return true;
        }
        if pending.iter().any(|op| matches!(op.kind, Kind::Copy | Kind::Delete)) {
            return true;
        }
        if line.is_best
            && line.content().is_sound()
            && plan.steps.is_empty()
            && let Some(node) = self.displaceable(container, copies, lines)
        {
            let step = Step::Delete(DeleteReason::MakesRoom(node));
            plan.add(step, "no other datanode can take a replica that is more complete");
            return true;
        }
        let resting = copies.iter().filter(|copy| copy.rests()).count();
        let required = container.replication.required_nodes();
        let holds = |copy: &AssessedReplica<'_>| {
            of_line(copy.replica.node) || copy.replica.supersedes(line.content(), container)
        };
        !serving().any(holds) || self.lacking(required, serving().count(), resting) > 0
    }

    /// Finds a replica of a less complete group that may be deleted to free its datanode. The last
    /// replica of an origin is never chosen.
    fn displaceable(
        &self,
        container: &Container,
        copies: &Copies<'_>,
        lines: &[Line<'_>],
    ) -> Option<NodeIndex> {
        let lesser = lines.iter().filter(|line| !line.is_best).flat_map(|line| &line.copies);
        let can_go = |copy: &&AssessedReplica<'_>| {
            let reason = DeleteReason::MakesRoom(copy.replica.node);
            copy.can_go()
                && !is_last_of_origin(copy, copies)
                && self.check_deletion(container, copies, reason).is_ok()
        };
        let worst = lesser.filter(can_go).min_by_key(|copy| victim_rank(container, copy.node));
        worst.map(|copy| copy.replica.node)
    }

    /// Plans the deletion of a group's surplus replicas, and removes them from `left`.
    fn trim_line(
        &self,
        container: &Container,
        left: &mut Copies<'_>,
        line: &Line<'_>,
        plan: &mut Plan,
    ) {
        let mut candidates: Copies<'_> =
            line.copies.iter().filter(|copy| copy.can_go()).copied().collect();
        let mut surplus = candidates.len().saturating_sub(line.wanted);
        candidates.sort_by_key(|copy| (copy.replica.sequence, victim_rank(container, copy.node)));
        for copy in candidates {
            let reason = DeleteReason::Surplus(copy.replica.node);
            if surplus == 0
                || is_last_of_origin(&copy, left)
                || self.check_deletion(container, left, reason).is_err()
            {
                continue;
            }
            surplus -= 1;
            left.retain(|other| other.replica.node != copy.replica.node);
            plan.health = Health::QuasiClosedStuckOverReplicated;
            plan.add(Step::Delete(reason), "the data of an origin are over-replicated");
        }
    }
}

fn is_last_of_origin(copy: &AssessedReplica<'_>, copies: &Copies<'_>) -> bool {
    !copies.iter().any(|other| {
        other.replica.node != copy.replica.node
            && other.replica.origin == copy.replica.origin
            && other.can_go()
    })
}
