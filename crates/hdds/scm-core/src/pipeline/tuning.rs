//! Tunes the number of pipelines per datanode, and balances their Raft leaders.
//!
//! More pipelines use more disks for Raft logs; fewer batch more writes into each sync and cost
//! less. So the automatic limit grows until the Raft logs are no longer the bottleneck, or until
//! more would take disk time from the data. A datanode with twice the disks gets twice the
//! pipelines.

use hdds_proto::hdds::CreatePipelineCommandProto;
use hdds_types::{DatanodeId, PipelineId, PipelineState, ReplicationConfig, ReplicationFactor};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use super::create::create_command;
use crate::ledger::{Pipeline, sequence};
use crate::node::{Command, Node};
use crate::{Core, Millis, ReplicatedCall};

/// The key of the service configuration row that marks a cluster as created by Ozonide.
const BEGAN_HERE: &str = "BeganWithOzonide";
/// The key of the service configuration row that marks a cluster as created without a pipeline
/// limit, so that the limit is automatic.
const SERVICE: &str = "AutomaticPipelines";
/// Java Ozone's default number of RATIS/THREE pipelines per datanode, and the minimum of the
/// automatic limit.
const USUAL: u64 = 2;
/// The initial and the maximum number of pipelines per Raft log disk. With fewer, a large datanode
/// that is one pipeline short gets half the data. With more, no disk has time for the data: a busy
/// log syncs constantly, however little it writes.
const SHARE: (f64, f64) = (0.3, 0.6);
/// The target utilization of Raft log writers. Above it, writes queue behind each other.
const BUSY: f64 = 0.4;
/// The maximum leadership transfers in one run of the leader balancing.
const LEADERS_PER_TURN_MAX: usize = 10;

/// The rule for how many RATIS/THREE pipelines a datanode may belong to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PipelineLimit {
    /// A fixed limit per datanode (`ozone.scm.datanode.pipeline.limit`).
    Fixed(u64),
    /// A limit per Raft log volume (`ozone.scm.pipeline.per.metadata.disk`), used if the limit per
    /// datanode is 0.
    PerLogDisk(u64),
    /// SCM derives the limit from the datanode's disks and the load, since neither setting gives
    /// one.
    Automatic,
    /// No limit is configured: automatic in a cluster that was created that way, otherwise Java
    /// Ozone's default.
    Usual,
}

/// The leader's state for tuning the pipeline limit and balancing pipeline leaders.
#[derive(Clone, Debug)]
pub struct Tuning {
    is_automatic: bool,
    /// The current automatic limit, in pipelines per Raft log disk.
    share: f64,
    /// When the automatic limit was last raised.
    grown: Millis,
    /// The average utilization of the Raft log writers at the last measurement.
    busy: f64,
    /// The new leader of each pipeline whose leadership SCM has transferred.
    leaders: FxHashMap<PipelineId, DatanodeId>,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            is_automatic: false,
            share: SHARE.0,
            grown: 0,
            busy: 0.0,
            leaders: FxHashMap::default(),
        }
    }
}

/// The pipeline limits currently in effect.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    rule: PipelineLimit,
    share: f64,
}

impl Limits {
    /// Returns the number of RATIS/THREE pipelines that a datanode may belong to.
    pub fn of(self, node: &Node) -> u64 {
        let logs = node.healthy_log_volumes();
        match self.rule {
            PipelineLimit::Fixed(limit) => limit,
            PipelineLimit::PerLogDisk(count) => count * logs as u64,
            PipelineLimit::Usual => USUAL,
            PipelineLimit::Automatic => match (self.share * logs as f64).ceil() as u64 {
                ..=USUAL => USUAL,
                // With a multiple of three, pipelines divide evenly among any number of datanodes.
                more => more.next_multiple_of(3).min(logs as u64),
            },
        }
    }

    /// Returns the number of pipelines that share a datanode's open containers. With the automatic
    /// limit it is at least `carried`: a new leader has seen no load yet, but inherits the
    /// pipelines created for that load.
    pub fn sharing(self, node: &Node, carried: u64) -> u64 {
        let found = if self.rule == PipelineLimit::Automatic { carried } else { 0 };
        self.of(node).max(found).max(1)
    }

    /// Whether load has raised the automatic limit above its initial value.
    pub fn have_grown(self) -> bool {
        self.share > SHARE.0
    }

    /// Returns the pipeline limit if it is the same for every datanode.
    pub fn common(self) -> Option<u64> {
        match self.rule {
            PipelineLimit::Fixed(limit) => Some(limit),
            PipelineLimit::Usual => Some(USUAL),
            PipelineLimit::PerLogDisk(_) | PipelineLimit::Automatic => None,
        }
    }
}

impl Core {
    /// Returns the current limits on RATIS/THREE pipelines per datanode.
    pub(crate) fn limits(&self) -> Limits {
        let rule = match self.rules.pipeline_limit {
            PipelineLimit::Usual if self.tuning.is_automatic => PipelineLimit::Automatic,
            rule => rule,
        };
        Limits { rule, share: self.tuning.share }
    }

    /// Whether the cluster began with Ozonide: Java Ozone has never had to read what it stores.
    pub fn began_here(&self) -> bool {
        self.is_new() || self.ledger.setting(BEGAN_HERE).is_some()
    }

    fn is_new(&self) -> bool {
        self.ledger.pipelines().next().is_none() && self.ledger.last_id(sequence::CONTAINER_ID) == 0
    }

    /// Resets the tuning for a new leader. In an empty cluster, records that Ozonide created it
    /// and, if no pipeline limit is configured, that the limit is automatic.
    pub(crate) fn begin_tuning(&mut self) {
        self.tuning =
            Tuning { is_automatic: self.ledger.setting(SERVICE).is_some(), ..Tuning::default() };
        let is_new = self.is_new();
        if is_new && self.ledger.setting(BEGAN_HERE).is_none() {
            let value = bytes::Bytes::from_static(b"1");
            self.propose(ReplicatedCall::SaveConfiguration {
                service: BEGAN_HERE.to_owned(),
                value,
            });
        }
        if self.rules.pipeline_limit == PipelineLimit::Usual && !self.tuning.is_automatic && is_new
        {
            self.tuning.is_automatic = true;
            let value = bytes::Bytes::from_static(b"1");
            self.propose(ReplicatedCall::SaveConfiguration { service: SERVICE.to_owned(), value });
        }
    }

    /// Periodically raises the pipeline limit if needed, balances the leaders, and creates missing
    /// pipelines.
    pub fn tend_pipelines(&mut self, now: Millis) {
        let decides = self.leader_term.is_some() && !self.safe_mode.is_active();
        if decides {
            self.allow_more(now);
            self.spread_leaders();
        }
        if let Some(cluster_load) = self.fill_limits(now)
            && decides
            && self.limits().rule == PipelineLimit::Automatic
        {
            self.create_for_new_nodes(cluster_load, now);
        }
    }

    /// Raises the automatic pipeline limit if the Raft log writers are above their target
    /// utilization.
    fn allow_more(&mut self, now: Millis) {
        if self.limits().rule != PipelineLimit::Automatic {
            return;
        }
        let since = self.tuning.grown;
        let busy = self.nodes.iter().filter(|node| node.is_usable()).filter_map(|node| {
            let carried = self.ledger.carried_by(node.id);
            let logs = (carried.threes + carried.ones).min(node.healthy_log_volumes() as u64);
            let working = node.working_logs(since)?;
            (logs > 0).then(|| working / logs as f64)
        });
        let (count, sum) = busy.fold((0, 0.0), |(count, sum), busy| (count + 1, sum + busy));
        if count == 0 {
            return;
        }
        let tuning = &mut self.tuning;
        tuning.busy = sum / f64::from(count);
        if tuning.busy > BUSY && tuning.share < SHARE.1 {
            tuning.share = (tuning.share * tuning.busy / BUSY).min(SHARE.1);
            tuning.grown = now;
            let text = format!(
                "Raft log writer utilization is {:.0} %: the limit is now {:.1} pipelines per disk",
                100.0 * self.tuning.busy,
                self.tuning.share
            );
            self.note(text);
        }
    }

    /// Describes the pipeline limit in effect, and the setting behind it, for operators.
    pub(super) fn explain_limit(&self) -> String {
        match self.limits().rule {
            PipelineLimit::Fixed(limit) => format!(
                "The limit is {limit} RATIS/THREE pipelines per datanode (ozone.scm.datanode.pipeline.limit); 0 makes it automatic"
            ),
            PipelineLimit::PerLogDisk(count) => format!(
                "The limit is {count} RATIS/THREE pipelines per Raft log volume (ozone.scm.pipeline.per.metadata.disk)"
            ),
            PipelineLimit::Usual => format!(
                "The limit is {USUAL} RATIS/THREE pipelines per datanode, the default of this cluster; ozone.scm.datanode.pipeline.limit=0 makes it automatic"
            ),
            PipelineLimit::Automatic => format!(
                "The limit is {USUAL} RATIS/THREE pipelines per datanode, or about {:.1} per Raft log volume if that is more. It grows, up to {:.1}, while Raft log writer utilization exceeds {:.0} %; now it is {:.0} %",
                self.tuning.share,
                SHARE.1,
                100.0 * BUSY,
                100.0 * self.tuning.busy
            ),
        }
    }

    /// Transfers pipeline leadership from datanodes that lead many pipelines to members that lead
    /// few, relative to their limits.
    fn spread_leaders(&mut self) {
        let mut leads: FxHashMap<DatanodeId, u64> = FxHashMap::default();
        let led = |pipeline: &&Pipeline| {
            pipeline.replication == ReplicationConfig::Ratis(ReplicationFactor::Three)
                && pipeline.state == PipelineState::Open
                && pipeline.is_healthy()
        };
        for pipeline in self.ledger.pipelines().filter(led) {
            if let Some(leader) = pipeline.leader {
                *leads.entry(leader).or_default() += 1;
            }
        }
        let limits = self.limits();
        let limit = |id: DatanodeId| {
            let node = self.nodes.get(id).filter(|node| node.is_usable());
            node.map_or(0, |node| limits.of(node))
        };
        let mut moves: SmallVec<[(PipelineId, DatanodeId, DatanodeId); LEADERS_PER_TURN_MAX]> =
            SmallVec::new();
        for pipeline in self.ledger.pipelines().filter(led) {
            let Some(from) = pipeline.leader else { continue };
            let others =
                pipeline.members.iter().copied().filter(|id| *id != from && limit(*id) > 0);
            let count = |id: DatanodeId| leads.get(&id).copied().unwrap_or(0);
            // The load after the transfer: (pipelines led + 1) / limit, in fixed point.
            let Some(to) = others.min_by_key(|id| (count(*id) + 1) * 1_000_000 / limit(*id)) else {
                continue;
            };
            if count(from) * limit(to) <= (count(to) + 1) * limit(from) {
                continue;
            }
            *leads.entry(from).or_default() -= 1;
            *leads.entry(to).or_default() += 1;
            moves.push((pipeline.id, from, to));
            if moves.len() == LEADERS_PER_TURN_MAX {
                break;
            }
        }
        for (id, from, to) in moves {
            self.move_leader(id, from, to);
        }
        self.tuning.leaders.retain(|id, _| self.ledger.pipeline(*id).is_some());
    }

    /// Returns the original suggested leader and the new leader of each pipeline whose leadership
    /// was transferred.
    pub(super) fn moved_leaders(&self) -> impl Iterator<Item = (DatanodeId, DatanodeId)> {
        self.tuning.leaders.iter().filter_map(|(id, now)| {
            let pipeline =
                self.ledger.pipeline(*id).filter(|p| p.state != PipelineState::Closed)?;
            Some((pipeline.suggested_leader()?, *now))
        })
    }

    /// Transfers a pipeline's leadership by resending its create command with new priorities.
    /// Ozonide datanodes then transfer it; Java datanodes ignore the command.
    fn move_leader(&mut self, id: PipelineId, from: DatanodeId, to: DatanodeId) {
        let Some(pipeline) = self.ledger.pipeline(id) else { return };
        let Some(command) = create_command(pipeline) else { return };
        let priority = pipeline.members.iter().map(|member| i32::from(*member == to)).collect();
        let command = CreatePipelineCommandProto { priority, ..command };
        self.send(from, Command::CreatePipeline(Box::new(command)));
        self.tuning.leaders.insert(id, to);
        self.note(format!(
            "transferring leadership of pipeline {id} to {to}: {from} leads too many pipelines"
        ));
    }
}

#[cfg(test)]
mod tests {
    use hdds_proto::hdds::{MetadataStorageReportProto, scm_command_proto::Type};

    use super::*;
    use crate::Rules;
    use crate::test_world::{World, details, kinds, node_id, node_report};

    const THREE: ReplicationConfig = ReplicationConfig::Ratis(ReplicationFactor::Three);

    fn carried(world: &World, number: u8) -> u64 {
        world.core.ledger.carried_by(node_id(number)).threes
    }

    /// A datanode with the given number of Raft logs and total busy time of their writers.
    fn report(world: &mut World, number: u8, logs: usize, worked: u64) {
        let mut report = node_report(100 << 30);
        report.storage_report = vec![report.storage_report[0].clone(); logs];
        let log = report.metadata_storage_report[0].clone();
        let first = MetadataStorageReportProto { worked: Some(worked), ..log.clone() };
        let other = MetadataStorageReportProto { worked: Some(0), ..log };
        report.metadata_storage_report =
            std::iter::once(first).chain(std::iter::repeat_n(other, logs - 1)).collect();
        let mut heartbeat = world.heartbeat(number);
        heartbeat.node_report = Some(report);
        world.beat(&heartbeat);
    }

    /// Six datanodes with ten logs, and three with twenty.
    fn large(limit: PipelineLimit) -> World {
        let rules = Rules { pipeline_limit: limit, auto_factor_one: false, ..Rules::default() };
        let mut world = World::new(rules);
        // All are there before the first pipeline is made.
        world.core.rules.pipeline_limit = PipelineLimit::Fixed(0);
        for number in 1..=9 {
            world.register_with(number, details(number), Vec::new());
            report(&mut world, number, logs(number), 0);
        }
        world.core.rules.pipeline_limit = limit;
        tend(&mut world);
        world
    }

    fn logs(number: u8) -> usize {
        if number > 6 { 20 } else { 10 }
    }

    fn tend(world: &mut World) {
        world.core.tend_pipelines(world.now);
        world.settle();
        world.open_pipelines();
    }

    /// A minute in which the writers that have pipelines work this part of their time.
    fn work(world: &mut World, busy: f64, total: &mut [u64; 10]) {
        world.pass(60_000);
        for number in 1..=9_u8 {
            let total = &mut total[usize::from(number)];
            *total += (busy * 60_000.0 * carried(world, number) as f64) as u64;
            report(world, number, logs(number), *total);
        }
        tend(world);
    }

    #[test]
    fn there_are_more_pipelines_as_long_as_writes_wait_for_logs() {
        let mut world = large(PipelineLimit::Automatic);
        let mut total = [0; 10];
        let counts = |world: &World| [1, 9].map(|number| carried(world, number));
        assert_eq!(counts(&world), [3, 6]);
        work(&mut world, 0.3, &mut total);
        assert_eq!(counts(&world), [3, 6], "there is no reason for more");
        work(&mut world, 0.5, &mut total);
        let [small, large] = counts(&world);
        assert!(small == 6 && large >= 8, "{small} {large}");
        for _ in 0..9 {
            work(&mut world, 0.9, &mut total);
        }
        assert_eq!(counts(&world), [6, 12], "some disks are left to the data");
        assert!(world.core.explain_pipelines()[1].contains("now it is 90 %"));
    }

    #[test]
    fn every_disk_has_three_open_containers_before_and_after_pipelines_are_added() {
        let open = |world: &mut World| {
            for _ in 0..20 {
                world.allocate(100);
            }
            let ledger = &world.core.ledger;
            let pipelines = ledger.pipelines_of(node_id(1));
            pipelines.map(|it| ledger.open_containers(it.id).count()).collect::<Vec<_>>()
        };
        let mut world = large(PipelineLimit::Automatic);
        assert_eq!(open(&mut world), [10; 3]);
        work(&mut world, 0.9, &mut [0; 10]);
        assert_eq!(open(&mut world), [5; 6]);
        world.core.begin_tuning();
        assert_eq!(open(&mut world), [5; 6], "a new leader leaves it so");
    }

    #[test]
    fn datanodes_hear_at_once_which_containers_make_way_for_those_of_new_pipelines() {
        let mut world = large(PipelineLimit::Automatic);
        for _ in 0..20 {
            world.allocate(100);
        }
        let first = world.core.ledger.pipelines_of(node_id(1)).next().unwrap().id;
        let fullest = world.core.ledger.open_containers(first).nth(7).unwrap();
        world.core.ledger.container_mut(fullest).unwrap().used_bytes = 1 << 30;
        world.core.tuning.share = SHARE.1;
        world.core.tend_pipelines(world.now);
        world.settle();
        let commands = world.beat_plain(1);
        let closed = commands.iter().filter_map(|it| it.close_container_command_proto.as_ref());
        let closed: Vec<_> = closed.map(|it| it.container_id.cast_unsigned()).collect();
        assert!(closed.len() == 15 && closed.contains(&fullest.0), "{closed:?}");
    }

    #[test]
    fn a_single_new_datanode_gets_pipelines_unless_a_limit_is_set() {
        for (limit, wanted) in [(PipelineLimit::Automatic, 5), (PipelineLimit::Fixed(3), 0)] {
            let mut world = large(limit);
            let others =
                |world: &World| [1, 2, 3, 4, 5, 6, 7, 8, 9].map(|number| carried(world, number));
            let before = others(&world);
            world.register_with(10, details(10), Vec::new());
            report(&mut world, 10, 20, 0);
            for _ in 0..3 {
                tend(&mut world);
                assert_eq!(carried(&world, 10), wanted, "{limit:?}");
            }
            assert!(
                others(&world).into_iter().zip(before).all(|(now, before)| 3 * now <= 4 * before)
            );
        }
    }

    #[test]
    fn a_cluster_that_had_pipelines_before_keeps_their_number() {
        let limit = |world: &World| {
            let node = world.core.nodes.get(node_id(9)).unwrap();
            world.core.limits().of(node)
        };
        let mut new = large(PipelineLimit::Usual);
        assert_eq!(limit(&new), 6);
        new = new.restart();
        assert!(new.core.tuning.is_automatic);

        let mut old = large(PipelineLimit::Fixed(2));
        old.core.rules.pipeline_limit = PipelineLimit::Usual;
        old = old.restart();
        assert!(!old.core.tuning.is_automatic);
        assert!(old.core.explain_pipelines()[1].contains("default of this cluster"));
        assert_eq!(large(PipelineLimit::PerLogDisk(1)).core.limits().common(), None);
    }

    #[test]
    fn a_datanode_whose_log_is_stuck_gets_no_pipelines() {
        let mut world = World::ready(4);
        let mut stuck = node_report(100 << 30);
        stuck.metadata_storage_report[0].delay = Some(20_000);
        let mut heartbeat = world.heartbeat(1);
        heartbeat.node_report = Some(stuck);
        world.beat(&heartbeat);
        let on_it: Vec<_> = world.core.ledger.pipelines_of(node_id(1)).map(|p| p.id).collect();
        for id in on_it {
            world.core.close_pipeline(id, world.now);
        }
        world.settle();
        tend(&mut world);
        assert_eq!(carried(&world, 1), 0);
        assert_eq!(carried(&world, 2), 2);
    }

    #[test]
    fn a_datanode_that_leads_more_than_its_share_is_asked_to_transfer_leadership() {
        let mut world = World::ready(3);
        // The first member of each leads: it is the same one for both.
        let of_three: Vec<_> = world.pipelines(THREE, PipelineState::Open);
        for id in &of_three {
            world.core.ledger.pipeline_mut(*id).unwrap().leader = Some(node_id(1));
        }
        world.beat_plain(1);
        world.core.tend_pipelines(world.now);
        let commands = world.beat_plain(1);
        assert_eq!(kinds(&commands), [Type::CreatePipelineCommand]);
        let create = commands[0].create_pipeline_command_proto.as_ref().unwrap();
        let members = &world.core.ledger.pipeline(of_three[0]).unwrap().members;
        let own = members.iter().position(|id| *id == node_id(1)).unwrap();
        assert_eq!((create.priority[own], create.priority.iter().sum::<i32>()), (0, 1));
        let lines = world.core.explain_pipelines();
        assert_eq!(lines.iter().filter(|line| line.contains("leads 1")).count(), 2, "{lines:?}");
    }
}
