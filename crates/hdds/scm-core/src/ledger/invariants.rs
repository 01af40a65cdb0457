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
    use hdds_proto::hdds;
    use hdds_types::{ContainerId, DatanodeId, PipelineId, ReplicationConfig, ReplicationFactor};
    use ozone_db::Batch;
    use uuid::Uuid;

    use super::*;
    use crate::ReplicatedCall;
    use crate::ledger::Pipeline;

    const NODE: DatanodeId = DatanodeId(Uuid::nil());
    const PIPELINE: PipelineId = PipelineId(Uuid::nil());
    const ONE: ReplicationConfig = ReplicationConfig::Ratis(ReplicationFactor::One);

    /// Applies a call to an empty ledger that `corrupt` has changed.
    fn apply_after<T>(corrupt: impl FnOnce(&mut Ledger) -> T) {
        let mut ledger = Ledger::default();
        corrupt(&mut ledger);
        let call = ReplicatedCall::RemoveContainer(ContainerId(1));
        let _ = ledger.apply(&call, 0, &mut Batch::default());
    }

    #[test]
    #[should_panic(expected = "containers by state")]
    fn a_wrong_count_by_state_breaks_an_invariant() {
        apply_after(|ledger| ledger.counts[ContainerState::Closed as usize] = 1);
    }

    #[test]
    #[should_panic(expected = "containers by replication")]
    fn a_wrong_count_by_replication_breaks_an_invariant() {
        apply_after(|ledger| ledger.replications.insert(ONE, 1));
    }

    #[test]
    #[should_panic(expected = "open containers")]
    fn an_unknown_open_container_breaks_an_invariant() {
        apply_after(|ledger| ledger.open.insert(PIPELINE, [ContainerId(2)].into()));
    }

    #[test]
    #[should_panic(expected = "pipelines by datanode")]
    fn an_unknown_pipeline_of_a_datanode_breaks_an_invariant() {
        apply_after(|ledger| ledger.by_node.insert(NODE, [PIPELINE].into()));
    }

    #[test]
    #[should_panic(expected = "the cluster's pipeline counts")]
    fn a_wrong_pipeline_count_of_the_cluster_breaks_an_invariant() {
        apply_after(|ledger| ledger.carried.in_all.ones = 1);
    }

    #[test]
    #[should_panic(expected = "pipeline counts of datanode")]
    fn a_wrong_pipeline_count_of_a_datanode_breaks_an_invariant() {
        apply_after(|ledger| {
            let mut wire = hdds::Pipeline { factor: Some(1), ..Default::default() };
            wire.id.id = Some(PIPELINE.0.to_string());
            let mut pipeline = Pipeline::from_proto(&wire, 0).unwrap();
            pipeline.replication = ONE;
            ledger.carried.add(&pipeline);
            pipeline.members.push(NODE);
            ledger.by_node.insert(NODE, [PIPELINE].into());
            ledger.pipelines.insert(PIPELINE, pipeline);
        });
    }

    #[test]
    #[should_panic(expected = "open pipelines")]
    fn an_unknown_writable_pipeline_breaks_an_invariant() {
        apply_after(|ledger| ledger.writable.insert(ONE, vec![PIPELINE]));
    }
}
