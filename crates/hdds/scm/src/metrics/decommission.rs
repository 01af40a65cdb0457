//! `NodeDecommissionMetrics`: the progress of decommissioning and maintenance. Only the leader tracks it.

use std::collections::BTreeMap;

use hdds_types::OperationalState;
use ozone_metrics::{Kind, Records};
use scm_core::Core;

/// The names of each count, in total and by host.
const NAMES: [(&str, &str); 4] = [
    ("PipelinesWaitingToCloseTotal", "PipelinesWaitingToCloseDN"),
    ("ContainersUnderReplicatedTotal", "UnderReplicatedDN"),
    ("ContainersUnClosedTotal", "UnclosedContainersDN"),
    ("ContainersSufficientlyReplicatedTotal", "SufficientlyReplicatedDN"),
];

#[derive(Default)]
pub struct Decommission {
    tracked: usize,
    /// Datanodes that are back in service and have not confirmed it yet.
    recommissioning: usize,
    /// Progress counts by host name, which is the metric label. Datanodes on one host are summed.
    hosts: BTreeMap<String, [usize; NAMES.len()]>,
}

impl Decommission {
    pub fn new(core: &Core) -> Self {
        let mut seen = Self::default();
        for node in core.nodes.iter().filter(|_| core.leader_term.is_some()) {
            match node.operational {
                OperationalState::InService => {
                    seen.recommissioning +=
                        usize::from(node.is_alive() && node.persisted != node.operational);
                }
                OperationalState::Decommissioned => {}
                _ => seen.tracked += 1,
            }
        }
        let tracked = core
            .decommissions()
            .filter(|(node, _)| node.operational != OperationalState::Decommissioned);
        for (node, progress) in tracked {
            let counts = [
                progress.pipelines,
                progress.lacking.len(),
                progress.unclosed.len(),
                progress.ready,
            ];
            let sums = seen.hosts.entry(node.details.host_name.clone()).or_default();
            sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        }
        seen
    }

    pub fn collect(&self, records: &mut Records) {
        let mut record = records.record("NodeDecommissionMetrics");
        record.gauge("DecommissioningMaintenanceNodesTotal", self.tracked);
        record.gauge("RecommissionNodesTotal", self.recommissioning);
        for (at, (total, by_host)) in NAMES.into_iter().enumerate() {
            record.gauge(total, self.hosts.values().map(|counts| counts[at]).sum::<usize>());
            for (host, counts) in &self.hosts {
                record.labelled(by_host, Kind::Gauge, ("datanode", host), counts[at] as f64);
            }
        }
    }
}
