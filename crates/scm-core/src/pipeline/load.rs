//! Who may carry another pipeline, the least loaded first: counted once, however many are made.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use hdds_types::{ReplicationConfig, ReplicationFactor};
use smallvec::SmallVec;

use super::create::PlacementError;
use crate::Core;
use crate::ledger::{Pipeline, PipelineCounts};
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
type Rank = (u64, u64);

/// A datanode's part in it.
#[derive(Clone, Copy, Default)]
struct NodeLoad {
    carried: PipelineCounts,
    limit: u64,
    rank: Option<Rank>,
}

/// All datanodes, and what they carry.
pub(super) struct ClusterLoad {
    nodes: Vec<NodeLoad>,
    in_all: PipelineCounts,
    /// With room for a container.
    suitable: usize,
    /// Of them, those that may carry one more of three members.
    ranked: BTreeMap<Rank, Candidate>,
    /// The same before anybody asked for an order.
    unranked: Vec<(Rank, Candidate)>,
    /// Of them, those that carry what they may, and can take one more beside a newcomer.
    spare: Vec<(Rank, Candidate)>,
    /// Of them, those with none of their own.
    alone: Vec<NodeIndex>,
    racks: usize,
}

impl Core {
    /// Looks up what every datanode carries; pipelines that are being made included.
    pub(super) fn measure_load(&mut self) -> ClusterLoad {
        let mut cluster_load = ClusterLoad {
            nodes: Vec::with_capacity(self.nodes.len()),
            in_all: self.ledger.carried(),
            suitable: 0,
            ranked: BTreeMap::new(),
            unranked: Vec::new(),
            spare: Vec::new(),
            alone: Vec::new(),
            racks: 0,
        };
        let coming = self.coming_pipelines();
        for pipeline in coming.filter_map(|wire| Pipeline::from_proto(wire, 0)) {
            cluster_load.in_all.add(pipeline.replication, false);
            for member in &pipeline.members {
                if let Some(node) = self.nodes.get(*member) {
                    let leads = pipeline.is_led_by(*member);
                    cluster_load.of(node.index).carried.add(pipeline.replication, leads);
                }
            }
        }
        let limits = self.limits();
        let mut racks = SmallVec::<[_; 8]>::new();
        let chance = &mut self.rng;
        for node in self.nodes.iter() {
            let node_load = cluster_load.of(node.index);
            node_load.carried.join(self.ledger.carried_by(node.id));
            if !node.is_usable() || !node.has_disks_for_pipeline(&self.rules) {
                continue;
            }
            node_load.limit = limits.of(node);
            let is_alone = node_load.carried.ones == 0;
            cluster_load.suitable += 1;
            cluster_load.alone.extend(is_alone.then_some(node.index));
            if !racks.contains(&node.rack) {
                racks.push(node.rack);
            }
            let entry = cluster_load.rank_node(Candidate::new(node, 0), chance.next_u64());
            cluster_load.unranked.extend(entry);
        }
        for (before, now) in self.moved_leaders() {
            for (node, change) in [(before, -1), (now, 1)] {
                if let Some(node) = self.nodes.get(node) {
                    let led = &mut cluster_load.of(node.index).carried.led;
                    *led = led.saturating_add_signed(change);
                }
            }
        }
        cluster_load.racks = racks.len();
        cluster_load
    }

    /// Members for one more pipeline, which are then counted as carrying it; the one that should lead comes with them.
    pub(super) fn place(
        &mut self,
        cluster_load: &mut ClusterLoad,
        replication: ReplicationConfig,
    ) -> Result<(SmallVec<[NodeIndex; 3]>, Option<NodeIndex>), PlacementError> {
        match replication {
            ONE => {
                let none = PlacementError::Nodes { required: 1, found: 0 };
                let free = self.rng.below(cluster_load.alone.len());
                if cluster_load.alone.is_empty() {
                    return Err(none);
                }
                let node = cluster_load.alone.swap_remove(free);
                cluster_load.of(node).carried.ones = 1;
                cluster_load.in_all.ones += 1;
                Ok((SmallVec::from_slice(&[node]), Some(node)))
            }
            THREE => {
                self.check_limit(cluster_load)?;
                let members = cluster_load.three()?;
                let leader = self.count_in(cluster_load, &members);
                Ok((members, leader))
            }
            other => Err(PlacementError::Unsupported(other)),
        }
    }

    /// As [`Self::place`], for a datanode that lacks several pipelines because all others have theirs: two of them take one more.
    pub(super) fn place_on_new_node(
        &mut self,
        cluster_load: &mut ClusterLoad,
    ) -> Option<(SmallVec<[NodeIndex; 3]>, Option<NodeIndex>)> {
        self.check_limit(cluster_load).ok()?;
        let members = cluster_load.around_new_node()?;
        cluster_load.spare.retain(|(_, spare)| !members.contains(&spare.node));
        let leader = self.count_in(cluster_load, &members);
        Some((members, leader))
    }

    /// Counts a new pipeline of three members, and says who should lead it.
    fn count_in(
        &mut self,
        cluster_load: &mut ClusterLoad,
        members: &[NodeIndex],
    ) -> Option<NodeIndex> {
        let leader = self.choose_leader(cluster_load, members);
        for index in members {
            let node_load = cluster_load.of(*index);
            node_load.carried.add(THREE, leader == Some(*index));
            if let Some(rank) = node_load.rank.take() {
                cluster_load.ranked.remove(&rank);
            }
            let chance = self.rng.next_u64();
            let entry = self
                .nodes
                .at(*index)
                .and_then(|node| cluster_load.rank_node(Candidate::new(node, 0), chance));
            cluster_load.ranked.extend(entry);
        }
        cluster_load.in_all.threes += 1;
        leader
    }

    /// Who leads least, in relation to what it may carry, and fastest. Of two racks it is in the one with two members, so that data go
    /// to the other rack once.
    fn choose_leader(
        &self,
        cluster_load: &mut ClusterLoad,
        members: &[NodeIndex],
    ) -> Option<NodeIndex> {
        let rack = |node: &NodeIndex| self.nodes.at(*node).map(|node| node.rack);
        let neighbours =
            |node: &NodeIndex| members.iter().filter(|other| rack(other) == rack(node)).count();
        let best = members.iter().min_by_key(|node| {
            let node_load = cluster_load.of(**node);
            let load = node_load.carried.led * FULL / node_load.limit.max(1);
            let delay = self.nodes.at(**node).map_or(0, Node::log_delay);
            (Reverse(neighbours(node)), load, delay)
        });
        best.copied()
    }

    /// Limits over the whole cluster.
    fn check_limit(&self, cluster_load: &ClusterLoad) -> Result<(), PlacementError> {
        let in_all = self.rules.pipelines_max;
        let (most, limit) = if let Some(per_node) = self.limits().common() {
            let members = THREE.required_nodes() as u64;
            (per_node * self.nodes.usable() as u64 / members, per_node)
        } else if in_all > 0 {
            (in_all.saturating_sub(cluster_load.in_all.ones), in_all)
        } else {
            return Ok(());
        };
        if cluster_load.in_all.threes < most {
            return Ok(());
        }
        Err(PlacementError::Limit { limit, replication: THREE })
    }
}

impl ClusterLoad {
    /// Pipelines of three members, and of one.
    pub(super) fn totals(&self) -> (u64, u64) {
        (self.in_all.threes, self.in_all.ones)
    }

    /// Pipelines of three members that a datanode carries, those it may, and those it leads.
    pub(super) fn of_node(&mut self, node: NodeIndex) -> (u64, u64, u64) {
        let node_load = self.of(node);
        (node_load.carried.threes, node_load.limit, node_load.carried.led)
    }

    fn of(&mut self, node: NodeIndex) -> &mut NodeLoad {
        let at = node.0 as usize;
        if self.nodes.len() <= at {
            self.nodes.resize(at + 1, NodeLoad::default());
        }
        &mut self.nodes[at]
    }

    /// Where a datanode belongs by its load, if it may carry more.
    fn rank_node(&mut self, candidate: Candidate, chance: u64) -> Option<(Rank, Candidate)> {
        let node_load = self.of(candidate.node);
        let NodeLoad { carried, limit, .. } = *node_load;
        let rank = ((carried.threes * FULL).checked_div(limit)?, chance);
        if carried.threes < limit {
            node_load.rank = Some(rank);
            return Some((rank, candidate));
        }
        if carried.threes < limit + limit.div_ceil(SPARE_ONE_IN) {
            self.spare.push((rank, candidate));
        }
        None
    }

    fn sort(&mut self) {
        if !self.unranked.is_empty() {
            self.ranked = std::mem::take(&mut self.unranked).into_iter().collect();
        }
    }

    /// The least loaded one that lacks several pipelines, with the least loaded two that can stand beside it.
    fn around_new_node(&mut self) -> Option<SmallVec<[NodeIndex; 3]>> {
        self.sort();
        let new_node = self.ranked.values().find(|candidate| {
            let node_load = &self.nodes[candidate.node.0 as usize];
            node_load.carried.threes + 1 < node_load.limit
        })?;
        self.spare.sort_by_key(|(rank, _)| *rank);
        let others = self.ranked.values().filter(|other| other.node != new_node.node);
        let others = others.chain(self.spare.iter().map(|(_, spare)| spare));
        let wanted = Wanted {
            count: 2,
            beside: &[new_node.rack],
            racks: self.racks,
            strict: true,
            compared: 1,
        };
        let mut members = choose(others, wanted);
        members.push(new_node.node);
        (members.len() == THREE.required_nodes()).then_some(members)
    }

    /// The least loaded; over two racks where there are several.
    fn three(&mut self) -> Result<SmallVec<[NodeIndex; 3]>, PlacementError> {
        self.sort();
        let required = THREE.required_nodes();
        let found = if self.suitable < required { self.suitable } else { self.ranked.len() };
        let none = PlacementError::Nodes { required, found };
        if found < required {
            return Err(none);
        }
        let wanted =
            Wanted { count: required, beside: &[], racks: self.racks, strict: true, compared: 1 };
        let chosen = choose(self.ranked.values(), wanted);
        if chosen.len() < required { Err(none) } else { Ok(chosen) }
    }
}
