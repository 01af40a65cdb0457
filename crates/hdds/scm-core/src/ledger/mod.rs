//! The ledger: the state that SCMs replicate through Raft. It changes only in [`Ledger::apply`].
//!
//! The whole ledger is in memory, and the tables are read once, at startup. Each record also has a
//! few fields that every SCM observes for itself, such as a container's replicas and a pipeline's
//! reports. `apply` never bases a decision on them.

mod apply;
mod carried;
mod container;
pub(crate) mod degraded;
mod deleted;
#[cfg(test)]
mod golden_tests;
mod invariants;
mod kept;
pub mod load;
mod pipeline;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use hdds_types::{
    ContainerId, ContainerState, DatanodeId, PipelineId, PipelineState, ReplicationConfig,
};
use rustc_hash::FxHashMap;
use thiserror::Error;

use crate::Millis;

pub use carried::PipelineCounts;
pub use container::{Container, Replica, ReplicaState};
pub use deleted::DeletedBlocks;
pub use kept::Kept;
pub use pipeline::Pipeline;

/// Names of the id sequences (`SequenceIdType`).
pub mod sequence {
    /// The sequence of the local ids of blocks.
    pub const LOCAL_ID: &str = "localId";
    /// The sequence of container ids.
    pub const CONTAINER_ID: &str = "containerId";
    /// The sequence of block deletion transaction ids.
    pub const DELETED_TRANSACTION_ID: &str = "delTxnId";
    /// The sequence of certificate serial numbers; 1 is the root CA's, 2 the first SCM's.
    pub const CERTIFICATE_ID: &str = "CertificateId";
}

/// The error for a replicated call that the current state does not allow. Every SCM rejects the
/// call identically.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{message}")]
pub struct Rejection {
    /// The Java exception class that represents this error.
    pub class: &'static str,
    /// The reason why the call was rejected.
    pub message: String,
}

impl Rejection {
    fn container_not_found(id: ContainerId) -> Self {
        Self {
            class: "org.apache.hadoop.hdds.scm.container.ContainerNotFoundException",
            message: format!("Container with id #{id} not found."),
        }
    }

    fn pipeline_not_found(id: PipelineId) -> Self {
        Self {
            class: "org.apache.hadoop.hdds.scm.pipeline.PipelineNotFoundException",
            message: format!("PipelineID={id} not found"),
        }
    }

    fn scm(message: String) -> Self {
        Self { class: "org.apache.hadoop.hdds.scm.exceptions.SCMException", message }
    }
}

/// The replicated state.
#[derive(Default)]
pub struct Ledger {
    /// All containers by id. They are boxed because B-tree nodes stay half empty when keys only
    /// ascend.
    containers: BTreeMap<ContainerId, Box<Container>>,
    /// OPEN containers by pipeline.
    open: FxHashMap<PipelineId, BTreeSet<ContainerId>>,
    /// Containers by state, in the order of [`ContainerState`].
    counts: [u64; 6],
    /// The number of containers per replication config, excluding deleted ones.
    replications: FxHashMap<ReplicationConfig, u64>,
    pipelines: BTreeMap<PipelineId, Pipeline>,
    by_node: FxHashMap<DatanodeId, BTreeSet<PipelineId>>,
    carried: carried::Loads,
    /// OPEN pipelines by replication, in no order.
    writable: FxHashMap<ReplicationConfig, Vec<PipelineId>>,
    sequences: BTreeMap<String, i64>,
    /// Blocks that datanodes must delete.
    pub deleted: DeletedBlocks,
    settings: BTreeMap<String, Bytes>,
    owners: BTreeSet<Arc<str>>,
    /// The containers and pipelines whose rows this version cannot interpret and leaves unchanged.
    pub kept: Kept,
    /// Layout version of the data; `None` for the newest. See [`Ledger::layout_version`].
    layout: Option<u32>,
    /// Whether the finalization of an upgrade is in progress.
    pub finalizing: bool,
    /// How far the wall clock is ahead of the monotonic clock that `now` comes from. Stored records
    /// use wall time.
    pub wall_ahead_ms: i64,
    /// How much earlier than [`Self::wall`] the time of day may be, while the clocks leave a doubt.
    pub wall_doubt_ms: u64,
    /// The containers deleted or suppressed since safe mode last drained this list; `None` outside
    /// safe mode.
    pub(crate) deleted_now: Option<Vec<ContainerId>>,
    /// A counter that increases with every applied call, so that waiting requests notice changes.
    pub version: u64,
}

impl Ledger {
    /// Returns the container with this id.
    pub fn container(&self, id: ContainerId) -> Option<&Container> {
        self.containers.get(&id).map(Box::as_ref)
    }

    /// Returns a container for updating its observed, non-replicated fields.
    pub(crate) fn container_mut(&mut self, id: ContainerId) -> Option<&mut Container> {
        self.containers.get_mut(&id).map(Box::as_mut)
    }

    /// Returns the configuration that an SCM service has stored under its name.
    pub fn setting(&self, service: &str) -> Option<&Bytes> {
        self.settings.get(service)
    }

    /// Moves the observed, non-replicated fields of containers and pipelines from the previous
    /// ledger into this one.
    pub(crate) fn take_observations(&mut self, mut before: Self) {
        for (id, container) in &mut self.containers {
            let Some(known) = before.containers.remove(id) else { continue };
            container.sequence = container.sequence.max(known.sequence);
            container.closed_sequence = known.closed_sequence;
            container.reported |= known.reported;
            container.used_bytes = known.used_bytes;
            container.keys = known.keys;
            container.replicas = known.replicas;
            container.expected_blocks = known.expected_blocks;
        }
        for (id, pipeline) in &mut self.pipelines {
            let Some(known) = before.pipelines.remove(id) else { continue };
            pipeline.reported = known.reported;
            pipeline.first_reported_ms = known.first_reported_ms;
            pipeline.leader = known.leader;
            pipeline.announced_ms = known.announced_ms;
            pipeline.last_used = known.last_used;
        }
    }

    /// Returns the lowest container id on record, including rows that this version cannot
    /// interpret.
    pub fn first_container(&self) -> Option<ContainerId> {
        let first = self.containers.first_key_value().map(|(id, _)| *id);
        first.into_iter().chain(self.kept.containers.first().copied()).min()
    }

    /// Returns the highest container id on record, including rows that this version cannot
    /// interpret.
    pub fn last_container(&self) -> Option<ContainerId> {
        let last = self.containers.last_key_value().map(|(id, _)| *id);
        last.max(self.kept.containers.last().copied())
    }

    /// Returns this SCM's metadata layout version. Features of later versions stay disabled until
    /// an operator finalizes the upgrade.
    pub fn layout_version(&self) -> u32 {
        self.layout.unwrap_or(crate::node::LAYOUT_VERSION)
    }

    /// Sets the metadata layout version from the `VERSION` file, where it is stored.
    pub fn set_layout_version(&mut self, version: u32) {
        self.layout = Some(version);
    }

    /// Converts the monotonic time `now` to wall-clock time.
    pub fn wall(&self, now: Millis) -> Millis {
        now.saturating_add_signed(self.wall_ahead_ms)
    }

    /// The time of day that has certainly come at the monotonic time `now`. Whatever frees data goes by it.
    pub fn earliest_wall(&self, now: Millis) -> Millis {
        self.wall(now).saturating_sub(self.wall_doubt_ms)
    }

    /// Containers from `start` on, in order of their ids.
    pub fn containers_from(&self, start: ContainerId) -> impl Iterator<Item = &Container> {
        self.containers.range(start..).map(|(_, container)| &**container)
    }

    /// How many containers are in `state`.
    pub fn container_count(&self, state: ContainerState) -> u64 {
        self.counts.get(state as usize).copied().unwrap_or(0)
    }

    /// Returns the replication configs in use by containers that are not deleted.
    pub fn replications(&self) -> impl Iterator<Item = ReplicationConfig> {
        self.replications.iter().filter(|(_, count)| **count > 0).map(|(kind, _)| *kind)
    }

    /// How many containers there are, deleted ones included.
    pub fn containers_total(&self) -> usize {
        self.containers.len()
    }

    /// OPEN containers of a pipeline, in order.
    pub fn open_containers(&self, pipeline: PipelineId) -> impl Iterator<Item = ContainerId> {
        self.open.get(&pipeline).into_iter().flatten().copied()
    }

    /// Returns the pipeline with this id.
    pub fn pipeline(&self, id: PipelineId) -> Option<&Pipeline> {
        self.pipelines.get(&id)
    }

    /// Returns a pipeline for updating its observed, non-replicated fields.
    pub(crate) fn pipeline_mut(&mut self, id: PipelineId) -> Option<&mut Pipeline> {
        self.pipelines.get_mut(&id)
    }

    /// Every pipeline, in order of ids.
    pub fn pipelines(&self) -> impl Iterator<Item = &Pipeline> {
        self.pipelines.values()
    }

    /// Pipelines that a datanode is a member of, in order of ids.
    pub fn pipelines_of(&self, node: DatanodeId) -> impl Iterator<Item = &Pipeline> {
        self.by_node.get(&node).into_iter().flatten().filter_map(|id| self.pipelines.get(id))
    }

    /// Returns the numbers of a datanode's pipelines that are not closed.
    pub fn carried_by(&self, node: DatanodeId) -> PipelineCounts {
        self.carried.of(node)
    }

    /// Returns the numbers of pipelines in the whole cluster that are not closed.
    pub fn carried(&self) -> PipelineCounts {
        self.carried.in_all
    }

    /// Returns the OPEN pipelines with this replication config.
    pub fn open_pipelines(&self, replication: ReplicationConfig) -> &[PipelineId] {
        self.writable.get(&replication).map_or(&[], Vec::as_slice)
    }

    /// Returns the OPEN containers whose pipeline is closed or removed.
    pub fn open_containers_without_pipeline(&self) -> Vec<ContainerId> {
        let lost = |id: &PipelineId| {
            self.pipelines.get(id).is_none_or(|pipeline| pipeline.state == PipelineState::Closed)
        };
        let lost = self.open.iter().filter(|(id, _)| lost(id));
        lost.flat_map(|(_, containers)| containers.iter().copied()).collect()
    }

    /// Returns the last reserved id of a sequence; 0 for a new sequence.
    pub fn last_id(&self, name: &str) -> i64 {
        self.sequences.get(name).copied().unwrap_or(0)
    }

    /// The owners of all containers, and of those that were removed since the tables were loaded.
    pub(crate) fn owners(&self) -> impl Iterator<Item = &str> {
        self.owners.iter().map(|owner| &**owner)
    }

    /// Interns an owner name, so that all containers of the owner share one string.
    pub(crate) fn owner(&mut self, name: &str) -> Arc<str> {
        if let Some(known) = self.owners.get(name) {
            return Arc::clone(known);
        }
        let owner: Arc<str> = name.into();
        self.owners.insert(Arc::clone(&owner));
        owner
    }

    fn count(&mut self, state: ContainerState, replication: ReplicationConfig, up: bool) {
        if state != ContainerState::Deleted {
            let count = self.replications.entry(replication).or_default();
            *count = if up { *count + 1 } else { count.saturating_sub(1) };
        }
        if let Some(count) = self.counts.get_mut(state as usize) {
            *count = if up { *count + 1 } else { count.saturating_sub(1) };
        }
    }

    pub(super) fn insert_container(&mut self, container: Container) {
        self.count(container.state, container.replication, true);
        if let (ContainerState::Open, Some(pipeline)) = (container.state, container.pipeline) {
            self.open.entry(pipeline).or_default().insert(container.id);
        }
        self.containers.insert(container.id, Box::new(container));
    }

    pub(super) fn insert_pipeline(&mut self, pipeline: Pipeline) {
        for member in &pipeline.members {
            self.by_node.entry(*member).or_default().insert(pipeline.id);
        }
        let (id, replication, state) = (pipeline.id, pipeline.replication, pipeline.state);
        if state != PipelineState::Closed {
            self.carried.add(&pipeline);
        }
        self.pipelines.insert(id, pipeline);
        self.index_pipeline(id, replication, state);
    }

    /// Updates the index of OPEN pipelines for a pipeline's new state.
    fn index_pipeline(
        &mut self,
        id: PipelineId,
        replication: ReplicationConfig,
        state: PipelineState,
    ) {
        let open = self.writable.entry(replication).or_default();
        open.retain(|other| *other != id);
        if state == PipelineState::Open {
            open.push(id);
        }
    }
}
