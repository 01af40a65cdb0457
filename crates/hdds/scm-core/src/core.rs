//! [`Core`], the whole in-memory state of one SCM, and the changes that it has proposed to the Raft
//! log.

use std::collections::{BTreeMap, BTreeSet};

use hdds_proto::hdds;
use hdds_types::{
    ContainerEvent, ContainerId, ContainerState, DatanodeId, PipelineId, PipelineState,
    ReplicationConfig, ReplicationFactor,
};
use ozone_db::Batch;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::balancer::Balancer;
use crate::block::{Deletion, IdStock};
use crate::ledger::{Ledger, Rejection};
use crate::log::Answer;
use crate::node::prompts::{self, Prompts};
use crate::node::{Command, DecommissionProgress, NodeIndex, Nodes};
use crate::pipeline::{Substitutes, Tuning};
use crate::recovery::{Adoption, Announcements};
use crate::replication::Manager;
use crate::rng::Rng;
use crate::rules::Rules;
use crate::safe_mode::SafeMode;
use crate::waiting::Waits;
use crate::{Millis, ReplicatedCall, convert};

/// The maximum log messages buffered in one step. Further ones are dropped.
const NOTES_MAX: usize = 100;

/// The ids that identify this SCM and its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster id, in the form `CID-<uuid>`.
    pub cluster_id: String,
    /// UUID of this SCM.
    pub scm_id: String,
}

/// The state and logic of one SCM. Its methods are spread over the modules by subject, such as
/// `node` and `pipeline`.
pub struct Core {
    /// The ids of this SCM and its cluster.
    pub identity: Identity,
    /// The configured limits and timeouts.
    pub rules: Rules,
    /// The state that all SCMs replicate through Raft.
    pub ledger: Ledger,
    /// The datanodes as this SCM knows them from registrations and heartbeats.
    pub nodes: Nodes,
    /// The state of safe mode, which lasts until enough datanodes, pipelines and containers are
    /// reported.
    pub safe_mode: SafeMode,
    /// The replication manager, which keeps containers at their required number of replicas.
    pub replication: Manager,
    /// The term in which this SCM leads; `None` on followers.
    pub leader_term: Option<u64>,
    /// A counter that increases with every change that a waiting request may depend on.
    pub activity: u64,
    pub(crate) leader: LeaderState,
    pub(crate) ids: IdStock,
    pub(crate) deletion: Deletion,
    pub(crate) rng: Rng,
    pub(crate) pipelines_wanted: bool,
    /// The earliest time at which the end of a step may measure the pipeline load of all datanodes
    /// again. That scan is slow with thousands of datanodes.
    pub(crate) next_load_scan: Millis,
    pub(crate) tuning: Tuning,
    /// When a datanode last registered that was unknown before, or else when this SCM started.
    pub(crate) last_registration: Millis,
    /// The total bytes that datanodes report having sent for container replication.
    pub(crate) bytes_sent: u64,
    /// Which process may use each datanode id.
    pub(crate) owners: crate::node::Owners,
    /// The replicas of dead datanodes that have yet to be removed from SCM's records.
    pub(crate) burials: Vec<(NodeIndex, Vec<ContainerId>)>,
    pub(crate) waits: Waits,
    pub(crate) adoption: Adoption,
    pub(crate) announcements: Announcements,
    /// The OM services that datanodes have named.
    pub(crate) remembered_services: BTreeSet<String>,
    /// The datanodes that reported containers before this SCM had them in its tables. They must
    /// register again.
    pub(crate) early: FxHashSet<DatanodeId>,
    /// What each datanode last reported about pipelines that this follower had not applied yet.
    pub(crate) early_pipelines: FxHashMap<DatanodeId, Vec<hdds::PipelineReport>>,
    pub(crate) to_prompt: Prompts,
    notes: Vec<String>,
    errors: Vec<String>,
    #[cfg(any(test, feature = "planted-bugs"))]
    pub(crate) planted: Option<crate::bugs::Bug>,
    /// The id of the last command that was queued.
    pub(crate) next_command: i64,
}

/// What only a leader keeps. It starts empty in each term.
#[derive(Default)]
pub(crate) struct LeaderState {
    pub(crate) balancer: Balancer,
    /// The progress of the datanodes that are being decommissioned or entering maintenance.
    pub(crate) decommissions: BTreeMap<DatanodeId, DecommissionProgress>,
    pub(crate) substitutes: Substitutes,
    /// The CLOSING containers, each with the time at which its next close commands are due.
    pub(crate) closing: BTreeMap<ContainerId, Millis>,
    /// The containers that are about to be CLOSING, and whose close commands are sent without a
    /// grace period.
    pub(crate) without_grace: FxHashSet<ContainerId>,
    /// The pipelines whose only member has reported their failure.
    pub(crate) beyond_use: BTreeSet<PipelineId>,
    /// Members of pipelines whose removal is under way.
    pub(crate) removing: FxHashMap<PipelineId, Vec<DatanodeId>>,
    outbox: Vec<ReplicatedCall>,
    under_way: FxHashSet<CallKey>,
    coming: BTreeMap<PipelineId, Box<hdds::Pipeline>>,
}

/// The key by which duplicate proposals are detected: only one call per key is in progress.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum CallKey {
    Container(ContainerId, ContainerEvent),
    Restore(ContainerId),
    NewContainer(PipelineId, String),
    NewPipeline(PipelineId),
    PipelineState(PipelineId, PipelineState),
    RemovePipeline(PipelineId),
    Batch(String),
}

fn key_of(call: &ReplicatedCall) -> Option<CallKey> {
    Some(match call {
        ReplicatedCall::UpdateContainerState { id, event, .. } => CallKey::Container(*id, *event),
        ReplicatedCall::RestoreContainer { id, .. } => CallKey::Restore(*id),
        ReplicatedCall::AddContainer(info) => {
            let pipeline = info.pipeline_id.as_ref().and_then(convert::pipeline_id)?;
            CallKey::NewContainer(pipeline, info.owner.clone())
        }
        ReplicatedCall::AddPipeline(wire) => CallKey::NewPipeline(convert::pipeline_id(&wire.id)?),
        ReplicatedCall::UpdatePipelineState { id, state } => CallKey::PipelineState(*id, *state),
        ReplicatedCall::RemovePipeline(id) => CallKey::RemovePipeline(*id),
        ReplicatedCall::AllocateBatch { name, .. } => CallKey::Batch(name.clone()),
        _ => return None,
    })
}

impl Core {
    /// Creates the state of an SCM that has just loaded its tables. `seed` determines all its
    /// random choices.
    pub fn new(
        identity: Identity,
        rules: Rules,
        mut ledger: Ledger,
        seed: u64,
        now: Millis,
    ) -> Self {
        let safe_mode = SafeMode::new(&rules, &ledger, now);
        ledger.deleted_now = safe_mode.is_active().then(Vec::new);
        let waits = Waits::new(&ledger, now);
        let to_prompt = ledger.pipelines().flat_map(|it| prompts::members(&it.wire)).collect();
        let mut ids = IdStock::default();
        ids.pass_container(ledger.last_container().unwrap_or_default());
        Self {
            identity,
            rules,
            ledger,
            nodes: Nodes::default(),
            safe_mode,
            replication: Manager::default(),
            leader_term: None,
            activity: 0,
            leader: LeaderState::default(),
            ids,
            deletion: Deletion::default(),
            rng: Rng::new(seed),
            pipelines_wanted: false,
            next_load_scan: 0,
            #[cfg(any(test, feature = "planted-bugs"))]
            planted: None,
            tuning: Tuning::default(),
            last_registration: now,
            bytes_sent: 0,
            owners: Default::default(),
            burials: Vec::new(),
            waits,
            adoption: Adoption::default(),
            announcements: Announcements::default(),
            remembered_services: BTreeSet::new(),
            early: FxHashSet::default(),
            early_pipelines: FxHashMap::default(),
            to_prompt,
            notes: Vec::new(),
            errors: Vec::new(),
            // Command ids derive from the clock, as in Java Ozone, so they are unique across
            // restarts.
            next_command: now.cast_signed() << 16,
        }
    }

    /// Replaces the replicated state with that of another SCM, and keeps this SCM's observations.
    /// Datanodes that reported containers which only the new ledger has register again at their
    /// next heartbeat, with a full report.
    pub fn take_over(&mut self, mut ledger: Ledger, seed: u64, now: Millis) {
        let activity = self.activity + 1;
        ledger.version = self.ledger.version + 1;
        if self.safe_mode.is_active() {
            // In safe mode the observations are incomplete, so SCM starts over as after a restart.
            *self = Self::new(self.identity.clone(), self.rules.clone(), ledger, seed, now);
            self.activity = activity;
            // The tables come from the leader, and no leader change will follow to mark the state
            // machine ready.
            self.machine_is_ready(now);
            return;
        }
        for node in std::mem::take(&mut self.early) {
            let containers = self.nodes.get(node).map(|node| (node.index, node.containers.clone()));
            let Some((index, containers)) = containers else { continue };
            containers.into_iter().for_each(|container| self.drop_replica(container, index));
            self.nodes.forget(index);
        }
        let before = std::mem::replace(&mut self.ledger, ledger);
        self.ledger.take_observations(before);
        let ledger = &self.ledger;
        self.nodes.retain_containers(|container| ledger.container(container).is_some());
        self.become_follower();
        self.ids.pass_container(self.ledger.last_container().unwrap_or_default());
    }

    /// Makes this SCM the leader in `term`. Id batches and pending operations of an earlier
    /// leadership are discarded.
    pub fn become_leader(&mut self, term: u64, now: Millis) {
        self.leader_term = Some(term);
        self.waits.become_leader(now);
        self.drop_leader_state();
        self.pass_earlier_local_ids(now);
        self.nodes.count_all();
        // A grace period goes on where it was, or frequent failovers would keep containers from closing, and their space from being freed.
        let wall = self.ledger.wall(now);
        let left = |since| self.rules.close_wait_ms.saturating_sub(wall.saturating_sub(since));
        let closing = self
            .ledger
            .containers_from(ContainerId(0))
            .filter(|container| container.state == ContainerState::Closing)
            .map(|container| (container.id, now + left(container.state_entered_ms)));
        self.leader.closing = closing.collect();
        for node in std::mem::take(&mut self.early) {
            // The datanode's earlier reports were dropped, and registering again brings a full
            // report.
            self.require_registration(node, now);
        }
        self.activity += 1;
        self.begin_tuning();
        // The former leader may not have sent their create commands, and writes may be waiting for them.
        self.announce_allocated(0, now);
        self.want_pipelines();
    }

    /// Makes this SCM a follower and discards the state that only a leader keeps.
    pub fn become_follower(&mut self) {
        self.leader_term = None;
        self.drop_leader_state();
        self.activity += 1;
    }

    fn drop_leader_state(&mut self) {
        self.leader = LeaderState::default();
        self.ids.clear();
        self.deletion.reset();
        self.replication.reset();
        self.adoption.proposed.clear();
    }

    /// Queues a change for the Raft log, unless an equivalent one is in progress. Does nothing on a
    /// follower.
    pub(crate) fn propose(&mut self, call: ReplicatedCall) {
        if self.leader_term.is_none() {
            return;
        }
        if let Some(key) = key_of(&call)
            && !self.leader.under_way.insert(key)
        {
            return;
        }
        if let ReplicatedCall::AddPipeline(wire) = &call
            && let Some(id) = convert::pipeline_id(&wire.id)
        {
            self.leader.coming.insert(id, wire.clone());
        }
        self.leader.outbox.push(call);
    }

    /// Queues another call of the kind that was just proposed, without the check for duplicates.
    pub(crate) fn propose_along(&mut self, call: ReplicatedCall) {
        self.leader.outbox.push(call);
    }

    /// Ends a step: checks changed containers, proposes missing pipelines, and returns the calls to
    /// replicate, in order. Each call must later be passed to [`Self::settled`].
    pub fn take_calls(&mut self, now: Millis) -> Vec<ReplicatedCall> {
        self.look_at_suspects(now);
        if self.pipelines_wanted && now >= self.next_load_scan {
            self.create_pipelines(now);
        }
        std::mem::take(&mut self.leader.outbox)
    }

    /// Applies a committed call, on the leader or a follower, and adds its rows to `batch`.
    ///
    /// # Errors
    /// See [`Ledger::apply`].
    pub fn apply(
        &mut self,
        call: &ReplicatedCall,
        now: Millis,
        batch: &mut Batch,
    ) -> Result<Answer, Rejection> {
        let answer = self.ledger.apply(call, now, batch)?;
        match call {
            ReplicatedCall::AddPipeline(wire) => {
                self.to_prompt
                    .extend(prompts::members(wire).filter(|(id, _)| self.nodes.get(*id).is_none()));
                self.take_early_pipeline_reports(wire, now);
            }
            ReplicatedCall::UpdatePipelineState { .. } if self.leader_term.is_none() => {
                self.evaluate_safe_mode(now)
            }
            _ => {}
        }
        Ok(answer)
    }

    /// Runs the follow-up actions for a call of this leader, once it has been applied or has
    /// failed.
    pub fn settled(&mut self, call: &ReplicatedCall, applied: bool, now: Millis) {
        self.activity += 1;
        if let Some(key) = key_of(call) {
            self.leader.under_way.remove(&key);
        }
        if let ReplicatedCall::AddPipeline(wire) = call
            && let Some(id) = convert::pipeline_id(&wire.id)
        {
            self.leader.coming.remove(&id);
        }
        if let ReplicatedCall::AddContainer(info) = call {
            self.adoption_settled(ContainerId(info.container_id.cast_unsigned()), now);
        }
        if applied && self.leader_term.is_some() {
            self.follow_up(call, now);
        } else if let ReplicatedCall::RemoveTransactions { ids, .. } = call {
            self.deletion.forget(ids);
        }
    }

    fn follow_up(&mut self, call: &ReplicatedCall, now: Millis) {
        match call {
            ReplicatedCall::AddPipeline(wire) => {
                if let Some(id) = convert::pipeline_id(&wire.id) {
                    self.announce_pipeline(id);
                }
            }
            ReplicatedCall::UpdatePipelineState { id, state: PipelineState::Open } => {
                self.safe_mode_pipeline_reported(*id);
                self.evaluate_safe_mode(now);
            }
            ReplicatedCall::UpdatePipelineState { state: PipelineState::Closed, .. } => {
                self.want_pipelines()
            }
            ReplicatedCall::RemovePipeline(id) => {
                self.dismiss_members(*id);
                self.want_pipelines();
            }
            ReplicatedCall::AddContainer(info) => self.check_new_container(info, now),
            ReplicatedCall::UpdateContainerState { id, event, .. } => {
                if *event == ContainerEvent::Finalize {
                    self.release_reservation(*id);
                    self.lease(*id, now);
                    self.close_ec_pipeline_of(*id, now);
                }
                self.suspect(*id, None);
            }
            ReplicatedCall::RestoreContainer { id, .. } => self.suspect(*id, None),
            ReplicatedCall::UpdateContainerInfo(info) if info.suppressed() => {
                self.evaluate_safe_mode(now)
            }
            // The replication config of an adopted container may have been corrected.
            ReplicatedCall::UpdateContainerInfo(info) if info.pipeline_id.is_none() => {
                let id = ContainerId(info.container_id.cast_unsigned());
                self.forget_repairs(id);
                self.suspect(id, None);
            }
            ReplicatedCall::AllocateBatch { name, expected, last } => {
                self.ids.add(name, expected + 1..=*last);
            }
            ReplicatedCall::RemoveTransactions { ids, .. } => self.deletion.forget(ids),
            _ => {}
        }
    }

    /// Closes a new container if its pipeline was closed while the container was being created.
    fn check_new_container(&mut self, info: &hdds::ContainerInfoProto, now: Millis) {
        let pipeline = info.pipeline_id.as_ref().and_then(convert::pipeline_id);
        let open = pipeline
            .and_then(|id| self.ledger.pipeline(id))
            .is_some_and(|pipeline| pipeline.state == PipelineState::Open);
        if !open {
            self.close_container(ContainerId(info.container_id.max(0).cast_unsigned()), now);
        }
    }

    /// Queues a command for a datanode. Returns false if the datanode is unknown or its queue is
    /// full.
    pub(crate) fn send(&mut self, node: DatanodeId, command: Command) -> bool {
        self.send_until(node, command, 0)
    }

    /// Queues a command about a replica, with a deadline. A delayed datanode must not execute it
    /// after SCM has begun to rely on other replicas (`ReplicationManager.sendDatanodeCommand`).
    pub(crate) fn send_timely(&mut self, node: DatanodeId, command: Command, now: Millis) -> bool {
        let deadline = self.ledger.wall(now).saturating_add(self.rules.command_deadline_ms);
        self.send_until(node, command, deadline)
    }

    fn send_until(&mut self, node: DatanodeId, command: Command, deadline: Millis) -> bool {
        let limit = self.rules.command_queue_max;
        let Some(node) = self.nodes.get_mut(node) else { return false };
        self.next_command += 1;
        self.activity += 1;
        node.queue.push(command, self.next_command, deadline, limit)
    }

    /// Buffers a message for SCM's log.
    pub(crate) fn note(&mut self, text: String) {
        if self.notes.len() < NOTES_MAX {
            self.notes.push(text);
        }
    }

    /// Returns the log messages buffered since the last call.
    pub fn take_notes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notes)
    }

    /// Buffers an error message about a violated invariant.
    pub(crate) fn error(&mut self, text: String) {
        if self.errors.len() < NOTES_MAX {
            self.errors.push(text);
        }
    }

    /// The invariants that were found broken since the last call, to be logged as errors.
    pub fn take_errors(&mut self) -> Vec<String> {
        std::mem::take(&mut self.errors)
    }

    /// Pipelines that are proposed but not applied.
    pub(crate) fn coming_pipelines(&self) -> impl Iterator<Item = &hdds::Pipeline> {
        let applied = |id: &PipelineId| self.ledger.pipeline(*id).is_some();
        self.leader.coming.iter().filter(move |(id, _)| !applied(id)).map(|(_, wire)| &**wire)
    }

    /// Whether this pipeline is proposed but not applied yet.
    pub(crate) fn is_coming(&self, id: PipelineId) -> bool {
        self.leader.coming.contains_key(&id)
    }

    /// Whether a pipeline with this datanode is proposed, and the datanode has not been sent its
    /// create command yet.
    pub(crate) fn is_pipeline_coming_to(&self, node: DatanodeId) -> bool {
        let member = |member| convert::datanode_id(member) == Some(node);
        self.leader.coming.values().any(|wire| wire.members.iter().any(member))
    }

    /// Returns why keys cannot be written yet; `None` if they can. Writes need a leader, the end of
    /// safe mode, and an open RATIS pipeline of the highest factor that the cluster can hold.
    pub fn missing_for_writes(&self) -> Option<String> {
        if self.leader_term.is_none() {
            return Some("SCM is not the leader yet".to_owned());
        }
        if self.safe_mode.is_active() {
            let unmet = self.safe_mode_rules().into_iter().find(|rule| !rule.holds);
            let text = unmet.map_or_else(String::new, |rule| format!(": {}", rule.text));
            return Some(format!("SCM is in safe mode{text}"));
        }
        let factor = if self.nodes.usable() >= ReplicationFactor::Three.count() {
            ReplicationFactor::Three
        } else {
            ReplicationFactor::One
        };
        let wanted = ReplicationConfig::Ratis(factor);
        let open = self.ledger.pipelines().any(|pipeline| {
            (pipeline.replication == wanted || pipeline.is_degraded())
                && pipeline.state == PipelineState::Open
        });
        (!open).then(|| format!("no {wanted} pipeline is open yet"))
    }

    /// Whether a pipeline with this replication config is proposed but not applied yet.
    pub(crate) fn is_pipeline_coming(&self, replication: ReplicationConfig) -> bool {
        let (kind, factor, ec) = convert::replication_proto(replication);
        self.coming_pipelines().any(|wire| {
            (wire.r#type, wire.factor) == (Some(kind.into()), factor)
                && wire.ec_replication_config == ec
        })
    }

    /// Whether a container for this pipeline and owner is proposed but not applied yet.
    pub(crate) fn is_container_coming(&self, pipeline: PipelineId, owner: &str) -> bool {
        self.leader.under_way.contains(&CallKey::NewContainer(pipeline, owner.to_owned()))
    }

    /// Whether the id is above the last allocated container id, so its container may be proposed
    /// but not applied yet.
    pub(crate) fn is_new_container(&self, id: ContainerId) -> bool {
        self.ledger.last_id(crate::ledger::sequence::CONTAINER_ID) < id.0.cast_signed()
    }
}
