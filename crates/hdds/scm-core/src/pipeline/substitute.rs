//! Keeps one RATIS/THREE pipeline writable while datanodes are silent, full or draining.
//!
//! Pipelines with such a member use up the pipeline limit for minutes. If no other is left, SCM
//! creates a substitute regardless of the limit: on three datanodes if it can, and otherwise a
//! degraded one on two. A substitute is closed once a regular pipeline works again.

use hdds_types::{DatanodeId, PipelineId, PipelineState, ReplicationConfig, ReplicationFactor};
use rustc_hash::FxHashSet;
use smallvec::SmallVec;

use crate::ledger::{Pipeline, degraded};
use crate::node::{Node, NodeIndex};
use crate::placement::{Candidate, Wanted, choose};
use crate::{Core, Millis};

const THREE: ReplicationConfig = ReplicationConfig::Ratis(ReplicationFactor::Three);
/// The time from a new pipeline's first report until it counts as stalled. The first member adds
/// the group to the others, which report at once, so this only has to cover an election.
const STALLED_AFTER_MS: Millis = 10_000;
/// The minimum interval between two pipelines on full datanodes. Such a pipeline fails at once if a member has no room for its Raft log.
const WITHOUT_SPACE_INTERVAL_MS: Millis = 5_000;

/// The leader's state for substitute pipelines.
#[derive(Default)]
pub(crate) struct Substitutes {
    /// The members that have failed to report a stalled pipeline. They are left out of new substitutes.
    pub(super) stragglers: FxHashSet<DatanodeId>,
    /// The substitutes with three members, which may exceed the pipeline limit.
    extra: Vec<PipelineId>,
    /// No pipeline is created on full datanodes before this time.
    next_without_space: Millis,
}

impl Core {
    /// Proposes a substitute unless a viable RATIS/THREE pipeline exists or is being created.
    pub(crate) fn ensure_writable_pipeline(&mut self, now: Millis) {
        if self.leader_term.is_none()
            || !self.safe_mode.allows_pipelines(self.rules.pipelines_in_safe_mode)
            || self.is_pipeline_coming(THREE)
            || self.viable_pipelines(now).any(|pipeline| !pipeline.is_degraded())
        {
            return;
        }
        self.find_stragglers(now);
        let members = self.choose_substitute(THREE, |node| self.is_able(node));
        let ids: Vec<_> = members.iter().filter_map(|member| self.nodes.id(*member)).collect();
        let is_same = |pipeline: &Pipeline| {
            pipeline.members.len() == ids.len()
                && ids.iter().all(|id| pipeline.members.contains(id))
        };
        if self.unclosed_pipelines().any(is_same) {
            return;
        }
        let leader = members.first().copied();
        if members.len() == degraded::MEMBERS && self.may_degrade(&members, now) {
            let id = self.propose_pipeline(THREE, &members, leader, now);
            self.note(format!("creating degraded pipeline {id}: only two datanodes are available, so new blocks get two replicas"));
        } else if members.len() == THREE.required_nodes()
            && self.unclosed_pipelines().next().is_some()
        {
            let id = self.propose_pipeline(THREE, &members, leader, now);
            self.leader.substitutes.extra.push(id);
            self.note(format!("creating pipeline {id}: every other has an unavailable datanode"));
        }
    }

    /// Proposes a pipeline on datanodes that may be full, for an archive. Returns whether one is worth waiting for.
    pub(crate) fn ensure_pipeline_without_space(
        &mut self,
        replication: ReplicationConfig,
        now: Millis,
    ) -> bool {
        let is_opening = |pipeline: &Pipeline| {
            (pipeline.state, pipeline.replication) == (PipelineState::Allocated, replication)
                && !self.is_stalled(pipeline, now)
        };
        if self.is_pipeline_coming(replication) || self.ledger.pipelines().any(is_opening) {
            return true;
        }
        self.find_stragglers(now);
        let mut members = self.choose_substitute(replication, |node| {
            node.takes_work() && node.healthy_volumes() > 0 && node.healthy_log_volumes() > 0
        });
        // The emptiest member leads. A leader without space would reject trims of block volumes that a majority can still store.
        members.sort_by_key(|member| self.nodes.at(*member).map(Node::fullness));
        let suffices = members.len() == replication.required_nodes()
            || members.len() == degraded::MEMBERS
                && self.rules.degraded_pipelines
                && self.misses_datanodes(now);
        if suffices && now >= self.leader.substitutes.next_without_space {
            self.leader.substitutes.next_without_space = now + WITHOUT_SPACE_INTERVAL_MS;
            let id = self.propose_pipeline(replication, &members, members.first().copied(), now);
            self.note(format!(
                "creating pipeline {id} on full datanodes, for the archive of an OM"
            ));
        }
        suffices
    }

    /// Closes the substitutes that are no longer needed.
    pub(super) fn retire_substitutes(&mut self, now: Millis) {
        let mut extra = std::mem::take(&mut self.leader.substitutes.extra);
        extra.retain(|id| self.is_coming(*id) || self.exceeds_limit(*id));
        let is_replaced = |id: PipelineId| {
            self.viable_pipelines(now).any(|other| {
                other.id != id
                    && other.state == PipelineState::Open
                    && other.is_healthy()
                    && !other.is_degraded()
            })
        };
        // Close one substitute at a time, since each of two would count as the replacement of the other.
        let needless = self.unclosed_pipelines().find(|pipeline| match pipeline.is_degraded() {
            true => !self.rules.degraded_pipelines || is_replaced(pipeline.id),
            false => extra.contains(&pipeline.id) && is_replaced(pipeline.id),
        });
        if let Some((id, is_degraded)) = needless.map(|it| (it.id, it.is_degraded())) {
            self.note(format!("closing substitute pipeline {id}: it is no longer needed"));
            if is_degraded {
                self.close_impaired_pipeline(id, now);
            } else {
                self.close_pipeline(id, now);
            }
        }
        self.leader.substitutes.extra = extra;
    }

    /// Whether no viable pipeline is open, but one is about to open.
    pub(crate) fn awaits_substitute(&mut self, now: Millis) -> bool {
        self.ensure_writable_pipeline(now);
        let has = |state| self.viable_pipelines(now).any(|pipeline| pipeline.state == state);
        !has(PipelineState::Open)
            && (self.is_pipeline_coming(THREE) || has(PipelineState::Allocated))
    }

    /// Whether a pipeline with this config is being created, and can be expected to open.
    pub(crate) fn is_pipeline_opening(&self, replication: ReplicationConfig, now: Millis) -> bool {
        self.is_pipeline_coming(replication)
            || self.ledger.pipelines().any(|pipeline| {
                pipeline.state == PipelineState::Allocated
                    && pipeline.replication == replication
                    && self.is_viable(pipeline, now)
            })
    }

    /// Whether SCM has started in a cluster of three datanodes, and should not wait for the third.
    pub(crate) fn can_start_degraded(&self, now: Millis) -> bool {
        if !self.rules.degraded_pipelines || self.nodes.len() != degraded::MEMBERS {
            return false;
        }
        let members = self.ledger.pipelines().flat_map(|it| it.members.iter().copied());
        let known: FxHashSet<_> = members.chain(self.nodes.iter().map(|node| node.id)).collect();
        let was_degraded =
            self.unclosed_pipelines().any(|it| it.is_degraded() && self.silent_members(it) == 0);
        known.len() <= THREE.required_nodes() && (was_degraded || self.misses_datanodes(now))
    }

    /// The number of members that have missed a heartbeat, have stalled, or have not registered.
    pub(crate) fn silent_members(&self, pipeline: &Pipeline) -> usize {
        let is_silent = |id: &&DatanodeId| self.nodes.get(**id).is_none_or(Node::is_unresponsive);
        pipeline.members.iter().filter(is_silent).count()
    }

    pub(super) fn find_stragglers(&mut self, now: Millis) {
        let stalled = self.ledger.pipelines().filter(|it| self.is_stalled(it, now));
        let missing = stalled.flat_map(|pipeline| {
            pipeline.members.iter().filter(|id| !pipeline.reported.contains(id))
        });
        self.leader.substitutes.stragglers = missing.copied().collect();
    }

    fn is_stalled(&self, pipeline: &Pipeline, now: Millis) -> bool {
        let timeout = STALLED_AFTER_MS.min(self.rules.silent_after_ms);
        pipeline.state == PipelineState::Allocated
            && !pipeline.is_healthy()
            && pipeline.first_reported_ms.is_some_and(|at| now.saturating_sub(at) >= timeout)
    }

    /// Whether all members of a pipeline can take new containers, as far as SCM can know yet.
    fn is_viable(&self, pipeline: &Pipeline, now: Millis) -> bool {
        let is_able = |id: &DatanodeId| match self.nodes.get(*id) {
            Some(node) => self.is_able(node),
            None => !self.are_registrations_overdue(now),
        };
        pipeline.members.iter().all(is_able) && !self.is_stalled(pipeline, now)
    }

    fn is_able(&self, node: &Node) -> bool {
        node.takes_work() && node.has_disks_for_pipeline(&self.rules)
    }

    fn unclosed_pipelines(&self) -> impl Iterator<Item = &Pipeline> {
        self.ledger
            .pipelines()
            .filter(|it| it.replication == THREE && it.state != PipelineState::Closed)
    }

    fn viable_pipelines(&self, now: Millis) -> impl Iterator<Item = &Pipeline> {
        self.unclosed_pipelines().filter(move |pipeline| self.is_viable(pipeline, now))
    }

    fn exceeds_limit(&self, id: PipelineId) -> bool {
        let members = self.ledger.pipeline(id).into_iter().flat_map(|it| &it.members);
        let mut nodes = members.filter_map(|id| self.nodes.get(*id));
        nodes.any(|node| self.ledger.carried_by(node.id).threes > self.limits().of(node))
    }

    /// Chooses up to three datanodes with the fewest pipelines, in two racks if possible.
    fn choose_substitute(
        &self,
        replication: ReplicationConfig,
        is_able: impl Fn(&Node) -> bool,
    ) -> SmallVec<[NodeIndex; 3]> {
        let mut candidates: Vec<_> = (self.nodes.iter())
            .filter(|node| is_able(node) && !self.leader.substitutes.stragglers.contains(&node.id))
            .map(|node| Candidate::new(node, self.ledger.carried_by(node.id).threes))
            .collect();
        candidates.sort_by_key(|candidate| candidate.load);
        let (count, racks) = (replication.required_nodes(), self.usable_racks());
        choose(candidates.iter(), Wanted { count, beside: &[], racks, strict: false, compared: 1 })
    }

    fn may_degrade(&self, members: &[NodeIndex], now: Millis) -> bool {
        let is_full = |node: &Node| {
            node.takes_work()
                && node.healthy_volumes() > 0
                && !node.can_create_container(&self.rules)
        };
        // If the two members are about to be full as well, a degraded pipeline would gain little, and leave containers that cannot be replicated.
        let mut nodes = members.iter().filter_map(|member| self.nodes.at(*member));
        self.rules.degraded_pipelines
            && (self.nodes.len() > degraded::MEMBERS || self.misses_datanodes(now))
            && (!self.nodes.iter().any(is_full)
                || nodes.all(|node| node.has_ample_space(&self.rules)))
    }

    /// Whether the cluster has had three datanodes, and all that run have had time to register.
    fn misses_datanodes(&self, now: Millis) -> bool {
        let pipelines = self.ledger.pipelines().map(|pipeline| pipeline.replication);
        self.are_registrations_overdue(now)
            && self.ledger.replications().chain(pipelines).any(|it| it == THREE)
    }

    fn are_registrations_overdue(&self, now: Millis) -> bool {
        now.saturating_sub(self.last_registration) >= self.rules.silent_after_ms
    }
}
