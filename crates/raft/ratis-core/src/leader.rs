//! The leader role: accepts proposals, replicates the log and handles followers' replies
//! (`LeaderStateImpl`, `GrpcLogAppender`).
//!
//! Nothing is sent while an input is handled. [`Core::take_effects`] calls `pump`, which sends each
//! follower what is due, so proposals that arrive together are batched.

use std::collections::BTreeMap;

use prost::Message as _;
use ratis_proto::common::append_entries_reply_proto::AppendResult;
use ratis_proto::common::log_entry_proto::LogEntryBody;
use ratis_proto::common::{
    AppendEntriesReplyProto, AppendEntriesRequestProto, LogEntryProto, RaftConfigurationProto,
    StateMachineLogEntryProto,
};

use crate::conf::Conf;
use crate::core::{Core, ProposeError, RoleState};
use crate::effect::{Effect, Message, Outcome, RequestId};
use crate::membership::Staging;
use crate::progress::{Heartbeat, InFlight, Progress};
use crate::read::WaitingRead;
use crate::slow_members::WriteLatency;
use crate::transfer::Transfer;
use crate::types::{Millis, PeerId, TermIndex, from_wire, to_wire};

/// Call ids carry the term above this bit, so that answers to an earlier leadership are recognised.
const CALL_TERM_SHIFT: u32 = 40;
/// The bits of a term that a call id carries; keeps the id positive for Java.
const CALL_TERM_MASK: u64 = (1 << 23) - 1;
/// How many heartbeats reads can add to an unanswered one. Later reads share the next.
const HEARTBEAT_OVERLAPS_MAX: u8 = 4;

/// The state of a member in the leader role.
#[derive(Debug)]
pub(crate) struct Leading {
    pub(crate) since: Millis,
    /// Index of the first log entry of this leader's term.
    pub(crate) start_index: u64,
    /// Whether the first entry of this leader's term is applied, so that it can serve clients.
    pub(crate) ready: bool,
    pub(crate) progress: BTreeMap<PeerId, Progress>,
    /// The last call id issued; one sequence covers all followers.
    pub(crate) last_call: u64,
    pub(crate) last_ticket: u64,
    pub(crate) staging: Option<Staging>,
    /// The membership change request that waits for the current configuration to be committed.
    pub(crate) conf_request: Option<RequestId>,
    pub(crate) transfer: Option<Transfer>,
    /// The earliest time to yield to a higher-priority follower again after a failed transfer.
    pub(crate) yield_not_before: Millis,
    /// After an early tick, the periodic checks need no tick before this time.
    pub(crate) check_not_before: Millis,
    pub(crate) reads: Vec<WaitingRead>,
    /// The latency of the leader's own writes.
    pub(crate) write_latency: WriteLatency,
}

impl Leading {
    pub(crate) fn next_call(&mut self) -> u64 {
        self.last_call += 1;
        self.last_call
    }
}

impl Core {
    pub(crate) fn leading(&self) -> Option<&Leading> {
        match &self.role {
            RoleState::Leader(leading) => Some(leading),
            _ => None,
        }
    }

    pub(crate) fn leading_mut(&mut self) -> Option<&mut Leading> {
        match &mut self.role {
            RoleState::Leader(leading) => Some(leading),
            _ => None,
        }
    }

    fn first_call_of(term: u64) -> u64 {
        (term & CALL_TERM_MASK) << CALL_TERM_SHIFT
    }

    // ---- coming and going ---------------------------------------------------------------------

    pub(crate) fn become_leader(&mut self) {
        let long_ago = self.now.saturating_sub(self.settings.election_timeout_max);
        let next = self.log.next();
        let progress = self
            .conf()
            .others(&self.settings.id)
            .into_iter()
            .map(|id| (id, Progress::new(next, true, long_ago)))
            .collect();
        self.role = RoleState::Leader(Box::new(Leading {
            since: self.now,
            start_index: next,
            ready: false,
            progress,
            last_call: Self::first_call_of(self.hard.term),
            last_ticket: Self::first_call_of(self.hard.term),
            staging: None,
            conf_request: None,
            transfer: None,
            yield_not_before: 0,
            check_not_before: 0,
            reads: Vec::new(),
            write_latency: WriteLatency::default(),
        }));
        self.leader = Some(self.settings.id.clone());
        self.met_leader = true;
        self.timeout_doublings = 0;
        self.end_handing_over();
        self.announce();
        // This entry commits the entries of earlier terms and distributes the configuration. A
        // joint configuration stays joint, because the new one may take over only after it is
        // committed.
        let proto = self.conf().proto.clone();
        self.append_configuration(proto);
        self.update_commit();
    }

    /// Fails the leader's pending reads and membership changes, and hands off a running transfer.
    /// The caller changes the role.
    pub(crate) fn stop_leading(&mut self) {
        let now = self.now;
        let Some(leading) = self.leading_mut() else { return };
        let reads = std::mem::take(&mut leading.reads);
        let changes = [leading.staging.take().map(|it| it.id), leading.conf_request.take()];
        let transfer = leading.transfer.take();
        for read in reads {
            self.fail_read(read);
        }
        for id in changes.into_iter().flatten() {
            self.finish(id, Outcome::LeadershipLost);
        }
        if let Some(transfer) = transfer {
            self.hand_over(transfer, now);
        }
    }

    // ---- proposals ----------------------------------------------------------------------------

    /// Checks that this node is a leader that can accept client requests now.
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub fn check_leader(&self) -> Result<(), ProposeError> {
        let leading = self.leading().ok_or(ProposeError::NotLeader)?;
        if leading.is_handing_over() {
            return Err(ProposeError::SteppingDown);
        }
        if !leading.ready && !planted!(self, UnreadyLeaderServes) {
            return Err(ProposeError::NotReady);
        }
        Ok(())
    }

    /// Appends a client's entry, which is emitted in an [`Effect::Append`] with its term and index.
    /// The entry carries its state machine data inline (`stateMachineEntry.stateMachineData`).
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub fn propose(
        &mut self,
        now: Millis,
        entry: StateMachineLogEntryProto,
    ) -> Result<TermIndex, ProposeError> {
        self.advance_clock(now);
        self.check_leader()?;
        Ok(self.append_body(LogEntryBody::StateMachineLogEntry(entry)))
    }

    fn append_body(&mut self, body: LogEntryBody) -> TermIndex {
        let at = TermIndex::new(self.hard.term, self.log.next());
        let entry = LogEntryProto { term: at.term, index: at.index, log_entry_body: Some(body) };
        self.log.append(at.term, entry.encoded_len());
        if let Some(conf) = Conf::from_entry(&entry) {
            self.configurations.append(conf);
        }
        self.push_append(vec![entry]);
        self.time_write(at.index);
        at
    }

    pub(crate) fn append_configuration(&mut self, proto: RaftConfigurationProto) {
        self.append_body(LogEntryBody::ConfigurationEntry(proto));
        self.announce();
    }

    // ---- time ---------------------------------------------------------------------------------

    pub(crate) fn tick_leader(&mut self) {
        if !self.check_leadership() {
            return;
        }
        self.report_slow_followers();
        self.check_staging();
        self.restate_configuration();
        self.advance_transfer();
        self.yield_to_higher_priority();
    }

    /// Whether a majority answered within the longest election timeout; steps down if not.
    pub(crate) fn check_leadership(&mut self) -> bool {
        let limit = self.settings.election_timeout_max;
        let (now, me) = (self.now, &self.settings.id);
        let Some(leading) = self.leading() else { return false };
        if now.saturating_sub(leading.since) < limit {
            return true;
        }
        let active = |id: &PeerId| {
            id == me
                || leading
                    .progress
                    .get(id)
                    .is_some_and(|peer| now.saturating_sub(peer.last_reply) <= limit)
        };
        if self.conf().has_majority(active) {
            return true;
        }
        let wait = now.saturating_add(self.settings.step_down_wait);
        self.become_follower(self.hard.term, Some(wait));
        false
    }

    fn report_slow_followers(&mut self) {
        let (now, slowness) = (self.now, self.settings.slowness_timeout);
        let Some(leading) = self.leading_mut() else { return };
        let since = leading.since;
        let mut slow = Vec::new();
        for (id, peer) in &mut leading.progress {
            let silent = now.saturating_sub(peer.last_reply.max(since)) >= slowness;
            if silent && !peer.slow_reported {
                peer.slow_reported = true;
                slow.push(id.clone());
            }
        }
        for id in slow {
            self.push(Effect::Slow(Some(id)));
        }
    }

    pub(crate) fn leader_deadline(&self, leading: &Leading) -> Millis {
        let settings = &self.settings;
        let check = self.now.saturating_add(settings.heartbeat_interval());
        let check = check.max(leading.check_not_before).min(self.transfer_deadline(leading));
        leading.progress.iter().fold(check, |deadline, (id, peer)| {
            let heartbeat = self.periodic_heartbeat_at(peer);
            let retry = if peer.retry_at > self.now { peer.retry_at } else { Millis::MAX };
            // Do not schedule a commit update while a heartbeat awaits its reply.
            let news = self.commit_news_at(peer).filter(|_| peer.heartbeat.is_none());
            let news = news.map_or(Millis::MAX, |at| at.max(peer.retry_at));
            let entries = self.entries_due(leading, id).unwrap_or(Millis::MAX);
            deadline.min(heartbeat.max(peer.retry_at)).min(retry).min(news).min(entries)
        })
    }

    fn periodic_heartbeat_at(&self, peer: &Progress) -> Millis {
        let settings = &self.settings;
        let silent = peer.last_reply.saturating_add(settings.heartbeat_after_reply());
        let rested =
            peer.last_heartbeat.map_or(0, |at| at.saturating_add(settings.heartbeat_interval()));
        silent.max(rested).max(peer.heartbeat_not_before)
    }

    /// When to send an idle follower the new commit index in a heartbeat; `None` if there is no
    /// need.
    fn commit_news_at(&self, peer: &Progress) -> Option<Millis> {
        let idle = peer.in_flight.is_empty() && peer.loading.is_none();
        let sendable = self.commit.min(peer.next.checked_sub(1));
        let is_news =
            idle && sendable > peer.commit_sent && sendable > peer.commit.min(peer.matched);
        is_news.then(|| peer.sent_at.saturating_add(self.settings.commit_news_delay))
    }

    /// Time since each follower's last reply, in milliseconds (`groupInfo`); empty unless leading.
    pub fn follower_silence(&self, now: Millis) -> Vec<(PeerId, Millis)> {
        let Some(leading) = self.leading() else { return Vec::new() };
        let silence = |(id, peer): (&PeerId, &Progress)| {
            (id.clone(), now.saturating_sub(peer.last_reply.max(leading.since)))
        };
        leading.progress.iter().map(silence).collect()
    }

    // ---- sending ------------------------------------------------------------------------------

    /// Sends each follower the entries, heartbeat or snapshot notification that are due.
    pub(crate) fn pump(&mut self) {
        let Some(leading) = self.leading() else { return };
        let peers: Vec<PeerId> = leading.progress.keys().cloned().collect();
        for peer in &peers {
            self.pump_peer(peer);
        }
    }

    fn pump_peer(&mut self, id: &PeerId) {
        if self.reset_if_timed_out(id) {
            return;
        }
        let Some(peer) = self.peer(id) else { return };
        if self.now < peer.retry_at {
            return;
        }
        let can_follow = peer.diverged_at.is_none();
        if can_follow && self.needs_snapshot(peer) {
            self.notify_snapshot(id);
        } else if can_follow && self.leading().and_then(|it| self.entries_due(it, id)).is_none() {
            self.send_entries(id);
        }
        if self.heartbeat_is_due(id) {
            self.send_heartbeat(id);
        }
    }

    pub(crate) fn peer(&self, id: &PeerId) -> Option<&Progress> {
        self.leading().and_then(|leading| leading.progress.get(id))
    }

    pub(crate) fn peer_mut(&mut self, id: &PeerId) -> Option<&mut Progress> {
        self.leading_mut().and_then(|leading| leading.progress.get_mut(id))
    }

    fn reset_if_timed_out(&mut self, id: &PeerId) -> bool {
        let (now, timeout) = (self.now, self.settings.request_timeout);
        let Some(peer) = self.peer_mut(id) else { return false };
        let oldest = peer.in_flight.front().map(|request| request.sent_at);
        if oldest.is_none_or(|sent_at| now.saturating_sub(sent_at) < timeout) {
            return false;
        }
        peer.rewind();
        self.push(Effect::ResetStream(id.clone()));
        true
    }

    fn send_entries(&mut self, id: &PeerId) {
        let outstanding_max = self.settings.append_outstanding_max;
        loop {
            let Some(peer) = self.peer(id) else { return };
            let first = peer.next;
            let open = peer.window_is_open(outstanding_max) && peer.loading.is_none();
            if !open || first >= self.log.next() {
                return;
            }
            if first < self.log.hot_from() {
                self.load(id, first);
                return;
            }
            let settings = &self.settings;
            let entries =
                self.log.fitting(first, settings.append_entries_max, settings.append_bytes_max);
            if entries == 0 {
                return;
            }
            self.send_append(id, first, first.saturating_add(entries));
        }
    }

    fn load(&mut self, id: &PeerId, first: u64) {
        let entries_max = self.settings.append_entries_max;
        let Some(leading) = self.leading_mut() else { return };
        // Tickets never repeat, also not in a later leadership.
        leading.last_ticket += 1;
        let ticket = leading.last_ticket;
        if let Some(peer) = leading.progress.get_mut(id) {
            peer.loading = Some((ticket, first));
        }
        self.push(Effect::Load { peer: id.clone(), ticket, first, entries_max });
    }

    /// Reports that the [`Effect::Load`] with `ticket` has read `entries` entries; 0 means that it
    /// failed and is retried later. Returns true if an [`Effect::Send`] of exactly these entries
    /// follows. Otherwise the engine must discard them, because they may be stale.
    #[must_use = "entries that are not sent must not be kept"]
    pub fn loaded(&mut self, now: Millis, peer: &PeerId, ticket: u64, entries: u64) -> bool {
        self.advance_clock(now);
        let retry_at = self.now.saturating_add(self.settings.heartbeat_interval());
        let log_next = self.log.next();
        let Some(progress) = self.peer_mut(peer) else { return false };
        let Some((expected, first)) = progress.loading else { return false };
        if expected != ticket {
            return false;
        }
        progress.loading = None;
        if entries == 0 {
            progress.retry_at = retry_at;
            return false;
        }
        let end = first.saturating_add(entries);
        if progress.next != first || end > log_next {
            return false;
        }
        self.send_append(peer, first, end);
        true
    }

    fn send_append(&mut self, id: &PeerId, first: u64, end: u64) {
        let previous = first.checked_sub(1).and_then(|index| self.place(index));
        let (now, pace) = (self.now, self.settings.pace);
        let commit = self.commit.min(end.checked_sub(1));
        let Some(leading) = self.leading_mut() else { return };
        let call = leading.next_call();
        let Some(peer) = leading.progress.get_mut(id) else { return };
        peer.in_flight.push_back(InFlight { call, first, end, sent_at: now });
        peer.asked(now);
        let commit = peer.paced(now, pace, commit);
        peer.next = end;
        peer.sent_call = call;
        peer.commit_sent = peer.commit_sent.max(commit);
        let request = self.append_message(id, call, previous, commit, false);
        self.push(Effect::Send(id.clone(), Message::Append { request, entries: first..end }));
    }

    /// Looks up the term at `index` in the log or the snapshot, for an append request's previous
    /// entry.
    fn place(&self, index: u64) -> Option<TermIndex> {
        self.log
            .term_at(index)
            .map(|term| TermIndex { term, index })
            .or_else(|| self.snapshot.filter(|at| at.index == index))
    }

    /// Whether a follower needs a heartbeat now: for the timer, a new commit index, a read
    /// confirmation, a leadership transfer or a membership change.
    fn heartbeat_is_due(&self, id: &PeerId) -> bool {
        let Some(leading) = self.leading() else { return false };
        let Some(peer) = leading.progress.get(id) else { return false };
        let rested = peer
            .last_heartbeat
            .is_none_or(|at| self.now.saturating_sub(at) >= self.settings.heartbeat_interval());
        if self.now >= self.periodic_heartbeat_at(peer) || leading.must_probe(id, peer) {
            return true;
        }
        let unread = leading.reads.iter().any(|read| read.waits_for_heartbeat_to(peer));
        if let Some(unanswered) = peer.heartbeat.filter(|_| !rested) {
            // On a long link, a read would otherwise wait for the rest of this round trip before its own.
            return unread && unanswered.overlaps < HEARTBEAT_OVERLAPS_MAX;
        }
        let commit_unsent = self.commit_news_at(peer).is_some_and(|at| self.now >= at);
        let news = leading.staging.as_ref().is_some_and(|it| it.has_news_for(id, peer.sent_call));
        commit_unsent || unread || news
    }

    pub(crate) fn send_heartbeat(&mut self, id: &PeerId) {
        let now = self.now;
        let gossip_interval = self.settings.heartbeat_interval();
        let Some(peer) = self.peer(id) else { return };
        let idle = peer.in_flight.is_empty() && peer.loading.is_none();
        // While entries are in flight, only the match index is known to be on the follower.
        let known = if idle { peer.next.checked_sub(1) } else { peer.matched };
        let previous = known.and_then(|index| self.place(index));
        let commit = if planted!(self, CommitUnverified) {
            self.commit
        } else {
            self.commit.min(previous.map(|at| at.index))
        };
        let gossip = peer.gossiped_at.is_none_or(|at| now.saturating_sub(at) >= gossip_interval);
        let Some(leading) = self.leading_mut() else { return };
        let call = leading.next_call();
        let Some(peer) = leading.progress.get_mut(id) else { return };
        let first = previous.map(|at| at.index.saturating_add(1));
        let overlaps = peer.heartbeat.map_or(0, |it| it.overlaps.saturating_add(1));
        peer.heartbeat = Some(Heartbeat { call, first, sent_at: now, overlaps });
        peer.asked(now);
        peer.last_heartbeat = Some(now);
        peer.sent_call = call;
        peer.commit_sent = peer.commit_sent.max(commit);
        if gossip {
            peer.gossiped_at = Some(now);
        }
        let request = self.append_message(id, call, previous, commit, gossip);
        self.push(Effect::Send(id.clone(), Message::Append { request, entries: 0..0 }));
    }

    fn append_message(
        &self,
        id: &PeerId,
        call: u64,
        previous: Option<TermIndex>,
        commit: Option<u64>,
        gossip: bool,
    ) -> AppendEntriesRequestProto {
        AppendEntriesRequestProto {
            server_request: self.request_header(id, call),
            leader_term: self.hard.term,
            previous_log: previous.map(Into::into),
            entries: Vec::new(),
            leader_commit: to_wire(commit),
            initializing: self.peer(id).is_some_and(|peer| !peer.caught_up),
            commit_infos: if gossip { self.commit_infos() } else { Vec::new() },
            lease_requested: self.lease_to_request(),
            diverged_at: self.divergence_to_announce(id).unwrap_or(0),
            promised_heartbeat: self
                .settings
                .promised_heartbeat
                .map_or(0, |each| u32::try_from(each).unwrap_or(0)),
        }
    }

    // ---- replies ------------------------------------------------------------------------------

    /// Handles a follower's reply to an append request or heartbeat.
    pub fn append_reply(&mut self, now: Millis, from: &PeerId, reply: &AppendEntriesReplyProto) {
        self.advance_clock(now);
        let now = self.now;
        let term = self.hard.term;
        let call = reply.server_reply.as_ref().map_or(0, |header| header.call_id);
        let of_this_term = call & !((1 << CALL_TERM_SHIFT) - 1) == Self::first_call_of(term);
        let Some(leading) = self.leading_mut() else { return };
        let Some(peer) = leading.progress.get_mut(from) else { return };
        if !of_this_term {
            return;
        }
        let request = peer.answered(call);
        let heartbeat = peer.heartbeat.filter(|heartbeat| heartbeat.call == call);
        if peer.heartbeat.is_some_and(|heartbeat| heartbeat.call <= call) {
            peer.heartbeat = None;
        }
        let absence = now.saturating_sub(peer.last_reply.max(leading.since));
        peer.spoke(now, heartbeat.is_some() || reply.is_hearbeat);
        let result = AppendResult::try_from(reply.result);
        if !matches!(result, Ok(AppendResult::NotLeader) | Err(_)) {
            // A successful append enables pipelining and a rejection disables it. The leader then
            // sends one request at a time to find where the logs match.
            peer.established = match result {
                Ok(AppendResult::Success) => peer.established || !reply.is_hearbeat,
                _ => false,
            };
            peer.acked_call = peer.acked_call.max(call);
            let sent_at = request.map(|it| it.sent_at).or(heartbeat.map(|it| it.sent_at));
            peer.lease_granted(sent_at, now, reply.lease_granted.into());
        }
        let first = request.map(|it| it.first).or(heartbeat.and_then(|it| it.first));
        match result {
            Ok(AppendResult::NotLeader) => self.rejected(from, reply.term),
            Ok(_) if self.track_divergence(from, first, reply) => {}
            Ok(AppendResult::Success) => self.succeeded(from, reply),
            Ok(AppendResult::Inconsistency) => {
                // A follower lacks a previous entry below its commit index only because it has purged it.
                let is_purged = first.is_some() && first <= from_wire(reply.follower_commit);
                if request.is_some() || (heartbeat.is_some() && !is_purged) {
                    self.inconsistent(from, first, reply.next_index);
                }
            }
            Err(_) => {}
        }
        self.track_rejoin(from, absence);
        self.note_write_of(from);
        self.confirm_reads();
        self.check_staging();
        self.transfer_saw_reply(from);
    }

    fn succeeded(&mut self, from: &PeerId, reply: &AppendEntriesReplyProto) {
        let last = self.log.last_index();
        let commit = from_wire(reply.follower_commit);
        // A follower commits only what it has synced, and committed entries are the same everywhere. In an idle
        // group this is the only evidence after a lost reply or a snapshot: it rejects entries that it has committed.
        let implied = commit.min(self.commit).filter(|_| !planted!(self, CommitImpliesNoMatch));
        let Some(peer) = self.peer_mut(from) else { return };
        let mut news = commit > peer.commit;
        peer.commit = peer.commit.max(commit);
        let matched = from_wire(reply.match_index).filter(|_| !reply.is_hearbeat);
        // Ignore a match index beyond the leader's log, so that a bad reply cannot move the commit
        // index.
        if let Some(index) = matched.filter(|index| Some(*index) <= last).max(implied)
            && peer.confirm(index)
        {
            news = true;
            self.update_commit();
        }
        if news {
            self.progress_made();
        }
    }

    fn rejected(&mut self, from: &PeerId, their_term: u64) {
        let caught_up = self.peer(from).is_some_and(|peer| peer.caught_up);
        if caught_up && their_term > self.hard.term {
            // The chosen successor has the whole log, and a rival would only cost it the election.
            let is_successor =
                self.leading().is_some_and(|it| it.is_handing_over() && it.transfers_to(from));
            self.become_follower(their_term, None);
            if !is_successor {
                self.hurry_after_deposition();
            }
        }
    }

    fn inconsistent(&mut self, from: &PeerId, first: Option<u64>, wanted: u64) {
        let (log_start, log_next) = (self.log.start(), self.log.next());
        let Some(peer) = self.peer_mut(from) else { return };
        let next = peer.next_after_inconsistency(first, wanted, log_start, log_next);
        peer.in_flight.clear();
        peer.loading = None;
        peer.next = next;
        // If the follower has the whole log after all, the reply to the next heartbeat shows that.
        peer.commit_sent = peer.commit_sent.min(peer.matched);
    }

    /// A stream to the peer broke, or an append failed: what is in flight counts as lost. `call` is the
    /// call id of the failed request where known (trailer `call-id`). Nothing is sent to the peer before
    /// `retry_at` (the engine's back-off).
    pub fn stream_failed(
        &mut self,
        now: Millis,
        peer: &PeerId,
        call: Option<u64>,
        retry_at: Millis,
    ) {
        self.advance_clock(now);
        let latest = self.now.saturating_add(self.settings.request_timeout);
        let Some(progress) = self.peer_mut(peer) else { return };
        // Ignore a late failure of a stream that has already been replaced.
        let stale = call.is_some_and(|call| {
            progress.in_flight.iter().all(|request| request.call != call)
                && progress.heartbeat.is_none_or(|heartbeat| heartbeat.call != call)
        });
        if stale && !progress.in_flight.is_empty() {
            return;
        }
        progress.rewind();
        progress.retry_at = retry_at.min(latest);
        self.transfer_saw_failure(peer);
    }

    /// Reports that a follower's process is down, e.g. because its port rejects connections. The
    /// follower counts as unresponsive, without a timeout, until it replies again.
    pub fn follower_gone(&mut self, now: Millis, follower: &PeerId) {
        self.advance_clock(now);
        if let Some(progress) = self.peer_mut(follower) {
            progress.gone = true;
        }
    }
}
