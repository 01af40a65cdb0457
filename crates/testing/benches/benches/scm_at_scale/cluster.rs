//! Datanodes that exist on paper only.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use hdds_proto::hdds::container_replica_proto::State;
use hdds_proto::hdds::*;
use hdds_types::{ContainerId, DatanodeId};
use ozone_db::{Batch, MemoryStore};
use scm_core::balancer::Balancing;
use scm_core::container::{REPLICAS_PER_STEP, named_containers};
use scm_core::{Core, Identity, Ledger, Millis, ReplicatedCall, Rules, convert};
use uuid::Uuid;

use crate::measure::Locks;

const START: Millis = 1_795_219_200_000;
const SECOND: Millis = 1_000;
const BEAT: Millis = 30 * SECOND;
const CONTAINER_BYTES: u64 = 4_000_000_000;
const BYTES_PER_MS: u64 = 100_000;
const DISK_BYTES: u64 = 100_000_000_000_000;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    /// The services have their turn.
    Tick,
    Beat(usize),
    /// A copy has arrived.
    Copied {
        from: usize,
        to: usize,
        id: u64,
    },
}

struct Machine {
    details: DatanodeDetailsProto,
    lives: bool,
    replicas: u64,
    /// It sends until then.
    busy_until: Millis,
    changes: Vec<ContainerReplicaProto>,
}

/// The cluster.
pub struct Cluster {
    core: Core,
    now: Millis,
    since: Millis,
    locks: Locks,
    machines: Vec<Machine>,
    events: BinaryHeap<Reverse<(Millis, Event)>>,
    racks: usize,
    containers: usize,
}

fn node_id(number: usize) -> DatanodeId {
    DatanodeId(Uuid::from_u128(0x1_0000 + number as u128))
}

fn number_of(details: &DatanodeDetailsProto) -> usize {
    let id = convert::datanode_id(details).expect("an id").0.as_u128();
    usize::try_from(id - 0x1_0000).expect("one of ours")
}

fn replica(id: u64, state: State) -> ContainerReplicaProto {
    ContainerReplicaProto {
        container_id: id.cast_signed(),
        state: state.into(),
        used: Some(CONTAINER_BYTES.cast_signed()),
        key_count: Some(1_000),
        block_commit_sequence_id: Some(7),
        ..ContainerReplicaProto::default()
    }
}

/// Three datanodes in two racks, spread evenly.
fn holders(id: u64, nodes: usize, racks: usize) -> [usize; 3] {
    let first = (id as usize).wrapping_mul(2_654_435_761) % nodes;
    // Datanodes of a rack follow each other in steps of the number of racks.
    let same_rack = (first + racks) % nodes;
    let other_rack = (first + 1 + id as usize % (racks - 1)) % nodes;
    if same_rack % racks == first % racks {
        [first, same_rack, other_rack]
    } else {
        [first, (first + 1) % nodes, (first + 2) % nodes]
    }
}

impl Cluster {
    pub fn new(nodes: usize, racks: usize, containers: usize) -> Self {
        let store = MemoryStore::default();
        let mut ledger = Ledger::load(&store, START).expect("an empty ledger");
        let owner = "om".to_owned();
        for id in 1..=containers {
            let info = ContainerInfoProto {
                container_id: id as i64,
                state: LifeCycleState::Closed.into(),
                owner: owner.clone(),
                replication_type: ReplicationType::Ratis.into(),
                replication_factor: Some(ReplicationFactor::Three.into()),
                sequence_id: Some(7),
                number_of_keys: 1_000,
                used_bytes: CONTAINER_BYTES,
                ..ContainerInfoProto::default()
            };
            let call = ReplicatedCall::AddContainer(Box::new(info));
            ledger.apply(&call, START, &mut Batch::default()).expect("a new container");
        }
        let identity = Identity { cluster_id: "CID-1".to_owned(), scm_id: "1".to_owned() };
        let rules = Rules { safe_mode_datanodes_min: 3, ..Rules::default() };
        let mut core = Core::new(identity, rules, ledger, 1, START);
        core.become_leader(1, START);
        core.machine_is_ready(START);
        let mut cluster = Self {
            core,
            now: START,
            since: START,
            locks: Locks::default(),
            machines: Vec::new(),
            events: BinaryHeap::new(),
            racks,
            containers,
        };
        cluster.events.push(Reverse((START + SECOND, Event::Tick)));
        let mut held: Vec<Vec<u64>> = vec![Vec::new(); nodes];
        for id in 1..=containers as u64 {
            for node in holders(id, nodes, racks) {
                held[node].push(id);
            }
        }
        for (number, ids) in held.into_iter().enumerate() {
            cluster.admit(number, &ids);
        }
        // Pipelines open with the next heartbeats; then SCM waits for stragglers.
        cluster.run(330);
        cluster
    }

    fn admit(&mut self, number: usize, ids: &[u64]) {
        let details = DatanodeDetailsProto {
            uuid: Some(node_id(number).to_string()),
            ip_address: format!("127.{}.{}.{}", number >> 16, (number >> 8) & 255, number & 255),
            host_name: format!("dn{number}"),
            network_location: Some(format!("/rack{}", number % self.racks)),
            ..DatanodeDetailsProto::default()
        };
        self.machines.push(Machine {
            details,
            lives: true,
            replicas: ids.len() as u64,
            busy_until: 0,
            changes: Vec::new(),
        });
        self.register(number, ids);
        // Heartbeats are spread over their interval.
        let first = self.now + (number as u64 * 7_919) % BEAT;
        self.events.push(Reverse((first, Event::Beat(number))));
    }

    fn register(&mut self, number: usize, ids: &[u64]) {
        let machine = &self.machines[number];
        let report = ContainerReportsProto {
            reports: ids.iter().map(|id| replica(*id, State::Closed)).collect(),
        };
        let request = ScmRegisterRequestProto {
            extended_datanode_details: ExtendedDatanodeDetailsProto {
                datanode_details: machine.details.clone(),
                ..ExtendedDatanodeDetailsProto::default()
            },
            node_report: space(machine),
            pipeline_reports: self.pipelines(number),
            data_node_layout_version: Some(LayoutVersionProto {
                metadata_layout_version: 10,
                software_layout_version: 10,
            }),
            ..ScmRegisterRequestProto::default()
        };
        let rack = machine.details.network_location.clone();
        self.with("register", |core, now| core.register(&request, None, rack, now).is_some());
        self.full_report(number, &report);
    }

    fn full_report(&mut self, number: usize, report: &ContainerReportsProto) {
        let named = named_containers(report);
        self.with("report", |core, _| core.drop_unnamed_replicas(node_id(number), &named));
        for step in report.reports.chunks(REPLICAS_PER_STEP) {
            self.with("report", |core, now| core.take_replicas(node_id(number), step, now));
        }
    }

    fn pipelines(&self, number: usize) -> PipelineReportsProto {
        let id = node_id(number);
        let reports = self.core.ledger.pipelines_of(id).map(|pipeline| PipelineReport {
            pipeline_id: convert::pipeline_id_proto(pipeline.id),
            is_leader: pipeline.members.first() == Some(&id),
            ..PipelineReport::default()
        });
        PipelineReportsProto { pipeline_report: reports.collect() }
    }

    /// One lock, then one for each call that the log agrees on.
    fn with<T>(&mut self, what: &'static str, act: impl FnOnce(&mut Core, Millis) -> T) -> T {
        let (core, now) = (&mut self.core, self.now);
        let (done, calls) = self.locks.hold(what, || {
            let done = act(core, now);
            (done, core.take_calls(now))
        });
        let mut calls = VecDeque::from(calls);
        while let Some(call) = calls.pop_front() {
            let core = &mut self.core;
            calls.extend(self.locks.hold("apply", || {
                let applied = core.ledger.apply(&call, now, &mut Batch::default()).is_ok();
                core.settled(&call, applied, now);
                core.take_calls(now)
            }));
        }
        drop(self.core.take_notes());
        done
    }

    /// Lets so many seconds pass.
    pub fn run(&mut self, seconds: u64) {
        let end = self.now + seconds * SECOND;
        while let Some(Reverse((at, event))) = self.events.pop() {
            if at > end {
                self.events.push(Reverse((at, event)));
                break;
            }
            self.now = at;
            match event {
                Event::Tick => self.tick(),
                Event::Beat(number) => self.beat(number),
                Event::Copied { from, to, id } => self.copied(from, to, id),
            }
        }
        self.now = end;
    }

    fn tick(&mut self) {
        let second = (self.now - START) / SECOND;
        while self.with("replicate", Core::replicate) {}
        while self.with("leaving", Core::monitor_decommission) {}
        while self.with("bury", Core::bury_some) {}
        while self.with("balance", Core::balance) {}
        self.with("close", Core::close_expired_containers);
        self.with("pipelines", Core::push_pipelines);
        if second.is_multiple_of(3) {
            while self.with("check", Core::check_nodes) {}
        }
        if second.is_multiple_of(60) {
            self.with("delete", Core::delete_blocks);
        }
        if second.is_multiple_of(120) {
            self.with("tend", Core::tend_pipelines);
        }
        if second.is_multiple_of(300) {
            self.with("scrub", Core::scrub_pipelines);
        }
        self.events.push(Reverse((self.now + SECOND, Event::Tick)));
    }

    fn beat(&mut self, number: usize) {
        if !self.machines[number].lives {
            return;
        }
        let changes = std::mem::take(&mut self.machines[number].changes);
        let machine = &self.machines[number];
        let request = ScmHeartbeatRequestProto {
            datanode_details: machine.details.clone(),
            node_report: Some(space(machine)),
            pipeline_reports: Some(self.pipelines(number)),
            incremental_container_report: vec![IncrementalContainerReportProto { report: changes }],
            ..ScmHeartbeatRequestProto::default()
        };
        self.with("heartbeat", |core, now| core.heartbeat(&request, now));
        let answer = self.with("commands", |core, _| core.take_commands(node_id(number)));
        for command in answer.commands {
            self.obey(number, command);
        }
        self.events.push(Reverse((self.now + BEAT, Event::Beat(number))));
    }

    fn obey(&mut self, number: usize, command: ScmCommandProto) {
        if let Some(copy) = command.replicate_container_command_proto {
            let to = number_of(copy.target.as_ref().expect("copies are pushed"));
            let begun = self.machines[number].busy_until.max(self.now);
            let done = begun + CONTAINER_BYTES / BYTES_PER_MS;
            self.machines[number].busy_until = done;
            let id = copy.container_id.cast_unsigned();
            self.events.push(Reverse((done, Event::Copied { from: number, to, id })));
        }
        if let Some(deletion) = command.delete_container_command_proto {
            let gone = replica(deletion.container_id.cast_unsigned(), State::Deleted);
            self.machines[number].changes.push(gone);
            self.machines[number].replicas -= 1;
        }
    }

    fn copied(&mut self, from: usize, to: usize, id: u64) {
        if self.machines[from].lives && self.machines[to].lives {
            self.machines[to].changes.push(replica(id, State::Closed));
            self.machines[to].replicas += 1;
        }
    }

    /// One rack is gone for good. Returns the bytes that it had.
    pub fn lose_rack(&mut self) -> u64 {
        let mut bytes = 0;
        for (number, machine) in self.machines.iter_mut().enumerate() {
            if number % self.racks == 1 {
                machine.lives = false;
                bytes += machine.replicas * CONTAINER_BYTES;
            }
        }
        bytes
    }

    /// Runs until every container has three replicas again, and says how many seconds that took.
    pub fn run_until_whole(&mut self) -> u64 {
        let begun = self.now;
        let dead = self.core.rules.dead_after_ms / SECOND;
        self.run(dead + 60);
        while self.lacking() > 0 {
            self.run(30);
        }
        println!("{:?}", self.core.replication.totals);
        (self.now - begun) / SECOND
    }

    fn lacking(&self) -> usize {
        let lives = |node| self.core.nodes.at(node).is_some_and(|node| node.is_alive());
        let all = self.core.ledger.containers_from(ContainerId(0));
        all.filter(|container| {
            container.replicas.iter().filter(|copy| lives(copy.node)).count() < 3
        })
        .count()
    }

    /// Every datanode of so many racks registers anew, one each second.
    pub fn restart_racks(&mut self, racks: usize) {
        let restarted: Vec<usize> = (0..self.machines.len())
            .filter(|number| self.machines[*number].lives && number % self.racks < racks)
            .collect();
        for number in restarted {
            let ids: Vec<u64> = {
                let node = self.core.nodes.get(node_id(number)).expect("registered");
                node.containers.iter().map(|id| id.0).collect()
            };
            self.register(number, &ids);
            self.run(1);
        }
    }

    pub fn add_nodes(&mut self, count: usize) {
        let first = self.machines.len();
        (first..first + count).for_each(|number| self.admit(number, &[]));
        self.run(60);
    }

    /// Lets the balancer fill them.
    pub fn balance(&mut self, seconds: u64) {
        let rules = Balancing { threshold: 2.0, nodes_percent_max: 100, ..Balancing::default() };
        self.with("balance", |core, now| core.start_balancer(rules, now)).expect("it can start");
        self.run(seconds);
        let moved = self.core.balancer().map_or(0, |run| run.iterations[0].moved);
        println!("the balancer has moved {moved} containers");
    }

    /// Every container stands in two racks at least.
    pub fn check_placement(&self) {
        let rack =
            |node| self.core.nodes.at(node).filter(|node| node.is_alive()).map(|node| node.rack);
        let mut wrong = 0;
        for container in self.core.ledger.containers_from(ContainerId(0)) {
            let racks: Vec<_> =
                container.replicas.iter().filter_map(|copy| rack(copy.node)).collect();
            wrong += usize::from(racks.len() < 3 || racks.iter().all(|rack| *rack == racks[0]));
        }
        println!("{wrong} of {} containers stand against the rule", self.containers);
        assert_eq!(wrong, 0);
    }

    pub fn report(&mut self, phase: &str) {
        self.locks.report(phase, (self.now - self.since) / SECOND);
        self.since = self.now;
    }
}

fn space(machine: &Machine) -> NodeReportProto {
    let used = machine.replicas * CONTAINER_BYTES;
    NodeReportProto {
        storage_report: vec![StorageReportProto {
            storage_uuid: "s".to_owned(),
            storage_location: "/data".to_owned(),
            capacity: Some(DISK_BYTES),
            scm_used: Some(used),
            remaining: Some(DISK_BYTES.saturating_sub(used)),
            ..StorageReportProto::default()
        }],
        metadata_storage_report: vec![MetadataStorageReportProto {
            storage_location: "/meta".to_owned(),
            remaining: Some(DISK_BYTES),
            ..MetadataStorageReportProto::default()
        }],
        ..NodeReportProto::default()
    }
}
