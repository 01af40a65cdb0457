//! Chooses the datanodes that SCM asks for an early heartbeat.
//!
//! Only datanodes begin an exchange. Without a prompt, a restarted SCM, a new leader and a new pipeline would each wait for up to a
//! heartbeat interval.

use std::sync::Arc;

use hdds_proto::hdds::scm_command_proto::Type;
use hdds_proto::hdds::{self, DatanodeDetailsProto};
use hdds_types::{ContainerId, DatanodeId};
use rustc_hash::FxHashMap;

use crate::ledger::degraded;
use crate::{Core, convert};

/// The datanodes that are due for a prompt, with their last known addresses.
pub(crate) type Prompts = FxHashMap<DatanodeId, Arc<DatanodeDetailsProto>>;

/// The members of a pipeline. Until they register, SCM has no other record of their addresses.
pub(crate) fn members(
    pipeline: &hdds::Pipeline,
) -> impl Iterator<Item = (DatanodeId, Arc<DatanodeDetailsProto>)> {
    let members = pipeline
        .members
        .iter()
        .filter_map(|it| Some((convert::datanode_id(it)?, Arc::new(it.clone()))));
    members.filter(|(id, _)| *id != degraded::PLACEHOLDER)
}

impl Core {
    /// Asks a registered datanode for a heartbeat, unless it sends one first.
    pub(crate) fn prompt(&mut self, id: DatanodeId) {
        self.to_prompt.extend(self.nodes.get(id).map(|node| (id, node.details.clone())));
    }

    /// Prompts the datanodes that have yet to close their replicas of a quasi-closed container. Until then, its open files have no known length.
    pub(crate) fn prompt_open_replicas(&mut self, id: ContainerId) {
        let replicas = self.ledger.container(id).into_iter().flat_map(|it| &it.replicas);
        let open = replicas.filter(|it| it.is_open()).filter_map(|it| self.nodes.at(it.node));
        self.to_prompt.extend(open.map(|node| (node.id, node.details.clone())));
    }

    /// Whether [`Self::take_datanodes_to_prompt`] may return any.
    pub fn has_datanodes_to_prompt(&self) -> bool {
        !self.to_prompt.is_empty()
    }

    /// The datanodes whose heartbeat SCM still waits for. Each is returned once.
    pub fn take_datanodes_to_prompt(&mut self) -> Vec<Arc<DatanodeDetailsProto>> {
        let due = std::mem::take(&mut self.to_prompt).into_iter();
        due.filter(|(id, _)| self.awaits_heartbeat(*id)).map(|(_, details)| details).collect()
    }

    fn awaits_heartbeat(&self, id: DatanodeId) -> bool {
        let Some(node) = self.nodes.get(id) else { return true };
        let urgent =
            [Type::CreatePipelineCommand, Type::ReregisterCommand, Type::CloseContainerCommand];
        self.is_unheard(node) || urgent.into_iter().any(|kind| node.queue.waiting(kind) > 0)
    }
}
