//! Containers for erasure-coded blocks (`WritableECContainerProvider`, `ECPipelineProvider`).
//!
//! An EC pipeline is a list of datanodes in the order of their replica indexes, which only SCM and clients know. It is open from the
//! start, has one container, and closes with it.

use hdds_proto::block::Status;
use hdds_types::{ContainerId, EcCodec, PipelineId, PipelineState, ReplicationConfig};

use super::allocate::no_container;
use super::{Allocation, BlockRequest};
use crate::container::Choice;
use crate::ledger::Pipeline;
use crate::node::Node;
use crate::placement::{Candidate, Wanted, scatter};
use crate::{Core, Millis, ScmError};

/// How many datanodes in equally suitable racks are compared for each member of an EC pipeline. The
/// one with the fewest pipelines per volume is chosen.
const MEMBERS_COMPARED: usize = 4;

impl Core {
    /// Adds one pipeline while there are fewer than the limit, so that writes spread over the cluster.
    ///
    /// # Errors
    /// The replication config cannot be served, now or after any repair.
    pub(super) fn add_ec_pipeline_below_limit(
        &mut self,
        request: &BlockRequest,
        now: Millis,
    ) -> Result<(), ScmError> {
        let replication = request.replication;
        if matches!(replication, ReplicationConfig::Ec(ec) if ec.codec == EcCodec::Xor && ec.parity > 1)
        {
            let text = format!(
                "{replication} is not supported for new blocks: the XOR codec computes only one parity cell; use the codec rs"
            );
            return Err(ScmError::new(Status::UnsupportedOperation, text));
        }
        // A cluster that is too small does not grow by waiting.
        if self.nodes.len() < replication.required_nodes()
            && !self.awaits_reports(now)
            && let Some(shortage) = self.datanode_shortage(replication, now)
        {
            let text =
                format!("No enough datanodes to choose for {replication}. {}", shortage.message);
            return Err(ScmError::new(Status::IoException, text));
        }
        if self.ledger.open_pipelines(replication).len() < self.ec_pipeline_limit(replication) {
            self.add_ec_pipeline(request, now);
        }
        Ok(())
    }

    /// Chooses the container of a random open EC pipeline. Excluded datanodes and pipelines are
    /// used only if there is no alternative.
    pub(super) fn writable_ec_container(
        &mut self,
        request: &BlockRequest,
        now: Millis,
    ) -> Result<(ContainerId, PipelineId), Allocation> {
        let replication = request.replication;
        let open = self.ledger.open_pipelines(replication).to_vec();
        let start = self.rng.below(open.len().max(1));
        let (mut excluded, mut is_coming, mut kept) = (None, false, 0);
        for id in open.iter().cycle().skip(start).take(open.len()) {
            let is_excluded = request.excluded_pipelines.contains(id)
                || self.ledger.pipeline(*id).is_some_and(|pipeline| {
                    pipeline.members.iter().any(|it| request.excluded_nodes.contains(it))
                });
            match self.ec_container(*id, request, now) {
                Choice::Container(it)
                    if request.excluded_containers.contains(&it.0.cast_signed()) => {}
                Choice::Container(container) if is_excluded => excluded = Some((container, *id)),
                Choice::Container(container) => return Ok((container, *id)),
                Choice::Coming => is_coming = true,
                Choice::None => {
                    self.close_pipeline(*id, now);
                    continue;
                }
            }
            kept += 1;
        }
        // As in Java Ozone, there may be as many EC pipelines as datanodes, so that a client can
        // exclude any one datanode.
        let may_add = kept < self.nodes.len().max(2 * self.ec_pipeline_limit(replication));
        if is_coming || may_add && self.add_ec_pipeline(request, now) {
            return Err(Allocation::Wait(format!("creating a {replication} pipeline")));
        }
        if let Some(found) = excluded {
            return Ok(found);
        }
        let anywhere = BlockRequest { excluded_nodes: Vec::new(), ..request.clone() };
        if may_add && self.add_ec_pipeline(&anywhere, now) {
            return Err(Allocation::Wait(format!("creating a {replication} pipeline")));
        }
        let cause = self.datanode_shortage(replication, now).unwrap_or_else(|| {
            ScmError::new(Status::FailedToFindActivePipeline, "Every open container is excluded")
        });
        Err(Allocation::NoPipeline(no_container(request, cause)))
    }

    /// Returns the single container of an EC pipeline, or proposes it for a new pipeline.
    /// `Choice::None` if the container is full or closed, or a member is unusable.
    fn ec_container(&mut self, id: PipelineId, request: &BlockRequest, now: Millis) -> Choice {
        let Some(pipeline) = self.ledger.pipeline(id) else { return Choice::None };
        let is_usable = |member: &_| self.nodes.get(*member).is_some_and(Node::is_usable);
        if !pipeline.members.iter().all(is_usable) || self.has_full_member(id) {
            return Choice::None;
        }
        let is_new = pipeline.last_used == ContainerId(0);
        let open = self.ledger.open_containers(id).next();
        match open.and_then(|id| self.ledger.container(id)).map(|it| (it.id, it.used_bytes)) {
            Some((container, used))
                if used.saturating_add(request.size) <= self.rules.container_bytes =>
            {
                if let Some(pipeline) = self.ledger.pipeline_mut(id) {
                    pipeline.last_used = container;
                }
                Choice::Container(container)
            }
            None if is_new && self.propose_containers(id, &request.owner, 1, now) => Choice::Coming,
            _ => Choice::None,
        }
    }

    fn ec_pipeline_limit(&self, replication: ReplicationConfig) -> usize {
        let usable = self.nodes.iter().filter(|node| node.is_usable());
        let volumes: usize = usable.map(Node::healthy_volumes).sum();
        let replicas = (self.rules.ec_pipelines_per_volume * volumes as f64) as usize;
        (replicas / replication.required_nodes()).max(self.rules.ec_pipelines_min).max(1)
    }

    /// Proposes an EC pipeline without the excluded datanodes. Returns true if a pipeline is being
    /// created.
    fn add_ec_pipeline(&mut self, request: &BlockRequest, now: Millis) -> bool {
        if self.is_pipeline_coming(request.replication) {
            return true;
        }
        let load = |node: &Node| {
            let open = self.ledger.pipelines_of(node.id).filter(|it| is_open_ec(it)).count();
            (1000 * open / node.healthy_volumes().max(1)) as u64
        };
        let mut candidates: Vec<Candidate> = (self.nodes.iter())
            .filter(|node| {
                self.is_available(node, now) && !request.excluded_nodes.contains(&node.id)
            })
            .map(|node| Candidate::new(node, load(node)))
            .collect();
        self.rng.shuffle(&mut candidates);
        let count = request.replication.required_nodes();
        let racks = self.usable_racks();
        let wanted =
            Wanted { count, beside: &[], racks, strict: false, compared: MEMBERS_COMPARED };
        let mut members = scatter(candidates.iter(), wanted);
        if members.len() < count {
            return false;
        }
        // Shuffle to spread load: healthy reads go only to the data replicas, and small blocks to
        // the first.
        self.rng.shuffle(&mut members);
        self.propose_pipeline(request.replication, &members, None, now);
        true
    }

    /// Closes the EC pipeline of a container that accepts no more blocks.
    pub(crate) fn close_ec_pipeline_of(&mut self, id: ContainerId, now: Millis) {
        let pipeline = self.ledger.container(id).and_then(|it| self.ledger.pipeline(it.pipeline?));
        if let Some(pipeline) = pipeline.filter(|it| is_open_ec(it)) {
            self.close_pipeline(pipeline.id, now);
        }
    }

    /// Returns the request with the silent and stalled datanodes excluded, since a block group needs all its members.
    pub(super) fn avoiding_silent_nodes(&self, request: &BlockRequest) -> BlockRequest {
        let mut request = request.clone();
        let silent = self.nodes.iter().filter(|node| node.is_unresponsive() && node.is_usable());
        request.excluded_nodes.extend(silent.map(|node| node.id));
        request
    }
}

fn is_open_ec(pipeline: &Pipeline) -> bool {
    pipeline.state == PipelineState::Open
        && matches!(pipeline.replication, ReplicationConfig::Ec(_))
}
