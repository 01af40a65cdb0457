//! Handles client requests in a group's event loop: writes, watches, reads and membership changes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ratis_core::{Millis, ProposeError, RequestId};
use ratis_proto::common::{ReplicationLevel, StateMachineEntryProto, StateMachineLogEntryProto};

use crate::actor::Actor;
use crate::error::RaftError;
use crate::group::{ChangeWaiter, Event, PendingWrite, Proposal};
use crate::retry_cache::Waiter;
use crate::state_machine::StateMachineError;
use crate::types::Reply;
use crate::watches::{LEVELS, LEVELS_OF_ALL};

impl Actor {
    pub fn propose(&mut self, now: Millis, proposal: Proposal) {
        let Proposal { key, kind, log, bulk, context, permit, .. } = proposal;
        let state_machine_entry = bulk.map(|data| StateMachineEntryProto {
            state_machine_data: data,
            log_entry_proto_serialized_size: 0,
        });
        let entry = StateMachineLogEntryProto {
            log_data: log,
            state_machine_entry,
            client_id: Bytes::copy_from_slice(&key.client.to_be_bytes()),
            call_id: key.call,
            r#type: kind.into(),
            ..Default::default()
        };
        match self.core.propose(now, entry) {
            Ok(at) => self.writes.push_back(PendingWrite { at, key, context, permit }),
            Err(rejection) => {
                let error = self.rejection(&rejection);
                self.group.abort(key, &error);
            }
        }
    }

    pub fn rejection(&self, rejection: &ProposeError) -> RaftError {
        let id = self.group.id;
        match rejection {
            ProposeError::NotLeader => self.group.not_leader(),
            ProposeError::NotReady => RaftError::LeaderNotReady(id),
            ProposeError::SteppingDown => RaftError::SteppingDown(id),
            ProposeError::Busy => RaftError::Busy(rejection.to_string()),
            ProposeError::Invalid(_) => RaftError::StateMachine(StateMachineError {
                class: "java.lang.IllegalArgumentException".to_owned(),
                message: rejection.to_string(),
            }),
        }
    }

    pub fn change(
        &mut self,
        id: RequestId,
        result: Result<(), ProposeError>,
        waiter: ChangeWaiter,
    ) {
        match result {
            Ok(()) => {
                self.changes.insert(id, waiter);
            }
            Err(rejection) => {
                // The caller may have stopped waiting.
                let _ = waiter.send(Err(self.rejection(&rejection)));
            }
        }
    }

    pub fn watch(&mut self, now: Millis, index: u64, level: ReplicationLevel, waiter: Waiter) {
        let answer = match self.core.level(level) {
            Some(reached) if reached >= index => Ok(self.watch_reply(reached)),
            // The dummy watch that opens a Java client's stream asks for 0, even of an empty log.
            None if index == 0 && self.group.check_leader().is_ok() => Ok(self.watch_reply(0)),
            _ if self.group.check_leader().is_err() => Err(self.group.not_leader()),
            _ => {
                let until = now + self.settings.watch_timeout.as_millis() as Millis;
                match self.watches.add(index, level, until, waiter) {
                    Ok(()) => self.serve_hopeless_watches(),
                    Err(waiter) => {
                        let _ = waiter.send(Err(RaftError::ResourceUnavailable(self.group.id)));
                    }
                }
                return;
            }
        };
        // The client may have disconnected; it will retry.
        let _ = waiter.send(answer);
    }

    pub fn watch_reply(&self, index: u64) -> Reply {
        let commits = Arc::new(self.core.commit_infos());
        Reply { index, message: Bytes::new(), commits }
    }

    /// Completes the watches whose index has reached the requested replication level.
    pub fn serve_watches(&mut self) {
        if self.watches.is_empty() {
            return;
        }
        for level in LEVELS {
            let Some(reached) = self.core.level(level) else { continue };
            while let Some((_, waiter)) = self.watches.pop_reached(level, reached) {
                let _ = waiter.send(Ok(self.watch_reply(reached)));
            }
        }
        self.serve_hopeless_watches();
    }

    /// Fails a watch for all members with NotReplicated as soon as only unresponsive members lack
    /// the entry. Java Ratis returns that only after its watch timeout, which stalls the client for
    /// every key.
    pub fn serve_hopeless_watches(&mut self) {
        let Some(timeout) = self.silence_timeout() else { return };
        if !self.watches.any_for_all() {
            return;
        }
        let now = self.now();
        for level in LEVELS_OF_ALL {
            let reached = self.core.level_without_silent(level, now, timeout);
            let Some(reached) = reached else { continue };
            while let Some((index, waiter)) = self.watches.pop_reached(level, reached) {
                let commits = self.core.commit_infos();
                let _ = waiter.send(Err(RaftError::NotReplicated { index, level, commits }));
            }
        }
    }

    fn silence_timeout(&self) -> Option<Millis> {
        self.settings.watch_silence_timeout.map(|timeout| timeout.as_millis() as Millis)
    }

    /// The next time at which a watch expires or a member it waits for counts as unresponsive.
    pub fn watches_deadline(&self) -> Option<Millis> {
        let expiry = self.watches.deadline();
        let silence = self
            .silence_timeout()
            .filter(|_| self.watches.any_for_all())
            .and_then(|timeout| self.core.silence_deadline(self.now(), timeout));
        [expiry, silence].into_iter().flatten().min()
    }

    pub fn expire_watches(&mut self, now: Millis) {
        while let Some((index, level, waiter)) = self.watches.pop_expired(now) {
            let commits = self.core.commit_infos();
            let _ = waiter.send(Err(RaftError::NotReplicated { index, level, commits }));
        }
    }

    /// Queues read `id` until `index` is applied, or fails the read if `index` is `None`.
    pub fn read_at(&mut self, id: RequestId, index: Option<u64>) {
        let Some(waiter) = self.reads.remove(&id) else { return };
        match index {
            Some(index) => {
                self.read_waits.insert((index, id.0), waiter);
                self.serve_reads();
            }
            None => {
                let error = match self.group.check_leader() {
                    Err(error) => error,
                    Ok(()) => RaftError::LeaderNotReady(self.group.id),
                };
                let _ = waiter.send(Err(error));
            }
        }
    }

    pub fn serve_reads(&mut self) {
        while let Some(first) = self.read_waits.first_entry()
            && self.applied.is_some_and(|applied| first.key().0 <= applied)
        {
            let ((index, _), waiter) = first.remove_entry();
            // The reader may have stopped waiting.
            let _ = waiter.send(Ok(index));
        }
    }

    /// Fails all pending writes and watches with NotLeader, because this node is not the leader.
    pub fn fail_clients(&mut self) {
        let error = self.group.not_leader();
        for write in std::mem::take(&mut self.writes) {
            self.group.abort(write.key, &error);
        }
        for waiter in self.watches.drain() {
            let _ = waiter.send(Err(error.clone()));
        }
    }

    pub fn gone(&self) -> RaftError {
        match self.group.stopped.get() {
            Some(message) => RaftError::Log { group: self.group.id, message: message.clone() },
            None => RaftError::AlreadyClosed(self.group.id),
        }
    }

    pub fn fail_all_waiters(&mut self) {
        let error = self.gone();
        self.writes.clear();
        let pending = self.group.retry.lock().abort_all();
        for waiter in pending.into_iter().chain(self.watches.drain()) {
            let _ = waiter.send(Err(error.clone()));
        }
        let reads = std::mem::take(&mut self.reads).into_values();
        for waiter in reads.chain(std::mem::take(&mut self.read_waits).into_values()) {
            let _ = waiter.send(Err(error.clone()));
        }
        for (_, waiter) in self.changes.drain() {
            let _ = waiter.send(Err(error.clone()));
        }
        // Dropping the reply channels fails the peers' pending requests.
        self.owed.clear();
        self.deferred.clear();
    }

    /// Fails the request in an event of a stopped group. Other requests fail when their reply
    /// channel is dropped.
    pub fn reject(&mut self, event: Event) {
        match event {
            Event::Propose(proposal) => {
                self.group.gate.taken();
                self.group.abort(proposal.key, &self.gone());
            }
            Event::Watch(_, _, waiter) => {
                let _ = waiter.send(Err(self.gone()));
            }
            Event::Read(waiter) | Event::ReadWithoutLease(waiter) | Event::ReadAt(_, waiter) => {
                let _ = waiter.send(Err(self.gone()));
            }
            Event::Tick { .. } => self.group.ticking.store(false, Ordering::Release),
            _ => {}
        }
    }
}
