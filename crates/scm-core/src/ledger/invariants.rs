//! Checks that the ledger's indexes and counters agree with its containers and pipelines, if invariants are enabled.

use std::collections::BTreeSet;

use hdds_types::{ContainerState, PipelineState};
use invariant::{invariant, is_checked};
use rustc_hash::FxHashMap;

use super::Ledger;
use super::carried::Loads;

/// A check reads every record, so a larger ledger is checked less often: about this many are read per applied call.
const RECORDS_PER_CALL: usize = 16;

impl Ledger {
    /// To be called after each applied call.
    pub(super) fn check_invariants(&self) {
        if !is_checked!() {
            return;
        }
        let records = self.containers.len() + self.pipelines.len();
        let period = (records / RECORDS_PER_CALL).next_power_of_two();
        if self.version.is_multiple_of(period as u64) {
            self.check_container_indexes();
            self.check_pipeline_indexes();
        }
    }

    fn check_container_indexes(&self) {
        let mut counts = [0_u64; 6];
        let mut replications = FxHashMap::<_, u64>::default();
        let mut open = FxHashMap::<_, BTreeSet<_>>::default();
        for container in self.containers.values() {
            counts[container.state as usize] += 1;
            if container.state != ContainerState::Deleted {
                *replications.entry(container.replication).or_default() += 1;
            }
            if let (ContainerState::Open, Some(pipeline)) = (container.state, container.pipeline) {
                open.entry(pipeline).or_default().insert(container.id);
            }
        }
        invariant!(self.counts == counts, "containers by state: {:?}, not {counts:?}", self.counts);
        let mut counted = self.replications.clone();
        counted.retain(|_, count| *count > 0);
        invariant!(
            counted == replications,
            "containers by replication: {counted:?}, not {replications:?}"
        );
        invariant!(self.open == open, "open containers: {:?}, not {open:?}", self.open);
    }

    fn check_pipeline_indexes(&self) {
        let (mut members, mut carried) = (BTreeSet::new(), Loads::default());
        for pipeline in self.pipelines.values() {
            members.extend(pipeline.members.iter().map(|member| (*member, pipeline.id)));
            if pipeline.state != PipelineState::Closed {
                carried.add(pipeline);
            }
        }
        let indexed: BTreeSet<_> =
            self.by_node.iter().flat_map(|(node, ids)| ids.iter().map(|id| (*node, *id))).collect();
        invariant!(indexed == members, "pipelines by datanode: {indexed:?}, not {members:?}");
        invariant!(
            self.carried.in_all == carried.in_all,
            "the cluster's pipeline counts are wrong"
        );
        for node in self.by_node.keys() {
            invariant!(
                self.carried.of(*node) == carried.of(*node),
                "the pipeline counts of datanode {node} are wrong"
            );
        }

        let open = self.pipelines.values().filter(|pipeline| pipeline.state == PipelineState::Open);
        let open: Vec<_> = open.map(|pipeline| (pipeline.id, pipeline.replication)).collect();
        let mut writable: Vec<_> = self
            .writable
            .iter()
            .flat_map(|(kind, ids)| ids.iter().map(|id| (*id, *kind)))
            .collect();
        writable.sort_unstable_by_key(|(id, _)| *id);
        invariant!(writable == open, "open pipelines: {writable:?}, not {open:?}");
    }
}

#[cfg(test)]
mod tests {
    use hdds_types::{ContainerId, ContainerState};
    use ozone_db::Batch;

    use crate::{Ledger, ReplicatedCall};

    #[test]
    #[should_panic(expected = "containers by state")]
    fn a_counter_that_differs_from_the_records_is_found_by_the_next_call() {
        let mut ledger = Ledger::default();
        ledger.counts[ContainerState::Closed as usize] = 1;
        let call = ReplicatedCall::RemoveContainer(ContainerId(1));
        let _ = ledger.apply(&call, 0, &mut Batch::default());
    }
}
