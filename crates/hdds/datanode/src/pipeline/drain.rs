//! Drains a pipeline that is being removed: applies its whole Raft log to its replicas, then syncs
//! and quasi-closes them.
//!
//! Entries after the last snapshot may be the only durable form of acknowledged blocks, and after
//! an outage no leader may be left to determine which are committed. So all are applied. Those not
//! known to be committed leave their replicas in doubt, and never close or delete one.
//! `container_store::seal` describes how SCM resolves that.

use std::collections::BTreeMap;
use std::sync::Arc;

use container_store::{Code, Container, ReplicaState, StoreError, planted};
use hdds_proto::datanode::{ContainerCommandRequestProto as Request, Type};
use hdds_types::ContainerId;
use multiraft::{Committed, FinalLog, StateMachine};
use prost::Message;
use rustc_hash::FxHashSet;

use super::ContainerStateMachine;
use super::small::is_small_block;
use crate::dispatch::{self, Dispatcher};

/// A replay in progress.
struct Drain<'a> {
    dispatcher: &'a Dispatcher,
    machine: &'a ContainerStateMachine,
    committed: Option<u64>,
    /// Containers that an earlier drain has sealed, or that an uncommitted entry closes or deletes: nothing behind that entry
    /// was acknowledged either way.
    ended: FxHashSet<i64>,
    /// Containers to which an entry could not be applied, with the error.
    incomplete: BTreeMap<i64, StoreError>,
}

/// Applies what follows the snapshot of `machine`, and quasi-closes the replicas of `pipeline`. Blocks on the disks.
/// A stale log seals no replica, because SCM takes a seal as proof that the replica has all that this datanode has acknowledged.
///
/// # Errors
/// The log holds something that a replica here lacks, and must be kept.
pub(super) fn drain(
    dispatcher: &Dispatcher,
    pipeline: &str,
    machine: &ContainerStateMachine,
    log: Option<&FinalLog>,
    is_stale: bool,
) -> Result<(), StoreError> {
    let (store, snapshot) = (&dispatcher.store, machine.durable().map(|at| at.index));
    let log = log.filter(|_| !planted!(LogIsNotDrained));
    let committed = log.and_then(FinalLog::committed).max(snapshot);
    let (ended, incomplete) = Default::default();
    let mut drain = Drain { dispatcher, machine, committed, ended, incomplete };
    let (mut outcome, mut last_term) = (Ok(()), None);
    if let Some(log) = log {
        for container in dispatcher.own_replicas(pipeline) {
            if container.last_log_term().is_some() {
                drain.ended.insert(container.id().0.cast_signed());
            } else if let Err(error) = store.begin_replay(&container) {
                drain.incomplete.insert(container.id().0.cast_signed(), error);
            }
        }
        let apply = |entries: Vec<_>| entries.into_iter().for_each(|entry| drain.apply(entry));
        let recover = |entries: Vec<Committed>| {
            entries.iter().for_each(|entry| machine.recover(entry.at, &entry.entry));
        };
        let from = snapshot.map_or(0, |index| index + 1);
        // What precedes an unreadable entry is still applied; that replay reports the error.
        let recovered = log.replay(from, recover);
        match log.replay(from, apply).and(recovered) {
            Ok(()) => {
                last_term = Some(log.last_term().max(machine.durable().map_or(0, |at| at.term)))
            }
            Err(error) => outcome = Err(StoreError::new(Code::IoException, error.to_string())),
        }
    }
    for container in dispatcher.own_replicas(pipeline) {
        let is_complete = !drain.incomplete.contains_key(&container.id().0.cast_signed());
        let seal = last_term.filter(|_| is_complete && !is_stale);
        outcome = outcome.and(store.end_replay(&container, seal));
    }
    outcome = outcome.and(store.check_pipeline_volumes(pipeline));
    // A missing replica needs the log only if it may come back with its volume.
    let may_return = store.has_failed_volume();
    let mut failures = drain.incomplete.into_values();
    let failure = failures.find(|error| error.code != Code::ContainerMissing || may_return);
    outcome.and(failure.map_or(Ok(()), Err))
}

impl Drain<'_> {
    fn apply(&mut self, entry: Committed) {
        // An entry that does not decode has had no effect on any member.
        let Ok(request) = Request::decode(entry.entry.log_data.clone()) else { return };
        let id = request.container_id;
        if self.ended.contains(&id) || self.incomplete.contains_key(&id) {
            return;
        }
        let is_committed = self.committed.is_some_and(|committed| entry.at.index <= committed);
        if !is_committed
            && matches!(request.cmd_type(), Type::CloseContainer | Type::DeleteContainer)
        {
            self.ended.insert(id);
            return;
        }
        let (store, index) = (&self.dispatcher.store, entry.at.index);
        let applied = self.prepare(&request, &entry, is_committed).and_then(|()| {
            self.machine.apply(vec![entry]);
            self.machine.take_failure(id).map_or(Ok(()), Err)
        });
        let applied = applied.or_else(|error| match error.code {
            // The log cannot restore a chunk. The replica is UNHEALTHY, and still takes the other blocks.
            Code::UnableToFindChunk => {
                store.skip_commit(&*store.require(dispatch::container_id(&request)?)?, index)
            }
            // The replica has this entry already, or the entry commits no block.
            Code::ContainerUnhealthy if self.has_rows(id) => Ok(()),
            _ => Err(error),
        });
        self.incomplete.extend(applied.err().map(|error| (id, error)));
    }

    fn has_rows(&self, id: i64) -> bool {
        let container = self.dispatcher.store.get(ContainerId(id.cast_unsigned()));
        container.is_some_and(|container| container.doubt().is_none())
    }

    /// Prepares a replica for an entry that commits a block, and marks it in doubt if the entry may
    /// be uncommitted or the replica is UNHEALTHY.
    fn prepare(
        &self,
        request: &Request,
        entry: &Committed,
        is_committed: bool,
    ) -> Result<(), StoreError> {
        let Some(container) = self.target(request, entry) else { return Ok(()) };
        let is_behind =
            matches!(container.state(), ReplicaState::QuasiClosed | ReplicaState::Unhealthy)
                && !self.dispatcher.is_own(&container)
                && container.bcsid() < entry.at.index
                && container.last_log_term().is_none_or(|term| term <= entry.at.term);
        if is_behind {
            let message = format!(
                "container {} is from another origin and lacks entry {}",
                container.id(),
                entry.at
            );
            return Err(StoreError::new(Code::ClosedContainerIo, message));
        }
        if container.bcsid() < entry.at.index && self.dispatcher.is_own(&container) {
            self.dispatcher.store.begin_salvage(&container)?;
        }
        // An UNHEALTHY replica may skip blocks, so its BCSID guarantees nothing from here on.
        if is_committed && container.state() != ReplicaState::Unhealthy {
            return Ok(());
        }
        self.dispatcher.store.mark_in_doubt(&container)
    }

    /// The container in which an entry commits a block; reserved where the entry would create it.
    fn target(&self, request: &Request, entry: &Committed) -> Option<Arc<Container>> {
        let bulk = entry.entry.state_machine_entry.as_ref();
        let is_small =
            is_small_block(request, bulk.map_or(0, |bulk| bulk.state_machine_data.len()));
        // Applying the entry reports what fails here.
        match request.cmd_type() {
            kind @ (Type::PutBlock | Type::PutSmallFile) => {
                self.dispatcher.locate(kind, request).ok()
            }
            Type::WriteChunk if is_small => self.dispatcher.locate(Type::WriteChunk, request).ok(),
            Type::WriteChunk if request.write_chunk.as_ref()?.block.is_some() => {
                self.dispatcher.locate_for_written(request).ok()
            }
            _ => None,
        }
    }
}
