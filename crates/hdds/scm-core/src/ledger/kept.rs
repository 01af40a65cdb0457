//! Rows of `scm.db` that this version cannot interpret. They are preserved byte for byte, and their
//! containers and pipelines are never allocated, closed or deleted.

use std::collections::BTreeSet;

use hdds_types::{ContainerId, PipelineId};

use super::{Container, Ledger, Pipeline};
use crate::ReplicatedCall;
use crate::node::LAYOUT_VERSION;

/// The containers and pipelines whose rows this version cannot interpret.
#[derive(Default)]
pub struct Kept {
    /// The containers with unsupported rows, e.g. in a state that only newer software knows.
    pub containers: BTreeSet<ContainerId>,
    /// The pipelines with unsupported rows.
    pub pipelines: BTreeSet<PipelineId>,
}

impl Ledger {
    /// Returns why this version cannot apply a committed call, if so. SCM must stop at such a call.
    pub fn obstacle(&self, call: &ReplicatedCall) -> Option<String> {
        let kept = |id: &ContainerId| {
            let text = || format!("container {id} has a record that this version does not support");
            self.kept.containers.contains(id).then(text)
        };
        match call {
            ReplicatedCall::AddContainer(info) => (!Container::is_understood(info)).then(|| {
                format!(
                    "container {} has a state or replication config that this version does not support",
                    info.container_id
                )
            }),
            ReplicatedCall::AddPipeline(wire) => Pipeline::from_proto(wire, 0)
                .is_none()
                .then(|| "a pipeline has a type that this version does not support".to_owned()),
            ReplicatedCall::UpdateContainerState { id, .. } | ReplicatedCall::RestoreContainer { id, .. } => kept(id),
            ReplicatedCall::UpdateContainerInfo(info) => kept(&Container::id_of(info)?),
            ReplicatedCall::UpdatePipelineState { id, .. } | ReplicatedCall::RemovePipeline(id) => {
                self.kept.pipelines.contains(id).then(|| {
                    format!("pipeline {id} has a record that this version does not support")
                })
            }
            ReplicatedCall::FinalizeLayoutFeature(version) => {
                let newest = LAYOUT_VERSION.cast_signed();
                (*version > newest).then(|| {
                    format!(
                        "layout version {version} is newer than {newest}, the latest that this release supports"
                    )
                })
            }
            _ => None,
        }
    }
}
