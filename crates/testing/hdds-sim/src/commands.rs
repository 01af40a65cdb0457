//! SCM's commands on a datanode, as `datanode::heartbeat::commands` executes them.

use std::sync::Arc;

use container_store::{Container, ContainerStore, StoreError, is_corruption};
use datanode::dispatch::replicas::{Closing, deletion_reason, deletion_rejected};
use datanode::dispatch::{self, read, reply};
use datanode::heartbeat::commands::{deadline, peer};
use datanode::pipeline::message;
use datanode::scanner::{Peer, reconcile};
use hdds_client::command::BlockCommands;
use hdds_proto::convert;
use hdds_proto::datanode::{
    CloseContainerRequestProto, ContainerCommandRequestProto as Request,
    ContainerCommandResponseProto as Response, Type,
};
use hdds_proto::hdds::close_pipeline_info::Reason;
use hdds_proto::hdds::{
    CloseContainerCommandProto, CommandStatus, CreatePipelineCommandProto, DatanodeDetailsProto,
    DeleteContainerCommandProto, ReconcileContainerCommandProto, ReplicateContainerCommandProto,
    command_status, scm_command_proto,
};
use hdds_types::{BlockId, ContainerId};
use multiraft::RaftError;

use crate::process::CONTAINER_BYTES;
use crate::small_disks::SlowArchive;
use crate::world::{NodeEvent, World, node_number};

fn number(details: &DatanodeDetailsProto) -> usize {
    node_number(details.uuid())
}

fn log_failure<T>(result: Result<T, StoreError>) -> Option<T> {
    result.inspect_err(|error| tracing::info!(%error, "command failed")).ok()
}

/// A peer whose connection breaks after so many requests.
struct StorePeer {
    store: Arc<ContainerStore>,
    requests_left: std::cell::Cell<u64>,
}

impl Peer for StorePeer {
    fn name(&self) -> String {
        self.store.datanode().to_owned()
    }

    fn commands(&self, block: BlockId) -> BlockCommands {
        BlockCommands { block, replica_index: 0, node: self.name(), token: None }
    }

    fn exchange(&self, request: Request) -> anyhow::Result<Response> {
        let left = self.requests_left.get().checked_sub(1);
        self.requests_left.set(left.ok_or_else(|| anyhow::anyhow!("the connection broke"))?);
        let container = dispatch::container_id(&request).and_then(|id| self.store.require(id));
        let handled =
            container.and_then(|it| read::run(&self.store, &it, request.cmd_type(), &request));
        Ok(handled.unwrap_or_else(|error| reply::error_response(&request, &error)))
    }
}

impl World {
    /// Executes the next command of a datanode.
    pub fn execute_command(&mut self, node: usize) {
        let now = self.now;
        let process = self.process(node);
        let Some(command) = process.commands.pop_front() else { return };
        let is_late = deadline(&command).is_some_and(|deadline| now > deadline.unsigned_abs());
        if is_late || !process.leadership.counts(command.term) {
            return;
        }
        if let Some(create) = command.create_pipeline_command_proto {
            self.create_pipeline(node, &create);
        } else if let Some(close) = command.close_pipeline_command_proto {
            let id = convert::pipeline_id(&close.pipeline_id).expect("it names a pipeline");
            // A failure is logged, and retried.
            let _ = process.remove_group(id.0, now);
        } else if let Some(close) = command.close_container_command_proto {
            self.close_container(node, &close);
        } else if let Some(delete) = command.delete_container_command_proto {
            self.delete_container(node, &delete);
        } else if let Some(replicate) = command.replicate_container_command_proto {
            self.replicate(node, &replicate);
        } else if let Some(command) = command.reconstruct_ec_containers_command_proto {
            self.reconstruct(node, command);
        } else if let Some(command) = command.reconcile_container_command_proto {
            self.reconcile(node, &command);
        } else if let Some(delete) = command.delete_blocks_command_proto {
            process.outbox.command_done(&process.dispatcher.accept_deletions(&delete));
        } else if let Some(set) = command.set_node_operational_state_command_proto {
            let state = convert::operational_state(set.node_operational_state);
            self.nodes[node].operational = state.expect("it names a state");
        }
    }

    fn create_pipeline(&mut self, node: usize, command: &CreatePipelineCommandProto) {
        let id = convert::pipeline_id(&command.pipeline_id).expect("it names a pipeline");
        let priorities = command.priority.iter().copied().chain(std::iter::repeat(0));
        let peers = command.datanode.iter().zip(priorities);
        let peers: Vec<_> = peers.filter_map(|(it, priority)| peer(it, priority, false)).collect();
        let now = self.now;
        let process = self.process(node);
        if let Err(error) = process.add_group(id.0, &peers, now) {
            process.outbox.report_node_now();
            process.outbox.close_pipeline(id, Reason::PipelineFailed, error.to_string());
        }
    }

    /// The replica that a command names, unless a stopped log had to be drained first.
    fn replica_for_command(&mut self, node: usize, id: i64) -> Option<Arc<Container>> {
        let now = self.now;
        let process = self.process(node);
        let container = process.store.get(ContainerId(id.cast_unsigned()))?;
        let Ok(group) = container.origin_pipeline().parse() else { return Some(container) };
        let had_log = process.dispatcher.may_need_log(&container)
            && !process.members.contains_key(&group)
            && !matches!(process.remove_group(group, now), Err(RaftError::GroupMismatch(_)));
        (!had_log).then_some(container)
    }

    fn close_container(&mut self, node: usize, command: &CloseContainerCommandProto) {
        let Some(container) = self.replica_for_command(node, command.container_id) else { return };
        let now = self.now;
        let process = self.process(node);
        let group = convert::pipeline_id(&command.pipeline_id).map(|id| id.0);
        let member = group.and_then(|group| process.members.get_mut(&group));
        let closing =
            log_failure(process.dispatcher.close_replica(&container, command, member.is_some()));
        if let (Some(Closing::ThroughPipeline), Some(member)) = (closing, member) {
            let request = Request {
                cmd_type: Type::CloseContainer.into(),
                container_id: command.container_id,
                close_container: Some(Box::new(CloseContainerRequestProto {})),
                ..Request::default()
            };
            member.propose(now, message::encode(&request, &[]));
        }
    }

    fn delete_container(&mut self, node: usize, command: &DeleteContainerCommandProto) {
        let Some(container) = self.replica_for_command(node, command.container_id) else {
            let process = self.process(node);
            if process.store.get(ContainerId(command.container_id.cast_unsigned())).is_some() {
                process.outbox.command_done(&deletion_rejected(command));
            }
            return;
        };
        let (dispatcher, reason) =
            (self.process(node).dispatcher.clone(), deletion_reason(command));
        tracing::info!(container = %container.id(), ?reason, "deleting a replica");
        if log_failure(dispatcher.store.check_deletion(&container, reason)).is_some() {
            self.oracle.replica_is_deleted(node, container.id());
            if log_failure(dispatcher.delete_replica(&container, reason)).is_some() {
                self.missed.replica_is_deleted(container.id(), node);
            }
            // It may still be there.
            self.process(node).changed.lock().insert(container.id());
        }
    }

    fn replicate(&mut self, node: usize, command: &ReplicateContainerCommandProto) {
        let id = ContainerId(command.container_id.cast_unsigned());
        let (source, target) = match &command.target {
            Some(target) => (node, number(target)),
            None => (number(self.random.pick(&command.sources)), node),
        };
        // A machine that drops all packets can leave a transfer hanging.
        if [source, target].iter().any(|it| self.nodes[*it].is_silent(self.now)) {
            return;
        }
        // As a datanode reports a transfer that failed at once.
        if !self.are_connected(source, target) {
            let (cmd_id, status) = (command.cmd_id, command_status::Status::Failed.into());
            let r#type = scm_command_proto::Type::ReplicateContainerCommand.into();
            return self.process(node).outbox.command_done(&CommandStatus {
                cmd_id,
                status,
                r#type,
                ..Default::default()
            });
        }
        let (store, mut archive) = (self.process(source).store.clone(), Vec::new());
        let exported =
            log_failure(store.require(id).and_then(|it| store.export(&it, &mut archive)));
        let delay = self.latency() * 5;
        match exported {
            Some(()) => self.post(target, delay, NodeEvent::Archive(source, id, archive)),
            None => self.post(source, delay, NodeEvent::Scan(id)),
        }
    }

    /// A datanode receives a replica.
    pub fn import(&mut self, node: usize, source: usize, id: ContainerId, archive: &[u8]) {
        let store = &self.process(node).store;
        let imported = store.import(id, CONTAINER_BYTES, SlowArchive(archive, store));
        if self.scms.core().rules.push_copies && imported.as_ref().is_err_and(is_corruption) {
            self.post(source, 1, NodeEvent::Scan(id));
        }
        if log_failure(imported).is_some() {
            self.audit_free_space(node);
            self.missed.replica_is_imported(id, node);
            self.oracle.replica_is_copied(id, source, node);
        }
    }

    fn reconcile(&mut self, node: usize, command: &ReconcileContainerCommandProto) {
        let store = self.process(node).store.clone();
        let Some(container) = store.get(ContainerId(command.container_id.cast_unsigned())) else {
            return;
        };
        let mut peers = Vec::new();
        for peer in command.peers.iter().map(number) {
            if self.are_connected(node, peer) {
                let breaks = self.is_turbulent && self.random.percent(40);
                let requests = if breaks { self.random.within(0..=30) } else { u64::MAX };
                peers.push(StorePeer {
                    store: self.process(peer).store.clone(),
                    requests_left: requests.into(),
                });
            }
        }
        let scan = || store.scan_data(&container, &|_| true).is_ok();
        if let Err(error) = reconcile(&store, &container, peers.into_iter(), scan) {
            tracing::info!("failed to reconcile: {error:#}");
        }
        self.process(node).changed.lock().insert(container.id());
    }
}
