//! The SCMs: a real `Core` each. Their Raft log is a queue, which a failover may cut short.

use std::collections::VecDeque;

use hdds_proto::hdds::ContainerReportsProto;
use hdds_types::DatanodeId;
use ozone_db::{Batch, Durability, MemoryStore, Store};
use scm_core::container::named_containers;
use scm_core::ledger::load::local_id_start;
use scm_core::log::Answer;
use scm_core::pipeline::PipelineLimit;
use scm_core::{Core, Identity, Ledger, Millis, ReplicatedCall, Rules};

use crate::process::{CLUSTER, CONTAINER_BYTES};
use crate::random::Random;
use crate::reclaim::Retired;

/// Ozone's rules with times of seconds instead of minutes.
pub fn rules(random: &mut Random) -> Rules {
    Rules {
        silent_after_ms: 4_500,
        stale_after_ms: 10_000,
        dead_after_ms: 20_000,
        container_bytes: CONTAINER_BYTES,
        pending_container_ms: 10_000,
        containers_per_owner: random.within(1..=2),
        pipeline_limit: PipelineLimit::Fixed(random.within(1..=2)),
        auto_factor_one: false,
        pipeline_allocated_timeout_ms: 10_000,
        pipeline_destroy_timeout_ms: 2_000,
        close_wait_ms: random.within(500..=4_000),
        close_resend_ms: 4_000,
        command_deadline_ms: 6_000,
        examine_every_ms: 5_000,
        command_timeout_ms: 15_000,
        push_copies: random.percent(80),
        wait_after_safe_mode_ms: 4_000,
        deletion_timeout_ms: 10_000,
        ..Rules::default()
    }
}

/// All SCMs.
pub struct Scms {
    /// Their states.
    pub cores: Vec<Core>,
    /// Which one leads.
    pub leader: usize,
    /// Errors that they have logged: checks that failed.
    pub errors: Vec<String>,
    /// Delete transactions that they have retired.
    pub retired: Vec<Retired>,
    tables: MemoryStore,
    /// Calls that are proposed and not committed.
    log: VecDeque<ReplicatedCall>,
    rules: Rules,
    term: u64,
    seconds: u64,
}

impl Scms {
    /// A new cluster.
    pub fn new(count: usize, rules: Rules, random: &mut Random, now: Millis) -> Self {
        let (cores, errors, retired, tables, log) = Default::default();
        let mut scms =
            Self { cores, leader: 0, errors, retired, tables, log, rules, term: 0, seconds: 0 };
        scms.cores = (0..count).map(|_| scms.load(random, now)).collect();
        scms.elect(0, now);
        scms
    }

    fn load(&self, random: &mut Random, now: Millis) -> Core {
        let mut ledger = Ledger::load(&self.tables, now).expect("tables in memory are readable");
        ledger.start_sequences(&self.tables, local_id_start(now)).expect("and writable");
        let identity = Identity { cluster_id: CLUSTER.to_owned(), scm_id: CLUSTER[4..].to_owned() };
        let mut core = Core::new(identity, self.rules.clone(), ledger, random.number(), now);
        #[cfg(feature = "planted-bugs")]
        core.plant(crate::bugs::of_scm());
        core.machine_is_ready(now);
        core
    }

    fn elect(&mut self, leader: usize, now: Millis) {
        (self.leader, self.term) = (leader, self.term + 1);
        self.cores[leader].become_leader(self.term, now);
    }

    /// The leader.
    pub fn core(&self) -> &Core {
        &self.cores[self.leader]
    }

    /// One step of an SCM.
    pub fn step<T>(&mut self, scm: usize, now: Millis, act: impl FnOnce(&mut Core) -> T) -> T {
        let core = &mut self.cores[scm];
        let result = act(core);
        self.log.extend(core.take_calls(now));
        core.take_notes().iter().for_each(|note| tracing::info!(scm, "{note}"));
        self.errors.extend(core.take_errors());
        result
    }

    /// One step of the leader.
    pub fn lead<T>(&mut self, now: Millis, act: impl FnOnce(&mut Core) -> T) -> T {
        self.step(self.leader, now, act)
    }

    /// Takes the full container report of a datanode.
    pub fn full_report(
        &mut self,
        scm: usize,
        id: DatanodeId,
        report: &ContainerReportsProto,
        now: Millis,
    ) {
        self.step(scm, now, |core| {
            core.drop_unnamed_replicas(id, &named_containers(report));
            core.take_replicas(id, &report.reports, now);
        });
    }

    /// Whether calls wait for their commit.
    pub fn has_calls(&self) -> bool {
        !self.log.is_empty()
    }

    /// Commits what is proposed.
    pub fn commit(&mut self, now: Millis) {
        std::mem::take(&mut self.log).iter().for_each(|call| self.commit_call(call, now));
    }

    /// Commits a call at once.
    pub fn commit_call(&mut self, call: &ReplicatedCall, now: Millis) {
        let applied = self.apply(call, now);
        self.lead(now, |core| core.settled(call, applied, now));
    }

    fn apply(&mut self, call: &ReplicatedCall, now: Millis) -> bool {
        tracing::info!("SCM: {call}");
        let call =
            ReplicatedCall::decode(&call.encode()).expect("a call is decoded as it was encoded");
        if let ReplicatedCall::RemoveTransactions { ids, .. } = &call {
            let core = &self.cores[self.leader];
            self.retired.extend(ids.iter().filter_map(|id| Retired::of(core, *id)));
        }
        let mut applied = false;
        for (scm, core) in self.cores.iter_mut().enumerate() {
            let mut batch = Batch::default();
            let answer = core.apply(&call, now, &mut batch);
            if scm == self.leader {
                applied = !matches!(answer, Err(_) | Ok(Answer::Boolean(false)));
                self.tables
                    .write(batch, Durability::Memory)
                    .expect("tables in memory are writable");
            }
        }
        applied
    }

    /// The leader is replaced, and restarts if it is the only SCM or `restarts` says so.
    pub fn fail_over(&mut self, restarts: bool, random: &mut Random, now: Millis) {
        let mut calls = std::mem::take(&mut self.log);
        calls.truncate(random.below(calls.len() + 1));
        for call in &calls {
            self.apply(call, now);
        }
        let old = self.leader;
        self.cores[old].become_follower();
        if restarts || self.cores.len() == 1 {
            self.cores[old] = self.load(random, now);
        }
        self.elect((old + 1) % self.cores.len(), now);
    }

    /// The services that `scm::services` runs by the clock; called once a second.
    pub fn tick(&mut self, now: Millis) {
        self.seconds += 1;
        for scm in 0..self.cores.len() {
            for service in
                [Core::check_nodes, Core::bury_some, Core::replicate, Core::monitor_decommission]
            {
                while self.step(scm, now, |core| service(core, now)) {}
            }
        }
        let is_due = |every: u64| self.seconds.is_multiple_of(every);
        let services: [(bool, fn(&mut Core, Millis)); 6] = [
            (true, Core::push_pipelines),
            (true, Core::remove_spent_ratis_pipelines),
            (true, Core::close_expired_containers),
            (is_due(2), Core::scrub_pipelines),
            (is_due(3), Core::delete_blocks),
            (is_due(5), Core::tend_pipelines),
        ];
        for (_, service) in services.into_iter().filter(|(is_due, _)| *is_due) {
            self.lead(now, |core| service(core, now));
        }
    }
}
