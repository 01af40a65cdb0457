//! SCM's metrics, under Java Ozone's names.

mod decommission;
mod deletion;
mod recovery;
mod safe_mode;

use std::collections::HashMap;

use hdds_types::{NodeHealth, PipelineState, ReplicationConfig};
use ozone_metrics::{Kind, Records, Registry};
use scm_core::Core;
use scm_core::block::DeletionStats;
use scm_core::replication::{Health, Totals};

use self::decommission::Decommission;
pub use self::deletion::KeyDeletions;
use self::safe_mode::SafeMode;
use crate::http::{About, CONTAINER_STATES, Sources};

/// Registers all of SCM's metric collectors.
pub fn register(registry: &Registry, about: &About, sources: Sources) {
    let shared = about.shared.clone();
    registry.register(move |records| {
        // Hold the core lock only to copy the counts, and write the records afterwards.
        let seen = shared.read(Seen::new);
        seen.collect(records);
        recovery::collect(&shared.with(|core, now| core.recovery_response(None, now)), records);
    });
    let suspension = about.suspension.clone();
    registry.register(move |records| suspension.collect(records));
    let raft = about.raft.clone();
    registry.register(move |records| raft.collect(records));
    let Sources { calls, machine, audit, rpc, .. } = sources;
    if let Some(audit) = audit {
        registry.register(move |records| audit.collect(records));
    }
    for server in rpc {
        registry.register(server);
    }
    registry.register(move |records| {
        for table in [&calls.location, &calls.block, &calls.datanode] {
            table.collect(records);
        }
        let mut performance = records.record("SCMPerformanceMetrics");
        let allocate = hdds_proto::block::Type::AllocateScmBlock.into();
        let count = calls.block.calls(allocate);
        let average = calls.block.nanos(allocate).checked_div(count).unwrap_or(0);
        performance.counter("AllocateBlockSuccessLatencyNsNumOps", count);
        performance.gauge("AllocateBlockSuccessLatencyNsAvgTime", average);
        calls.deletions_succeeded.collect("Success", &mut performance);
        calls.deletions_failed.collect("Failure", &mut performance);
        let blocks = calls.blocks_allocated.get();
        records.record("SCMPipelineMetrics").context("ozone").counter("NumBlocksAllocated", blocks);
        records
            .record("SCMContainerManagerMetrics")
            .context("ozone")
            .counter("NumContainerReportsProcessedSuccessful", calls.container_reports.get());
        let heartbeats = calls.datanode.calls(hdds_proto::hdds::Type::SendHeartbeat.into());
        records.record("SCMNodeManager").context("ozone").counter("NumHBProcessed", heartbeats);
    });
    registry.register(move |records| {
        let bean = "Hadoop:service=StorageContainerManager,name=Rocksdb_scm.db".to_owned();
        let mut rocks = records.plain("rocksdb_scm_db", bean);
        for (name, value) in machine.store().gauges() {
            rocks.gauge(&name, value);
        }
    });
}

/// The metric values copied from the core under one acquisition of its lock.
struct Seen {
    containers: [(&'static str, u64); CONTAINER_STATES.len()],
    containers_total: usize,
    nodes: Vec<(NodeHealth, &'static str, [u64; 3])>,
    pipelines: Vec<&'static str>,
    /// Always includes the default replication config, so that an alert rule sees its 0.
    open_pipelines: HashMap<ReplicationConfig, u32>,
    safe_mode: SafeMode,
    decommission: Decommission,
    deletion: DeletionStats,
    failed_volumes: usize,
    leads: bool,
    replication: Replication,
}

/// The replication manager's container counts, totals and queue sizes.
struct Replication {
    health: [(Health, usize); Health::ALL.len()],
    totals: Totals,
    copies_under_way: usize,
    deletions_under_way: usize,
    waiting: (usize, usize),
}

fn open_pipelines(core: &Core) -> HashMap<ReplicationConfig, u32> {
    let mut counts = HashMap::from([(ReplicationConfig::DEFAULT, 0)]);
    for pipeline in core.ledger.pipelines() {
        let is_open = pipeline.state == PipelineState::Open;
        *counts.entry(pipeline.replication).or_default() += u32::from(is_open);
    }
    counts
}

impl Seen {
    fn new(core: &Core) -> Self {
        let nodes = core.nodes.iter().map(|node| {
            let mut space = [0; 3];
            for report in &node.storage {
                let parts = [report.capacity, report.scm_used, report.remaining];
                for (sum, part) in space.iter_mut().zip(parts) {
                    *sum += part.unwrap_or(0);
                }
            }
            (node.health, node.operational.name(), space)
        });
        Self {
            containers: CONTAINER_STATES
                .map(|state| (state.name(), core.ledger.container_count(state))),
            containers_total: core.ledger.containers_total(),
            nodes: nodes.collect(),
            pipelines: core.ledger.pipelines().map(|pipeline| pipeline.state.name()).collect(),
            open_pipelines: open_pipelines(core),
            safe_mode: SafeMode::new(core),
            decommission: Decommission::new(core),
            deletion: core.deletion_stats().clone(),
            failed_volumes: core
                .nodes
                .iter()
                .map(|it| it.storage.len() - it.healthy_volumes())
                .sum(),
            leads: core.leader_term.is_some(),
            replication: Replication::new(core),
        }
    }

    fn collect(&self, records: &mut Records) {
        let mut containers = records.record("SCMContainerMetrics");
        containers.gauge("TotalContainers", self.containers_total);
        for (state, count) in self.containers {
            let state: String = state.split('_').map(capitalized).collect();
            containers.gauge(&format!("{state}Containers"), count);
        }
        self.nodes(records);
        let mut pipelines = records.record("SCMPipelineMetrics");
        pipelines.context("ozone");
        for state in ["ALLOCATED", "OPEN", "DORMANT", "CLOSED"] {
            let count = self.pipelines.iter().filter(|other| **other == state).count();
            pipelines.gauge(&format!("Num{}Pipelines", capitalized(state)), count);
        }
        for (replication, count) in &self.open_pipelines {
            let label = ("replication", &*replication.to_string());
            pipelines.labelled(
                "NumOpenPipelinesByReplication",
                Kind::Gauge,
                label,
                (*count).into(),
            );
        }
        self.safe_mode.collect(records);
        self.decommission.collect(records);
        deletion::collect(&self.deletion, records);
        records.record("SCMHAMetrics").gauge("SCMHALeaderState", self.leads);
        self.replication.collect(&self.containers, records);
    }

    /// Adds the `SCMNodeManager` record: datanode counts by state, such as `InServiceHealthyNodes`,
    /// and capacity.
    fn nodes(&self, records: &mut Records) {
        let mut nodes = records.record("SCMNodeManager");
        nodes.context("ozone").gauge("AllNodes", self.nodes.len());
        nodes.gauge("FailedVolumes", self.failed_volumes);
        let healths =
            [NodeHealth::Healthy, NodeHealth::HealthyReadonly, NodeHealth::Stale, NodeHealth::Dead];
        for operational in [
            "IN_SERVICE",
            "DECOMMISSIONING",
            "DECOMMISSIONED",
            "ENTERING_MAINTENANCE",
            "IN_MAINTENANCE",
        ] {
            for health in healths {
                let is = |node: &&(NodeHealth, &str, _)| node.0 == health && node.1 == operational;
                let name: String = operational
                    .split('_')
                    .chain(health.name().split('_'))
                    .map(capitalized)
                    .collect();
                let count = self.nodes.iter().filter(is).count();
                nodes.gauge(&format!("{name}Nodes"), count);
            }
        }
        for (n, name) in ["TotalCapacity", "TotalUsed", "TotalRemaining"].into_iter().enumerate() {
            let sum: u64 = self.nodes.iter().filter_map(|node| node.2.get(n)).sum();
            nodes.gauge(name, sum);
        }
        for (n, name) in ["DiskCapacity", "DiskUsed", "DiskRemaining"].into_iter().enumerate() {
            let sum: u64 = self.nodes.iter().filter_map(|node| node.2.get(n)).sum();
            nodes.gauge(name, sum);
        }
    }
}

impl Replication {
    fn new(core: &Core) -> Self {
        let manager = &core.replication;
        Self {
            health: Health::ALL.map(|health| (health, manager.with_health(health).len())),
            totals: manager.totals,
            copies_under_way: manager.copies_under_way(),
            deletions_under_way: manager.deletions_under_way(),
            waiting: manager.waiting(),
        }
    }

    fn collect(&self, states: &[(&str, u64)], records: &mut Records) {
        let mut record = records.record("ReplicationManagerMetrics");
        for (state, count) in states {
            let name: String = state.split('_').map(capitalized).collect();
            record.gauge(&format!("{name}Containers"), *count);
        }
        for (health, count) in self.health {
            let name: String = health.name().split('_').map(capitalized).collect();
            let name = match health {
                Health::QuasiClosedStuck => "StuckQuasiClosedContainers".to_owned(),
                Health::OpenWithoutPipeline => "OpenContainersWithoutPipeline".to_owned(),
                _ => format!("{name}Containers"),
            };
            record.gauge(&name, count);
        }
        record.gauge("InflightReplication", self.copies_under_way);
        record.gauge("InflightDeletion", self.deletions_under_way);
        record.gauge("UnderReplicatedQueueSize", self.waiting.0);
        record.gauge("OverReplicatedQueueSize", self.waiting.1);
        let totals = &self.totals;
        for (name, count) in [
            ("ReplicationCmdsSentTotal", totals.replications_sent),
            ("ReplicasCreatedTotal", totals.copies_made),
            ("ReplicaCreateTimeoutTotal", totals.copies_late),
            ("ReplicationBytesCompletedTotal", totals.bytes_copied),
            ("DeletionCmdsSentTotal", totals.deletions_sent),
            ("ReplicasDeletedTotal", totals.deletions_done),
            ("ReplicaDeleteTimeoutTotal", totals.deletions_late),
            ("ReplicateContainerCmdsDeferredTotal", totals.replications_deferred),
            ("DeleteContainerCmdsDeferredTotal", totals.deletions_deferred),
            ("PartialReplicationTotal", totals.partial_replications),
        ] {
            record.counter(name, count);
        }
    }
}

fn capitalized(word: &str) -> String {
    let mut letters = word.chars();
    let first = letters.next().into_iter();
    first.chain(letters.map(|letter| letter.to_ascii_lowercase())).collect()
}
