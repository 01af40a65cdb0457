//! Chooses the container for the next block, and creates containers on pipelines
//! (`ContainerManagerImpl.getMatchingContainer`).

use hdds_proto::block::Status;
use hdds_proto::hdds::ContainerInfoProto;
use hdds_types::{ContainerId, PipelineId, PipelineState, ReplicationConfig};

use crate::ledger::{Container, Pipeline, sequence};
use crate::pipeline::PlacementError;
use crate::{Core, Millis, ReplicatedCall, ScmError, convert};

/// The outcome of looking for a container.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Choice {
    /// This container has free space for the block.
    Container(ContainerId),
    /// A container is being created. Retry when the state has changed.
    Coming,
    /// The pipeline has no usable container and cannot get a new one.
    None,
}

impl Core {
    /// Chooses, round-robin, a container of the pipeline with free space for `size` bytes. While
    /// the pipeline is below its limit of open containers, another is created in the background to
    /// spread the blocks.
    pub fn choose_container(
        &mut self,
        pipeline: PipelineId,
        owner: &str,
        size: u64,
        excluded: &[i64],
        now: Millis,
    ) -> Choice {
        let Some(record) = self.ledger.pipeline(pipeline) else { return Choice::None };
        if record.state != PipelineState::Open {
            return Choice::None;
        }
        let last_used = record.last_used;
        let fits = |container: &Container| {
            &*container.owner == owner
                && self.takes_block(record, container, size)
                && !excluded.contains(&container.id.0.cast_signed())
        };
        let (mut count, mut first, mut next) = (0_u64, None, None);
        for id in self.ledger.open_containers(pipeline) {
            let Some(container) = self.ledger.container(id) else { continue };
            count += u64::from(&*container.owner == owner);
            if !fits(container) {
                continue;
            }
            first = first.or(Some(id));
            if id > last_used {
                next = next.or(Some(id));
            }
        }
        let chosen = next.or(first);

        let limit = self.open_container_limit(pipeline);
        // Create one container per disk at once. Otherwise all writers that start together would
        // share the first container, and one disk.
        let disks = limit.div_ceil(self.rules.containers_per_owner.max(1));
        let (below_limit, wanted) = (count < limit, disks.saturating_sub(count).max(1));
        let proposed = (below_limit || chosen.is_none())
            && self.propose_containers(pipeline, owner, wanted, now);
        match chosen {
            Some(id) => {
                if let Some(record) = self.ledger.pipeline_mut(pipeline) {
                    record.last_used = id;
                }
                Choice::Container(id)
            }
            None if proposed => Choice::Coming,
            None => Choice::None,
        }
    }

    /// Whether an open container has free space for a block of `size` bytes. A member creates its replica with the first write, and
    /// may lack the space for that by now.
    pub(crate) fn takes_block(
        &self,
        pipeline: &Pipeline,
        container: &Container,
        size: u64,
    ) -> bool {
        let members = || pipeline.members.iter().filter_map(|id| self.nodes.get(*id));
        container.used_bytes.saturating_add(size) <= self.rules.container_bytes
            && (container.replicas.len() >= pipeline.members.len()
                || members().all(|node| {
                    container.replica(node.index).is_some()
                        || node.can_create_container(&self.rules)
                }))
    }

    /// Proposes up to `count` new containers on a pipeline. Returns true if a container is being
    /// created.
    pub(crate) fn propose_containers(
        &mut self,
        pipeline: PipelineId,
        owner: &str,
        count: u64,
        now: Millis,
    ) -> bool {
        if self.leader_term.is_none() || self.is_container_coming(pipeline, owner) {
            return self.leader_term.is_some();
        }
        if !self.has_space_for_container(pipeline, now) {
            return false;
        }
        // If no id is left, the caller retries once the batch that `next_id` has proposed is
        // applied.
        let mut proposed = 0;
        while proposed < count
            && self.has_space_for_container(pipeline, now)
            && let Some(id) = self.next_id(sequence::CONTAINER_ID)
            && let Some(call) = self.container_call(id, pipeline, owner, now)
        {
            self.reserve(pipeline, id, now);
            if proposed == 0 {
                self.propose(call)
            } else {
                self.propose_along(call)
            }
            proposed += 1;
        }
        true
    }

    /// Proposes a container without checking or reserving space.
    pub(crate) fn propose_unreserved_container(
        &mut self,
        pipeline: PipelineId,
        owner: &str,
        now: Millis,
    ) {
        if self.leader_term.is_some()
            && let Some(id) = self.next_id(sequence::CONTAINER_ID)
            && let Some(call) = self.container_call(id, pipeline, owner, now)
        {
            self.propose(call);
        }
    }

    /// Whether every member of the pipeline has free space for one more container.
    pub(crate) fn has_space_for_container(&self, pipeline: PipelineId, now: Millis) -> bool {
        let Some(record) = self.ledger.pipeline(pipeline) else { return false };
        record.members.iter().all(|id| {
            self.nodes.get(*id).is_some_and(|node| node.has_space_for_container(&self.rules, now))
        })
    }

    /// Reserves space for a new container on each member of the pipeline.
    fn reserve(&mut self, pipeline: PipelineId, id: i64, now: Millis) {
        let Some(record) = self.ledger.pipeline(pipeline) else { return };
        let forget_before = now.saturating_sub(self.rules.pending_container_ms);
        for member in &record.members {
            if let Some(node) = self.nodes.get_mut(*member) {
                node.pending.retain(|_, since| *since >= forget_before);
                node.pending.insert(ContainerId(id.cast_unsigned()), now);
            }
        }
    }

    /// Releases the space reserved for a container that gets no more blocks: if it was never
    /// written, it needs none.
    pub(crate) fn release_reservation(&mut self, id: ContainerId) {
        let pipeline = self.ledger.container(id).and_then(|container| container.pipeline);
        let Some(record) = pipeline.and_then(|id| self.ledger.pipeline(id)) else { return };
        for member in &record.members {
            if let Some(node) = self.nodes.get_mut(*member) {
                node.pending.remove(&id);
            }
        }
    }

    /// Plans a new container on a random open pipeline; the caller replicates the returned call.
    /// `None` if an id batch or a pipeline must be created first: retry when the state has changed.
    ///
    /// # Errors
    /// SCM is in safe mode, the config is EC, or no pipeline exists and none can be created.
    pub fn plan_container(
        &mut self,
        replication: ReplicationConfig,
        owner: &str,
        now: Millis,
    ) -> Result<Option<(ContainerId, ReplicatedCall)>, ScmError> {
        if let Some(text) = self.safe_mode.rejection_for("allocateContainer") {
            return Err(ScmError::new(Status::SafeModeException, text));
        }
        if let ReplicationConfig::Ec(_) = replication {
            // EC containers are created only during block allocation, each with its own pipeline.
            return Err((&PlacementError::Unsupported(replication)).into());
        }
        let open: Vec<PipelineId> = self
            .ledger
            .open_pipelines(replication)
            .iter()
            .filter(|id| self.has_space_for_container(**id, now))
            .copied()
            .collect();
        let Some(pipeline) = self.rng.pick(&open).copied() else {
            if !self.is_pipeline_opening(replication, now) {
                self.create_pipeline(replication, now).map_err(|error| ScmError::from(&error))?;
            }
            return Ok(None);
        };
        let Some(id) = self.next_id(sequence::CONTAINER_ID) else { return Ok(None) };
        let call = self.container_call(id, pipeline, owner, now);
        self.reserve(pipeline, id, now);
        Ok(call.map(|call| (ContainerId(id.cast_unsigned()), call)))
    }

    fn container_call(
        &self,
        id: i64,
        pipeline: PipelineId,
        owner: &str,
        now: Millis,
    ) -> Option<ReplicatedCall> {
        let record = self.ledger.pipeline(pipeline)?;
        let (kind, factor, ec) = convert::replication_proto(record.replication);
        Some(ReplicatedCall::AddContainer(Box::new(ContainerInfoProto {
            container_id: id,
            state: hdds_proto::hdds::LifeCycleState::Open.into(),
            pipeline_id: Some(convert::pipeline_id_proto(pipeline)),
            used_bytes: 0,
            number_of_keys: 0,
            state_enter_time: Some(self.ledger.wall(now).cast_signed()),
            owner: owner.to_owned(),
            delete_transaction_id: Some(0),
            sequence_id: Some(0),
            replication_factor: factor,
            replication_type: kind.into(),
            ec_replication_config: ec,
            suppressed: None,
            reported: None,
        })))
    }

    /// Returns the pipeline's limit of open containers per owner, set by the member with the fewest
    /// volumes (`PipelineManagerImpl.openContainerLimit`).
    pub(super) fn open_container_limit(&self, pipeline: PipelineId) -> u64 {
        let Some(record) = self.ledger.pipeline(pipeline) else { return 1 };
        let limits = self.limits();
        let limit_of = |node: &crate::node::Node| {
            let volumes = node.healthy_volumes().max(1) as u64;
            let wanted = self.rules.containers_per_owner.max(1) * volumes;
            1 + (wanted - 1) / limits.sharing(node, self.ledger.carried_by(node.id).threes)
        };
        let members = record.members.iter().filter_map(|id| self.nodes.get(*id));
        members.map(limit_of).min().unwrap_or(1)
    }
}
