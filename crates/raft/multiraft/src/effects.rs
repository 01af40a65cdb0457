//! Executes the Raft core's effects, in order.

use ratis_core::{Effect, Message, PeerId, Reply as PeerReply, ReplyTo, TermIndex};
use ratis_log::Metadata;
use ratis_proto::common::{LogEntryProto, log_entry_proto::LogEntryBody};

use crate::actor::{Actor, PendingReply};
use crate::apply::Job;
use crate::group::Event;
use crate::types::Leadership;

impl Actor {
    /// Carries out the core's effects, until none are left or one must wait for the disk.
    pub fn carry_out(&mut self) {
        loop {
            if !self.has_stopped() {
                self.group.lease.publish(self.core.lease());
            }
            self.deferred.extend(self.core.take_effects());
            if self.deferred.is_empty() || self.barrier.is_some() {
                return;
            }
            while self.barrier.is_none()
                && let Some(effect) = self.deferred.pop_front()
            {
                self.effect(effect);
            }
        }
    }

    fn effect(&mut self, effect: Effect) {
        match effect {
            Effect::SaveVote(state) => {
                let voted_for = state.voted_for.map(|peer| peer.0.to_string());
                let metadata =
                    Metadata { term: state.term, voted_for, initializing: state.initializing };
                self.barrier = Some(self.log.save_metadata(metadata));
                self.core.vote_sync_began(self.now());
            }
            Effect::Truncate(index) => self.truncate(index),
            Effect::Append(entries) => self.append(entries),
            Effect::ResetLog(at) => self.reset(at),
            Effect::Send(peer, message) => self.send(&peer, message),
            Effect::Reply(to, reply) => self.reply(to, reply),
            Effect::ResetStream(peer) => self.links.reset(&peer),
            Effect::Load { peer, ticket, first, entries_max } => {
                let bytes_max = self.settings.append_bytes_max;
                let reader = self.log.reader().clone();
                self.links.load(peer, ticket, first, entries_max, bytes_max, reader);
            }
            Effect::Commit(index) => {
                self.durability.committed(index);
                self.changed = true;
                self.hand_to_applier();
                // Publish the commit index after applying, so that lease reads never find an inline
                // applier behind it.
                self.group.lease.committed(index);
                self.serve_watches();
            }
            Effect::Leadership(leadership) => self.leadership(leadership),
            Effect::Progress => {
                self.changed = true;
                self.serve_watches();
            }
            Effect::InstallSnapshot { leader, first_available } => {
                self.install(leader, first_available);
            }
            Effect::Read(id, index) => self.read_at(id, index),
            Effect::Finished(id, outcome) => {
                if let Some(waiter) = self.changes.remove(&id) {
                    // The caller may have stopped waiting.
                    let _ = waiter.send(Ok(outcome));
                }
            }
            Effect::Slow(peer) => {
                tracing::warn!(group = %self.group.id, peer = ?peer, "raft peer is not responding");
                self.group.machine.peer_is_slow(peer.as_ref());
            }
            Effect::Removed => self.leave(),
            Effect::FollowerDiverged(peer) => {
                tracing::warn!(group = %self.group.id, %peer, "a follower has diverged: it has committed Raft log entries that this leader lacks");
            }
            Effect::Diverged => self.stop_as_diverged(),
        }
    }

    fn append(&mut self, entries: Vec<LogEntryProto>) {
        if let Err(error) = self.log.stage(&entries) {
            return self.break_down(error.to_string());
        }
        for entry in &entries {
            let at = TermIndex::new(entry.term, entry.index);
            match &entry.log_entry_body {
                Some(LogEntryBody::StateMachineLogEntry(body)) => {
                    let bulk = body.state_machine_entry.as_ref().map(|e| &e.state_machine_data);
                    let bulk = bulk.filter(|bulk| !bulk.is_empty());
                    if bulk.is_some() && self.group.machine.keeps_bulk(at, body) {
                        self.durability.keep_bulk(at.index);
                    } else if let Some(bulk) = bulk {
                        let writing = self.group.machine.write_bulk(at, body, bulk.clone());
                        self.durability.bulk_started(at);
                        self.bulk_writes.push(Box::pin(async move { (at, writing.await) }));
                    }
                }
                Some(LogEntryBody::ConfigurationEntry(configuration)) => {
                    let all = [configuration.peers.as_slice(), &configuration.listeners].concat();
                    // Otherwise a follower that has moved would get no entries until those in flight have timed out.
                    let now = self.now();
                    for peer in self.links.keep(&all) {
                        self.core.stream_failed(now, &peer, None, now);
                    }
                    self.changed = true;
                }
                _ => {}
            }
        }
        if self.core.check_leader().is_err() {
            let mut log_data = entries.iter().filter_map(|entry| match &entry.log_entry_body {
                Some(LogEntryBody::StateMachineLogEntry(body)) => Some(&body.log_data),
                _ => None,
            });
            self.group.machine.received(&mut log_data);
        }
        self.durability.hold(entries);
        self.release_held();
    }

    fn truncate(&mut self, index: u64) {
        tracing::info!(group = %self.group.id, index, "truncating conflicting Raft log entries");
        self.durability.truncate(index, |index| self.core.term_at(index));
        self.log.truncate(index);
        let error = self.group.not_leader();
        while let Some(write) = self.writes.pop_back_if(|w| w.at.index >= index) {
            self.group.abort(write.key, &error);
        }
        self.group.machine.truncate(index);
    }

    fn reset(&mut self, at: TermIndex) {
        self.log.reset(at.index + 1);
        self.durability.reset(at);
        self.applier.push(Job::Reset(at));
        // The snapshot is already applied. Wake the readers now, since no further entry may arrive
        // soon.
        self.applied = self.applied.max(Some(at.index));
        self.group.show_applied(at.index);
        self.serve_reads();
        self.changed = true;
    }

    fn send(&mut self, peer: &PeerId, message: Message) {
        let configuration = self.core.configuration();
        let old = configuration.old_peers.iter().chain(&configuration.old_listeners);
        let now = configuration.peers.iter().chain(&configuration.listeners);
        let mut known = now.chain(old).chain(&self.staged);
        let address = known.find(|p| *p.id == *peer.0.as_bytes()).map(|p| p.address.clone());
        self.links.send(peer, message, &self.log, address);
    }

    fn reply(&mut self, to: ReplyTo, reply: PeerReply) {
        let Some(owed) = self.owed.remove(&to.0) else { return };
        // The peer may have disconnected; it will retry.
        match (owed, reply) {
            (PendingReply::Vote(sink), PeerReply::Vote(reply)) => drop(sink.send(Ok(reply))),
            (PendingReply::Append(sink), PeerReply::Append(reply)) => drop(sink.send(Ok(reply))),
            (PendingReply::Snapshot(sink), PeerReply::Snapshot(reply)) => {
                drop(sink.send(Ok(reply)))
            }
            (PendingReply::StartElection(sink), PeerReply::StartElection(reply)) => {
                drop(sink.send(Ok(reply)));
            }
            (PendingReply::ReadIndex(sink), PeerReply::ReadIndex(reply)) => {
                drop(sink.send(Ok(reply)))
            }
            _ => tracing::error!(group = %self.group.id, "a Raft reply does not match its request"),
        }
    }

    pub fn leadership(&mut self, new: ratis_core::Leadership) {
        let new =
            Leadership { group: self.group.id, term: new.term, role: new.role, leader: new.leader };
        let had_leader = self.group.leadership.borrow().leader.is_some();
        // Log only changes that involve a leader: a member without a quorum campaigns many times a
        // second.
        if had_leader || new.leader.is_some() {
            let leader = new.leader.as_ref().map(|leader| &*leader.0);
            tracing::info!(group = %new.group, term = new.term, role = ?new.role, leader, "raft leadership changed");
            *self.group.leaderless_since.lock() = leader.is_none().then(std::time::Instant::now);
        }
        let leads = matches!(new.role, ratis_core::Role::Leader { .. });
        self.group.leadership.send_replace(new.clone());
        self.changed = true;
        if !leads {
            self.fail_clients();
        }
        self.group.machine.leadership_changed(&new);
    }

    fn install(&mut self, leader: PeerId, first_available: TermIndex) {
        tracing::info!(group = %self.group.id, %leader, %first_available, "installing a snapshot from the leader");
        let installing = self.group.machine.install_snapshot(leader, first_available);
        let group = self.group.clone();
        tokio::spawn(async move {
            let at = match installing.await {
                Ok(at) => Some(at),
                Err(error) => {
                    tracing::warn!(group = %group.id, %error, "failed to install the leader's snapshot");
                    None
                }
            };
            group.send(Event::Installed(at));
        });
    }
}
