//! Commands that wait for a datanode's next heartbeat.

use std::collections::VecDeque;

use hdds_proto::hdds::scm_command_proto::Type;
use hdds_proto::hdds::{
    CloseContainerCommandProto, ClosePipelineCommandProto, CommandQueueReportProto,
    CreatePipelineCommandProto, DatanodeDetailsProto, DeleteBlocksCommandProto,
    DeleteContainerCommandProto, FinalizeNewLayoutVersionCommandProto, LayoutVersionProto,
    ReconcileContainerCommandProto, ReconstructEcContainersCommandProto,
    ReplicateContainerCommandProto, ReplicationCommandPriority, ReregisterCommandProto,
    ScmCommandProto, SetNodeOperationalStateCommandProto,
};
use hdds_types::{ContainerId, DatanodeId, OperationalState, PipelineId};
use rustc_hash::FxHashMap;

use crate::{Millis, convert};

/// What SCM tells a datanode. Ids are filled in when it is queued.
#[derive(Clone, Debug)]
pub enum Command {
    /// SCM does not know you.
    Reregister,
    /// Delete blocks.
    DeleteBlocks(Box<DeleteBlocksCommandProto>),
    /// Close your copy.
    CloseContainer {
        /// Container.
        container: ContainerId,
        /// Its pipeline.
        pipeline: PipelineId,
        /// Without the pipeline's agreement.
        force: bool,
        /// The origin of the replica that is meant, if known.
        origin: Option<DatanodeId>,
        /// The highest sequence id of the replica that is meant.
        sequence: Option<i64>,
    },
    /// Delete your copy.
    DeleteContainer {
        /// Container.
        container: ContainerId,
        /// Even if not empty.
        force: bool,
        /// Position in an EC group; 0 for full copies.
        index: u8,
        /// The datanode rejects the command if its committed sequence id is higher.
        kept: Option<i64>,
    },
    /// Send a copy of a container to another datanode, or fetch one.
    ReplicateContainer {
        /// Container.
        container: ContainerId,
        /// Where to fetch it; empty for who sends it.
        sources: Vec<DatanodeDetailsProto>,
        /// Where to send it.
        target: Option<Box<DatanodeDetailsProto>>,
        /// Position in an EC group; 0 for full copies.
        index: u8,
        /// Before copies that only balance.
        is_urgent: bool,
    },
    /// Decode lost replicas of an erasure-coded container onto the targets.
    ReconstructContainer(Box<ReconstructEcContainersCommandProto>),
    /// Compare your copy with those of these datanodes.
    ReconcileContainer {
        /// Container.
        container: ContainerId,
        /// Who else has one.
        peers: Vec<DatanodeDetailsProto>,
    },
    /// Join a Raft group.
    CreatePipeline(Box<CreatePipelineCommandProto>),
    /// Leave a Raft group.
    ClosePipeline(PipelineId),
    /// Remember what you are meant to do.
    SetOperationalState {
        /// State.
        state: OperationalState,
        /// Until, in seconds since the epoch; 0 = for good.
        expiry: i64,
    },
    /// Bring your data to the newest layout of your software.
    Finalize {
        /// That layout.
        layout: u32,
    },
}

impl Command {
    fn into_proto(self, id: i64, deadline: Millis) -> ScmCommandProto {
        let mut proto = ScmCommandProto {
            encoded_token: Some(String::new()),
            deadline_ms_since_epoch: Some(deadline.cast_signed()),
            ..ScmCommandProto::default()
        };
        let kind = match self {
            Self::Reregister => {
                proto.reregister_command_proto = Some(Box::new(ReregisterCommandProto {}));
                Type::ReregisterCommand
            }
            Self::DeleteBlocks(mut command) => {
                command.cmd_id = id;
                proto.delete_blocks_command_proto = Some(command);
                Type::DeleteBlocksCommand
            }
            Self::CloseContainer { container, pipeline, force, origin, sequence } => {
                proto.close_container_command_proto = Some(Box::new(CloseContainerCommandProto {
                    container_id: container.0.cast_signed(),
                    pipeline_id: convert::pipeline_id_proto(pipeline),
                    // Java's datanodes take this for the container.
                    cmd_id: container.0.cast_signed(),
                    force: Some(force),
                    origin_node_id: origin.map(|id| id.to_string()),
                    last_sequence_id: sequence.map(i64::cast_unsigned),
                }));
                Type::CloseContainerCommand
            }
            Self::DeleteContainer { container, force, index, kept } => {
                proto.delete_container_command_proto =
                    Some(Box::new(DeleteContainerCommandProto {
                        container_id: container.0.cast_signed(),
                        cmd_id: id,
                        force,
                        replica_index: Some(index.into()),
                        kept_sequence_id: kept.map(i64::cast_unsigned),
                    }));
                Type::DeleteContainerCommand
            }
            Self::ReplicateContainer { container, sources, target, index, is_urgent } => {
                let priority = match is_urgent {
                    true => ReplicationCommandPriority::Normal,
                    false => ReplicationCommandPriority::Low,
                };
                proto.replicate_container_command_proto =
                    Some(Box::new(ReplicateContainerCommandProto {
                        container_id: container.0.cast_signed(),
                        sources,
                        cmd_id: id,
                        replica_index: Some(index.into()),
                        target: target.map(|target| *target),
                        priority: Some(priority.into()),
                    }));
                Type::ReplicateContainerCommand
            }
            Self::ReconstructContainer(mut command) => {
                command.cmd_id = id;
                proto.reconstruct_ec_containers_command_proto = Some(command);
                Type::ReconstructEcContainersCommand
            }
            Self::ReconcileContainer { container, peers } => {
                proto.reconcile_container_command_proto =
                    Some(Box::new(ReconcileContainerCommandProto {
                        container_id: container.0.cast_signed(),
                        peers,
                    }));
                Type::ReconcileContainerCommand
            }
            Self::CreatePipeline(mut command) => {
                command.cmd_id = id;
                proto.create_pipeline_command_proto = Some(command);
                Type::CreatePipelineCommand
            }
            Self::ClosePipeline(pipeline) => {
                let pipeline_id = convert::pipeline_id_proto(pipeline);
                proto.close_pipeline_command_proto =
                    Some(Box::new(ClosePipelineCommandProto { pipeline_id, cmd_id: id }));
                Type::ClosePipelineCommand
            }
            Self::SetOperationalState { state, expiry } => {
                let command = SetNodeOperationalStateCommandProto {
                    cmd_id: id,
                    node_operational_state: convert::operational_state_proto(state).into(),
                    state_expiry_epoch_seconds: expiry,
                };
                proto.set_node_operational_state_command_proto = Some(Box::new(command));
                Type::SetNodeOperationalStateCommand
            }
            Self::Finalize { layout } => {
                proto.finalize_new_layout_version_command_proto =
                    Some(Box::new(FinalizeNewLayoutVersionCommandProto {
                        finalize_new_layout_version: true,
                        data_node_layout_version: LayoutVersionProto {
                            metadata_layout_version: layout,
                            software_layout_version: layout,
                        },
                        cmd_id: id,
                    }));
                Type::FinalizeNewLayoutVersionCommand
            }
        };
        proto.command_type = kind.into();
        proto
    }
}

/// Bounded; what does not fit is dropped and comes again from the service that wanted it.
#[derive(Clone, Debug, Default)]
pub struct CommandQueue {
    waiting: VecDeque<ScmCommandProto>,
    /// Commands that the datanode itself has not worked off, by type, as last reported.
    reported: FxHashMap<i32, u32>,
}

impl CommandQueue {
    /// Adds a command with this id, to be carried out before `deadline` (wall time; 0: any time). False when
    /// the queue is full.
    pub(crate) fn push(
        &mut self,
        command: Command,
        id: i64,
        deadline: Millis,
        limit: usize,
    ) -> bool {
        if self.waiting.len() >= limit {
            return false;
        }
        self.waiting.push_back(command.into_proto(id, deadline));
        true
    }

    /// Takes up to `limit` commands, marked with the leader's term.
    pub(crate) fn take(&mut self, limit: usize, term: Option<i64>) -> Vec<ScmCommandProto> {
        let count = self.waiting.len().min(limit);
        let mut commands: Vec<_> = self.waiting.drain(..count).collect();
        for command in &mut commands {
            command.term = term;
        }
        commands
    }

    /// Drops the commands that close a replica by force: Java's datanodes do not check which replica is meant.
    pub(crate) fn drop_forced_closes(&mut self) {
        self.waiting.retain(|command| {
            !command.close_container_command_proto.as_ref().is_some_and(|close| close.force())
        });
    }

    pub(crate) fn clear(&mut self) {
        self.waiting.clear();
        self.reported.clear();
    }

    pub(crate) fn report(&mut self, report: &CommandQueueReportProto) {
        let counts = report.command.iter().copied().zip(report.count.iter().copied());
        self.reported = counts.collect();
    }

    /// Commands waiting here.
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether none waits here.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Commands of a type waiting here.
    pub fn waiting(&self, kind: Type) -> usize {
        self.waiting.iter().filter(|command| command.command_type == i32::from(kind)).count()
    }

    /// Commands of a type waiting here and at the datanode.
    pub fn total(&self, kind: Type) -> usize {
        let reported = self.reported.get(&i32::from(kind)).copied().unwrap_or(0);
        self.waiting(kind) + reported as usize
    }
}
