//! Creates pipelines and sends the create commands to their members (`RatisPipelineProvider`,
//! `PipelinePlacementPolicy`).

use hdds_proto::block::Status;
use hdds_proto::hdds::scm_command_proto::Type;
use hdds_proto::hdds::{self, CreatePipelineCommandProto};
use hdds_types::{DatanodeId, PipelineId, PipelineState, ReplicationConfig, ReplicationFactor};
use smallvec::SmallVec;
use thiserror::Error;

use super::load::ClusterLoad;
use crate::ledger::{Pipeline, degraded};
use crate::node::{Command, Node, NodeIndex};
use crate::{Core, Millis, ReplicatedCall, ScmError, convert};

/// The maximum pipelines proposed in one step. The rest follow in the next step, so that other
/// requests do not wait long.
const PIPELINES_PER_STEP_MAX: usize = 40;
/// The maximum pipelines created for newly added datanodes in one run.
const NEW_NODE_PIPELINES_PER_TURN_MAX: usize = 10;
/// For every `LOAD_SCAN_NODES` registered datanodes, the minimum interval between end-of-step scans
/// of the pipeline load grows by `LOAD_SCAN_DELAY_MS`.
const LOAD_SCAN_NODES: usize = 100;
const LOAD_SCAN_DELAY_MS: Millis = 20;
/// Raft priority of the datanode that should lead.
const LEADER_PRIORITY: i32 = 1;
/// The timeout after which the create command is resent to a member that has not reported a new
/// pipeline. The heartbeat response that carried it may have been lost.
const ANNOUNCE_AGAIN_MS: Millis = 10_000;

/// The reason why no pipeline can be created now.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum PlacementError {
    /// The pipeline limit is reached.
    #[error(
        "Cannot create pipeline as it would exceed the limit per datanode: {limit} \
         replicationConfig: {replication}"
    )]
    Limit {
        /// The limit that was reached, per datanode or for the cluster.
        limit: u64,
        /// The replication config of the requested pipeline.
        replication: ReplicationConfig,
    },
    /// Too few datanodes are healthy, in service, with space, and below their limit.
    #[error(
        "{} due to no sufficient healthy datanodes. Required {required}. Found {found}.",
        opening(.required)
    )]
    Nodes {
        /// The number of datanodes that the pipeline needs.
        required: usize,
        /// The number of suitable datanodes.
        found: usize,
    },
    /// Pipelines with this replication config are created only during block allocation, or not at
    /// all.
    #[error("pipelines of {0} are not supported")]
    Unsupported(ReplicationConfig),
}

/// Returns the start of Java Ozone's error message, which depends on the replication factor.
/// Scripts match on it.
fn opening(required: &usize) -> &'static str {
    if *required == 1 { "Cannot create pipeline" } else { "Pipeline creation failed" }
}

impl From<&PlacementError> for ScmError {
    fn from(error: &PlacementError) -> Self {
        let code = match error {
            PlacementError::Limit { .. } | PlacementError::Nodes { .. } => {
                Status::FailedToFindSuitableNode
            }
            PlacementError::Unsupported(_) => Status::UnsupportedOperation,
        };
        Self::new(code, error.to_string())
    }
}

impl Core {
    /// Notes that pipelines may be missing; [`Core::create_pipelines`] runs at the end of the step.
    pub(crate) fn want_pipelines(&mut self) {
        self.pipelines_wanted = true;
    }

    /// Whether a datanode is below its pipeline limit. A restarted datanode usually has all its
    /// pipelines, so its registration needs no scan of the cluster's load.
    pub(crate) fn lacks_pipelines(&self, id: DatanodeId) -> bool {
        let carried = self.ledger.carried_by(id);
        let limit = self.nodes.get(id).map_or(0, |node| self.limits().of(node));
        carried.threes < limit || self.rules.auto_factor_one && carried.ones == 0
    }

    /// Creates as many pipelines as the limits allow (`BackgroundPipelineCreator`). Only the leader
    /// does so, and in safe mode only once enough datanodes have registered.
    pub fn create_pipelines(&mut self, now: Millis) {
        self.fill_limits(now);
        self.ensure_writable_pipeline(now);
    }

    /// Proposes pipelines up to the limits. Returns the measured cluster load if no further
    /// pipeline fits; `None` if it stopped early or may not create any.
    pub(super) fn fill_limits(&mut self, now: Millis) -> Option<ClusterLoad> {
        self.pipelines_wanted = false;
        self.next_load_scan =
            now + (self.nodes.len() / LOAD_SCAN_NODES) as Millis * LOAD_SCAN_DELAY_MS;
        let allowed = self.safe_mode.allows_pipelines(self.rules.pipelines_in_safe_mode);
        if self.leader_term.is_none() || !allowed {
            return None;
        }
        self.find_stragglers(now);
        let (mut cluster_load, mut made) = (self.measure_load(), 0);
        for replication in self.kinds_made_ahead() {
            while let Ok((members, leader)) = self.place(&mut cluster_load, replication) {
                if self.limits().have_grown() {
                    self.close_surplus_containers(&members, now);
                }
                self.propose_pipeline(replication, &members, leader, now);
                made += 1;
                if made == PIPELINES_PER_STEP_MAX {
                    self.want_pipelines();
                    return None;
                }
            }
        }
        Some(cluster_load)
    }

    /// Creates pipelines for datanodes that joined when the others were at their limits, since one
    /// or two new datanodes cannot form a pipeline alone.
    pub(super) fn create_for_new_nodes(&mut self, mut cluster_load: ClusterLoad, now: Millis) {
        for _ in 0..NEW_NODE_PIPELINES_PER_TURN_MAX {
            let Some((members, leader)) = self.place_on_new_node(&mut cluster_load) else { return };
            self.propose_pipeline(
                ReplicationConfig::Ratis(ReplicationFactor::Three),
                &members,
                leader,
                now,
            );
        }
    }

    /// Returns the replication configs whose pipelines are created in advance of any request.
    fn kinds_made_ahead(&self) -> impl Iterator<Item = ReplicationConfig> + use<> {
        let one = self.rules.auto_factor_one.then_some(ReplicationFactor::One);
        [ReplicationFactor::Three].into_iter().chain(one).map(ReplicationConfig::Ratis)
    }

    /// Retries pipeline creation at short intervals, so that a cluster gets its first pipelines
    /// even if a command, report or log entry was lost. [`Core::create_pipelines`] and
    /// [`Core::scrub_pipelines`] run only every few minutes.
    pub fn push_pipelines(&mut self, now: Millis) {
        if self.leader_term.is_none() {
            return;
        }
        self.announce_allocated(ANNOUNCE_AGAIN_MS, now);
        if self.pipelines_wanted
            || self.kinds_made_ahead().any(|replication| !self.has_pipelines(replication))
        {
            self.create_pipelines(now);
        }
        self.ensure_writable_pipeline(now);
        self.retire_substitutes(now);
    }

    /// Resends the create commands of the ALLOCATED pipelines that were announced at least `age` ago.
    pub(crate) fn announce_allocated(&mut self, age: Millis, now: Millis) {
        let late = self.ledger.pipelines().filter(|pipeline| {
            pipeline.state == PipelineState::Allocated
                && now.saturating_sub(pipeline.announced_ms) >= age
        });
        for id in Vec::from_iter(late.map(|pipeline| pipeline.id)) {
            self.announce_again(id, now);
        }
    }

    fn announce_again(&mut self, id: PipelineId, now: Millis) {
        let Some(pipeline) = self.ledger.pipeline_mut(id) else { return };
        pipeline.announced_ms = now;
        if pipeline.is_healthy() {
            // All members have reported, so the log entry that opens the pipeline was lost.
            return self
                .propose(ReplicatedCall::UpdatePipelineState { id, state: PipelineState::Open });
        }
        let Some(command) = create_command(pipeline) else { return };
        let (members, reported) = (pipeline.members.clone(), pipeline.reported.clone());
        for member in members.into_iter().filter(|member| !reported.contains(member)) {
            let has_it = |node: &Node| node.queue.total(Type::CreatePipelineCommand) > 0;
            if !self.nodes.get(member).is_none_or(has_it) {
                self.send(member, Command::CreatePipeline(Box::new(command.clone())));
                self.prompt(member);
            }
        }
    }

    /// Chooses datanodes for one pipeline and proposes it.
    ///
    /// # Errors
    /// The pipeline limit is reached, too few datanodes are suitable, or the config is not
    /// supported.
    pub fn create_pipeline(
        &mut self,
        replication: ReplicationConfig,
        now: Millis,
    ) -> Result<PipelineId, PlacementError> {
        let (members, leader) = match replication {
            ReplicationConfig::StandAlone(factor) => {
                let members = self.place_any(factor.count())?;
                let leader = members.first().copied();
                (members, leader)
            }
            _ => {
                let mut cluster_load = self.measure_load();
                self.place(&mut cluster_load, replication)?
            }
        };
        Ok(self.propose_pipeline(replication, &members, leader, now))
    }

    pub(crate) fn propose_pipeline(
        &mut self,
        replication: ReplicationConfig,
        members: &[NodeIndex],
        leader: Option<NodeIndex>,
        now: Millis,
    ) -> PipelineId {
        // Only a Raft group has to form before it can be written to.
        let state = match replication {
            ReplicationConfig::Ratis(_) => hdds::PipelineState::PipelineAllocated,
            _ => hdds::PipelineState::PipelineOpen,
        };
        let member_replica_indexes = match replication {
            ReplicationConfig::Ec(_) => (1..).take(members.len()).collect(),
            _ => vec![0; members.len()],
        };
        let mut id = PipelineId(self.rng.uuid());
        let leader = leader.and_then(|leader| self.nodes.id(leader));
        let details = members.iter().filter_map(|node| self.nodes.at(*node));
        let (kind, factor, ec) = convert::replication_proto(replication);
        let mut wire = hdds::Pipeline {
            members: details.map(|node| (*node.details).clone()).collect(),
            state: Some(state.into()),
            r#type: Some(kind.into()),
            factor,
            id: convert::pipeline_id_proto(id),
            leader_id: Some(String::new()),
            creation_time_stamp: Some(self.ledger.wall(now)),
            member_replica_indexes,
            ec_replication_config: ec,
            suggested_leader_datanode_id: leader.map(convert::datanode_id_proto),
            ..hdds::Pipeline::default()
        };
        if members.len() < replication.required_nodes() {
            id = degraded::mark(&mut wire, id);
        }
        self.propose(ReplicatedCall::AddPipeline(Box::new(wire)));
        id
    }

    /// Sends `CreatePipelineCommand` to the members of a pipeline whose creation is applied.
    pub(crate) fn announce_pipeline(&mut self, id: PipelineId) {
        let Some(pipeline) = self.ledger.pipeline(id) else { return };
        let Some(command) = create_command(pipeline) else { return };
        for member in pipeline.members.clone() {
            if self.send(member, Command::CreatePipeline(Box::new(command.clone()))) {
                self.prompt(member);
            }
        }
    }

    /// Resends the create commands of a registering datanode's ALLOCATED pipelines, which it may
    /// have missed.
    pub(crate) fn announce_pending_pipelines(&mut self, node: DatanodeId) {
        let missed =
            |p: &&Pipeline| p.state == PipelineState::Allocated && !p.reported.contains(&node);
        let pipelines = self.ledger.pipelines_of(node).filter(missed);
        let commands: Vec<_> = pipelines.filter_map(create_command).collect();
        for command in commands {
            self.send(node, Command::CreatePipeline(Box::new(command)));
        }
    }

    /// Chooses random usable datanodes for a STAND_ALONE pipeline (`SimplePipelineProvider`).
    fn place_any(&mut self, required: usize) -> Result<SmallVec<[NodeIndex; 3]>, PlacementError> {
        let mut usable: SmallVec<[NodeIndex; 3]> =
            self.nodes.iter().filter(|node| node.takes_work()).map(|node| node.index).collect();
        if usable.len() < required {
            return Err(PlacementError::Nodes { required, found: usable.len() });
        }
        self.rng.shuffle(&mut usable);
        usable.truncate(required);
        Ok(usable)
    }

    /// Whether a pipeline with this replication config is proposed, or exists and is not closed.
    fn has_pipelines(&self, replication: ReplicationConfig) -> bool {
        let mut existing = self.ledger.pipelines();
        existing.any(|p| p.replication == replication && p.state != PipelineState::Closed)
            || self.coming_pipelines().any(|p| wire_replication(p) == Some(replication))
    }
}

pub(super) fn create_command(pipeline: &Pipeline) -> Option<CreatePipelineCommandProto> {
    let ReplicationConfig::Ratis(factor) = pipeline.replication else { return None };
    let suggested = pipeline.suggested_leader();
    let priority =
        |member: &DatanodeId| if Some(*member) == suggested { LEADER_PRIORITY } else { 0 };
    Some(CreatePipelineCommandProto {
        pipeline_id: convert::pipeline_id_proto(pipeline.id),
        r#type: hdds::ReplicationType::Ratis.into(),
        factor: factor.count() as i32,
        datanode: pipeline.wire.members.iter().take(pipeline.members.len()).cloned().collect(),
        cmd_id: 0,
        priority: pipeline.members.iter().map(priority).collect(),
    })
}

pub(super) fn wire_replication(wire: &hdds::Pipeline) -> Option<ReplicationConfig> {
    convert::replication(wire.r#type?, wire.factor, wire.ec_replication_config.as_ref())
}
