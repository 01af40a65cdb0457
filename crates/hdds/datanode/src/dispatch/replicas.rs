//! Executes SCM's commands on a replica. These calls block on the disk; `heartbeat::commands`
//! chooses the thread.

use std::sync::Arc;

use container_store::{Container, DeleteOutcome, ReplicaDeletion, ReplicaState, StoreError};
use hdds_proto::hdds::container_blocks_deletion_ack_proto::DeleteBlockTransactionResult;
use hdds_proto::hdds::scm_command_proto::Type;
use hdds_proto::hdds::{
    CloseContainerCommandProto, CommandStatus, ContainerBlocksDeletionAckProto,
    DeleteBlocksCommandProto, DeleteContainerCommandProto, command_status,
};
use hdds_types::ContainerId;
use ratis_proto::common::CommitInfoProto;
use rustc_hash::FxHashMap;

use super::Dispatcher;

/// The work that remains after the local part of a `closeContainerCommand`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Closing {
    /// No further step is needed.
    Done,
    /// The close must be submitted to the pipeline.
    ThroughPipeline,
}

/// The reason that a `deleteContainerCommand` gives.
pub fn deletion_reason(command: &DeleteContainerCommandProto) -> ReplicaDeletion {
    match command.force {
        true => ReplicaDeletion::Redundant { kept_bcsid: command.kept_sequence_id },
        false => ReplicaDeletion::Empty,
    }
}

/// Tells SCM that a `deleteContainerCommand` met a stopped log, so that it decides again without waiting for the command's timeout.
pub fn deletion_rejected(command: &DeleteContainerCommandProto) -> CommandStatus {
    CommandStatus {
        cmd_id: command.cmd_id,
        status: command_status::Status::Failed.into(),
        r#type: Type::DeleteContainerCommand.into(),
        ..CommandStatus::default()
    }
}

/// Whether this replica is the one that SCM chose to close. Another may have replaced it since.
fn is_meant(container: &Container, command: &CloseContainerCommandProto) -> bool {
    command.origin_node_id.as_deref().is_none_or(|origin| origin == container.origin_node())
        && command.last_sequence_id.is_none_or(|bcsid| bcsid <= container.bcsid())
}

impl Dispatcher {
    /// Whether a replica was written through its pipeline on this datanode, and not imported.
    pub fn is_own(&self, container: &Container) -> bool {
        container.origin_node() == self.store.datanode()
            && self.tombstones.check(container.origin_pipeline(), container.id()).is_ok()
    }

    /// The replicas that a pipeline has written on this datanode.
    pub fn own_replicas(&self, pipeline: &str) -> Vec<Arc<Container>> {
        let mut replicas = self.store.containers_of(pipeline);
        replicas.retain(|container| self.is_own(container));
        replicas
    }

    /// Whether a Raft log, if there is one, may hold blocks that this replica lacks. A stopped log must then be drained before
    /// the replica is closed or deleted, and SCM must decide again with what it reports afterwards.
    pub fn may_need_log(&self, container: &Container) -> bool {
        let state = container.state();
        let can_be_salvaged = state == ReplicaState::Unhealthy
            && container.doubt().is_none()
            && self.is_own(container);
        (state.takes_writes() || state == ReplicaState::QuasiClosed || can_be_salvaged)
            && container.last_log_term().is_none()
            && container.origin_node() == self.store.datanode()
    }

    /// Closes a replica. If its pipeline runs here, the replica becomes CLOSING and the close must
    /// go through Raft. Otherwise it becomes CLOSED with `force`, and QUASI_CLOSED without.
    ///
    /// # Errors
    /// I/O failed.
    pub fn close_replica(
        &self,
        container: &Container,
        command: &CloseContainerCommandProto,
        pipeline_runs: bool,
    ) -> Result<Closing, StoreError> {
        let (store, force) = (&self.store, command.force());
        if force && !is_meant(container, command) {
            tracing::warn!(container = %container.id(), "rejected a forced close that was meant for another replica");
            return Ok(Closing::Done);
        }
        match container.state() {
            ReplicaState::QuasiClosed if force => store.close_container(container)?,
            ReplicaState::Open | ReplicaState::Closing => {
                store.mark_closing(container)?;
                match (pipeline_runs, force) {
                    (true, _) => return Ok(Closing::ThroughPipeline),
                    (false, true) => store.close_container(container)?,
                    (false, false) => store.quasi_close(container)?,
                }
            }
            _ => {}
        }
        Ok(Closing::Done)
    }

    /// Deletes a replica and writes a tombstone, so that its pipeline does not recreate it.
    ///
    /// # Errors
    /// The reason for the deletion does not hold; I/O failed.
    pub fn delete_replica(
        &self,
        container: &Arc<Container>,
        reason: ReplicaDeletion,
    ) -> Result<(), StoreError> {
        self.store.check_deletion(container, reason)?;
        self.tombstones.set(container)?;
        self.store.delete_container(container, reason)
    }

    /// Records the transactions of a `deleteBlocksCommand` durably, and returns the acknowledgement.
    pub fn accept_deletions(&self, command: &DeleteBlocksCommandProto) -> CommandStatus {
        let (store, transactions) = (&self.store, &command.deleted_blocks_transactions);
        let succeeded = |container: i64, result: Result<bool, StoreError>| {
            result.unwrap_or_else(|error| {
                tracing::warn!(container, %error, "failed to record a deletion transaction");
                false
            })
        };
        let accept =
            |transaction| Ok(store.accept_deletion(transaction)? == DeleteOutcome::Accepted);
        let accepted: Vec<bool> =
            transactions.iter().map(|it| succeeded(it.container_id, accept(it))).collect();
        let mut synced: FxHashMap<_, bool> = FxHashMap::default();
        let results = transactions.iter().zip(accepted).map(|(transaction, accepted)| {
            let (tx_id, container_id) = (transaction.tx_id, transaction.container_id);
            let container = store.get(ContainerId(container_id.cast_unsigned()));
            let success = container.filter(|_| accepted).is_some_and(|container| {
                let sync = || succeeded(container_id, store.sync_rows(&container).map(|()| true));
                *synced.entry(container.database_path().to_owned()).or_insert_with(sync)
            });
            self.metrics.deletion_received(transaction.local_id.len(), success);
            DeleteBlockTransactionResult { tx_id, container_id, success }
        });
        CommandStatus {
            cmd_id: command.cmd_id,
            status: command_status::Status::Executed.into(),
            r#type: Type::DeleteBlocksCommand.into(),
            msg: None,
            block_deletion_ack: Some(ContainerBlocksDeletionAckProto {
                results: results.collect(),
                dn_id: store.datanode().to_owned(),
            }),
        }
    }

    /// Whether the deleted blocks of a replica may be removed now; `commits` are the known commit indexes
    /// of its pipeline, if that runs here. All `members` must have committed the replica's BCSID,
    /// since a slow follower may still need the data. The blocks are also kept until a stopped Raft
    /// log, or that of an UNHEALTHY replica, has been drained.
    pub fn may_delete_blocks(
        &self,
        container: &Container,
        commits: Option<&[CommitInfoProto]>,
        members: usize,
    ) -> bool {
        let is_stopped = commits.is_none() || container.state() == ReplicaState::Unhealthy;
        if is_stopped
            && self.may_need_log(container)
            && self.store.has_log(container.origin_pipeline())
        {
            return false;
        }
        let Some(commits) = commits else { return true };
        // A member whose commit index is unknown has -1 on the wire, and a follower does not list it at all.
        let least = commits.iter().map(|commit| commit.commit_index.cast_signed()).min();
        commits.len() >= members
            && least.is_some_and(|least| least >= container.bcsid().cast_signed())
    }
}
