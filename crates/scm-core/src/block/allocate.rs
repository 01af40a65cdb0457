//! A place for new data: an open pipeline, a container with room, a fresh local id
//! (`BlockManagerImpl`, `WritableRatisContainerProvider`). On the OM's hot path: no log entry per block.

use std::sync::Arc;

use hdds_proto::block::Status;
use hdds_proto::hdds;
use hdds_types::{ContainerId, DatanodeId, PipelineId, PipelineState, ReplicationConfig};

use crate::container::Choice;
use crate::ledger::{Pipeline, sequence};
use crate::node::Node;
use crate::pipeline::PlacementError;
use crate::{Core, Millis, ScmError};

/// Of two pipelines one is passed over if writes wait there so many times as long as in the other, and so many milliseconds more.
const SLOWER: u64 = 3;
const SLOWER_MS: u64 = 10;

/// What is asked for.
#[derive(Clone, Debug)]
pub struct BlockRequest {
    /// Bytes to keep room for, per block.
    pub size: u64,
    /// Blocks.
    pub count: usize,
    /// How they are made redundant.
    pub replication: ReplicationConfig,
    /// Who will write, usually an OM service id.
    pub owner: String,
    /// Datanodes to avoid.
    pub excluded_nodes: Vec<DatanodeId>,
    /// Containers to avoid.
    pub excluded_containers: Vec<i64>,
    /// Pipelines to avoid.
    pub excluded_pipelines: Vec<PipelineId>,
    /// Address of the writer, to order the datanodes by distance.
    pub client: Option<String>,
    /// The rack that it stands in, if it is no datanode.
    pub client_rack: Arc<str>,
}

/// A block.
#[derive(Clone, Debug)]
pub struct AllocatedBlock {
    /// Container.
    pub container: ContainerId,
    /// Local id.
    pub local: i64,
    /// Where to write.
    pub pipeline: hdds::Pipeline,
}

/// The outcome of one try.
#[derive(Clone, Debug)]
pub enum Allocation {
    /// All blocks.
    Done,
    /// Something was ordered (ids, a container, a pipeline): try again when the state has changed.
    /// The text says what is missing.
    Wait(String),
    /// No pipeline takes blocks, and none can be created until the cause in the error is removed.
    NoPipeline(ScmError),
    /// Trying again does not help.
    Rejected(ScmError),
}

impl Core {
    /// Adds blocks to `blocks` until there are as many as asked for, or something is missing.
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
        if is_striped && let Err(error) = self.add_ec_pipeline_below_limit(request, now) {
            return Allocation::Rejected(error);
        }
        while blocks.len() < request.count {
            let found = match is_striped {
                true => self.writable_ec_container(request, now),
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

    /// An open container of a random open pipeline.
    fn writable_container(
        &mut self,
        request: &BlockRequest,
        now: Millis,
    ) -> Result<(ContainerId, PipelineId), Allocation> {
        if let Some(found) = self.likely_container(request, now) {
            return Ok(found);
        }
        let mut candidates = self.candidate_pipelines(request);
        let mut coming = false;
        while !candidates.is_empty() {
            let pipeline = candidates.swap_remove(self.rng.below(candidates.len()));
            match self.choose_container(
                pipeline,
                &request.owner,
                request.size,
                &request.excluded_containers,
                now,
            ) {
                Choice::Container(id) => return Ok((id, pipeline)),
                Choice::Coming => coming = true,
                Choice::None => {}
            }
        }
        if coming {
            return Err(Allocation::Wait("creating a container".to_owned()));
        }
        Err(self.request_pipeline(request, now))
    }

    /// The first pipeline that comes to hand nearly always has room: no list is made for it.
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
        // Small differences come and go: they would only make everybody run to the same one.
        let is_slower = |one, than| delay(one) > SLOWER * delay(than) + SLOWER_MS;
        if is_slower(pipeline, other)
            || !is_slower(other, pipeline)
                && self.recent_blocks(other, now) < self.recent_blocks(pipeline, now)
        {
            pipeline = other;
        }
        if self.has_full_member(pipeline) {
            return None;
        }
        let (owner, excluded) = (&request.owner, &request.excluded_containers);
        match self.choose_container(pipeline, owner, request.size, excluded, now) {
            Choice::Container(id) => Some((id, pipeline)),
            Choice::Coming | Choice::None => None,
        }
    }

    /// Blocks that a disk of each member was given lately, added up.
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

    /// OPEN pipelines without a full member and without what is excluded; if that leaves none, the excluded ones too.
    fn candidate_pipelines(&self, request: &BlockRequest) -> Vec<PipelineId> {
        let mut open = self.ledger.open_pipelines(request.replication).to_vec();
        open.retain(|id| !self.has_full_member(*id));
        let allowed = |id: &&PipelineId| {
            let members = self.ledger.pipeline(**id).map(|pipeline| &pipeline.members);
            !request.excluded_pipelines.contains(*id)
                && members.is_some_and(|m| !m.iter().any(|m| request.excluded_nodes.contains(m)))
        };
        let candidates: Vec<_> = open.iter().filter(allowed).copied().collect();
        if candidates.is_empty() { open } else { candidates }
    }

    /// No pipeline is open: one that is being made will do, else make one.
    fn request_pipeline(&mut self, request: &BlockRequest, now: Millis) -> Allocation {
        let replication = request.replication;
        if let Some(shortage) = self.datanode_shortage(replication, now) {
            return Allocation::NoPipeline(no_container(request, shortage));
        }
        let underway = self.is_pipeline_coming(replication)
            || self.ledger.pipelines().any(|pipeline| {
                pipeline.state == PipelineState::Allocated && pipeline.replication == replication
            });
        if underway {
            return Allocation::Wait(format!("creating a {replication} pipeline"));
        }
        match self.create_pipeline(replication, now) {
            Ok(_) => Allocation::Wait(format!("creating a {replication} pipeline")),
            Err(error @ PlacementError::Unsupported(_)) => Allocation::Rejected((&error).into()),
            Err(error) => Allocation::NoPipeline(no_container(request, (&error).into())),
        }
    }
}

/// The message begins as that of Java Ozone's provider: Ozone Managers recognize both by it.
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
    /// The error when what was waited for did not come in time.
    pub fn timed_out(&self, missing: &str) -> ScmError {
        let cause = format!("Timed out while {missing}");
        no_container(self, ScmError::new(Status::FailedToFindActivePipeline, cause))
    }
}
