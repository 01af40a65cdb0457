//! Executes the commands that SCM sends in heartbeat responses.

use std::sync::Arc;
use std::time::Duration;

use container_store::{Container, StoreError};
use hdds_proto::convert;
use hdds_proto::hdds::{
    CloseContainerCommandProto, ClosePipelineCommandProto, CreatePipelineCommandProto,
    DatanodeDetailsProto, DeleteBlocksCommandProto, DeleteContainerCommandProto, ScmCommandProto,
    SetNodeOperationalStateCommandProto, close_pipeline_info, scm_command_proto::Type,
};
use hdds_types::ContainerId;
use multiraft::{GroupId, MultiRaft, RaftError, Role};
use ozone_daemon::now_ms;
use ozone_daemon::tasks;
use ratis_proto::common::{RaftPeerProto, RaftPeerRole};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::new_pipelines::NewPipelines;
use super::pipeline_close;
use super::queue::{Executor, QueuedCommand, done};
use crate::dispatch::replicas::{Closing, deletion_reason, deletion_rejected};
use crate::layout;
use crate::node::{Node, Services};
use crate::replication::{ReplicationCommand, ReplicationSupervisor, Task};
use crate::scanner;

/// Delay before SCM is asked to close a pipeline that failed to be created here, because SCM
/// creates a new one at once.
const PIPELINE_FAILED_PAUSE: Duration = Duration::from_secs(1);
/// How long further commands wait for the creation or removal of a pipeline. It continues without them, and never ends if it needs a hung disk.
const GROUP_CHANGE_WAIT_MAX: Duration = Duration::from_mins(1);

impl Executor {
    /// Executes queued SCM commands one at a time until `stop`, dropping those of a previous
    /// leader.
    pub async fn run(mut self, node: Arc<Node>, stop: CancellationToken) {
        let mut new_pipelines = NewPipelines::default();
        while let Some(Some(queued)) = stop.run_until_cancelled(self.receiver.recv()).await {
            let kind = queued.command.command_type;
            let term = queued.command.term;
            if node.leadership.counts(term) {
                if stop
                    .run_until_cancelled(execute(&node, queued, &mut new_pipelines))
                    .await
                    .is_none()
                {
                    return;
                }
            } else {
                tracing::info!(kind, ?term, "dropped a command from a previous SCM leader");
            }
            done(&self.waiting, kind);
        }
    }
}

/// Returns a command's deadline in milliseconds since 1970. After it, SCM may have sent a
/// conflicting command to another datanode. Only commands about single replicas expire
/// (`SCMCommand.hasExpired`).
pub fn deadline(command: &ScmCommandProto) -> Option<i64> {
    let of_replica = matches!(
        command.command_type(),
        Type::DeleteContainerCommand
            | Type::ReplicateContainerCommand
            | Type::ReconstructEcContainersCommand
    );
    command.deadline_ms_since_epoch.filter(|deadline| of_replica && *deadline > 0)
}

impl Node {
    /// Whether a command's deadline has not passed yet. An expired command is counted and logged.
    pub(crate) fn is_in_time(&self, container: ContainerId, deadline: Option<i64>) -> bool {
        let now = now_ms();
        let late = deadline.is_some_and(|deadline| now > deadline.unsigned_abs());
        if late {
            self.commands.late.inc();
            tracing::warn!(%container, deadline, now, "command dropped: it is past its deadline");
        }
        !late
    }
}

async fn execute(node: &Arc<Node>, queued: QueuedCommand, new_pipelines: &mut NewPipelines) {
    let QueuedCommand { command, services } = queued;
    let kind = command.command_type();
    let (deadline, term) = (deadline(&command), command.term);
    tracing::debug!(command = kind.as_str_name(), "received an SCM command");
    match kind {
        Type::CreatePipelineCommand => {
            if let Some(command) = command.create_pipeline_command_proto {
                create_pipeline(node, &services, *command, new_pipelines).await;
            }
        }
        Type::ClosePipelineCommand => {
            if let Some(command) = command.close_pipeline_command_proto {
                close_pipeline(node, &services, &command, new_pipelines).await;
            }
        }
        Type::CloseContainerCommand => {
            if let Some(close) = command.close_container_command_proto {
                close_container(node, &services, &close, command.encoded_token).await;
            }
        }
        Type::DeleteContainerCommand => {
            if let Some(command) = command.delete_container_command_proto {
                delete_container(node, &services, &command, (deadline, term)).await;
            }
        }
        Type::ReplicateContainerCommand => {
            if let Some(command) = command.replicate_container_command_proto {
                let job = ReplicationCommand { command: Task::Replicate(command), deadline, term };
                ReplicationSupervisor::add(node, &services, job);
            }
        }
        Type::ReconstructEcContainersCommand => {
            if let Some(command) = command.reconstruct_ec_containers_command_proto {
                let job =
                    ReplicationCommand { command: Task::Reconstruct(command), deadline, term };
                ReplicationSupervisor::add(node, &services, job);
            }
        }
        Type::ReconcileContainerCommand => {
            if let Some(command) = command.reconcile_container_command_proto {
                scanner::start_reconciliation(node, &services, *command);
            }
        }
        Type::DeleteBlocksCommand => {
            if let Some(command) = command.delete_blocks_command_proto {
                delete_blocks(node, services, *command).await;
            }
        }
        Type::SetNodeOperationalStateCommand => {
            if let Some(command) = command.set_node_operational_state_command_proto {
                set_state(node, &command).await;
            }
        }
        Type::RefreshVolumeUsageInfo => {
            let measured = tasks::spawn_blocking(move || {
                services.store.volumes().iter().for_each(|volume| volume.measure_used());
            });
            // A panic there is logged by the runtime.
            let _ = node.stalls.unless_hung(measured).await;
            node.outbox.report_node_now();
        }
        Type::FinalizeNewLayoutVersionCommand => {
            let command = command.finalize_new_layout_version_command_proto;
            if command.is_some_and(|command| command.finalize_new_layout_version) {
                layout::finalize(node, &services).await;
            }
        }
        other => {
            tracing::warn!(command = other.as_str_name(), "ignored an unsupported SCM command")
        }
    }
}

async fn create_pipeline(
    node: &Arc<Node>,
    services: &Arc<Services>,
    command: CreatePipelineCommandProto,
    new_pipelines: &mut NewPipelines,
) {
    let Some(id) = convert::pipeline_id(&command.pipeline_id) else {
        tracing::warn!("invalid createPipeline command: no pipeline id");
        return;
    };
    let by_name = node.settings.use_host_names;
    let priorities = command.priority.into_iter().chain(std::iter::repeat(0));
    let peers: Vec<RaftPeerProto> = command
        .datanode
        .iter()
        .zip(priorities)
        .filter_map(|(datanode, priority)| peer(datanode, priority, by_name))
        .collect();
    if peers.len() != command.datanode.len() {
        tracing::warn!(pipeline = %id, "invalid createPipeline command: a datanode has no ports");
        return;
    }
    let added = timeout(GROUP_CHANGE_WAIT_MAX, services.raft.add_group(id.0, peers.clone())).await;
    let message = "timed out creating the log".to_owned();
    match added.unwrap_or(Err(RaftError::Log { group: id.0, message })) {
        Ok(()) => tracing::info!(pipeline = %id, peers = peers.len(), "pipeline created"),
        Err(RaftError::AlreadyExists(_)) => {
            let (raft, peers) = (services.raft.clone(), peers.clone());
            tasks::spawn(async move {
                if let Err(error) = hand_over(&raft, id.0, &peers).await {
                    tracing::warn!(pipeline = %id, %error, "failed to transfer pipeline leadership");
                }
            });
        }
        Err(error) => {
            if matches!(error, RaftError::AlreadyClosed(_)) {
                // A deposed SCM can close a pipeline that a peer has added here, before its successor's command arrives.
                tracing::warn!(pipeline = %id, "rejected the creation of a pipeline that was already closed");
            } else {
                tracing::error!(pipeline = %id, %error, "failed to create pipeline");
                // The node report goes first, so that SCM does not choose a datanode with full or failing disks again.
                node.failed_logs.suspect();
                node.outbox.report_node_now();
            }
            // Otherwise SCM waits for this datanode until the pipeline is scrubbed, and creates no other meanwhile.
            let (node, detail) = (node.clone(), error.to_string());
            tasks::spawn(async move {
                tokio::time::sleep(PIPELINE_FAILED_PAUSE).await;
                let reason = close_pipeline_info::Reason::PipelineFailed;
                node.outbox.close_pipeline(id, reason, detail);
            });
            return;
        }
    }
    new_pipelines.insert(id);
    node.outbox.report_pipelines_now();
    // Create the group on the other members too. They also get SCM's command, and the first request
    // wins.
    let own = node.identity.lock().id.to_string();
    for peer in peers.clone() {
        if peer.id != own.as_bytes() {
            let (raft, peers) = (services.raft.clone(), peers.clone());
            tasks::spawn(async move {
                if let Err(error) = raft.add_group_on_peer(&peer, id.0, &peers).await {
                    tracing::debug!(pipeline = %id, peer = peer.address, %error, "failed to notify a pipeline member");
                }
            });
        }
    }
}

/// Updates the members' priorities if this datanode leads the group. SCM repeats the create command
/// with another preferred leader to request a leadership transfer.
async fn hand_over(
    raft: &MultiRaft,
    group: GroupId,
    wanted: &[RaftPeerProto],
) -> Result<(), RaftError> {
    let Some(info) = raft.info(group) else { return Ok(()) };
    let priority = |peer: &RaftPeerProto| {
        let wanted = wanted.iter().find(|wanted| wanted.id == peer.id);
        wanted.map_or(peer.priority, |wanted| wanted.priority)
    };
    let leads = matches!(info.leadership.role, Role::Leader { .. });
    if !leads || info.peers.iter().all(|peer| priority(peer) == peer.priority) {
        return Ok(());
    }
    let peers = info.peers.iter();
    let peers = peers.map(|peer| RaftPeerProto { priority: priority(peer), ..peer.clone() });
    raft.set_configuration(group, peers.collect(), Vec::new()).await
}

/// A member of a pipeline as Raft knows it (`RatisHelper.raftPeerBuilderFor`).
pub fn peer(
    datanode: &DatanodeDetailsProto,
    priority: i32,
    by_name: bool,
) -> Option<RaftPeerProto> {
    let id = convert::datanode_id(datanode)?.to_string();
    let host = if by_name { &datanode.host_name } else { &datanode.ip_address };
    let port = |name: &str| datanode.ports.iter().find(|port| port.name == name).map(|p| p.value);
    let client = port("RATIS")?;
    let address = |name: &str| format!("{host}:{}", port(name).unwrap_or(client));
    Some(RaftPeerProto {
        id: id.into_bytes().into(),
        address: address("RATIS_SERVER"),
        priority: u32::try_from(priority).unwrap_or(0),
        data_stream_address: address("RATIS_DATASTREAM"),
        client_address: format!("{host}:{client}"),
        admin_address: address("RATIS_ADMIN"),
        startup_role: Some(RaftPeerRole::Follower.into()),
    })
}

async fn close_pipeline(
    node: &Node,
    services: &Arc<Services>,
    command: &ClosePipelineCommandProto,
    new_pipelines: &mut NewPipelines,
) {
    let Some(id) = convert::pipeline_id(&command.pipeline_id) else { return };
    let info = services.raft.info(id.0);
    // SCM repeats the command only for a running group, since no other is reported.
    let is_unused = info.is_some() && services.store.containers_of(&id.to_string()).is_empty();
    if is_unused && new_pipelines.defers_close(id, &node.outbox) {
        return;
    }
    let own = node.identity.lock().id.to_string();
    let peers = info.map(|info| info.peers).unwrap_or_default();
    for peer in peers.into_iter().filter(|peer| peer.id != own.as_bytes()) {
        let raft = services.raft.clone();
        tasks::spawn(async move {
            if let Err(error) = raft.remove_group_on_peer(&peer, id.0).await {
                tracing::debug!(pipeline = %id, peer = peer.address, %error, "failed to notify a pipeline member");
            }
        });
    }
    match remove_group(&services.raft, id.0).await {
        Some(Ok(())) => tracing::info!(pipeline = %id, "pipeline closed"),
        Some(Err(RaftError::GroupMismatch(_))) => {}
        Some(Err(error)) => tracing::warn!(pipeline = %id, %error, "failed to close pipeline"),
        None => tracing::warn!(pipeline = %id, "timed out waiting for the pipeline to close"),
    }
    node.outbox.report_pipelines_now();
}

/// Removes a Raft group, or returns `None` while its removal hangs. Only the first command waits for that, since each of the pipeline's
/// containers brings further ones.
async fn remove_group(raft: &MultiRaft, group: GroupId) -> Option<Result<(), RaftError>> {
    let wait = GROUP_CHANGE_WAIT_MAX.checked_sub(raft.change_duration(group))?;
    timeout(wait, raft.remove_group(group)).await.ok()
}

/// Closes a replica through its pipeline if that runs here. Otherwise it becomes CLOSED with
/// `force`, and QUASI_CLOSED without.
async fn close_container(
    node: &Arc<Node>,
    services: &Arc<Services>,
    command: &CloseContainerCommandProto,
    token: Option<String>,
) {
    let id = ContainerId(command.container_id.cast_unsigned());
    let Some(container) = services.store.get(id) else {
        tracing::info!(container = %id, "ignored a close command: container not found");
        return;
    };
    if drain_stopped_log(services, &container).await {
        return;
    }
    let command = command.clone();
    // SCM knows no pipeline of a container that it has adopted. Outside its group, a replica would miss writes that the others acknowledge.
    let named = convert::pipeline_id(&command.pipeline_id).map(|id| id.0).filter(|id| !id.is_nil());
    let group = named.or_else(|| container.origin_pipeline().parse().ok());
    let group = group.filter(|group| services.raft.info(*group).is_some());
    let closing = on_disk(node, services, &container, move |services, container| {
        services.dispatcher.close_replica(container, &command, group.is_some())
    });
    if let (Some(Closing::ThroughPipeline), Some(group)) = (closing.await, group) {
        let datanode = node.identity.lock().id.to_string();
        tasks::spawn(pipeline_close::submit(Arc::downgrade(services), group, id, datanode, token));
    }
}

/// Removes the pipeline of a replica if its log is here but does not run. Returns whether there was such a log: SCM has then
/// decided without knowing what it holds.
async fn drain_stopped_log(services: &Services, container: &Container) -> bool {
    let Ok(group) = container.origin_pipeline().parse() else { return false };
    services.dispatcher.may_need_log(container)
        && services.raft.info(group).is_none()
        && !matches!(
            remove_group(&services.raft, group).await,
            Some(Err(RaftError::GroupMismatch(_)))
        )
}

/// Runs a step on the container's own lane, behind its writes.
async fn on_disk<T: Send + 'static>(
    node: &Node,
    services: &Arc<Services>,
    container: &Arc<Container>,
    step: impl FnOnce(&Services, &Arc<Container>) -> Result<T, StoreError> + Send + 'static,
) -> Option<T> {
    let (held, moved) = (services.clone(), container.clone());
    let done = container.volume().threads.write(container.id().0, move || step(&held, &moved));
    let log = |error: &StoreError| {
        tracing::warn!(container = %container.id(), %error, "failed to execute a command of SCM");
    };
    node.stalls.unless_hung(done.wait()).await?.inspect_err(log).ok()
}

async fn delete_container(
    node: &Arc<Node>,
    services: &Arc<Services>,
    command: &DeleteContainerCommandProto,
    (deadline, term): (Option<i64>, Option<i64>),
) {
    let id = ContainerId(command.container_id.cast_unsigned());
    let Some(container) = services.store.get(id) else { return };
    if container.check_replica_index(command.replica_index).is_err() {
        tracing::warn!(container = %id, "ignored a delete command for another replica index");
        return;
    }
    if drain_stopped_log(services, &container).await {
        tracing::info!(container = %id, "rejected a delete command: the replica's Raft log had not been applied");
        return node.outbox.command_done(&deletion_rejected(command));
    }
    let (held, reason) = (node.clone(), deletion_reason(command));
    on_disk(node, services, &container, move |services, container| {
        // Check again, because a slow disk or a paused machine may have delayed this step.
        if !held.is_in_time(id, deadline) || !held.leadership.counts(term) {
            return Ok(());
        }
        services.dispatcher.delete_replica(container, reason)
    })
    .await;
}

async fn delete_blocks(
    node: &Arc<Node>,
    services: Arc<Services>,
    command: DeleteBlocksCommandProto,
) {
    let accepted = tasks::spawn_blocking(move || services.dispatcher.accept_deletions(&command));
    // A panic there is logged by the runtime; SCM repeats what is not acknowledged.
    if let Some(Ok(status)) = node.stalls.unless_hung(accepted).await {
        node.outbox.command_done(&status);
    }
}

async fn set_state(node: &Arc<Node>, command: &SetNodeOperationalStateCommandProto) {
    let Some(state) = convert::operational_state(command.node_operational_state) else { return };
    let expiry = command.state_expiry_epoch_seconds;
    let identity = {
        let mut identity = node.identity.lock();
        identity.state = state;
        identity.state_expiry = expiry;
        identity.clone()
    };
    tracing::info!(%state, expiry, "operational state set");
    let path = node.id_path();
    let written = tasks::spawn_blocking(move || identity.write(&path)).await;
    if let Ok(Err(error)) = written {
        tracing::error!("failed to save the operational state: {error:#}");
    }
}
