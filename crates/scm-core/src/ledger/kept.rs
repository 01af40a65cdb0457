//! Rows that this version does not understand. They stay in the tables byte for byte, and nothing that they
//! are about is given out, closed or deleted.

use std::collections::BTreeSet;

use hdds_types::{ContainerId, PipelineId};

use super::{Container, Ledger, Pipeline};
use crate::ReplicatedCall;
use crate::node::LAYOUT_VERSION;

/// What the rows that were not understood are about.
#[derive(Default)]
pub struct Kept {
    /// Containers, e.g. in a state that newer software knows.
    pub containers: BTreeSet<ContainerId>,
    /// Pipelines.
    pub pipelines: BTreeSet<PipelineId>,
}

impl Ledger {
    /// Why a committed call cannot be carried out by this version; an SCM that meets one must stop there.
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
