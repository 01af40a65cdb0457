//! Safe mode: after startup, SCM allocates nothing until enough datanodes, pipelines and containers
//! are reported (`SCMSafeModeManager`, `SafeModeRuleFactory`).

use hdds_types::{
    ContainerId, ContainerState, PipelineId, PipelineState, ReplicationConfig, ReplicationFactor,
};
use rustc_hash::FxHashSet;

use crate::ledger::{Ledger, Pipeline};
use crate::{Core, Millis, Rules};

/// The maximum containers or pipelines listed as samples in a rule's status text.
const SAMPLES_MAX: usize = 5;
/// How long a restored SCM waits for further datanodes that may have its unreported containers. Running ones register in half of that.
const RESTORED_WAIT_MS: Millis = 60_000;
const THREE: ReplicationConfig = ReplicationConfig::Ratis(ReplicationFactor::Three);

/// The state of safe mode, and the progress towards leaving it.
#[derive(Debug, Default)]
pub struct SafeMode {
    active: bool,
    pre_checked: bool,
    entered_ms: Millis,
    exited_ms: Option<Millis>,
    /// Whether the Raft log is applied and a leader is known.
    machine_ready: bool,
    /// Whether two datanodes suffice, because the third of three is away.
    is_degraded: bool,
    ratis: Containers,
    ec: Containers,
    /// RATIS/THREE pipelines that were open at start.
    old_pipelines: FxHashSet<PipelineId>,
    /// The pipelines in `old_pipelines` that at least one member has reported.
    reported: FxHashSet<PipelineId>,
}

/// The number of closed, non-empty containers that safe mode waits for, and those without enough
/// reported replicas.
#[derive(Debug, Default)]
struct Containers {
    total: usize,
    missing: FxHashSet<ContainerId>,
}

impl Containers {
    fn fraction(&self) -> f64 {
        if self.total == 0 {
            return 1.0;
        }
        (self.total - self.missing.len()) as f64 / self.total as f64
    }
}

/// A rule as `ozone admin safemode status --verbose` shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleStatus {
    /// The name of the rule's class in Java Ozone.
    pub name: &'static str,
    /// Whether the safe mode rule is satisfied.
    pub holds: bool,
    /// The rule's status text for operators.
    pub text: String,
    /// The number of containers, datanodes or pipelines that meet the rule.
    pub count: usize,
    /// The count that the rule requires.
    pub required: usize,
}

impl SafeMode {
    pub(crate) fn new(rules: &Rules, ledger: &Ledger, now: Millis) -> Self {
        let mut safe_mode = Self { active: rules.safe_mode, entered_ms: now, ..Self::default() };
        if !rules.safe_mode {
            safe_mode.pre_checked = true;
            safe_mode.exited_ms = Some(0);
            return safe_mode;
        }
        for container in ledger.containers_from(ContainerId(0)) {
            let closed =
                matches!(container.state, ContainerState::Closed | ContainerState::QuasiClosed);
            if closed && container.keys > 0 && !container.suppressed {
                let kind = match container.replication {
                    ReplicationConfig::Ec(_) => &mut safe_mode.ec,
                    _ => &mut safe_mode.ratis,
                };
                kind.total += 1;
                kind.missing.insert(container.id);
            }
        }
        safe_mode.old_pipelines = open_three(ledger).map(|pipeline| pipeline.id).collect();
        safe_mode
    }

    /// Whether SCM is in safe mode, in which it allocates no blocks or containers.
    pub fn is_active(&self) -> bool {
        self.active
    }

    /// Whether enough datanodes have registered to pass the safe mode pre-check.
    pub fn is_pre_checked(&self) -> bool {
        self.pre_checked
    }

    /// Returns when SCM left safe mode; `None` while it is active.
    pub fn exited_ms(&self) -> Option<Millis> {
        self.exited_ms
    }

    /// Returns how long safe mode lasted; 0 while it is active.
    pub fn duration_ms(&self) -> Millis {
        self.exited_ms.map_or(0, |exited| exited.saturating_sub(self.entered_ms))
    }

    /// Returns the error message that rejects `operation` in safe mode; `None` outside safe mode.
    pub fn rejection_for(&self, operation: &str) -> Option<String> {
        self.active.then(|| format!("SafeModePrecheck failed for {operation}"))
    }

    /// Whether pipelines may be made now.
    pub(crate) fn allows_pipelines(&self, in_safe_mode: bool) -> bool {
        !self.active || (in_safe_mode && self.pre_checked)
    }

    /// Whether safe mode is active or ended less than `wait_ms` ago. Services that move or delete
    /// data pause during that time.
    pub(crate) fn waits_after_exit(&self, now: Millis, wait_ms: Millis) -> bool {
        self.active || self.exited_ms.is_none_or(|exited| now.saturating_sub(exited) < wait_ms)
    }
}

impl Core {
    /// Records that the Raft log is applied up to the leader's, so services may trust the state,
    /// and re-evaluates safe mode.
    pub fn machine_is_ready(&mut self, now: Millis) {
        self.safe_mode.machine_ready = true;
        self.evaluate_safe_mode(now);
    }

    /// Leaves safe mode on an operator's request. Always returns true, as Java Ozone does.
    pub fn force_exit_safe_mode(&mut self, now: Millis) -> bool {
        self.exit_safe_mode(now);
        true
    }

    /// Stops waiting for containers that were deleted since startup, which no datanode will report.
    /// The Raft log advances during safe mode, and after a start it is ahead of the tables.
    fn forget_deleted(&mut self) {
        let Some(deleted) = &mut self.ledger.deleted_now else { return };
        for id in std::mem::take(deleted) {
            for kind in [&mut self.safe_mode.ratis, &mut self.safe_mode.ec] {
                kind.total -= usize::from(kind.missing.remove(&id));
            }
        }
    }

    /// Stops waiting for containers that the lost history may have deleted. They count as missing until the hold is released, and
    /// nothing is deleted before that, so writes need not wait.
    fn forget_unreported_after_restore(&mut self, now: Millis) {
        if self.safe_mode.pre_checked
            && now >= self.last_registration + RESTORED_WAIT_MS
            && self.ledger.holds_for_lost_history()
        {
            for kind in [&mut self.safe_mode.ratis, &mut self.safe_mode.ec] {
                kind.total -= std::mem::take(&mut kind.missing).len();
            }
        }
    }

    /// Counts a reported replica towards the container rules of safe mode.
    pub(crate) fn safe_mode_container_reported(&mut self, id: ContainerId) {
        if !self.safe_mode.active || self.safe_mode.ratis.missing.remove(&id) {
            return;
        }
        if self.safe_mode.ec.missing.contains(&id)
            && let Some(container) = self.ledger.container(id)
            && let ReplicationConfig::Ec(ec) = container.replication
            && container.replicas.len() >= ec.data as usize
        {
            self.safe_mode.ec.missing.remove(&id);
        }
    }

    /// Counts a pipeline that a member has reported, or that has just opened, towards the pipeline
    /// rule of safe mode.
    pub(crate) fn safe_mode_pipeline_reported(&mut self, id: PipelineId) {
        if self.safe_mode.active && self.safe_mode.old_pipelines.contains(&id) {
            self.safe_mode.reported.insert(id);
        }
    }

    /// Leaves safe mode when every rule holds.
    pub(crate) fn evaluate_safe_mode(&mut self, now: Millis) {
        if !self.safe_mode.active {
            return;
        }
        self.forget_deleted();
        self.forget_unreported_after_restore(now);
        self.safe_mode.is_degraded = self.rules.safe_mode_datanodes_min == THREE.required_nodes()
            && self.can_start_degraded(now);
        if !self.safe_mode.pre_checked && self.datanode_rule().holds {
            self.safe_mode.pre_checked = true;
            self.want_pipelines();
        }
        if self.containers_are_here() && self.safe_mode_rules().iter().all(|rule| rule.holds) {
            self.exit_safe_mode(now);
        }
    }

    /// Whether the container rules hold. They take longest to hold and run on every report, so this
    /// check builds no status text.
    fn containers_are_here(&self) -> bool {
        let cutoff = self.rules.safe_mode_containers;
        [&self.safe_mode.ratis, &self.safe_mode.ec].iter().all(|kind| kind.fraction() >= cutoff)
    }

    fn exit_safe_mode(&mut self, now: Millis) {
        if !self.safe_mode.active {
            return;
        }
        self.safe_mode.active = false;
        self.safe_mode.pre_checked = true;
        self.safe_mode.exited_ms = Some(now);
        self.safe_mode.ratis.missing = FxHashSet::default();
        self.safe_mode.ec.missing = FxHashSet::default();
        self.ledger.deleted_now = None;
        self.activity += 1;
        self.want_pipelines();
    }

    /// Returns the status of every safe mode rule, in Java Ozone's order.
    pub fn safe_mode_rules(&self) -> Vec<RuleStatus> {
        let cutoff = self.rules.safe_mode_containers;
        let ready = self.safe_mode.machine_ready;
        let mut rules = vec![
            container_rule("RatisContainerSafeModeRule", "RATIS", &self.safe_mode.ratis, cutoff),
            container_rule("ECContainerSafeModeRule", "EC", &self.safe_mode.ec, cutoff),
            self.datanode_rule(),
            RuleStatus {
                name: "StateMachineReadyRule",
                holds: ready,
                count: usize::from(ready),
                required: 1,
                text: format!("Refreshed SCM State Machine after leader ready: {ready}"),
            },
        ];
        if self.rules.pipelines_in_safe_mode {
            rules.push(self.healthy_pipeline_rule());
            rules.push(self.reported_pipeline_rule());
        }
        rules
    }

    fn datanode_rule(&self) -> RuleStatus {
        let registered = self.nodes.len();
        let required = self.rules.safe_mode_datanodes_min - usize::from(self.safe_mode.is_degraded);
        RuleStatus {
            name: "DataNodeSafeModeRule",
            holds: registered >= required,
            count: registered,
            required,
            text: format!(
                "registered datanodes (={registered}) >= required datanodes (={required})"
            ),
        }
    }

    fn healthy_pipeline_rule(&self) -> RuleStatus {
        let healthy = |pipeline: &&Pipeline| {
            let usable = |id| self.nodes.get(id).is_some_and(|node| node.is_usable());
            pipeline.is_healthy() && pipeline.members.iter().copied().all(usable)
        };
        let open = open_three(&self.ledger).count();
        let count = open_three(&self.ledger).filter(healthy).count();
        let share = fraction_of(open, self.rules.safe_mode_healthy_pipelines);
        let least = match open == 0 && self.needs_deletions_for_a_pipeline() {
            true => 0,
            false => self.rules.safe_mode_datanodes_min / ReplicationFactor::Three.count(),
        };
        // The pipelines of the absent datanode are closed only after safe mode, and get a single substitute.
        let required = if self.safe_mode.is_degraded { least } else { share.max(least) };
        RuleStatus {
            name: "HealthyPipelineSafeModeRule",
            holds: count >= required,
            count,
            required,
            text: format!(
                "healthy Ratis/THREE pipelines (={count}) >= healthyPipelineThresholdCount \
                 (={required})"
            ),
        }
    }

    /// Whether the datanodes have data and are too full for a pipeline. Safe mode must not wait for one then, since it also stops
    /// the deletions that would free the space.
    fn needs_deletions_for_a_pipeline(&self) -> bool {
        let reported = || self.nodes.iter().filter(|node| node.healthy_volumes() > 0);
        let with_space = reported().filter(|node| node.has_space_for_pipeline(&self.rules)).count();
        with_space < reported().count().min(THREE.required_nodes())
            && self.ledger.containers_from(ContainerId(0)).next().is_some()
    }

    fn reported_pipeline_rule(&self) -> RuleStatus {
        // Pipelines that were closed since startup will never be reported.
        let open: Vec<PipelineId> = open_three(&self.ledger)
            .map(|pipeline| pipeline.id)
            .filter(|id| self.safe_mode.old_pipelines.contains(id))
            .collect();
        let count = open.iter().filter(|id| self.safe_mode.reported.contains(id)).count();
        let required = fraction_of(open.len(), self.rules.safe_mode_reported_pipelines);
        let mut text = format!(
            "reported Ratis/THREE pipelines with at least one datanode (={count}) >= threshold \
             (={required})"
        );
        let missing = open.iter().filter(|id| !self.safe_mode.reported.contains(id));
        let samples: Vec<String> =
            missing.take(SAMPLES_MAX).map(|id| format!("PipelineID={id}")).collect();
        if !samples.is_empty() {
            text += "\nSample pipelines not satisfying the criteria : ";
            text += &format!("[{}]", samples.join(", "));
        }
        RuleStatus {
            name: "OneReplicaPipelineSafeModeRule",
            holds: count >= required,
            text,
            count,
            required,
        }
    }
}

fn open_three(ledger: &Ledger) -> impl Iterator<Item = &Pipeline> {
    ledger
        .pipelines()
        .filter(|pipeline| pipeline.state == PipelineState::Open && pipeline.replication == THREE)
}

fn fraction_of(count: usize, fraction: f64) -> usize {
    (count as f64 * fraction).ceil() as usize
}

fn container_rule(
    name: &'static str,
    kind: &str,
    containers: &Containers,
    cutoff: f64,
) -> RuleStatus {
    let fraction = containers.fraction();
    let (total, with_copy) = (containers.total, containers.total - containers.missing.len());
    let mut text = format!(
        "{:.2}% of [{kind}] Containers({with_copy} / {total}) with at least N reported replica \
         (={fraction:.2}) >= safeModeCutoff (={cutoff:.2})",
        fraction * 100.0
    );
    let mut samples: Vec<ContainerId> =
        containers.missing.iter().take(SAMPLES_MAX).copied().collect();
    samples.sort_unstable();
    let samples: Vec<String> = samples.iter().map(|id| format!("#{id}")).collect();
    if !samples.is_empty() {
        text += &format!(
            "\nSample {kind} Containers not satisfying the criteria : [{}]",
            samples.join(", ")
        );
    }
    RuleStatus {
        name,
        holds: fraction >= cutoff,
        text,
        count: with_copy,
        required: fraction_of(total, cutoff),
    }
}

#[cfg(test)]
mod tests;
