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

/// A command from SCM to a datanode. Its command id is assigned when it is queued.
#[derive(Clone, Debug)]
pub enum Command {
    /// Register again and send full reports.
    Reregister,
    /// Delete the blocks in these deletion transactions.
    DeleteBlocks(Box<DeleteBlocksCommandProto>),
    /// Close the datanode's replica of a container.
    CloseContainer {
        /// The container whose replica is closed.
        container: ContainerId,
        /// The pipeline on which the container was written.
        pipeline: PipelineId,
        /// Whether to close the replica without a Raft quorum of its pipeline.
        force: bool,
        /// The origin of the replica that SCM decided to close, if known.
        origin: Option<DatanodeId>,
        /// The highest sequence id of the replica that SCM decided to close.
        sequence: Option<i64>,
    },
    /// Delete the datanode's replica of a container.
    DeleteContainer {
        /// The container whose replica is deleted.
        container: ContainerId,
        /// Whether to delete the replica even if it has blocks.
        force: bool,
        /// The EC replica index; 0 if the container is not erasure-coded.
        index: u8,
        /// The highest sequence id among the replicas that are kept. The datanode rejects the
        /// command if its own committed sequence id is higher.
        kept: Option<i64>,
    },
    /// Push a replica of a container to another datanode, or pull one from a source.
    ReplicateContainer {
        /// The container to replicate.
        container: ContainerId,
        /// The datanodes to pull the replica from; empty for a push.
        sources: Vec<DatanodeDetailsProto>,
        /// The datanode to push the replica to; `None` for a pull.
        target: Option<Box<DatanodeDetailsProto>>,
        /// The EC replica index; 0 if the container is not erasure-coded.
        index: u8,
        /// Whether the replication has priority over the container balancer's moves.
        is_urgent: bool,
    },
    /// Decode lost replicas of an erasure-coded container onto the targets.
    ReconstructContainer(Box<ReconstructEcContainersCommandProto>),
    /// Reconcile the datanode's replica of a container with the replicas of its peers.
    ReconcileContainer {
        /// The container to reconcile.
        container: ContainerId,
        /// The other datanodes that have a replica of the container.
        peers: Vec<DatanodeDetailsProto>,
    },
    /// Join a Raft group.
    CreatePipeline(Box<CreatePipelineCommandProto>),
    /// Leave a Raft group.
    ClosePipeline(PipelineId),
    /// Persist the datanode's operational state.
    SetOperationalState {
        /// The operational state to persist.
        state: OperationalState,
        /// When the state expires, in seconds since the epoch; 0 means never.
        expiry: i64,
    },
    /// Finalize the upgrade: move the datanode's data to the newest layout version of its software.
    Finalize {
        /// The layout version to finalize to.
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
                    // Java datanodes read the container id from the command id.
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

/// The bounded queue of commands for one datanode. A command that does not fit is dropped, and the
/// service that issued it sends it again later.
#[derive(Clone, Debug, Default)]
pub struct CommandQueue {
    waiting: VecDeque<ScmCommandProto>,
    /// The number of commands of each type that are queued on the datanode itself, as last
    /// reported.
    reported: FxHashMap<i32, u32>,
}

impl CommandQueue {
    /// Queues a command that must be executed before `deadline` (wall time; 0 for no deadline).
    /// Returns false if the queue is full.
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

    /// Drops the queued force-close commands, because Java datanodes do not check which replica
    /// such a command was meant for.
    pub(crate) fn drop_forced_closes(&mut self) {
        self.waiting.retain(|command| {
            !command.close_container_command_proto.as_ref().is_some_and(|close| close.force())
        });
    }

    /// Drops a replicate or reconstruct command that has not been delivered yet.
    pub(crate) fn drop_replication(&mut self, id: i64) {
        self.waiting.retain(|command| {
            let replicate = command.replicate_container_command_proto.as_ref();
            let reconstruct = command.reconstruct_ec_containers_command_proto.as_ref();
            replicate.map(|it| it.cmd_id).or(reconstruct.map(|it| it.cmd_id)) != Some(id)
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

    /// Returns the number of commands queued at SCM for the datanode.
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether no command is queued at SCM for the datanode.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns the number of commands of this type that are queued at SCM.
    pub fn waiting(&self, kind: Type) -> usize {
        self.waiting.iter().filter(|command| command.command_type == i32::from(kind)).count()
    }

    /// Returns the number of commands of this type that are queued at SCM or on the datanode.
    pub fn total(&self, kind: Type) -> usize {
        let reported = self.reported.get(&i32::from(kind)).copied().unwrap_or(0);
        self.waiting(kind) + reported as usize
    }
}
