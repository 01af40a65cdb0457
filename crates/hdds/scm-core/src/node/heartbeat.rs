//! Datanode heartbeats: processes their reports and returns the queued commands
//! (`SCMDatanodeHeartbeatDispatcher`).

use std::sync::Arc;

use hdds_proto::hdds::container_action::Action as ContainerActionKind;
use hdds_proto::hdds::scm_command_proto::Type;
use hdds_proto::hdds::{
    ContainerActionsProto, NodeReportProto, PipelineActionsProto, ScmCommandProto,
    ScmHeartbeatRequestProto,
};
use hdds_types::{ContainerId, DatanodeId, NodeHealth};

use super::register::reported_operational_state;
use super::{Command, LAYOUT_VERSION};
use crate::{Core, Millis, convert};

/// SCM's response to a datanode heartbeat.
#[derive(Clone, Debug, Default)]
pub struct HeartbeatAnswer {
    /// The commands for the datanode, in the order in which they were queued.
    pub commands: Vec<ScmCommandProto>,
    /// The leader's term; absent from followers.
    pub term: Option<i64>,
    /// Whether the datanode is not registered, so that its reports were ignored.
    pub unknown: bool,
}

impl Core {
    /// Processes a heartbeat except for its full container report, which the caller passes first to
    /// [`Core::drop_unnamed_replicas`] and [`Core::take_replicas`]. The commands are fetched with
    /// [`Core::take_commands`], which may be delayed for a datanode that waits for a pipeline.
    /// Returns `false` if the datanode is not registered.
    pub fn heartbeat(&mut self, request: &ScmHeartbeatRequestProto, now: Millis) -> bool {
        let Some(id) = convert::datanode_id(&request.datanode_details) else { return false };
        if !self.touch(id, request, now) {
            return false;
        }
        self.repeat_registration_request(id, now);
        // The datanode may have registered its new address while no SCM was the leader.
        let moved = self.nodes.get(id).filter(|node| node.has_moved);
        if let Some(details) = moved.map(|node| node.details.clone()) {
            self.close_pipelines_with_old_address(id, &details, now);
        }
        if let Some(report) = &request.node_report {
            self.take_node_report(id, report, now);
        }
        for report in &request.incremental_container_report {
            self.take_replicas(id, &report.report, now);
        }
        if let Some(actions) = &request.container_actions {
            self.take_container_actions(actions, now);
        }
        if let Some(reports) = &request.pipeline_reports {
            self.take_pipeline_reports(id, reports, now);
            if self.leader_term.is_some() {
                self.close_lost_pipelines(id, reports, false, now);
            }
        }
        if let Some(actions) = &request.pipeline_actions {
            self.take_pipeline_actions(actions, now);
        }
        for report in &request.command_status_reports {
            self.take_command_status(id, report, now);
        }
        if request.command_queue_report.is_some() {
            self.retry_lost_replications(id, now);
            self.retry_lost_deletions(id, now);
        }
        self.evaluate_safe_mode(now);
        true
    }

    /// Dequeues the commands for a datanode's heartbeat response. An unregistered datanode gets a
    /// reregister command.
    pub fn take_commands(&mut self, id: DatanodeId) -> HeartbeatAnswer {
        let term = self.announced_term();
        let limit = self.rules.commands_per_heartbeat_max;
        let Some(node) = self.nodes.get_mut(id) else {
            return self.request_registration();
        };
        HeartbeatAnswer { commands: node.queue.take(limit, term), term, unknown: false }
    }

    /// Returns the response to a heartbeat that is ignored until its datanode has registered.
    pub fn request_registration(&self) -> HeartbeatAnswer {
        let (mut queue, term) = (super::CommandQueue::default(), self.announced_term());
        queue.push(Command::Reregister, 0, 0, 1);
        HeartbeatAnswer { commands: queue.take(1, term), term, unknown: true }
    }

    fn announced_term(&self) -> Option<i64> {
        self.leader_term.filter(|_| !self.rules.is_provisional).map(u64::cast_signed)
    }

    /// Whether a pipeline is about to be created for the datanode. Its heartbeat response may then
    /// be delayed briefly, so that the command need not wait for the next heartbeat.
    pub fn awaits_pipeline(&self, id: DatanodeId) -> bool {
        let Some(node) = self.nodes.get(id) else { return false };
        let idle = node.queue.is_empty() && self.ledger.pipelines_of(id).next().is_none();
        let pending = idle && self.safe_mode.is_active() || self.is_pipeline_coming_to(id);
        self.leader_term.is_some() && node.is_usable() && pending
    }

    /// Records a heartbeat's time, layout version and operational state. Returns false if the
    /// datanode is not registered.
    fn touch(&mut self, id: DatanodeId, request: &ScmHeartbeatRequestProto, now: Millis) -> bool {
        let (is_leader, layout) = (self.leader_term.is_some(), self.ledger.layout_version());
        let Some(node) = self.nodes.get_mut(id) else { return false };
        node.last_heartbeat = now;
        if std::mem::take(&mut node.is_silent) {
            (self.pipelines_wanted, node.returned_at) = (true, now);
        }
        if let Some(layout) = &request.data_node_layout_version {
            node.metadata_layout = layout.metadata_layout_version;
        }
        if let Some(report) = &request.command_queue_report {
            node.queue.report(report);
        }
        let mut resent = None;
        if request.datanode_details.persisted_op_state.is_some() {
            let (state, expiry) = reported_operational_state(&request.datanode_details);
            node.persisted = state;
            // Commands and readers take the state from the details.
            if reported_operational_state(&node.details) != (state, expiry) {
                let details = Arc::make_mut(&mut node.details);
                details.persisted_op_state = request.datanode_details.persisted_op_state;
                details.persisted_op_state_expiry = Some(expiry);
            }
            let ours = (node.operational, node.operational_expiry);
            if (state, expiry) != ours && is_leader {
                resent = Some(Command::SetOperationalState { state: ours.0, expiry: ours.1 });
            } else {
                (node.operational, node.operational_expiry) = (state, expiry);
            }
        }
        let returning = matches!(node.health, NodeHealth::Stale | NodeHealth::Dead);
        let ripe = node.health == NodeHealth::HealthyReadonly && node.metadata_layout >= layout;
        // A datanode is finalized only after the operator has finalized SCM. That may take long, so
        // the command is not repeated while one is queued.
        let behind = layout == LAYOUT_VERSION
            && node.metadata_layout < layout
            && node.queue.total(Type::FinalizeNewLayoutVersionCommand) == 0;
        if let Some(command) = resent {
            self.send(id, command);
        }
        if behind && is_leader {
            self.send(id, Command::Finalize { layout });
        }
        if returning || ripe {
            self.check_node(id, now);
        }
        true
    }

    pub(super) fn take_node_report(
        &mut self,
        id: DatanodeId,
        report: &NodeReportProto,
        now: Millis,
    ) {
        let Some(node) = self.nodes.get_mut(id) else { return };
        let logs = report.metadata_storage_report.iter();
        if let Some(worked) = logs.map(|log| log.worked).sum() {
            node.logs.take(worked, now);
        }
        if let Some(sent) = report.sent {
            // A restarted datanode counts its sent bytes from zero.
            let before = node.sent.replace(sent).unwrap_or(sent);
            self.bytes_sent += sent.saturating_sub(before);
        }
        node.repairs_cells = report.repairs_cells();
        let had_disks = node.has_disks_for_pipeline(&self.rules);
        let was_stalled = node.is_stalled();
        node.has_thin_containers = report.thin_containers();
        node.storage.clone_from(&report.storage_report);
        node.metadata_storage.clone_from(&report.metadata_storage_report);
        let stalled = (node.is_stalled() && !was_stalled).then_some(node.index);
        if !had_disks && node.has_disks_for_pipeline(&self.rules) && self.lacks_pipelines(id) {
            self.want_pipelines();
        }
        if let Some(index) = stalled {
            self.reassign_replications(index);
        }
    }

    fn take_container_actions(&mut self, actions: &ContainerActionsProto, now: Millis) {
        for action in &actions.container_actions {
            let close = action.action == i32::from(ContainerActionKind::Close);
            if let (true, Ok(id)) = (close, u64::try_from(action.container_id)) {
                self.close_container(ContainerId(id), now);
            }
        }
    }

    fn take_pipeline_actions(&mut self, actions: &PipelineActionsProto, now: Millis) {
        for action in &actions.pipeline_actions {
            let close = action.close_pipeline.as_ref();
            if let Some(id) = close.and_then(|close| convert::pipeline_id(&close.pipeline_id)) {
                self.close_failed_pipeline(id, now);
            }
        }
    }
}
