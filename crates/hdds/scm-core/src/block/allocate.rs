//! Block allocation: chooses an open pipeline, a container with free space and a new local id
//! (`BlockManagerImpl`, `WritableRatisContainerProvider`). This is on the OM's hot path, so it
//! writes no Raft log entry per block.

use std::sync::Arc;

use hdds_proto::block::Status;
use hdds_proto::hdds;
use hdds_types::{ContainerId, DatanodeId, PipelineId, ReplicationConfig, archive};

use crate::container::Choice;
use crate::ledger::{Pipeline, sequence};
use crate::node::Node;
use crate::pipeline::PlacementError;
use crate::{Core, Millis, ScmError};

/// Of two candidate pipelines, one is skipped if its write delay exceeds `SLOWER` times the other's
/// plus `SLOWER_MS` milliseconds.
const SLOWER: u64 = 3;
const SLOWER_MS: u64 = 10;

/// The reasons to prefer another pipeline, the weightiest first. None of them fails an allocation.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Drawbacks {
    lacks_quorum: bool,
    is_excluded: bool,
    /// The client has excluded the pipeline itself or its leader, and not just a follower.
    has_failed_client: bool,
    /// The other members cannot purge their Raft logs, and clients may wait for the silent one.
    has_silent_member: bool,
    is_degraded: bool,
}

/// A request to allocate blocks.
#[derive(Clone, Debug)]
pub struct BlockRequest {
    /// The free space that each block needs, in bytes. With 0, a replicated block may go to full datanodes.
    pub size: u64,
    /// The number of blocks to allocate.
    pub count: usize,
    /// The replication config of the blocks.
    pub replication: ReplicationConfig,
    /// The owner of the containers to use, usually an OM service id.
    pub owner: String,
    /// Datanodes to avoid.
    pub excluded_nodes: Vec<DatanodeId>,
    /// Containers to avoid.
    pub excluded_containers: Vec<i64>,
    /// Pipelines to avoid.
    pub excluded_pipelines: Vec<PipelineId>,
    /// The writer's address, used to sort the pipeline's datanodes by network distance.
    pub client: Option<String>,
    /// The writer's rack, used if the writer does not run on a datanode.
    pub client_rack: Arc<str>,
}

/// A newly allocated block and the pipeline to write it to.
#[derive(Clone, Debug)]
pub struct AllocatedBlock {
    /// The container that will hold the block.
    pub container: ContainerId,
    /// The block's local id.
    pub local: i64,
    /// The pipeline whose datanodes the client writes the block to.
    pub pipeline: hdds::Pipeline,
}

/// The outcome of one attempt to allocate blocks.
#[derive(Clone, Debug)]
pub enum Allocation {
    /// All requested blocks were allocated.
    Done,
    /// SCM is allocating ids or creating a container or pipeline, as the text says. Retry when the
    /// state has changed.
    Wait(String),
    /// No pipeline takes blocks, and none can be created until the cause in the error is removed.
    NoPipeline(ScmError),
    /// The request was rejected, and a retry does not help.
    Rejected(ScmError),
}

impl Core {
    /// Appends newly allocated blocks to `blocks` until the requested count is reached, or
    /// allocation must wait or fails.
    pub fn allocate_blocks(
        &mut self,
        request: &BlockRequest,
        blocks: &mut Vec<AllocatedBlock>,
        now: Millis,
    ) -> Allocation {
        if let Some(text) = self.safe_mode.rejection_for("allocateBlock") {
            return Allocation::Rejected(ScmError::new(Status::SafeModeException, text));
        }
        if request.size > self.rules.container_bytes {
            let text = format!(
                "Unsupported block size: {}; it must be at most the container size {}",
                request.size, self.rules.container_bytes
            );
            return Allocation::Rejected(ScmError::new(Status::InvalidBlockSize, text));
        }
        let is_striped = matches!(request.replication, ReplicationConfig::Ec(_));
        let striped = is_striped.then(|| self.avoiding_silent_nodes(request));
        let request = striped.as_ref().unwrap_or(request);
        if is_striped && let Err(error) = self.add_ec_pipeline_below_limit(request, now) {
            return Allocation::Rejected(error);
        }
        let is_archive = archive::service_of(&request.owner).is_some();
        if !is_archive {
            self.deletion.reclaim.last_allocation = now;
        }
        while blocks.len() < request.count {
            let found = match is_striped {
                true => self.writable_ec_container(request, now),
                false if is_archive || request.size == 0 => {
                    self.writable_archive_container(request, now)
                }
                false => self.writable_container(request, now),
            };
            let container = match found {
                Ok(found) => found,
                Err(outcome) => return outcome,
            };
            let Some(local) = self.next_id(sequence::LOCAL_ID) else {
                return Allocation::Wait("allocating block ids".to_owned());
            };
            let (container, pipeline) = container;
            if let Some(record) = self.ledger.container_mut(container) {
                record.expected_blocks = record.blocks_max() + 1;
            }
            let Some(record) = self.ledger.pipeline(pipeline) else { continue };
            for member in &record.members {
                if let Some(node) = self.nodes.get_mut(*member) {
                    node.recent_blocks.add(now);
                }
            }
            let mut view = self.pipeline_view_for_io(record);
            if let Some(client) = request.client.as_deref().filter(|c| !c.is_empty()) {
                view.member_orders = self.member_order(client, &request.client_rack, &view.members);
            }
            blocks.push(AllocatedBlock { container, local, pipeline: view });
        }
        Allocation::Done
    }

    /// Chooses an open container with free space on a random open pipeline.
    fn writable_container(
        &mut self,
        request: &BlockRequest,
        now: Millis,
    ) -> Result<(ContainerId, PipelineId), Allocation> {
        if let Some(found) = self.likely_container(request, now) {
            return Ok(found);
        }
        let (owner, excluded) = (&request.owner, &request.excluded_containers);
        for equals in self.candidate_pipelines(request).chunk_by(|one, other| one.0 == other.0) {
            let (mut candidates, mut coming) = (equals.to_vec(), false);
            while !candidates.is_empty() {
                let (_, pipeline) = candidates.swap_remove(self.rng.below(candidates.len()));
                match self.choose_container(pipeline, owner, request.size, excluded, now) {
                    Choice::Container(id) => return Ok((id, pipeline)),
                    Choice::Coming => coming = true,
                    Choice::None => {}
                }
            }
            if coming {
                return Err(Allocation::Wait("creating a container".to_owned()));
            }
        }
        Err(self.request_pipeline(request, now))
    }

    /// The fast path of container selection: tries the less loaded of two random pipelines. It
    /// nearly always has free space, so no candidate list is built.
    fn likely_container(
        &mut self,
        request: &BlockRequest,
        now: Millis,
    ) -> Option<(ContainerId, PipelineId)> {
        if !request.excluded_nodes.is_empty() || !request.excluded_pipelines.is_empty() {
            return None;
        }
        let open = self.ledger.open_pipelines(request.replication);
        let mut pipeline = *self.rng.pick(open)?;
        let other = *self.rng.pick(open)?;
        let delay = |id| self.ledger.pipeline(id).map_or(0, Pipeline::delay);
        // Small differences in delay are transient; reacting to them would send all writers to the
        // same pipeline.
        let is_slower = |one, than| delay(one) > SLOWER * delay(than) + SLOWER_MS;
        if is_slower(pipeline, other)
            || !is_slower(other, pipeline)
                && self.recent_blocks(other, now) < self.recent_blocks(pipeline, now)
        {
            pipeline = other;
        }
        let drawbacks = self.drawbacks(self.ledger.pipeline(pipeline)?, request);
        if self.has_full_member(pipeline) || drawbacks != Drawbacks::default() {
            return None;
        }
        let (owner, excluded) = (&request.owner, &request.excluded_containers);
        match self.choose_container(pipeline, owner, request.size, excluded, now) {
            Choice::Container(id) => Some((id, pipeline)),
            Choice::Coming | Choice::None => None,
        }
    }

    /// Returns the recently allocated blocks per data volume, summed over the pipeline's members.
    fn recent_blocks(&self, pipeline: PipelineId, now: Millis) -> u64 {
        let members = self.ledger.pipeline(pipeline).into_iter().flat_map(|record| &record.members);
        let nodes = members.filter_map(|id| self.nodes.get(*id));
        nodes.map(|node| node.recent_blocks.at(now) / node.healthy_volumes().max(1) as u64).sum()
    }

    /// Whether a member would reject writes to any container, or soon will.
    pub(crate) fn has_full_member(&self, pipeline: PipelineId) -> bool {
        let members = self.ledger.pipeline(pipeline).into_iter().flat_map(|record| &record.members);
        members.filter_map(|id| self.nodes.get(*id)).any(Node::is_full)
    }

    /// Returns the OPEN pipelines that have no full member, the best first.
    fn candidate_pipelines(&self, request: &BlockRequest) -> Vec<(Drawbacks, PipelineId)> {
        let open = self.ledger.open_pipelines(request.replication).iter();
        let open = open
            .filter(|id| !self.has_full_member(**id))
            .filter_map(|id| self.ledger.pipeline(*id));
        let mut candidates: Vec<_> = open.map(|it| (self.drawbacks(it, request), it.id)).collect();
        candidates.sort_by_key(|(drawbacks, _)| *drawbacks);
        candidates
    }

    pub(super) fn drawbacks(&self, pipeline: &Pipeline, request: &BlockRequest) -> Drawbacks {
        let silent = self.silent_members(pipeline);
        Drawbacks {
            lacks_quorum: 2 * silent >= pipeline.members.len(),
            is_excluded: request.excluded_pipelines.contains(&pipeline.id)
                || pipeline.members.iter().any(|id| request.excluded_nodes.contains(id)),
            has_failed_client: request.excluded_pipelines.contains(&pipeline.id)
                || pipeline.leader.is_some_and(|id| request.excluded_nodes.contains(&id)),
            has_silent_member: silent > 0,
            is_degraded: pipeline.is_degraded(),
        }
    }

    /// Handles a request that no open pipeline can serve: waits for a pipeline that is being
    /// created, or creates one.
    pub(super) fn request_pipeline(&mut self, request: &BlockRequest, now: Millis) -> Allocation {
        let replication = request.replication;
        if replication == ReplicationConfig::DEFAULT && self.awaits_substitute(now) {
            return Allocation::Wait(format!("creating a {replication} pipeline"));
        }
        if let Some(shortage) = self.datanode_shortage(replication, now) {
            return Allocation::NoPipeline(no_container(request, shortage));
        }
        if self.is_pipeline_opening(replication, now) {
            return Allocation::Wait(format!("creating a {replication} pipeline"));
        }
        match self.create_pipeline(replication, now) {
            Ok(_) => Allocation::Wait(format!("creating a {replication} pipeline")),
            Err(error @ PlacementError::Unsupported(_)) => Allocation::Rejected((&error).into()),
            Err(error) => Allocation::NoPipeline(no_container(request, (&error).into())),
        }
    }
}

/// Builds the error for a failed block allocation. The message begins like Java Ozone's, because
/// Ozone Managers recognize the error by that prefix.
pub(super) fn no_container(request: &BlockRequest, cause: ScmError) -> ScmError {
    ScmError::new(
        cause.code,
        format!(
            "Unable to allocate a container to the block of size: {}, replicationConfig: {}. {}",
            request.size, request.replication, cause.message
        ),
    )
}

impl BlockRequest {
    /// Builds the error for an allocation that timed out. `missing` names the operation that it
    /// waited for.
    pub fn timed_out(&self, missing: &str) -> ScmError {
        let cause = format!("Timed out while {missing}");
        no_container(self, ScmError::new(Status::FailedToFindActivePipeline, cause))
    }
}
