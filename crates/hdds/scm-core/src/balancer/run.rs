//! Runs the container balancer's iterations: chooses containers, sources and targets, and tracks
//! the moves.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use hdds_proto::hdds::ContainerBalancerConfigurationProto;
use hdds_types::{ContainerId, ContainerState, ReplicationConfig};
use prost::Message;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use super::{Balancing, Ending, Iteration};
use crate::ledger::{Container, ReplicaState};
use crate::node::{Node, NodeIndex, Rack};
use crate::replication::Health;
use crate::{Core, Millis, ReplicatedCall, placement};

/// The key of the service configuration row that stores the balancer's settings and whether it
/// runs.
const SERVICE: &str = "ContainerBalancer";
/// The maximum moves scheduled in one step, which bounds how long SCM's lock is held.
const MOVES_PER_STEP_MAX: usize = 20;
/// The maximum containers considered for a move while SCM's lock is held. `TARGETS_MAX` limits the
/// target datanodes considered for each.
const OFFERS_PER_STEP_MAX: usize = 100;
const TARGETS_MAX: usize = 100;
/// The maximum containers of one datanode that are sorted by size as candidates for a move.
const COMPARED_MAX: usize = 1_000;
/// How long the list of datanodes sorted by utilization is cached.
const NODE_CACHE_AGE_MAX: Millis = 1_000;
/// The maximum number of iterations whose statistics are kept.
const REMEMBERED_MAX: usize = 100;

/// A container move in progress, with its deadline.
#[derive(Clone, Copy, Debug)]
struct Move {
    from: NodeIndex,
    to: NodeIndex,
    bytes: u64,
    until: Millis,
}

/// The state of the container balancer on this SCM.
#[derive(Default)]
pub struct Balancer {
    run: Option<Run>,
    /// Whether this SCM has checked for a stored run of a previous leader to resume.
    has_looked: bool,
}

/// A balancer run, from its start until it is stopped or its last iteration ends.
pub struct Run {
    /// The settings and limits of this run.
    pub rules: Balancing,
    /// When the run started, by the wall clock.
    pub started_ms: Millis,
    /// The statistics of the current and earlier iterations, newest first.
    pub iterations: VecDeque<Iteration>,
    moves: BTreeMap<ContainerId, Move>,
    /// The candidate containers of each source datanode, largest last.
    offers: BTreeMap<NodeIndex, Vec<ContainerId>>,
    /// The cached list of participating datanodes, fullest first, and when it was computed.
    node_cache: (Millis, Vec<Fullness>),
    /// Whether the current iteration has stopped scheduling moves.
    is_full: bool,
}

impl Balancer {
    /// Returns the current run; `None` if the balancer is stopped.
    pub fn run(&self) -> Option<&Run> {
        self.run.as_ref()
    }
}

/// The disk utilization of a datanode, in bytes.
struct Fullness {
    node: NodeIndex,
    rack: Rack,
    capacity: u64,
    used: u64,
}

impl Fullness {
    /// Returns the utilization in percent after adding `bytes`, which may be negative.
    #[allow(clippy::cast_precision_loss, reason = "compared with a threshold in percent")]
    fn with(&self, bytes: i64) -> f64 {
        let used = self.used.saturating_add_signed(bytes);
        100.0 * used as f64 / self.capacity.max(1) as f64
    }
}

impl Core {
    /// Returns the container balancer's current run; `None` if it is stopped.
    pub fn balancer(&self) -> Option<&Run> {
        self.leader.balancer.run()
    }

    /// Starts the container balancer and replicates its settings.
    ///
    /// # Errors
    /// This SCM is not the leader or is in safe mode, the balancer is running already, or the
    /// settings are invalid.
    pub fn start_balancer(&mut self, rules: Balancing, now: Millis) -> Result<(), String> {
        if self.leader_term.is_none() {
            return Err("SCM is not the leader".to_owned());
        }
        if self.safe_mode.is_active() {
            return Err("SCM is in safe mode".to_owned());
        }
        if self.leader.balancer.run.is_some() {
            return Err("Cannot start ContainerBalancer because it's already running".to_owned());
        }
        if let Some(error) = rules.error(self.rules.container_bytes) {
            return Err(error);
        }
        let named = rules.only_nodes.iter().chain(&rules.other_nodes);
        if let Some(name) = named.into_iter().find(|name| self.nodes.by_address(name).is_none()) {
            return Err(format!("Datanode {name} not found"));
        }
        self.save_balancing(&rules, true, 0);
        self.begin_run(rules, 0, now);
        Ok(())
    }

    /// Stops the container balancer and replicates that it is stopped.
    pub fn stop_balancer(&mut self) {
        if let Some(run) = self.leader.balancer.run.take() {
            self.save_balancing(&run.rules, false, 0);
            self.note("the container balancer was stopped".to_owned());
            for id in run.moves.into_keys() {
                self.replication.forget_move(id);
            }
        }
    }

    fn save_balancing(&mut self, rules: &Balancing, runs: bool, next: u32) {
        let value = Bytes::from(rules.to_proto(runs, next).encode_to_vec());
        self.propose(ReplicatedCall::SaveConfiguration { service: SERVICE.to_owned(), value });
    }

    fn begin_run(&mut self, rules: Balancing, before: u32, now: Millis) {
        let first = Iteration { number: before + 1, began: now, ..Iteration::default() };
        self.leader.balancer.run = Some(Run {
            rules,
            started_ms: self.ledger.wall(now),
            iterations: VecDeque::from([first]),
            moves: BTreeMap::new(),
            offers: BTreeMap::new(),
            node_cache: (0, Vec::new()),
            is_full: false,
        });
    }

    /// Resumes a balancer run that was started by a previous leader, or by this SCM before a
    /// restart.
    fn resume_balancer(&mut self, now: Millis) {
        if self.leader.balancer.has_looked {
            return;
        }
        self.leader.balancer.has_looked = true;
        let Some(row) = self.ledger.setting(SERVICE) else { return };
        let Ok(proto) = ContainerBalancerConfigurationProto::decode(row.clone()) else { return };
        if proto.should_run {
            let before = u32::try_from(proto.next_iteration_index.unwrap_or(0)).unwrap_or(0);
            self.begin_run(Balancing::default().with(&proto), before, now);
        }
    }

    /// Runs one step of the balancer. Returns true if more work is ready now.
    pub fn balance(&mut self, now: Millis) -> bool {
        if !self.discards_replicas(now) {
            return false;
        }
        self.resume_balancer(now);
        let Some(mut run) = self.leader.balancer.run.take() else { return false };
        self.follow_moves(&mut run, now);
        let ended = run.iterations.front().and_then(|iteration| iteration.ended);
        let is_busy = match ended {
            None if run.is_full && run.moves.is_empty() => {
                run.end(now, Ending::Completed);
                false
            }
            None if run.is_full => false,
            None => self.schedule(&mut run, now),
            Some((at, _)) if now.saturating_sub(at) >= run.rules.pause_ms => {
                run.go_on(now);
                true
            }
            Some(_) => false,
        };
        if run.is_over() {
            let number = run.iterations.front().map_or(0, |iteration| iteration.number);
            self.note(format!("the container balancer finished after {number} iterations"));
            self.save_balancing(&run.rules, false, 0);
        } else {
            self.leader.balancer.run = Some(run);
        }
        is_busy
    }

    /// Counts and removes the moves that have completed, failed or timed out.
    fn follow_moves(&mut self, run: &mut Run, now: Millis) {
        let Some(iteration) = run.iterations.front_mut() else { return };
        let replication = &mut self.replication;
        run.moves.retain(|id, way| {
            let has = |node: NodeIndex| {
                self.ledger
                    .container(*id)
                    .is_some_and(|container| container.replica(node).is_some())
            };
            let is_silent = |node| self.nodes.at(node).is_none_or(|node| node.is_silent);
            match (has(way.from), has(way.to)) {
                (false, true) => {
                    iteration.moved += 1;
                    iteration.bytes_moved += way.bytes;
                }
                (false, false) => iteration.failed += 1,
                _ if now >= way.until => iteration.late += 1,
                // The next iteration must not wait until that datanode is dead.
                _ if is_silent(way.from) || is_silent(way.to) => iteration.failed += 1,
                // Both replicas exist, and the replication manager will delete the surplus one.
                (true, true) => return true,
                // The replicate command failed or timed out.
                (true, false) if replication.under_way(*id) == 0 => iteration.failed += 1,
                (true, false) => return true,
            }
            replication.forget_move(*id);
            false
        });
    }

    /// Returns the participating datanodes, fullest first. Moves in progress count as completed.
    fn fullest(&self, run: &mut Run, now: Millis) -> Vec<Fullness> {
        if !run.node_cache.1.is_empty() && now.saturating_sub(run.node_cache.0) < NODE_CACHE_AGE_MAX
        {
            return std::mem::take(&mut run.node_cache.1);
        }
        run.node_cache.0 = now;
        let mut nodes: Vec<Fullness> =
            self.nodes.iter().filter(|node| run.takes(node)).map(fullness).collect();
        let mut coming: FxHashMap<NodeIndex, i64> = FxHashMap::default();
        for way in run.moves.values() {
            *coming.entry(way.to).or_default() += count(way.bytes);
            *coming.entry(way.from).or_default() -= count(way.bytes);
        }
        for node in &mut nodes {
            let change = coming.get(&node.node).copied().unwrap_or(0);
            node.used = node.used.saturating_add_signed(change);
        }
        nodes.sort_by(|one, other| other.with(0).total_cmp(&one.with(0)));
        nodes
    }

    /// Schedules moves from the fullest datanodes until a limit is reached. Returns true if more
    /// can be scheduled.
    fn schedule(&mut self, run: &mut Run, now: Millis) -> bool {
        let mut nodes = self.fullest(run, now);
        let goes_on = self.schedule_some(run, &mut nodes, now);
        run.node_cache.1 = nodes;
        goes_on
    }

    fn schedule_some(&mut self, run: &mut Run, nodes: &mut [Fullness], now: Millis) -> bool {
        let capacity: u64 = nodes.iter().map(|node| node.capacity).sum();
        let used: u64 = nodes.iter().map(|node| node.used).sum();
        let all = Fullness { node: NodeIndex(0), rack: Rack(0), capacity, used }.with(0);
        let (low, high) = (all - run.rules.threshold, all + run.rules.threshold);
        let mut offers = OFFERS_PER_STEP_MAX;
        for _ in 0..MOVES_PER_STEP_MAX {
            let chosen = self.choose_move(run, nodes, (low, all, high), &mut offers, now);
            let Some((id, way)) = chosen else {
                if offers == 0 {
                    return true;
                }
                run.is_full = true;
                let has_moves =
                    run.iterations.front().is_some_and(|iteration| iteration.scheduled > 0);
                if !has_moves {
                    run.end(now, Ending::Balanced);
                }
                return false;
            };
            for node in nodes.iter_mut() {
                let sign = i64::from(way.to == node.node) - i64::from(way.from == node.node);
                node.used = node.used.saturating_add_signed(sign * count(way.bytes));
            }
            run.note(id, way);
        }
        true
    }

    /// Chooses the next container to move and sends the replicate command for it.
    fn choose_move(
        &mut self,
        run: &mut Run,
        nodes: &[Fullness],
        (low, all, high): (f64, f64, f64),
        offers: &mut usize,
        now: Millis,
    ) -> Option<(ContainerId, Move)> {
        let some_are_empty = nodes.iter().any(|node| node.with(0) < low);
        let gives = |node: &&Fullness| node.with(0) > high || some_are_empty && node.with(0) > all;
        let container_bytes = self.rules.container_bytes;
        if run.bytes_left(None) < container_bytes {
            return None;
        }
        for source in nodes.iter().filter(gives) {
            while run.bytes_left(Some(source.node)) >= container_bytes {
                if *offers == 0 {
                    return None;
                }
                let Some(offered) = run.offers.get_mut(&source.node) else {
                    // Listing a datanode's containers is enough work for one step under the lock.
                    run.offers.insert(source.node, self.offers_of(source.node));
                    *offers = 0;
                    return None;
                };
                let Some(id) = offered.pop() else { break };
                *offers -= 1;
                let Some(bytes) = self.may_move(run, id, source) else { continue };
                let change = count(bytes);
                if source.with(-change) < low {
                    continue;
                }
                let Some(to) = self.target(run, nodes, id, source, bytes, high) else { continue };
                let way =
                    Move { from: source.node, to, bytes, until: now + run.rules.move_timeout_ms };
                let until = now + run.rules.copy_timeout_ms;
                if self.schedule_move(id, (way.from, way.to), until, now) {
                    self.replication.moved_away(id, way.from);
                    return Some((id, way));
                }
                // The source datanode is at its replication limit.
                break;
            }
        }
        None
    }

    /// Returns a datanode's candidate containers for a move, largest last. Each is considered once
    /// per iteration.
    fn offers_of(&self, node: NodeIndex) -> Vec<ContainerId> {
        let containers = self.nodes.at(node).into_iter().flat_map(|node| &node.containers);
        let mut offers: Vec<(u64, ContainerId)> = containers
            .take(COMPARED_MAX)
            .filter_map(|id| Some((self.ledger.container(*id)?.used_bytes, *id)))
            .collect();
        offers.sort_unstable();
        offers.into_iter().map(|(_, id)| id).collect()
    }

    /// Returns the container's size in bytes if it may move away from `source`; otherwise `None`.
    fn may_move(&self, run: &Run, id: ContainerId, source: &Fullness) -> Option<u64> {
        let container = self.ledger.container(id)?;
        let rules = &run.rules;
        let iteration = run.iterations.front()?;
        let bytes = container.used_bytes;
        let left = iteration.leaving.get(&source.node).copied().unwrap_or(0);
        let replica = container.replica(source.node)?;
        let is_plain = !run.moves.contains_key(&id)
            && container.state == ContainerState::Closed
            && replica.state == ReplicaState::Closed
            && self.replication.health(id) == Health::Healthy
            && self.replication.under_way(id) == 0;
        let is_wanted = (rules.only_containers.is_empty() || rules.only_containers.contains(&id))
            && !rules.other_containers.contains(&id);
        let fits = iteration.bytes_scheduled + bytes <= rules.bytes_max
            && left + bytes <= rules.leaving_bytes_max;
        (bytes > 0
            && is_plain
            && is_wanted
            && fits
            && run.may_involve(source.node, self.nodes.len()))
        .then_some(bytes)
    }

    /// Chooses the target of a move: the emptiest datanode that has enough free space and keeps the
    /// replicas spread over the required racks.
    fn target(
        &self,
        run: &Run,
        nodes: &[Fullness],
        id: ContainerId,
        source: &Fullness,
        bytes: u64,
        high: f64,
    ) -> Option<NodeIndex> {
        let container = self.ledger.container(id)?;
        let change = count(bytes);
        let iteration = run.iterations.front()?;
        let fits = |target: &&Fullness| {
            let entered = iteration.entering.get(&target.node).copied().unwrap_or(0);
            target.node != source.node
                && container.replica(target.node).is_none()
                && target.with(change) <= high
                && target.with(change) < source.with(0)
                && entered + bytes <= run.rules.entering_bytes_max
                && run.may_involve(target.node, self.nodes.len())
                && self.nodes.at(target.node).is_some_and(|node| node.has_space_for_replicas(bytes))
                && self.stays_spread(container, source.node, target.rack)
        };
        let mut targets = nodes.iter().rev().take(TARGETS_MAX).filter(fits);
        let near =
            run.rules.near.then(|| targets.clone().find(|target| target.rack == source.rack));
        near.flatten().or_else(|| targets.next()).map(|target| target.node)
    }

    fn stays_spread(&self, container: &Container, from: NodeIndex, to: Rack) -> bool {
        let others = container.replicas.iter().filter(|replica| replica.node != from);
        let racks: SmallVec<[Rack; 4]> = others
            .filter_map(|replica| Some(self.nodes.at(replica.node)?.rack))
            .chain([to])
            .collect();
        if let ReplicationConfig::Ec(_) = container.replication {
            // The target rack must end up with no more replicas than the source rack had.
            let stays = |from: &Node| placement::replicas_in(&racks, from.rack);
            let before = self.nodes.at(from).map_or(0, |it| stays(it) + usize::from(it.rack != to));
            return placement::replicas_in(&racks, to) <= before;
        }
        placement::is_spread(&racks, self.usable_racks())
    }
}

fn count(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

fn fullness(node: &Node) -> Fullness {
    let (used, capacity) = node.used_and_capacity();
    Fullness { node: node.index, rack: node.rack, capacity, used }
}

impl Run {
    fn takes(&self, node: &Node) -> bool {
        let is_named = |names: &[String]| {
            let details = &node.details;
            names.iter().any(|name| *name == details.host_name || *name == details.ip_address)
        };
        let rules = &self.rules;
        node.takes_work()
            && (rules.only_nodes.is_empty() || is_named(&rules.only_nodes))
            && !is_named(&rules.other_nodes)
    }

    /// Whether the datanode already takes part in this iteration, or the limit on involved
    /// datanodes allows one more.
    fn may_involve(&self, node: NodeIndex, nodes: usize) -> bool {
        let Some(iteration) = self.iterations.front() else { return false };
        let takes_part = |node: &NodeIndex| {
            iteration.entering.contains_key(node) || iteration.leaving.contains_key(node)
        };
        let sources =
            iteration.leaving.keys().filter(|node| !iteration.entering.contains_key(node));
        let involved = iteration.entering.len() + sources.count();
        // Even the smallest cluster needs one source and one target.
        let most = (nodes * self.rules.nodes_percent_max as usize / 100).max(2);
        takes_part(&node) || involved < most
    }

    /// Returns the bytes that may still move in this iteration, in total or away from the datanode
    /// `from`. Callers stop when less than a full container is left.
    fn bytes_left(&self, from: Option<NodeIndex>) -> u64 {
        let Some(iteration) = self.iterations.front() else { return 0 };
        match from {
            None => self.rules.bytes_max.saturating_sub(iteration.bytes_scheduled),
            Some(node) => {
                let left = iteration.leaving.get(&node).copied().unwrap_or(0);
                self.rules.leaving_bytes_max.saturating_sub(left)
            }
        }
    }

    fn note(&mut self, id: ContainerId, way: Move) {
        self.moves.insert(id, way);
        if let Some(iteration) = self.iterations.front_mut() {
            iteration.scheduled += 1;
            iteration.bytes_scheduled += way.bytes;
            *iteration.leaving.entry(way.from).or_default() += way.bytes;
            *iteration.entering.entry(way.to).or_default() += way.bytes;
        }
    }

    fn end(&mut self, now: Millis, ending: Ending) {
        if let Some(iteration) = self.iterations.front_mut() {
            iteration.ended = Some((now, ending));
        }
    }

    fn go_on(&mut self, now: Millis) {
        let number = self.iterations.front().map_or(0, |iteration| iteration.number) + 1;
        self.iterations.push_front(Iteration { number, began: now, ..Iteration::default() });
        self.iterations.truncate(REMEMBERED_MAX);
        self.offers.clear();
        self.is_full = false;
    }

    /// Whether the run has finished: nothing is left to move, or the configured number of
    /// iterations has ended.
    fn is_over(&self) -> bool {
        let Some(iteration) = self.iterations.front() else { return true };
        iteration.ended.is_some_and(|(_, ending)| ending == Ending::Balanced)
            || iteration.ended.is_some()
                && self.rules.iterations.is_some_and(|most| iteration.number >= most)
    }
}
