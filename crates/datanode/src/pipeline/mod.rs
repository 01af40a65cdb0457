//! The replicated state of a pipeline: container commands out of a Raft log.
//!
//! ```text
//!  prepare     leader: command checked, bulk split off            ─► log entry + bulk
//!  write_bulk  everyone, when the entry is appended: chunk bytes into the block file, disk threads
//!  apply       everyone, in order: PutBlocks of the batch in one database write; BCSID = log index
//!  snapshot    databases flushed, then `snapshot.<term>_<index>`
//! ```
//! Applying again after a restart changes nothing: the block table knows the newest index of every
//! container. An entry that cannot be applied leaves this replica in doubt: the container is marked
//! unhealthy and takes no later entry, no further snapshot is taken and SCM is asked to close the pipeline
//! (`ContainerStateMachine`). So a replica has every block up to its BCSID, which is all that SCM compares.

mod machine;
pub mod message;
mod small;
pub mod snapshot;
pub mod stream;

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use container_store::{ReplicaState, StoreError};
use hdds_types::{ContainerId, DatanodeId};
use multiraft::{GroupId, StateMachine, StateMachineError, StateMachines};
use prost::Message;
use ratis_proto::common::{LogEntryProto, log_entry_proto::LogEntryBody};

use crate::dispatch::Dispatcher;
use crate::heartbeat::Outbox;
pub use machine::ContainerStateMachine;

/// Clients know this one: the container takes no more writes, ask for another block.
const NOT_OPEN: &str =
    "org.apache.hadoop.hdds.scm.container.common.helpers.ContainerNotOpenException";
const STORAGE_CONTAINER: &str =
    "org.apache.hadoop.hdds.scm.container.common.helpers.StorageContainerException";
const IO: &str = "java.io.IOException";

/// All pipelines of this datanode.
pub struct Pipelines {
    own: DatanodeId,
    dispatcher: Arc<Dispatcher>,
    outbox: Arc<Outbox>,
}

impl Pipelines {
    /// Those of datanode `own`. Their commands go to `dispatcher`, what SCM should know to `outbox`.
    pub fn new(own: DatanodeId, dispatcher: Arc<Dispatcher>, outbox: Arc<Outbox>) -> Self {
        Self { own, dispatcher, outbox }
    }

    /// Holds the containers against a pipeline's snapshot: what it names was on this disk then
    /// (`ContainerSet.buildMissingContainerSetAndValidate`).
    fn validate(&self, bcsids: &HashMap<i64, i64>) {
        let store = &self.dispatcher.store;
        let named = bcsids.iter().map(|(id, bcsid)| (ContainerId(id.cast_unsigned()), *bcsid));
        store.note_missing_of_snapshot(named.clone().map(|(id, _)| id));
        for (id, expected) in named {
            let Some(container) = store.get(id) else { continue };
            let found = container.bcsid().cast_signed();
            if found >= expected || container.state() == ReplicaState::Unhealthy {
                continue;
            }
            let reason = format!(
                "it ends at BCSID {found}, but the pipeline's snapshot has it at {expected}: blocks were lost"
            );
            if let Err(error) = store.mark_unhealthy(&container, &reason) {
                tracing::error!(container = %id, %error, "container not marked unhealthy");
            }
        }
    }
}

/// Whether a group's configuration, as kept beside its log, has a member; `None` if it cannot be told.
fn has_member(directory: &Path, id: DatanodeId) -> Option<bool> {
    let bytes = std::fs::read(directory.join("current/raft-meta.conf")).ok()?;
    let entry = LogEntryProto::decode(bytes.as_slice()).ok()?;
    let Some(LogEntryBody::ConfigurationEntry(conf)) = entry.log_entry_body else { return None };
    let id = id.to_string();
    Some(conf.peers.iter().chain(&conf.listeners).any(|peer| peer.id == id.as_bytes()))
}

impl StateMachines for Pipelines {
    /// Before Ozone 2.1 all daemons of a machine could have their logs in one folder.
    fn owns(&self, _: GroupId, directory: &Path) -> bool {
        has_member(directory, self.own).unwrap_or(true)
    }

    fn open(
        &self,
        group: GroupId,
        directory: &Path,
    ) -> Result<Arc<dyn StateMachine>, StateMachineError> {
        self.dispatcher.tombstones.add_pipeline(group.to_string(), directory);
        let newest = snapshot::newest(directory);
        if let Some((_, map)) = &newest {
            self.validate(&map.container2_bcsid);
        }
        Ok(Arc::new(ContainerStateMachine::new(
            group,
            directory.to_owned(),
            newest.map(|(at, _)| at),
            self.dispatcher.clone(),
            self.outbox.clone(),
        )))
    }

    fn added(&self, group: GroupId) {
        tracing::info!(pipeline = %group, "pipeline here");
        self.outbox.report_pipelines_now();
    }

    /// What the pipeline left open is closed without its word.
    fn removed(&self, group: GroupId) {
        tracing::info!(pipeline = %group, "pipeline gone");
        self.outbox.report_pipelines_now();
        self.dispatcher.tombstones.remove_pipeline(&group.to_string());
        let store = self.dispatcher.store.clone();
        for container in store.open_containers_of(&group.to_string()) {
            let store = store.clone();
            let volume = container.volume().clone();
            // Behind whatever the container still has in its lane; nobody waits.
            drop(volume.threads.write(container.id().0, move || {
                let closed = store.mark_closing(&container);
                closed.and_then(|()| store.quasi_close(&container)).inspect_err(|error| {
                    // SCM asks again when the copy is reported.
                    tracing::warn!(container = %container.id(), %error, "not quasi-closed");
                })
            }));
        }
    }
}

/// A refusal as Ratis carries it to clients.
fn refused(error: &StoreError) -> StateMachineError {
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
        assert_eq!(has_member(dir.path(), own), None);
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
        assert_eq!(has_member(dir.path(), own), Some(false));
        write(vec![peer(DatanodeId::random().to_string()), peer(own.to_string())]);
        assert_eq!(has_member(dir.path(), own), Some(true));
    }
}
