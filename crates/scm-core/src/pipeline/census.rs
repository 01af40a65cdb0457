//! Who may carry another pipeline, the least loaded first: counted once, however many are made.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hdds_types::{ReplicationConfig, ReplicationFactor};
use smallvec::SmallVec;

use super::create::PlacementError;
use crate::Core;
use crate::ledger::{Carried, Pipeline};
use crate::node::{Node, NodeIndex};
use crate::placement::{Candidate, Wanted, choose};

const ONE: ReplicationConfig = ReplicationConfig::Ratis(ReplicationFactor::One);
const THREE: ReplicationConfig = ReplicationConfig::Ratis(ReplicationFactor::Three);
/// A load of as much as a datanode may carry.
const FULL: u64 = 1_000_000;
/// For the sake of newcomers a datanode takes one more for each so many pipelines that it may carry.
const SPARE_ONE_IN: u64 = 3;

/// How much a datanode has to do, in relation to what it may, and a random number: equal ones come in any order, so
/// that the same three do not always meet.
type Place = (u64, u64);

/// A datanode's part in it.
#[derive(Clone, Copy, Default)]
struct Part {
    carried: Carried,
    limit: u64,
    place: Option<Place>,
}

/// All datanodes, and what they carry.
pub(super) struct Census {
    parts: Vec<Part>,
    in_all: Carried,
    /// With room for a container.
    suitable: usize,
    /// Of them, those that may carry one more of three members.
    order: BTreeMap<Place, Candidate>,
    /// The same before anybody asked for an order.
    unordered: Vec<(Place, Candidate)>,
    /// Of them, those that carry what they may, and can take one more beside a newcomer.
    spare: Vec<(Place, Candidate)>,
    /// Of them, those with none of their own.
    alone: Vec<NodeIndex>,
    racks: usize,
}

impl Core {
    /// Looks up what every datanode carries; pipelines that are being made included.
    pub(super) fn take_census(&mut self) -> Census {
        let mut census = Census {
            parts: Vec::with_capacity(self.nodes.len()),
            in_all: self.ledger.carried(),
            suitable: 0,
            order: BTreeMap::new(),
            unordered: Vec::new(),
            spare: Vec::new(),
            alone: Vec::new(),
            racks: 0,
        };
        let coming = self.coming_pipelines();
        for pipeline in coming.filter_map(|wire| Pipeline::from_proto(wire, 0)) {
            census.in_all.add(pipeline.replication, false);
            for member in &pipeline.members {
                if let Some(node) = self.nodes.get(*member) {
                    let leads = pipeline.is_led_by(*member);
                    census.of(node.index).carried.add(pipeline.replication, leads);
                }
            }
        }
        let limits = self.limits();
        let mut racks = SmallVec::<[_; 8]>::new();
        let chance = &mut self.rng;
        for node in self.nodes.iter() {
            let part = census.of(node.index);
            part.carried.join(self.ledger.carried_by(node.id));
            if !node.is_usable() || !node.has_disks_for_pipeline(&self.rules) {
                continue;
            }
            part.limit = limits.of(node);
            let is_alone = part.carried.ones == 0;
            census.suitable += 1;
            census.alone.extend(is_alone.then_some(node.index));
            if !racks.contains(&node.rack) {
                racks.push(node.rack);
            }
            let filed = census.file(Candidate::new(node, 0), chance.next_u64());
            census.unordered.extend(filed);
        }
        for (before, now) in self.moved_leaders() {
            for (node, change) in [(before, -1), (now, 1)] {
                if let Some(node) = self.nodes.get(node) {
                    let led = &mut census.of(node.index).carried.led;
                    *led = led.saturating_add_signed(change);
                }
            }
        }
        census.racks = racks.len();
        census
    }

    /// Members for one more pipeline, which are then counted as carrying it; the one that should lead comes with them.
    pub(super) fn place(
        &mut self,
        census: &mut Census,
        replication: ReplicationConfig,
    ) -> Result<(SmallVec<[NodeIndex; 3]>, Option<NodeIndex>), PlacementError> {
        match replication {
            ONE => {
                let none = PlacementError::Nodes { required: 1, found: 0 };
                let free = self.rng.below(census.alone.len());
                if census.alone.is_empty() {
                    return Err(none);
                }
                let node = census.alone.swap_remove(free);
                census.of(node).carried.ones = 1;
                census.in_all.ones += 1;
                Ok((SmallVec::from_slice(&[node]), Some(node)))
            }
            THREE => {
                self.check_limit(census)?;
                let members = census.three()?;
                let leader = self.count_in(census, &members);
                Ok((members, leader))
            }
            other => Err(PlacementError::Unsupported(other)),
        }
    }

    /// As [`Self::place`], for a datanode that lacks several pipelines because all others have theirs: two of them take one more.
    pub(super) fn place_newcomer(
        &mut self,
        census: &mut Census,
    ) -> Option<(SmallVec<[NodeIndex; 3]>, Option<NodeIndex>)> {
        self.check_limit(census).ok()?;
        let members = census.around_newcomer()?;
        census.spare.retain(|(_, spare)| !members.contains(&spare.node));
        let leader = self.count_in(census, &members);
        Some((members, leader))
    }

    /// Counts a new pipeline of three members, and says who should lead it.
    fn count_in(&mut self, census: &mut Census, members: &[NodeIndex]) -> Option<NodeIndex> {
        let leader = self.choose_leader(census, members);
        for index in members {
            let part = census.of(*index);
            part.carried.add(THREE, leader == Some(*index));
            if let Some(place) = part.place.take() {
                census.order.remove(&place);
            }
            let chance = self.rng.next_u64();
            let filed =
                self.nodes.at(*index).and_then(|node| census.file(Candidate::new(node, 0), chance));
            census.order.extend(filed);
        }
        census.in_all.threes += 1;
        leader
    }

    /// Who leads least, in relation to what it may carry, and fastest. Of two racks it is in the one with two members, so that data go
    /// to the other rack once.
    fn choose_leader(&self, census: &mut Census, members: &[NodeIndex]) -> Option<NodeIndex> {
        let rack = |node: &NodeIndex| self.nodes.at(*node).map(|node| node.rack);
        let neighbours =
            |node: &NodeIndex| members.iter().filter(|other| rack(other) == rack(node)).count();
        let best = members.iter().min_by_key(|node| {
            let part = census.of(**node);
            let load = part.carried.led * FULL / part.limit.max(1);
            let delay = self.nodes.at(**node).map_or(0, Node::log_delay);
            (Reverse(neighbours(node)), load, delay)
        });
        best.copied()
    }

    /// Limits over the whole cluster.
    fn check_limit(&self, census: &Census) -> Result<(), PlacementError> {
        let in_all = self.rules.pipelines_max;
        let (most, limit) = if let Some(per_node) = self.limits().common() {
            let members = THREE.required_nodes() as u64;
            (per_node * self.nodes.usable() as u64 / members, per_node)
        } else if in_all > 0 {
            (in_all.saturating_sub(census.in_all.ones), in_all)
        } else {
            return Ok(());
        };
        if census.in_all.threes < most {
            return Ok(());
        }
        Err(PlacementError::Limit { limit, replication: THREE })
    }
}

impl Census {
    /// Pipelines of three members, and of one.
    pub(super) fn totals(&self) -> (u64, u64) {
        (self.in_all.threes, self.in_all.ones)
    }

    /// Pipelines of three members that a datanode carries, those it may, and those it leads.
    pub(super) fn of_node(&mut self, node: NodeIndex) -> (u64, u64, u64) {
        let part = self.of(node);
        (part.carried.threes, part.limit, part.carried.led)
    }

    fn of(&mut self, node: NodeIndex) -> &mut Part {
        let at = node.0 as usize;
        if self.parts.len() <= at {
            self.parts.resize(at + 1, Part::default());
        }
        &mut self.parts[at]
    }

    /// Where a datanode belongs by its load, if it may carry more.
    fn file(&mut self, candidate: Candidate, chance: u64) -> Option<(Place, Candidate)> {
        let part = self.of(candidate.node);
        let Part { carried, limit, .. } = *part;
        let place = ((carried.threes * FULL).checked_div(limit)?, chance);
        if carried.threes < limit {
            part.place = Some(place);
            return Some((place, candidate));
        }
        if carried.threes < limit + limit.div_ceil(SPARE_ONE_IN) {
            self.spare.push((place, candidate));
        }
        None
    }

    fn sort(&mut self) {
        if !self.unordered.is_empty() {
            self.order = std::mem::take(&mut self.unordered).into_iter().collect();
        }
    }

    /// The least loaded one that lacks several pipelines, with the least loaded two that can stand beside it.
    fn around_newcomer(&mut self) -> Option<SmallVec<[NodeIndex; 3]>> {
        self.sort();
        let newcomer = self.order.values().find(|candidate| {
            let part = &self.parts[candidate.node.0 as usize];
            part.carried.threes + 1 < part.limit
        })?;
        self.spare.sort_by_key(|(place, _)| *place);
        let others = self.order.values().filter(|other| other.node != newcomer.node);
        let others = others.chain(self.spare.iter().map(|(_, spare)| spare));
        let wanted = Wanted {
            count: 2,
            beside: &[newcomer.rack],
            racks: self.racks,
            strict: true,
            compared: 1,
        };
        let mut members = choose(others, wanted);
        members.push(newcomer.node);
        (members.len() == THREE.required_nodes()).then_some(members)
    }

    /// The least loaded; over two racks where there are several.
    fn three(&mut self) -> Result<SmallVec<[NodeIndex; 3]>, PlacementError> {
        self.sort();
        let required = THREE.required_nodes();
        let found = if self.suitable < required { self.suitable } else { self.order.len() };
        let none = PlacementError::Nodes { required, found };
        if found < required {
            return Err(none);
        }
        let wanted =
            Wanted { count: required, beside: &[], racks: self.racks, strict: true, compared: 1 };
        let chosen = choose(self.order.values(), wanted);
        if chosen.len() < required { Err(none) } else { Ok(chosen) }
    }
}
