//! Simulates clusters that lose datanodes, replicas and messages, in virtual time. It checks that
//! SCM never deletes the last good replica, and that every container is fully replicated in the
//! end.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use hdds_proto::hdds::container_replica_proto::State;
use hdds_proto::hdds::{ContainerReplicaProto, ContainerReportsProto, ScmCommandProto};
use hdds_types::{ContainerId, NodeHealth, OperationalState};

use super::{Health, Kind};
use crate::bugs::Bug;
use crate::ledger::ReplicaState;
use crate::node::{HostName, Node, NodeIndex, Rack, Task};
use crate::rng::Rng;
use crate::test_world::{World, details, node_id, replica};
use crate::{Millis, ReplicatedCall, Rules, convert};

const RUNS: u64 = 300;
const STEP_MS: Millis = 5_000;
const STEPS: usize = 400;
const CONTAINERS: u64 = 12;
const SEQUENCE: u64 = 9;
/// The time that SCM gets after the last fault to repair all containers.
const QUIET_MS: Millis = 4 * 3_600_000;

/// The true state of a simulated datanode, which SCM's view may lag behind.
struct Datanode {
    copies: BTreeMap<u64, State>,
    /// The received commands, each with the time at which it is executed.
    commands: VecDeque<(Millis, ScmCommandProto)>,
    changes: Vec<ContainerReplicaProto>,
    /// The time until which the datanode sends no heartbeats and executes no commands.
    away_until: Millis,
    gone: bool,
    state: Option<i32>,
    term: i64,
}

struct Cluster {
    world: World,
    rng: Rng,
    nodes: BTreeMap<u8, Datanode>,
    term: u64,
    trace: Vec<String>,
}

fn rack(number: u8) -> String {
    format!("/rack{}", number % 3)
}

fn host(number: u8) -> HostName {
    let host = format!("dn{number}");
    HostName { text: host.clone(), host, port: None, addresses: Vec::new() }
}

fn copy(id: u64, state: State) -> ContainerReplicaProto {
    replica(id, state, SEQUENCE, 100)
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let count = 6 + rng.below(6) as u8;
        let rules = Rules {
            stale_after_ms: 90_000,
            dead_after_ms: 180_000,
            wait_after_safe_mode_ms: 60_000,
            command_timeout_ms: 120_000,
            command_deadline_ms: 60_000,
            copies_per_node_max: 1 + rng.below(4),
            push_copies: rng.below(4) > 0,
            ..Rules::default()
        };
        let mut world = World::new(rules);
        let mut nodes = BTreeMap::new();
        for number in 1..=count {
            let mut details = details(number);
            details.network_location = Some(rack(number));
            world.register_with(number, details, Vec::new());
            let node = Datanode {
                copies: BTreeMap::new(),
                commands: VecDeque::new(),
                changes: Vec::new(),
                away_until: 0,
                gone: false,
                state: None,
                term: 1,
            };
            nodes.insert(number, node);
        }
        world.open_pipelines();
        let mut cluster = Self { world, rng, nodes, term: 1, trace: Vec::new() };
        for id in 900..900 + CONTAINERS {
            cluster.fill(id, count);
        }
        cluster
    }

    fn fill(&mut self, id: u64, count: u8) {
        let info = hdds_proto::hdds::ContainerInfoProto {
            container_id: id.cast_signed(),
            state: hdds_proto::hdds::LifeCycleState::Closed.into(),
            owner: "om".to_owned(),
            replication_type: hdds_proto::hdds::ReplicationType::Ratis.into(),
            replication_factor: Some(hdds_proto::hdds::ReplicationFactor::Three.into()),
            sequence_id: Some(SEQUENCE.cast_signed()),
            number_of_keys: 10,
            ..Default::default()
        };
        self.world.apply(ReplicatedCall::AddContainer(Box::new(info)));
        let mut numbers: Vec<u8> = (1..=count).collect();
        self.rng.shuffle(&mut numbers);
        for number in numbers.into_iter().take(3) {
            if let Some(node) = self.nodes.get_mut(&number) {
                node.copies.insert(id, State::Closed);
                node.changes.push(copy(id, State::Closed));
            }
        }
    }

    fn record(&mut self, text: String) {
        self.trace
            .push(format!("{:>7} s  {text}", (self.world.now - crate::test_world::START) / 1000));
    }

    /// Returns the datanodes that have a good replica of the container and are not lost
    /// permanently.
    fn good(&self, id: u64) -> Vec<u8> {
        let has = |node: &&Datanode| !node.gone && node.copies.get(&id) == Some(&State::Closed);
        self.nodes.iter().filter(|(_, node)| has(node)).map(|(number, _)| *number).collect()
    }

    /// Injects a random fault or admin action from which the cluster can still recover.
    fn disturb(&mut self) {
        let numbers: Vec<u8> = self.nodes.keys().copied().collect();
        let Some(number) = self.rng.pick(&numbers).copied() else { return };
        let there = self.nodes.values().filter(|node| !node.gone).count();
        let held: Vec<u64> = self.nodes[&number].copies.keys().copied().collect();
        let is_needed = |cluster: &Self, id: &u64| {
            let good = cluster.good(*id);
            good.len() < 2 || good.len() == 2 && good.contains(&number)
        };
        let has_left = |node: &crate::node::Node| {
            node.operational == OperationalState::Decommissioned
                && node.persisted == OperationalState::Decommissioned
        };
        match self.rng.below(10) {
            9 if self.world.core.nodes.get(node_id(number)).is_some_and(has_left) => {
                self.record(format!("dn{number} has left and is switched off"));
                if let Some(node) = self.nodes.get_mut(&number) {
                    node.gone = true;
                }
                for id in held {
                    assert!(
                        !self.good(id).is_empty(),
                        "dn{number} left with the last copy of {id}"
                    );
                }
            }
            0 if there > 5 && !held.iter().any(|id| is_needed(self, id)) => {
                self.record(format!("dn{number} is gone for good"));
                if let Some(node) = self.nodes.get_mut(&number) {
                    node.gone = true;
                }
            }
            1 | 2 => {
                let until = self.world.now + 1000 * self.rng.below(400) as Millis;
                self.record(format!("dn{number} is away until {until}"));
                if let Some(node) = self.nodes.get_mut(&number) {
                    node.away_until = until;
                }
            }
            3 | 4 => {
                let Some(id) = self.rng.pick(&held).copied() else { return };
                if is_needed(self, &id) {
                    return;
                }
                self.record(format!("dn{number} finds its replica of {id} corrupt"));
                if let Some(node) = self.nodes.get_mut(&number) {
                    node.copies.insert(id, State::Unhealthy);
                    node.changes.push(copy(id, State::Unhealthy));
                }
            }
            5 => {
                self.term += 1;
                self.record("another SCM leads".to_owned());
                self.world.core.become_follower();
                self.world.core.become_leader(self.term, self.world.now);
            }
            6 | 7 => {
                let host = host(number);
                let now = self.world.now;
                let until = (self.world.core.ledger.wall(now) / 1000 + 900).cast_signed();
                let failures = match self.rng.below(3) {
                    0 => self.world.core.dismiss(&[host], Task::Decommission, false, now),
                    1 => self.world.core.dismiss(&[host], Task::Maintenance { until }, false, now),
                    _ => self.world.core.recommission(&[host], now),
                };
                self.record(format!("dn{number} gets another task {failures:?}"));
            }
            _ => {}
        }
    }

    fn heartbeat(&mut self, number: u8) {
        let now = self.world.now;
        let Some(node) = self.nodes.get_mut(&number) else { return };
        if node.gone || node.away_until > now {
            return;
        }
        let mut request = self.world.heartbeat(number);
        request.datanode_details.persisted_op_state = Some(node.state.unwrap_or(1));
        request.incremental_container_report =
            vec![hdds_proto::hdds::IncrementalContainerReportProto {
                report: std::mem::take(&mut node.changes),
            }];
        for command in self.world.beat(&request) {
            let delay = 1000 * self.rng.below(90) as Millis;
            // One in twenty commands is lost.
            let lost = self.rng.below(20) == 0;
            let Some(node) = self.nodes.get_mut(&number) else { return };
            if command.reregister_command_proto.is_some() {
                let mut details = details(number);
                details.network_location = Some(rack(number));
                details.persisted_op_state = Some(node.state.unwrap_or(1));
                let reports: Vec<_> =
                    node.copies.iter().map(|(id, state)| copy(*id, *state)).collect();
                self.world.introduce(number, details, reports.clone());
                self.world.full_report(number, &ContainerReportsProto { reports });
                self.world.settle();
            } else if !lost {
                node.commands.push_back((now + delay, command));
            }
        }
    }

    fn work(&mut self, number: u8) {
        let now = self.world.now;
        let wall = self.world.core.ledger.wall(now).cast_signed();
        let Some(node) = self.nodes.get_mut(&number) else { return };
        if node.gone || node.away_until > now {
            return;
        }
        let (due, later): (VecDeque<_>, VecDeque<_>) =
            std::mem::take(&mut node.commands).into_iter().partition(|(at, _)| *at <= now);
        node.commands = later;
        for (_, command) in due {
            let Some(node) = self.nodes.get_mut(&number) else { return };
            let deadline = command.deadline_ms_since_epoch.unwrap_or(0);
            let term = command.term.unwrap_or(0);
            if deadline > 0 && deadline < wall || term < node.term {
                continue;
            }
            node.term = term;
            if let Some(state) = &command.set_node_operational_state_command_proto {
                node.state = Some(state.node_operational_state);
            }
            if let Some(delete) = &command.delete_container_command_proto {
                self.delete(number, delete.container_id.cast_unsigned());
            }
            if let Some(replicate) = command.replicate_container_command_proto {
                let named = replicate.target.iter().chain(&replicate.sources).next().cloned();
                let other = named.and_then(|node| node.host_name[2..].parse().ok()).unwrap_or(0);
                let (from, to) =
                    if replicate.target.is_some() { (number, other) } else { (other, number) };
                self.copy(replicate.container_id.cast_unsigned(), from, to);
            }
        }
    }

    fn delete(&mut self, number: u8, id: u64) {
        let before = self.good(id);
        let Some(node) = self.nodes.get_mut(&number) else { return };
        if node.copies.remove(&id).is_some() {
            node.changes.push(copy(id, State::Deleted));
            self.record(format!("dn{number} deletes its copy of {id}"));
            let after = self.good(id);
            assert!(
                !after.is_empty() || before.is_empty(),
                "the last good copy of {id} is deleted"
            );
        }
    }

    fn copy(&mut self, id: u64, from: u8, to: u8) {
        let now = self.world.now;
        let is_there = |node: &Datanode| !node.gone && node.away_until <= now;
        let Some(state) = self.nodes.get(&from).filter(|node| is_there(node)) else { return };
        let Some(state) = state.copies.get(&id).copied() else { return };
        let Some(target) = self.nodes.get_mut(&to).filter(|node| is_there(node)) else { return };
        if let Entry::Vacant(place) = target.copies.entry(id) {
            place.insert(state);
            target.changes.push(copy(id, state));
            self.record(format!("dn{to} has a copy of {id} from dn{from}"));
        }
    }

    fn step(&mut self) {
        self.world.pass(STEP_MS);
        for number in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.work(number);
            self.heartbeat(number);
        }
        self.world.core.check_nodes(self.world.now);
        while self.world.core.bury_some(self.world.now) {}
        let decommissioning = self.in_state(OperationalState::Decommissioning);
        while self.world.core.monitor_decommission(self.world.now) {}
        for number in self.in_state(OperationalState::Decommissioned) {
            if decommissioning.contains(&number) {
                self.check_departure(number);
            }
        }
        self.world.core.scrub_pipelines(self.world.now);
        while self.world.core.replicate(self.world.now) {}
        for id in 900..900 + CONTAINERS {
            self.check_pending_ops(ContainerId(id));
        }
        self.world.settle();
    }

    fn in_state(&self, state: OperationalState) -> Vec<u8> {
        let is_in = |number: &u8| {
            let node = self.world.core.nodes.get(node_id(*number));
            node.is_some_and(|node| node.operational == state)
        };
        self.nodes.keys().copied().filter(is_in).collect()
    }

    /// Returns the datanodes on which SCM knows a good replica of the container.
    fn good_known(&self, id: ContainerId) -> impl Iterator<Item = &Node> {
        let container = self.world.core.ledger.container(id);
        let replicas = container.into_iter().flat_map(|container| &container.replicas);
        let good = replicas.filter(|replica| replica.state == ReplicaState::Closed);
        good.filter_map(|replica| self.world.core.nodes.at(replica.node))
    }

    /// Returns the healthy, in-service datanodes on which SCM knows a good replica of the
    /// container.
    fn staying(&self, id: ContainerId) -> Vec<&Node> {
        self.good_known(id).filter(|node| node.is_usable()).collect()
    }

    /// Asserts that all containers of a decommissioned datanode are sufficiently replicated
    /// elsewhere.
    fn check_departure(&self, number: u8) {
        let Some(node) = self.world.core.nodes.get(node_id(number)) else { return };
        for id in &node.containers {
            let there = |state: OperationalState| {
                let is_in = move |node: &&Node| {
                    node.operational == state
                        && (node.health != NodeHealth::Dead
                            || state == OperationalState::InMaintenance)
                };
                self.good_known(*id).filter(is_in).count()
            };
            let serving = there(OperationalState::InService);
            let resting = there(OperationalState::EnteringMaintenance)
                + there(OperationalState::InMaintenance);
            assert!(
                serving >= 3 || serving >= 2 && serving + resting >= 3,
                "dn{number} may go, but {id} has {serving} copies elsewhere, and {resting} that will be back"
            );
        }
    }

    /// Asserts that the commands which SCM has just sent for a container keep enough replicas and
    /// racks.
    fn check_pending_ops(&self, id: ContainerId) {
        let core = &self.world.core;
        let ops = core.replication.pending_ops(id);
        let on = |kind: Kind| ops.iter().filter(move |op| op.kind == kind).map(|op| op.node);
        let staying = self.staying(id);
        let left: Vec<&&Node> = staying
            .iter()
            .filter(|node| !on(Kind::Delete).any(|going| going == node.index))
            .collect();
        let is_new =
            |kind: Kind| ops.iter().any(|op| op.kind == kind && op.since == self.world.now);
        let takes_good = staying.len() > left.len();
        assert!(
            !is_new(Kind::Delete) || !takes_good || left.len() >= 3,
            "of the good copies of {id}, {} are left",
            left.len()
        );
        self.check_racks_after_deletion(id);
        // If only corrupt replicas are left, they count, so these checks do not apply.
        if is_new(Kind::Copy) && self.good_known(id).next().is_some() {
            let coming: Vec<NodeIndex> = on(Kind::Copy).collect();
            assert!(coming.len() <= 3, "{} copies of {id} are on their way", coming.len());
            let stays = |node: &&Node| {
                (node.health != NodeHealth::Dead
                    || node.operational == OperationalState::InMaintenance)
                    && node.operational != OperationalState::Decommissioning
                    && node.operational != OperationalState::Decommissioned
                    && !on(Kind::Delete).any(|going| going == node.index)
            };
            let racks: BTreeSet<Rack> = self
                .good_known(id)
                .filter(stays)
                .map(|node| node.rack)
                .chain(coming.iter().filter_map(|node| Some(core.nodes.at(*node)?.rack)))
                .collect();
            let container = core.ledger.container(id);
            let is_free = |node: &&Node| {
                node.takes_work()
                    && !racks.contains(&node.rack)
                    && container.is_some_and(|container| container.replica(node.index).is_none())
            };
            assert!(
                racks.len() > 1
                    || left.len() + coming.len() < 2
                    || !core.nodes.iter().any(|n| is_free(&n)),
                "all copies of {id} will be in one rack: {ops:?}\n{}",
                self.trace.join("\n"),
            );
        }
    }

    /// Asserts that a deletion which was just scheduled does not leave all good replicas in one
    /// rack.
    fn check_racks_after_deletion(&self, id: ContainerId) {
        let ops = self.world.core.replication.pending_ops(id);
        let deletion =
            |node: &Node| ops.iter().find(|op| op.kind == Kind::Delete && op.node == node.index);
        let staying = self.staying(id);
        let left = staying.iter().filter(|node| deletion(node).is_none());
        let racks: BTreeSet<Rack> = left.map(|node| node.rack).collect();
        let loses_rack = staying.iter().any(|node| {
            deletion(node).is_some_and(|op| op.since == self.world.now)
                && !racks.contains(&node.rack)
        });
        assert!(
            !loses_rack || racks.len() > 1,
            "a deletion leaves all replicas of {id} in one rack"
        );
    }

    /// Lists the containers that are not correctly replicated and the datanodes that are still
    /// draining.
    fn complaints(&self) -> Vec<String> {
        let usable = |number: &u8| {
            let node = self.world.core.nodes.get(node_id(*number));
            node.is_some_and(|node| {
                node.operational == OperationalState::InService
                    && node.health == NodeHealth::Healthy
            })
        };
        let racks: BTreeSet<String> =
            self.nodes.keys().filter(|number| usable(number)).map(|number| rack(*number)).collect();
        let mut wrong = Vec::new();
        for id in 900..900 + CONTAINERS {
            let serving: Vec<u8> = self.good(id).into_iter().filter(usable).collect();
            let spread: BTreeSet<String> = serving.iter().map(|number| rack(*number)).collect();
            let health = self.world.core.replication.health(ContainerId(id));
            if serving.len() != 3 || spread.len() < racks.len().min(2) || health != Health::Healthy
            {
                wrong.push(format!("{id}: {serving:?} {health:?}"));
            }
        }
        let stuck = self.world.core.decommissions().filter(|(node, _)| {
            node.operational == OperationalState::Decommissioning
                || node.operational == OperationalState::EnteringMaintenance
        });
        wrong.extend(
            stuck.map(|(node, progress)| format!("{} still leaves: {progress:?}", node.id)),
        );
        wrong
    }
}

fn run(seed: u64, bug: Option<Bug>) -> Result<(), String> {
    let mut cluster = Cluster::new(seed);
    cluster.world.core.plant(bug);
    for _ in 0..STEPS {
        if cluster.rng.below(12) == 0 {
            cluster.disturb();
        }
        cluster.step();
    }
    for node in cluster.nodes.values_mut() {
        node.away_until = 0;
    }
    let there =
        cluster.nodes.iter().filter(|(_, node)| !node.gone).map(|(number, _)| host(*number));
    let there: Vec<HostName> = there.collect();
    // Too many datanodes may be out of service to hold all replicas.
    if cluster.world.core.nodes.usable() < 5 {
        cluster.world.core.recommission(&there, cluster.world.now);
    }
    let quiet_from = cluster.world.now;
    while cluster.world.now < quiet_from + QUIET_MS {
        cluster.step();
        if cluster.world.now > quiet_from + 1_200_000 && cluster.complaints().is_empty() {
            return Ok(());
        }
    }
    let (complaints, trace) = (cluster.complaints(), cluster.trace.join("\n"));
    Err(format!("seed {seed}: {complaints:#?}\n{trace}"))
}

#[test]
fn nothing_is_lost_that_others_have_and_every_container_gets_its_copies_again() {
    for seed in seeded::seeds(0..RUNS) {
        match std::panic::catch_unwind(|| run(seed, None)) {
            Ok(Ok(())) => {}
            Ok(Err(report)) => panic!("{report}"),
            Err(_) => panic!("SEEDS={seed} repeats it"),
        }
    }
}

#[test]
fn decommissioning_does_not_count_replicas_that_are_deleted_in_the_same_turn() {
    run(9650, None).unwrap();
}

/// Runs the simulation with an injected bug. Returns the number of runs until it was detected, and
/// the failure report.
fn hunt(bug: Bug, runs: u64) -> Option<(u64, String)> {
    (0..runs).find_map(|seed| {
        let text = |panic: Box<dyn std::any::Any + Send>| {
            panic.downcast_ref::<String>().cloned().unwrap_or_default()
        };
        let ended = std::panic::catch_unwind(|| run(seed, Some(bug))).map_err(text).flatten();
        ended.err().map(|report| (seed + 1, report))
    })
}

/// Tests the simulation's own checks: each injected bug must be detected.
#[test]
fn planted_bugs_are_found() {
    for bug in Bug::ALL {
        let Some((runs, report)) = hunt(bug, RUNS) else {
            panic!("{bug:?} was not found in {RUNS} runs");
        };
        println!("{bug:?}: run {runs}: {}", report.lines().take(3).collect::<String>());
    }
}

#[test]
fn a_state_in_service_is_number_one() {
    let number = i32::from(convert::operational_state_proto(OperationalState::InService));
    assert_eq!(number, 1, "the model reports it so");
}
