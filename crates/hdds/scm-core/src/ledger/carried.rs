//! Counts the pipelines of each datanode. The counts are updated with every change, because each
//! datanode registration needs them.

use hdds_types::{DatanodeId, ReplicationConfig, ReplicationFactor};
use rustc_hash::FxHashMap;

use super::Pipeline;

/// The numbers of pipelines that are not closed, for one datanode or the whole cluster.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct PipelineCounts {
    /// The number of RATIS/THREE pipelines.
    pub threes: u64,
    /// The number of RATIS/ONE pipelines.
    pub ones: u64,
    /// The number of multi-member pipelines for which the datanode is the suggested leader.
    pub led: u64,
}

impl PipelineCounts {
    /// Counts one more pipeline. `leads` is true if the datanode is its suggested leader.
    pub fn add(&mut self, replication: ReplicationConfig, leads: bool) {
        match replication {
            ReplicationConfig::Ratis(ReplicationFactor::Three) => self.threes += 1,
            ReplicationConfig::Ratis(ReplicationFactor::One) => self.ones += 1,
            _ => {}
        }
        self.led += u64::from(leads);
    }

    /// Adds the counts of `other` to these.
    pub fn join(&mut self, other: Self) {
        self.threes += other.threes;
        self.ones += other.ones;
        self.led += other.led;
    }

    fn without(self, one: Self) -> Self {
        Self {
            threes: self.threes.saturating_sub(one.threes),
            ones: self.ones.saturating_sub(one.ones),
            led: self.led.saturating_sub(one.led),
        }
    }
}

/// The pipeline counts of every datanode and of the whole cluster.
#[derive(Default)]
pub(super) struct Loads {
    pub(super) in_all: PipelineCounts,
    by_node: FxHashMap<DatanodeId, PipelineCounts>,
}

impl Loads {
    pub(super) fn of(&self, node: DatanodeId) -> PipelineCounts {
        self.by_node.get(&node).copied().unwrap_or_default()
    }

    pub(super) fn add(&mut self, pipeline: &Pipeline) {
        // A degraded pipeline must not use up the limit of the pipelines that replace it.
        if pipeline.is_degraded() {
            return;
        }
        self.in_all.add(pipeline.replication, false);
        for member in &pipeline.members {
            let carried = self.by_node.entry(*member).or_default();
            carried.add(pipeline.replication, pipeline.is_led_by(*member));
        }
    }

    pub(super) fn remove(&mut self, pipeline: &Pipeline) {
        if pipeline.is_degraded() {
            return;
        }
        let mut one = PipelineCounts::default();
        one.add(pipeline.replication, false);
        self.in_all = self.in_all.without(one);
        for member in &pipeline.members {
            let mut one = PipelineCounts::default();
            one.add(pipeline.replication, pipeline.is_led_by(*member));
            if let Some(carried) = self.by_node.get_mut(member) {
                *carried = carried.without(one);
                if *carried == PipelineCounts::default() {
                    self.by_node.remove(member);
                }
            }
        }
    }
}
