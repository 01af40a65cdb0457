//! The replicated state of a pipeline: container commands applied from a Raft log.
//!
//! ```text
//!  prepare     leader: command checked, bulk split off            ─► log entry + bulk
//!  write_bulk  every member, on append: chunk data into the block file, on disk threads
//!  keeps_bulk  instead, for small blocks and short first chunks: the log keeps the data
//!  apply       every member, in order: PutBlocks of the batch in one database write; BCSID = log index
//!  snapshot    data and rows synced, then `snapshot.<term>_<index>`
//!  drain       the pipeline has ended: the rest of the log is applied, the containers are quasi-closed
//! ```
//! A replay after a restart is idempotent, because the block table has the newest index of every
//! container. After an entry fails to apply, its container accepts no later one (and is marked
//! UNHEALTHY, unless the disk is only full), no further snapshot is taken and SCM is asked to close
//! the pipeline (`ContainerStateMachine`). So a replica has every block up to its BCSID, which is
//! all that SCM compares.

mod drain;
pub(crate) mod first_chunk;
mod lanes;
mod machine;
pub mod message;
mod replies;
mod small;
pub mod snapshot;
mod stale_logs;
pub mod stream;

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;

use container_store::{ReplicaState, StoreError};
use hdds_types::{ContainerId, DatanodeId};
use multiraft::{FinalLog, GroupId, StateMachine, StateMachineError, StateMachines};
use ozone_host::Host;
use parking_lot::Mutex;
use prost::Message;
use ratis_proto::common::{LogEntryProto, log_entry_proto::LogEntryBody};

use crate::dispatch::Dispatcher;
use crate::heartbeat::Outbox;
pub use machine::ContainerStateMachine;
pub use stale_logs::ReportedCommits;

/// The exception class that makes a client allocate another block, because the container accepts no
/// more writes.
const NOT_OPEN: &str =
    "org.apache.hadoop.hdds.scm.container.common.helpers.ContainerNotOpenException";
const STORAGE_CONTAINER: &str =
    "org.apache.hadoop.hdds.scm.container.common.helpers.StorageContainerException";
const IO: &str = "java.io.IOException";

/// Creates and removes the state machines of this datanode's pipelines.
pub struct Pipelines {
    own: DatanodeId,
    dispatcher: Arc<Dispatcher>,
    outbox: Arc<Outbox>,
    /// Pipelines that this process has removed.
    removed: Mutex<HashSet<GroupId>>,
    reported: ReportedCommits,
}

impl Pipelines {
    /// Creates the factory for datanode `own`. Commands go to `dispatcher`, and reports for SCM to
    /// `outbox`.
    pub fn new(own: DatanodeId, dispatcher: Arc<Dispatcher>, outbox: Arc<Outbox>) -> Self {
        Self {
            own,
            dispatcher,
            outbox,
            removed: Mutex::default(),
            reported: ReportedCommits::default(),
        }
    }

    /// Sets the commit indexes that the Raft logs on the disks must reach.
    #[must_use]
    pub fn with_reported(self, reported: ReportedCommits) -> Self {
        Self { reported, ..self }
    }

    fn machine(&self, group: GroupId, directory: &Path) -> ContainerStateMachine {
        self.found(group, directory);
        let newest = snapshot::newest(self.dispatcher.store.host(), directory);
        if let Some((_, map)) = &newest {
            self.validate(&map.container2_bcsid);
        }
        let (dispatcher, outbox) = (self.dispatcher.clone(), self.outbox.clone());
        let durable = newest.map(|(at, _)| at);
        ContainerStateMachine::new(group, directory.to_owned(), durable, dispatcher, outbox)
    }

    /// Validates the replicas against the BCSIDs in a pipeline's snapshot. An absent replica is
    /// missing, and one with a lower BCSID becomes UNHEALTHY
    /// (`ContainerSet.buildMissingContainerSetAndValidate`).
    fn validate(&self, bcsids: &HashMap<i64, i64>) {
        let store = &self.dispatcher.store;
        let named = bcsids.iter().map(|(id, bcsid)| (ContainerId(id.cast_unsigned()), *bcsid));
        store.note_missing_of_snapshot(named.clone().map(|(id, _)| id));
        for (id, expected) in named {
            let Some(container) = store.get(id) else { continue };
            let found = container.bcsid().cast_signed();
            // An imported replica has replaced the one that the snapshot names.
            let is_named =
                container.state() != ReplicaState::Unhealthy && self.dispatcher.is_own(&container);
            if found >= expected || !is_named {
                continue;
            }
            let reason = format!(
                "it ends at BCSID {found}, but the pipeline's snapshot has it at {expected}: blocks were lost"
            );
            store.report_corrupt(&container, &reason);
        }
    }
}

/// Whether the configuration stored with a Raft log includes datanode `id`; `None` if it cannot be
/// read.
fn has_member(host: &Host, directory: &Path, id: DatanodeId) -> Option<bool> {
    let bytes = host.read(&directory.join("current/raft-meta.conf")).ok()?;
    let entry = LogEntryProto::decode(bytes.as_slice()).ok()?;
    let Some(LogEntryBody::ConfigurationEntry(conf)) = entry.log_entry_body else { return None };
    let id = id.to_string();
    Some(conf.peers.iter().chain(&conf.listeners).any(|peer| peer.id == id.as_bytes()))
}

impl StateMachines for Pipelines {
    /// Whether a Raft log belongs to this datanode. Before Ozone 2.1, all daemons of a machine
    /// could share one log directory.
    fn owns(&self, _: GroupId, directory: &Path) -> bool {
        has_member(self.dispatcher.store.host(), directory, self.own).unwrap_or(true)
    }

    fn found(&self, group: GroupId, directory: &Path) {
        self.dispatcher.tombstones.add_pipeline(group.to_string(), directory);
        self.dispatcher.store.set_has_log(&group.to_string(), true);
    }

    fn open(
        &self,
        group: GroupId,
        directory: &Path,
    ) -> Result<Arc<dyn StateMachine>, StateMachineError> {
        Ok(Arc::new(self.machine(group, directory)))
    }

    fn added(&self, group: GroupId) {
        tracing::info!(pipeline = %group, "pipeline added");
        self.outbox.report_pipelines_now();
    }

    fn may_create(&self, group: GroupId) -> bool {
        !self.removed.lock().contains(&group)
            && self.dispatcher.store.containers_of(&group.to_string()).is_empty()
            && !self.is_stale(group, 0)
    }

    fn is_stale(&self, group: GroupId, next: u64) -> bool {
        self.missing_commit(group, next).is_some()
    }

    fn drain(
        &self,
        group: GroupId,
        directory: &Path,
        log: Option<&FinalLog>,
    ) -> Result<(), StateMachineError> {
        self.outbox.report_pipelines_now();
        let machine = self.machine(group, directory);
        let after_snapshot = machine.durable().map_or(0, |at| at.index + 1);
        let next = log.map(|log| log.next().max(after_snapshot));
        let missing = next.and_then(|next| self.missing_commit(group, next));
        if let Some(index) = missing {
            tracing::error!(
                pipeline = %group,
                "leaving the pipeline, whose raft log is stale: it lacks the committed entry {index}; the disk may be a clone, or restored from a snapshot"
            );
        }
        drain::drain(&self.dispatcher, &group.to_string(), &machine, log, missing.is_some())
            .map_err(|e| to_ratis_error(&e))
    }

    fn removed(&self, group: GroupId) {
        tracing::info!(pipeline = %group, "pipeline removed");
        self.removed.lock().insert(group);
        self.dispatcher.tombstones.remove_pipeline(&group.to_string());
        self.dispatcher.backlog.remove_pipeline(group);
        self.dispatcher.store.set_has_log(&group.to_string(), false);
    }
}

/// Converts a store error to the `StorageContainerException` that Ratis returns to clients.
fn to_ratis_error(error: &StoreError) -> StateMachineError {
    StateMachineError { class: STORAGE_CONTAINER.to_owned(), message: error.message.clone() }
}

fn io(message: impl ToString) -> StateMachineError {
    StateMachineError { class: IO.to_owned(), message: message.to_string() }
}

fn not_open(message: String) -> StateMachineError {
    StateMachineError { class: NOT_OPEN.to_owned(), message }
}

#[cfg(test)]
mod tests {
    use ratis_proto::common::{RaftConfigurationProto, RaftPeerProto};

    use super::*;

    #[test]
    fn a_group_without_this_datanode_is_another_daemons() {
        let dir = tempfile::tempdir().unwrap();
        let own = DatanodeId::random();
        assert_eq!(has_member(&Host::default(), dir.path(), own), None);
        let peer = |id: String| RaftPeerProto { id: id.into_bytes().into(), ..Default::default() };
        let write = |peers: Vec<RaftPeerProto>| {
            let conf = RaftConfigurationProto { peers, ..Default::default() };
            let entry = LogEntryProto {
                log_entry_body: Some(LogEntryBody::ConfigurationEntry(conf)),
                ..Default::default()
            };
            std::fs::create_dir_all(dir.path().join("current")).unwrap();
            std::fs::write(dir.path().join("current/raft-meta.conf"), entry.encode_to_vec())
                .unwrap();
        };
        write(vec![peer("om1".to_owned())]);
        assert_eq!(has_member(&Host::default(), dir.path(), own), Some(false));
        write(vec![peer(DatanodeId::random().to_string()), peer(own.to_string())]);
        assert_eq!(has_member(&Host::default(), dir.path(), own), Some(true));
    }
}
