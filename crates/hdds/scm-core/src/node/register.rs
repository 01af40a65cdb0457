//! Datanode registration (`SCMNodeManager.register`).

use std::sync::Arc;

use hdds_proto::hdds::scm_command_proto::Type;
use hdds_proto::hdds::scm_registered_response_proto::ErrorCode;
use hdds_proto::hdds::{ScmRegisterRequestProto, ScmRegisteredResponseProto};
use hdds_types::{DatanodeId, NodeHealth, OperationalState};

use super::{Command, CommandQueue, DEFAULT_RACK, LAYOUT_VERSION, LogWork, Node, complete};
use crate::{Core, Millis, convert};

/// The result of a datanode's registration.
#[derive(Clone, Debug)]
pub struct Registration {
    /// The response to send to the datanode.
    pub response: ScmRegisteredResponseProto,
    /// Why the registration was rejected, for SCM's log; `None` if it succeeded.
    pub rejection: Option<String>,
}

impl Core {
    /// Registers a datanode that calls from the address `peer`, and processes its node and pipeline
    /// reports. Its container report follows through [`Core::drop_unnamed_replicas`] and
    /// [`Core::take_replicas`]. `rack` is the configured location, which overrides the one that the
    /// datanode reports. `None` if the request has no datanode id.
    pub fn register(
        &mut self,
        request: &ScmRegisterRequestProto,
        peer: Option<&str>,
        rack: Option<String>,
        now: Millis,
    ) -> Option<Registration> {
        let sent = &request.extended_datanode_details.datanode_details;
        let id = convert::datanode_id(sent)?;
        let mut response = ScmRegisteredResponseProto {
            error_code: ErrorCode::Success.into(),
            datanode_uuid: id.to_string(),
            cluster_id: self.identity.cluster_id.clone(),
            ..ScmRegisteredResponseProto::default()
        };
        let layout = request.data_node_layout_version.unwrap_or_default();
        if layout.software_layout_version != LAYOUT_VERSION {
            response.error_code = ErrorCode::ErrorNodeNotPermitted.into();
            let rejection = Some(format!(
                "datanode {id} has software layout version {}, this SCM {LAYOUT_VERSION}; \
                 run the same version on both",
                layout.software_layout_version
            ));
            return Some(Registration { response, rejection });
        }

        let mut details = complete(sent.clone(), id);
        if let Some(peer) = peer {
            details.ip_address = peer.to_owned();
        }
        details.network_name = Some(id.to_string());
        details.network_location = rack.or(details.network_location);
        let rack = details.network_location.get_or_insert_with(|| DEFAULT_RACK.to_owned());
        // The topology root has level 1, and a datanode is one level below its rack.
        details.level = u32::try_from(hdds_types::network::depth(rack) + 2).ok();
        response.hostname = Some(details.host_name.clone());
        response.ip_address = Some(details.ip_address.clone());
        response.network_name = details.network_name.clone();
        response.network_location = details.network_location.clone();

        self.admit(id, Arc::new(details), layout.metadata_layout_version, now);
        self.take_node_report(id, &request.node_report, now);
        self.take_pipeline_reports(id, &request.pipeline_reports, now);
        self.close_lost_pipelines(id, &request.pipeline_reports, true, now);
        self.announce_pending_pipelines(id);
        self.evaluate_safe_mode(now);
        if self.safe_mode.is_active() || self.lacks_pipelines(id) {
            self.want_pipelines();
        }
        Some(Registration { response, rejection: None })
    }

    /// Tells a datanode to register again, which brings a full report.
    pub(crate) fn require_registration(&mut self, id: DatanodeId, now: Millis) {
        let Some(node) = self.nodes.get_mut(id) else { return };
        node.registration_required_at = Some(now);
        if node.queue.waiting(Type::ReregisterCommand) == 0 {
            self.send(id, Command::Reregister);
            self.prompt(id);
        }
    }

    /// Repeats that command if its heartbeat response was lost. The next regular full report may be an hour away.
    pub(super) fn repeat_registration_request(&mut self, id: DatanodeId, now: Millis) {
        let required_at = self.nodes.get(id).and_then(|node| node.registration_required_at);
        if required_at.is_some_and(|then| now.saturating_sub(then) >= self.rules.silent_after_ms) {
            self.require_registration(id, now);
        }
    }

    fn admit(
        &mut self,
        id: DatanodeId,
        details: Arc<hdds_proto::hdds::DatanodeDetailsProto>,
        metadata_layout: u32,
        now: Millis,
    ) {
        let health = if metadata_layout < self.ledger.layout_version() {
            NodeHealth::HealthyReadonly
        } else {
            NodeHealth::Healthy
        };
        self.close_pipelines_with_old_address(id, &details, now);
        let known = self.nodes.get(id).map(|node| node.index);
        // Stop removing the replicas of a datanode that was dead: its full report lists what it
        // has.
        self.burials.retain(|(node, _)| Some(*node) != known);
        // After a restart it may have found other replicas on its disks than those that confirmed deletions.
        for container in self.nodes.get(id).into_iter().flat_map(|node| &node.containers) {
            self.deletion.forget_replica(*container, id);
        }
        let (reported, expiry) = reported_operational_state(&details);
        let rack = self.nodes.rack(details.network_location.as_deref().unwrap_or(DEFAULT_RACK));
        if let Some(node) = self.nodes.get_mut(id) {
            // The queued force-close commands were decided for the replicas that the datanode had
            // before.
            node.queue.drop_forced_closes();
            node.has_moved |= (&node.details.ip_address, &node.details.host_name)
                != (&details.ip_address, &details.host_name);
            node.details = details;
            node.rack = rack;
            node.persisted = reported;
            node.metadata_layout = metadata_layout;
            node.last_heartbeat = now;
            (node.is_silent, node.returned_at) = (false, now);
            node.health = health;
            node.registration_required_at = None;
            let index = node.index;
            let (kept, kept_expiry) = (node.operational, node.operational_expiry);
            if (reported, expiry) != (kept, kept_expiry) {
                let command = Command::SetOperationalState { state: kept, expiry: kept_expiry };
                self.send(id, command);
            }
            self.nodes.count(index);
            return;
        }
        self.last_registration = now;
        let index = self.nodes.intern(id);
        self.nodes.insert(Node {
            index,
            id,
            details,
            has_moved: false,
            registration_required_at: None,
            health,
            operational: reported,
            operational_expiry: expiry,
            persisted: reported,
            rack,
            metadata_layout,
            last_heartbeat: now,
            is_silent: false,
            returned_at: now,
            idle_since: None,
            not_deleting_since: None,
            storage: Vec::new(),
            metadata_storage: Vec::new(),
            sent: None,
            repairs_cells: false,
            has_thin_containers: false,
            logs: LogWork::default(),
            recent_blocks: super::RecentBlocks::default(),
            queue: CommandQueue::default(),
            containers: Default::default(),
            pending: Default::default(),
            counted: None,
        });
        self.nodes.count(index);
    }
}

/// Returns the operational state and its expiry that the datanode has persisted. SCM adopts them
/// after its own restart.
pub(super) fn reported_operational_state(
    details: &hdds_proto::hdds::DatanodeDetailsProto,
) -> (OperationalState, i64) {
    let state = details.persisted_op_state.and_then(convert::operational_state);
    (state.unwrap_or_default(), details.persisted_op_state_expiry.unwrap_or(0))
}
