//! The event loop, the datanodes in it, and the network between them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::FutureExt;
use hdds_proto::datanode::{ContainerCommandResponseProto, KeyValue};
use hdds_types::{ContainerId, DatanodeId, OperationalState};
use multiraft::GroupId;
use ratis_core::{Millis, PeerId};
use scm_core::Rules;
use uuid::Uuid;

use crate::client::Writer;
use crate::machine::Machine;
use crate::member::{Output, Packet};
use crate::oracle::Oracle;
use crate::process::{Process, Settings};
use crate::random::Random;
use crate::reclaim::MissedDeletions;
use crate::scm::Scms;
use crate::tasks::{Caller, DatanodeRequest, Tasks};

/// When a run begins, in milliseconds since 1970.
pub const START: Millis = 1_795_219_200_000;
/// Between two heartbeats, and two rounds of a datanode's background services.
const HEARTBEAT_MS: Millis = 3_000;
/// The id of datanode 0.
const FIRST_ID: u128 = 0xd0 << 120;

/// Something that happens to a running datanode.
pub enum NodeEvent {
    /// A Raft packet from another datanode arrives.
    Packet(usize, GroupId, Box<Packet>),
    /// A Raft core wants a tick.
    Tick,
    /// The disks have done what was queued.
    Disk,
    /// A heartbeat; a periodic one comes with a round of the background services.
    Heartbeat { is_periodic: bool },
    /// The next command of SCM has its turn.
    Command,
    /// The archive of a replica arrives from a datanode.
    Archive(usize, ContainerId, Vec<u8>),
    /// A target has rejected a replica as corrupt, or the scanner gets to it.
    Scan(ContainerId),
}

/// Something that happens.
pub enum Event {
    /// To the process with this number on a datanode, if it still runs.
    Node(usize, u64, NodeEvent),
    /// The fuse of this process has not blown in time.
    Stop(usize, u64),
    /// A datanode starts.
    Start(usize),
    /// The disks of a datanode have space again.
    FreeSpace(usize),
    /// SCM's services run.
    ScmTick,
    /// SCM's log commits.
    ScmCommit,
    /// A client goes on.
    Writer(usize),
    /// The tasks have a turn.
    Tasks { is_tick: bool },
    /// The command of a task arrives.
    Call(Box<DatanodeRequest>),
    /// Its response arrives, or it fails.
    Response(Caller, Box<Result<ContainerCommandResponseProto, String>>),
    /// The next fault.
    Fault,
}

/// How a process ends when its fuse blows.
#[derive(Clone, Copy, Debug)]
pub struct Outage {
    /// The page cache is lost.
    pub cuts_power: bool,
    /// Until the next start; `None`: the machine never returns.
    pub duration: Option<Millis>,
    /// This disk is replaced meanwhile.
    pub loses_disk: Option<usize>,
}

/// A datanode.
pub struct Node {
    /// Its id.
    pub id: DatanodeId,
    /// The last part of its IP address: its number, or the address of the datanode that it has replaced.
    pub address: usize,
    /// Its machine.
    pub machine: Machine,
    /// Its settings at the next start.
    pub settings: Settings,
    /// Its process, while it runs.
    pub process: Option<Process>,
    /// Counts its starts.
    pub incarnation: u64,
    /// What it remembers of its operational state.
    pub operational: OperationalState,
    /// It never returns.
    pub is_lost: bool,
    /// It has run without syncing chunks since its machine started.
    pub has_unsynced_chunks: bool,
    /// Until when it reaches no other datanode, and no SCM.
    pub isolated_until: [Millis; 2],
    /// What follows when its fuse blows.
    pub outage: Option<Outage>,
    /// When its next Raft tick is queued for.
    tick_at: Millis,
    /// Which of a disk round, a command and an urgent heartbeat are queued.
    is_queued: [bool; 3],
}

impl Node {
    /// Whether all packets to and from it are dropped.
    pub fn is_silent(&self, now: Millis) -> bool {
        self.isolated_until.iter().all(|until| *until > now)
    }
}

/// Everything.
pub struct World {
    /// The time.
    pub now: Millis,
    /// Decides everything.
    pub random: Random,
    /// The datanodes.
    pub nodes: Vec<Node>,
    /// The SCMs.
    pub scms: Scms,
    /// The clients.
    pub writers: Vec<Writer>,
    /// Async code.
    pub tasks: Tasks,
    /// What must be true.
    pub oracle: Oracle,
    /// The deletions that a replica has missed for good.
    pub missed: MissedDeletions,
    /// Clients write and faults occur.
    pub is_turbulent: bool,
    /// Faults are drawn at random, instead of following a script.
    pub has_random_faults: bool,
    /// Most blocks are erasure coded.
    pub is_erasure_coded: bool,
    /// The mark with which clients write to the reserve of full disks, while they do.
    pub reserve_mark: Option<KeyValue>,
    /// Events so far.
    pub steps: u64,
    clock: Arc<AtomicU64>,
    events: BTreeMap<(Millis, u64), Event>,
    serial: u64,
    /// Arrival time of the last packet on each connection, used to deliver packets in FIFO order.
    connections: BTreeMap<(usize, usize), Millis>,
    is_commit_queued: bool,
}

/// The number of a datanode, from its id as text.
pub fn node_number(id: &str) -> usize {
    let id = Uuid::try_parse(id).expect("datanodes have UUIDs");
    (id.as_u128() - FIRST_ID) as usize
}

impl World {
    /// SCMs without datanodes.
    pub fn new(seed: u64, is_erasure_coded: bool, rules: fn(&mut Random) -> Rules) -> Self {
        let mut random = Random::new(seed);
        let (rules, count) = (rules(&mut random), 1 + random.below(2));
        let mut world = Self {
            now: START,
            scms: Scms::new(count, rules, &mut random, START),
            random,
            nodes: Vec::new(),
            writers: Vec::new(),
            tasks: Tasks::default(),
            oracle: Oracle::default(),
            missed: MissedDeletions::default(),
            is_turbulent: true,
            has_random_faults: true,
            is_erasure_coded,
            reserve_mark: None,
            steps: 0,
            clock: Arc::new(AtomicU64::new(START)),
            events: BTreeMap::new(),
            serial: 0,
            connections: BTreeMap::new(),
            is_commit_queued: false,
        };
        world.after(1_000, Event::ScmTick);
        world
    }

    /// Adds a datanode with empty disks.
    pub fn add_node(&mut self, settings: Settings) {
        let number = self.nodes.len();
        self.nodes.push(Node {
            id: DatanodeId(Uuid::from_u128(FIRST_ID + number as u128)),
            address: number,
            machine: Machine::new(self.clock.clone(), self.random.number()),
            settings,
            process: None,
            incarnation: 0,
            operational: OperationalState::InService,
            is_lost: false,
            has_unsynced_chunks: false,
            isolated_until: [0; 2],
            outage: None,
            tick_at: Millis::MAX,
            is_queued: [false; 3],
        });
        self.after(0, Event::Start(number));
    }

    /// Queues an event.
    pub fn after(&mut self, delay: Millis, event: Event) {
        self.serial += 1;
        self.events.insert((self.now + delay, self.serial), event);
    }

    /// Queues an event for the process that runs on a datanode now.
    pub fn post(&mut self, node: usize, delay: Millis, event: NodeEvent) {
        self.after(delay, Event::Node(node, self.nodes[node].incarnation, event));
    }

    /// Moves the clock on while nothing runs.
    pub fn skip(&mut self, duration: Millis) {
        self.now += duration;
        self.oracle.now = self.now;
        self.clock.store(self.now, Ordering::Relaxed);
    }

    /// Runs for so long, or until the oracle objects.
    pub fn run(&mut self, duration: Millis) {
        let mut left = duration;
        while self.oracle.violation.is_none()
            && let Some(next) = self.events.first_entry()
            && let wait = next.key().0.saturating_sub(self.now)
            && wait <= left
        {
            let event = next.remove();
            (left, self.steps) = (left - wait, self.steps + 1);
            self.skip(wait);
            crate::trace::set_time(self.now - START);
            self.handle(event);
            if self.scms.has_calls() && !std::mem::replace(&mut self.is_commit_queued, true) {
                let delay = self.latency();
                self.after(delay, Event::ScmCommit);
            }
            self.scms.retired.drain(..).for_each(|retired| self.missed.note(&retired));
            if let Some(error) = self.scms.errors.pop() {
                self.oracle.object(format!("SCM logged an error: {error}"));
            }
        }
        self.skip(left);
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Node(node, incarnation, event) if self.runs(node, incarnation) => {
                let _span = tracing::info_span!("dn", node).entered();
                self.handle_on(node, event);
                self.follow_up(node);
            }
            Event::Stop(node, incarnation) if self.runs(node, incarnation) => self.stop_node(node),
            Event::Node(..) | Event::Stop(..) => {}
            Event::Start(node) => self.start_node(node),
            Event::FreeSpace(node) => {
                self.nodes[node]
                    .machine
                    .hardware()
                    .disks
                    .iter_mut()
                    .for_each(|it| it.is_full = false);
            }
            Event::ScmTick => {
                self.scms.tick(self.now);
                self.after(1_000, Event::ScmTick);
            }
            Event::ScmCommit => {
                self.is_commit_queued = false;
                self.scms.commit(self.now);
            }
            Event::Writer(writer) => self.write(writer),
            Event::Tasks { is_tick } => self.run_tasks(is_tick),
            Event::Call(call) => self.serve_call(*call),
            Event::Response(caller, response) => {
                // Its task may have ended.
                drop(caller.send(*response));
                self.run_tasks(false);
            }
            Event::Fault => self.inject_fault(),
        }
    }

    fn runs(&self, node: usize, incarnation: u64) -> bool {
        self.nodes[node].incarnation == incarnation && self.nodes[node].process.is_some()
    }

    /// The process of a datanode that runs.
    pub fn process(&mut self, node: usize) -> &mut Process {
        self.nodes[node].process.as_mut().expect("the datanode runs")
    }

    /// Whether two datanodes run and reach each other.
    pub fn are_connected(&self, one: usize, other: usize) -> bool {
        [one, other]
            .iter()
            .map(|it| &self.nodes[*it])
            .all(|it| it.process.is_some() && it.isolated_until[0] <= self.now)
    }

    /// The time that a network or a disk takes: mostly short.
    pub fn latency(&mut self) -> Millis {
        let longest = if self.is_turbulent && self.random.percent(3) { 600 } else { 12 };
        self.random.within(1..=longest)
    }

    fn handle_on(&mut self, node: usize, event: NodeEvent) {
        let now = self.now;
        match event {
            NodeEvent::Packet(from, group, packet) => {
                let peer = PeerId::from(self.nodes[from].id.to_string().as_str());
                match (self.process(node).members.get_mut(&group), *packet) {
                    (Some(member), packet) => member.receive(now, peer, packet),
                    (None, Packet::Request(stream, _)) => {
                        self.transmit(node, from, group, Packet::Failed(stream, false))
                    }
                    (None, _) => {}
                }
            }
            NodeEvent::Tick if self.nodes[node].tick_at <= now => {
                self.nodes[node].tick_at = Millis::MAX;
                self.process(node).members.values_mut().for_each(|member| member.tick(now));
            }
            NodeEvent::Tick => {}
            NodeEvent::Disk => {
                self.nodes[node].is_queued[0] = false;
                self.nodes[node].machine.run_jobs();
                self.process(node).members.values_mut().for_each(|member| member.work(now));
                if !self.process(node).tasks.is_empty() {
                    self.after(0, Event::Tasks { is_tick: false });
                }
            }
            NodeEvent::Command => {
                self.nodes[node].is_queued[1] = false;
                self.execute_command(node);
            }
            NodeEvent::Heartbeat { is_periodic } => {
                if is_periodic {
                    self.audit_lengths(node);
                    self.process(node).maintain(now);
                    self.post(node, HEARTBEAT_MS, NodeEvent::Heartbeat { is_periodic });
                } else {
                    self.nodes[node].is_queued[2] = false;
                }
                self.heartbeat(node, is_periodic);
            }
            NodeEvent::Archive(source, container, archive) => {
                self.import(node, source, container, &archive)
            }
            NodeEvent::Scan(container) => {
                let store = &self.process(node).store;
                let replica = store.get(container).filter(|it| !it.accepts_writes());
                // What it finds is reported.
                drop(replica.map(|replica| store.scan_data(&replica, &|_| true)));
            }
        }
    }

    /// After anything has run on a datanode: takes what it produced, and queues what it waits for.
    pub fn follow_up(&mut self, node: usize) {
        if self.nodes[node].machine.hardware().is_stopped {
            return self.stop_node(node);
        }
        self.audit(node);
        let members = self.process(node).members.iter_mut();
        let outputs: Vec<_> = members
            .flat_map(|(group, member)| member.outputs.drain(..).map(|it| (*group, it)))
            .collect();
        for (group, output) in outputs {
            match output {
                Output::Send(peer, packet) => {
                    self.transmit(node, node_number(&peer.0), group, *packet)
                }
                Output::Applied(at, reply) => self.answer(node, group, at, reply.ok()),
            }
        }
        let has_jobs = self.nodes[node].machine.has_jobs();
        let process = self.process(node);
        let deadline =
            process.members.values().map(|it| it.deadline()).min().unwrap_or(Millis::MAX);
        let wanted = [
            (has_jobs || process.members.values().any(|it| it.has_work()), NodeEvent::Disk),
            (!process.commands.is_empty(), NodeEvent::Command),
            (
                process.outbox.mailboxes()[0].urgent().now_or_never().is_some(),
                NodeEvent::Heartbeat { is_periodic: false },
            ),
        ];
        for (kind, (is_wanted, event)) in wanted.into_iter().enumerate() {
            if is_wanted && !std::mem::replace(&mut self.nodes[node].is_queued[kind], true) {
                let delay = self.latency();
                self.post(node, delay, event);
            }
        }
        if deadline < self.nodes[node].tick_at {
            let delay = deadline.saturating_sub(self.now).max(1);
            self.nodes[node].tick_at = self.now + delay;
            self.post(node, delay, NodeEvent::Tick);
        }
    }

    fn transmit(&mut self, from: usize, to: usize, group: GroupId, packet: Packet) {
        let latency = self.latency();
        if self.are_connected(from, to) {
            let arrival = self.connections.entry((from, to)).or_default();
            *arrival = (self.now + latency).max(*arrival);
            let delay = *arrival - self.now;
            self.post(to, delay, NodeEvent::Packet(from, group, Box::new(packet)));
        } else if let Packet::Request(stream, _) = packet
            && self.nodes[to].process.is_none()
            && !self.nodes[to].is_silent(self.now)
        {
            let failed = Packet::Failed(stream, true);
            self.post(from, latency, NodeEvent::Packet(to, group, Box::new(failed)));
        }
    }

    /// Starts a datanode, unless it runs or is lost.
    pub fn start_node(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        if node.process.is_some() || node.is_lost {
            return;
        }
        let _span = tracing::info_span!("dn", node = number).entered();
        tracing::info!(settings = ?node.settings, "starts");
        (node.incarnation, node.tick_at, node.is_queued) =
            (node.incarnation + 1, Millis::MAX, [false; 3]);
        node.has_unsynced_chunks |= !node.settings.syncs_chunks;
        match Process::start(&node.machine, node.id, node.settings, self.scms.cores.len(), self.now)
        {
            Ok(process) => {
                self.oracle.has_lost_hardware |= process.store.has_failed_volume();
                node.process = Some(process);
                let delay = self.random.within(1..=500);
                self.post(number, delay, NodeEvent::Heartbeat { is_periodic: true });
                self.follow_up(number);
            }
            Err(_) if node.machine.hardware().is_stopped => self.stop_node(number),
            Err(error) => {
                tracing::info!("failed to start: {error:#}");
                self.after(HEARTBEAT_MS, Event::Start(number));
            }
        }
    }
}
