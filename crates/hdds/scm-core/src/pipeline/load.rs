//! Chooses the least loaded datanodes for new RATIS pipelines. The load is measured once for any
//! number of pipelines.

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
/// The fixed-point load of a datanode that is at its pipeline limit.
const FULL: u64 = 1_000_000;
/// To form pipelines with new datanodes, a datanode may exceed its limit by one for every
/// `SPARE_ONE_IN` pipelines of that limit.
const SPARE_ONE_IN: u64 = 3;

/// The sort key of a datanode: its pipeline count relative to its limit, and a random tie-breaker,
/// so that the same three datanodes are not always grouped.
type Rank = (u64, u64);

/// One datanode's pipeline counts, its limit, and its rank among the candidates.
#[derive(Clone, Copy, Default)]
struct NodeLoad {
    carried: PipelineCounts,
    limit: u64,
    rank: Option<Rank>,
}

/// A snapshot of the pipeline load of all datanodes.
pub(super) struct ClusterLoad {
    nodes: Vec<NodeLoad>,
    in_all: PipelineCounts,
    /// The number of usable datanodes whose disks allow another pipeline.
    suitable: usize,
    /// The suitable datanodes that are below their RATIS/THREE limit, least loaded first.
    ranked: BTreeMap<Rank, Candidate>,
    /// The entries of `ranked` before they are sorted, which happens on first use.
    unranked: Vec<(Rank, Candidate)>,
    /// The suitable datanodes that are at their limit, but may join one more pipeline with a new
    /// datanode.
    spare: Vec<(Rank, Candidate)>,
    /// The suitable datanodes that have no RATIS/ONE pipeline.
    alone: Vec<NodeIndex>,
    racks: usize,
}

impl Core {
    /// Measures the pipeline load of every datanode, including pipelines that are proposed but not
    /// applied.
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
        let coming = coming.filter_map(|wire| Pipeline::from_proto(wire, 0));
        for pipeline in coming.filter(|pipeline| !pipeline.is_degraded()) {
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
            // The rack of a silent datanode still counts, or a pause would leave pipelines in one rack.
            if !racks.contains(&node.rack) {
                racks.push(node.rack);
            }
            if node.is_silent || self.leader.substitutes.stragglers.contains(&node.id) {
                continue;
            }
            let is_alone = node_load.carried.ones == 0;
            cluster_load.suitable += 1;
            cluster_load.alone.extend(is_alone.then_some(node.index));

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

    /// Chooses the members and the suggested leader of one more pipeline, and adds it to
    /// `cluster_load`.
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

    /// Like [`Self::place`], but for a datanode that lacks several pipelines because all others are
    /// at their limits. Two of them may exceed their limit.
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

    /// Adds a new RATIS/THREE pipeline to `cluster_load`, and returns its suggested leader.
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

    /// Chooses the member that leads the fewest pipelines relative to its limit, then the one with
    /// the fastest Raft log. In a pipeline over two racks, the leader is in the rack with two
    /// members, so that data crosses racks only once.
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

    /// Checks that one more RATIS/THREE pipeline stays within the cluster-wide limit.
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
    /// Returns the cluster's numbers of RATIS/THREE and RATIS/ONE pipelines.
    pub(super) fn totals(&self) -> (u64, u64) {
        (self.in_all.threes, self.in_all.ones)
    }

    /// Returns a datanode's number of RATIS/THREE pipelines, its limit, and the number that it
    /// leads.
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

    /// Returns a datanode's rank if it is below its pipeline limit. One that is at the limit may be
    /// recorded in `spare` instead.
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

    /// Chooses the least loaded datanode that is at least two pipelines below its limit, and the
    /// two least loaded partners that satisfy rack placement.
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

    /// Chooses the three least loaded datanodes, spread over two racks if the cluster has several.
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
