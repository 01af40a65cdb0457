//! Which datanodes get data: one rule for pipelines, copies and balancing.
//!
//! Copies stand in at least two racks where there are two; of three, two share one, so that only one of them crosses
//! the network between racks (`SCMContainerPlacementRackAware`). Erasure-coded replicas are scattered over all racks.

use smallvec::SmallVec;

use crate::node::{Node, NodeIndex, Rack};

/// A datanode that may be chosen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Candidate {
    /// Which one.
    pub node: NodeIndex,
    /// Where it stands.
    pub rack: Rack,
    /// How much it has to do or to hold already, in whatever unit the caller compares.
    pub load: u64,
}

impl Candidate {
    /// This datanode.
    pub fn new(node: &Node, load: u64) -> Self {
        Self { node: node.index, rack: node.rack, load }
    }
}

/// What is looked for.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// How many datanodes.
    pub count: usize,
    /// Racks of those that hold the same data and will keep it.
    pub beside: &'a [Rack],
    /// Racks of the cluster that have usable datanodes.
    pub racks: usize,
    /// Better none than all in one rack.
    pub strict: bool,
    /// Of so many that would do, the one with the least load is taken: 1 where they come in the order of their load.
    pub compared: usize,
}

/// Which rack the next copy belongs into.
enum Wish {
    Any,
    Not(Rack),
    /// One that has one copy only, so that it stays at two racks.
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

/// Chooses from candidates that come in order of preference. Fewer than wanted when there are no more.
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

/// How many of the replicas in `racks` are in this one.
pub fn replicas_in(racks: &[Rack], rack: Rack) -> usize {
    racks.iter().filter(|other| **other == rack).count()
}

/// The replicas that the loss of one rack can take.
pub fn most_in_one_rack(racks: &[Rack]) -> usize {
    racks.iter().map(|rack| replicas_in(racks, *rack)).max().unwrap_or(0)
}

/// Whether copies in these racks are spread as they should be, in a cluster of so many racks.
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
