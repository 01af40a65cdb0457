//! Rack-aware placement, shared by pipeline creation, re-replication and the container balancer.
//!
//! Replicas are in at least two racks if the cluster has two. Of three replicas, two share a rack,
//! so that the data crosses racks only once (`SCMContainerPlacementRackAware`). Erasure-coded
//! replicas are scattered over all racks.

use smallvec::SmallVec;

use crate::node::{Node, NodeIndex, Rack};

/// A datanode that placement may choose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Candidate {
    /// The candidate datanode's index.
    pub node: NodeIndex,
    /// The rack that the datanode is in.
    pub rack: Rack,
    /// The datanode's load, such as its pipelines or disk utilization, in a unit that the caller
    /// chooses. Lower is preferred.
    pub load: u64,
}

impl Candidate {
    /// Creates a placement candidate for a datanode with the given load.
    pub fn new(node: &Node, load: u64) -> Self {
        Self { node: node.index, rack: node.rack, load }
    }
}

/// The requirements of a placement decision.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// The number of datanodes to choose.
    pub count: usize,
    /// The racks of the existing replicas that will be kept.
    pub beside: &'a [Rack],
    /// Racks of the cluster that have usable datanodes.
    pub racks: usize,
    /// Whether to choose fewer datanodes rather than violate the rack policy.
    pub strict: bool,
    /// How many eligible candidates are compared to pick the least loaded one; 1 if they are sorted
    /// by load already.
    pub compared: usize,
}

/// The rack constraint for the next replica.
enum Wish {
    Any,
    Not(Rack),
    /// Prefer one of these racks, which hold a single replica each, so that the replicas stay in
    /// two racks.
    With(SmallVec<[Rack; 4]>),
}

impl Wish {
    fn after(taken: &[Rack], racks: usize) -> Self {
        let Some(first) = taken.first() else { return Self::Any };
        if racks < 2 {
            return Self::Any;
        }
        if taken.iter().all(|rack| rack == first) {
            return Self::Not(*first);
        }
        let lone =
            taken.iter().filter(|rack| taken.iter().filter(|other| other == rack).count() == 1);
        Self::With(lone.copied().collect())
    }

    fn fits(&self, rack: Rack) -> bool {
        match self {
            Self::Any => true,
            Self::Not(other) => rack != *other,
            Self::With(racks) => racks.contains(&rack),
        }
    }

    fn is_must(&self) -> bool {
        matches!(self, Self::Not(_))
    }
}

/// Chooses datanodes for full replicas from candidates in order of preference. Returns fewer than
/// wanted if the candidates run out.
pub fn choose<'a>(
    order: impl Iterator<Item = &'a Candidate> + Clone,
    wanted: Wanted<'_>,
) -> SmallVec<[NodeIndex; 3]> {
    let mut taken: SmallVec<[Rack; 4]> = wanted.beside.into();
    let mut chosen: SmallVec<[NodeIndex; 3]> = SmallVec::new();
    while chosen.len() < wanted.count {
        let wish = Wish::after(&taken, wanted.racks);
        let free = order.clone().filter(|candidate| !chosen.contains(&candidate.node));
        let fitting = free.clone().filter(|candidate| wish.fits(candidate.rack));
        let mut found = fitting.take(wanted.compared.max(1)).min_by_key(|candidate| candidate.load);
        if found.is_none() && !(wanted.strict && wish.is_must()) {
            found = free.take(wanted.compared.max(1)).min_by_key(|candidate| candidate.load);
        }
        let Some(found) = found else { break };
        taken.push(found.rack);
        chosen.push(found.node);
    }
    chosen
}

/// Chooses datanodes for an erasure-coded container: each in a rack with the fewest of its replicas so far
/// (`SCMContainerPlacementRackScatter`). A strict choice takes only a rack that would still have fewer than the most crowded one.
pub fn scatter<'a>(
    order: impl Iterator<Item = &'a Candidate> + Clone,
    wanted: Wanted<'_>,
) -> SmallVec<[NodeIndex; 3]> {
    let mut taken = wanted.beside.to_vec();
    let mut chosen: SmallVec<[NodeIndex; 3]> = SmallVec::new();
    while chosen.len() < wanted.count {
        let free = order.clone().filter(|candidate| !chosen.contains(&candidate.node));
        let with = |count: usize| {
            let fitting = free.clone().filter(|it| replicas_in(&taken, it.rack) == count);
            fitting.take(wanted.compared.max(1)).min_by_key(|candidate| candidate.load)
        };
        let most = most_in_one_rack(&taken);
        let limit = if wanted.strict { most.saturating_sub(1) } else { most + 1 };
        let Some(found) = (0..limit).find_map(with) else { break };
        taken.push(found.rack);
        chosen.push(found.node);
    }
    chosen
}

/// Counts the replicas in `rack`, where `racks` lists the rack of each replica.
pub fn replicas_in(racks: &[Rack], rack: Rack) -> usize {
    racks.iter().filter(|other| **other == rack).count()
}

/// Returns the largest number of replicas in one rack, which is the most that a rack failure can
/// lose.
pub fn most_in_one_rack(racks: &[Rack]) -> usize {
    racks.iter().map(|rack| replicas_in(racks, *rack)).max().unwrap_or(0)
}

/// Whether replicas in the racks `copies` satisfy the rack policy in a cluster with `racks` racks.
pub fn is_spread(copies: &[Rack], racks: usize) -> bool {
    let Some(first) = copies.first() else { return true };
    copies.len() < 2 || racks < 2 || copies.iter().any(|rack| rack != first)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidates(racks: &[u32]) -> Vec<Candidate> {
        let made = racks.iter().enumerate();
        made.map(|(at, rack)| Candidate { node: NodeIndex(at as u32), rack: Rack(*rack), load: 0 })
            .collect()
    }

    fn racks_of(racks: &[u32], beside: &[Rack], count: usize, strict: bool) -> Vec<u32> {
        let all = candidates(racks);
        let distinct: std::collections::BTreeSet<_> = racks.iter().collect();
        let wanted = Wanted { count, beside, racks: distinct.len(), strict, compared: 1 };
        choose(all.iter(), wanted).iter().map(|node| racks[node.0 as usize]).collect()
    }

    #[test]
    fn three_copies_stand_two_in_one_rack_and_one_in_another() {
        assert_eq!(racks_of(&[1, 1, 1, 2, 3], &[], 3, false), [1, 2, 1]);
        assert_eq!(racks_of(&[1, 1, 1], &[], 3, false), [1, 1, 1]);
        // Nothing but the rack that has both already is left.
        assert_eq!(racks_of(&[1, 1], &[Rack(1), Rack(1)], 1, false), [1]);
    }

    #[test]
    fn a_copy_goes_where_the_others_are_not_or_else_anywhere() {
        assert_eq!(racks_of(&[1, 1, 2], &[Rack(1), Rack(1)], 1, false), [2]);
        assert_eq!(racks_of(&[3, 1, 2], &[Rack(1), Rack(2)], 1, false), [1]);
        assert_eq!(racks_of(&[3], &[Rack(1), Rack(2)], 1, false), [3]);
    }

    #[test]
    fn a_strict_choice_is_short_rather_than_in_one_rack() {
        let all = candidates(&[1, 1, 1]);
        let wanted = Wanted { count: 3, beside: &[], racks: 2, strict: true, compared: 1 };
        assert_eq!(choose(all.iter(), wanted).len(), 1);
    }

    #[test]
    fn of_two_that_would_do_the_one_with_less_load_is_taken() {
        let mut all = candidates(&[1, 1, 1]);
        all[0].load = 9;
        let wanted = Wanted { count: 1, beside: &[], racks: 1, strict: false, compared: 2 };
        assert_eq!(choose(all.iter(), wanted)[0], NodeIndex(1));
    }
}
