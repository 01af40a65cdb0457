//! The follower role: handles append requests and installs the leader's snapshot
//! (`RaftServerImpl.appendEntries`, `SnapshotInstallationHandler`).

use prost::Message as _;
use ratis_proto::common::append_entries_reply_proto::AppendResult;
use ratis_proto::common::install_snapshot_reply_proto::InstallSnapshotReplyBody;
use ratis_proto::common::install_snapshot_request_proto::InstallSnapshotRequestBody;
use ratis_proto::common::{
    AppendEntriesReplyProto, AppendEntriesRequestProto, InstallSnapshotReplyProto,
    InstallSnapshotRequestProto, InstallSnapshotResult, LogEntryProto, RaftRpcRequestProto,
};

use crate::conf::Conf;
use crate::core::{Core, RoleState};
use crate::effect::{Effect, Reply, ReplyTo};
use crate::types::{Millis, PeerId, TermIndex, after, from_wire, to_wire};

/// The timers of a member in the follower role.
#[derive(Clone, Debug)]
pub(crate) struct Following {
    /// When the election timer was last reset, by contact with a leader or by granting a vote.
    pub(crate) last_contact: Millis,
    /// When a leader was last heard from. Votes do not update this, so that repeated vote requests
    /// cannot make a dead leader appear alive.
    pub(crate) led_at: Millis,
    pub(crate) timeout: Millis,
    /// The earliest time at which this node may campaign after stepping down as leader.
    pub(crate) campaign_not_before: Option<Millis>,
    slow_reported: bool,
}

impl Following {
    pub(crate) fn new(now: Millis, timeout: Millis) -> Self {
        Self {
            last_contact: now,
            led_at: now,
            timeout,
            campaign_not_before: None,
            slow_reported: false,
        }
    }
}

/// A reply to an append request with entries, queued so that replies are sent in request order.
#[derive(Clone, Debug)]
pub(crate) struct PendingReply {
    to: ReplyTo,
    /// The entry that must be durable before the reply is sent, if any.
    waits_for: Option<TermIndex>,
    reply: AppendEntriesReplyProto,
}

/// A follower's progress in installing the leader's snapshot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Installation {
    /// Whether a snapshot installation is in progress.
    running: bool,
    /// The last entry of an installed snapshot that has not been reported to the leader yet.
    installed: Option<TermIndex>,
    /// Whether the installed snapshot may hide a membership change. The next snapshot notification
    /// or configuration entry clears this. A campaign before then might reach only former members.
    pub(crate) members_unknown: bool,
}

/// Rejection of entries that do not continue the log; `next` is the index the leader should send
/// next.
struct Inconsistent {
    next: u64,
}

/// Updates a (term, index) high-water mark: the index only grows within a term, and restarts in
/// another.
fn farthest(before: (u64, Option<u64>), term: u64, index: Option<u64>) -> (u64, Option<u64>) {
    if before.0 == term { (term, before.1.max(index)) } else { (term, index) }
}

impl Core {
    // ---- time ---------------------------------------------------------------------------------

    pub(crate) fn tick_follower(&mut self) {
        let may_campaign = self.may_campaign() && !self.is_bound_by_lease();
        let busy = !self.pending_replies.is_empty() || self.installation.running;
        let (now, slowness) = (self.now, self.settings.slowness_timeout);
        let RoleState::Follower(following) = &mut self.role else { return };
        let silence = now.saturating_sub(following.last_contact);
        if silence >= slowness && !following.slow_reported {
            following.slow_reported = true;
            self.push(Effect::Slow(None));
            return;
        }
        // Do not campaign while the leader's entries or snapshot are still being written.
        let waits = busy || following.campaign_not_before.is_some_and(|until| now < until);
        if silence >= following.timeout.saturating_add(self.campaign_delay)
            && !waits
            && may_campaign
        {
            self.campaign(false);
        }
    }

    pub(crate) fn follower_deadline(&self, following: &Following) -> Millis {
        let due = following
            .last_contact
            .saturating_add(following.timeout)
            .saturating_add(self.campaign_delay)
            .max(following.campaign_not_before.unwrap_or(0))
            .max(self.granted_until);
        let busy = !self.pending_replies.is_empty() || self.installation.running;
        if due > self.now || (self.may_campaign() && !busy) {
            return due;
        }
        // The timeout has passed but this node cannot campaign now, so poll periodically.
        self.now.saturating_add(self.settings.heartbeat_interval())
    }

    /// Records contact with the recognized leader and resets the election timer.
    pub(crate) fn heard_from_leader(&mut self) {
        self.reset_election_timer();
        self.end_rest();
        let now = self.now;
        if let RoleState::Follower(following) = &mut self.role {
            following.led_at = now;
        }
    }

    /// Ends the period after stepping down in which this node may not campaign.
    pub(crate) fn end_rest(&mut self) {
        if let RoleState::Follower(following) = &mut self.role {
            following.campaign_not_before = None;
        }
    }

    /// Restarts the election timer with a newly drawn timeout.
    pub(crate) fn reset_election_timer(&mut self) {
        let timeout = self.next_election_timeout();
        let now = self.now;
        if let RoleState::Follower(following) = &mut self.role {
            following.last_contact = now;
            following.timeout = timeout;
            following.slow_reported = false;
        }
    }

    /// Reports that the leader's port rejects connections, so its process has probably exited. This
    /// node forgets the leader and starts a pre-vote shortly instead of after an election timeout.
    /// The leader may be alive, so a granted lease still holds, and its next heartbeat cancels the
    /// early election.
    pub fn leader_gone(&mut self, now: Millis, leader: &PeerId) {
        self.advance_clock(now);
        if self.leader.as_ref() != Some(leader) || !matches!(self.role, RoleState::Follower(_)) {
            return;
        }
        if planted!(self, LeaseEndsWhenRefused) {
            self.granted_until = 0;
        }
        self.leader = None;
        self.hurry();
        self.announce();
    }

    /// Makes a leader that a higher term has deposed ask for pre-votes shortly. The candidate of that term may lose, because this
    /// leader's last entries have reached the other voters, and all of them would then wait for a whole timeout.
    pub(crate) fn hurry_after_deposition(&mut self) {
        if self.settings.pre_vote {
            self.hurry();
        }
    }

    fn hurry(&mut self) {
        self.hurry_until = self.now.saturating_add(self.settings.election_timeout_max);
        self.hurried_elections = 0;
        self.reset_election_timer();
    }

    // ---- appending ----------------------------------------------------------------------------

    /// Handles a leader's append request or heartbeat. Success is returned once the entries are
    /// durable.
    pub fn append_request(&mut self, now: Millis, to: ReplyTo, request: AppendEntriesRequestProto) {
        self.advance_clock(now);
        let Some(header) = request.server_request.clone() else { return };
        let leader = PeerId::from_wire(&header.requestor_id);
        let term_before = self.hard.term;
        let is_heartbeat = request.entries.is_empty();
        let mut reply = AppendEntriesReplyProto {
            server_reply: None,
            term: term_before,
            next_index: self.log.next(),
            result: AppendResult::NotLeader.into(),
            follower_commit: to_wire(self.commit),
            match_index: to_wire(None),
            is_hearbeat: is_heartbeat,
            lease_granted: 0,
        };
        if !self.recognize_leader(&leader, request.leader_term) {
            reply.server_reply = self.reply_header(&header, false);
            self.queue_reply(PendingReply { to, waits_for: None, reply });
            return;
        }
        self.promised_heartbeat =
            Some(Millis::from(request.promised_heartbeat)).filter(|each| *each > 0);
        self.follow(&leader, request.leader_term);
        reply.lease_granted = self.grant_lease(request.lease_requested);
        if !request.initializing {
            self.initialize();
        }
        let previous = request.previous_log.as_ref().map(|at| TermIndex::new(at.term, at.index));
        self.hear(request.commit_infos);
        if request.diverged_at > 0 {
            self.hear_divergence(request.leader_term, request.diverged_at);
        }
        let last = match self.append_entries(previous, request.leader_term, request.entries) {
            Ok(last) => last,
            Err(Inconsistent { next }) => {
                reply.result = AppendResult::Inconsistency.into();
                reply.next_index = next;
                reply.server_reply = self.reply_header(&header, false);
                self.queue_reply(PendingReply { to, waits_for: None, reply });
                return;
            }
        };
        // The log matches the leader's up to the request's last entry, or its previous entry if it
        // has none. Later entries are unverified.
        let known = last.or(previous).map(|at| at.index);
        let commit = from_wire(request.leader_commit);
        self.verified = farthest(self.verified, request.leader_term, known);
        self.commit_heard = farthest(self.commit_heard, request.leader_term, commit);
        let capped = self.commit_heard.1.min(known);
        let target = if planted!(self, CommitUnverified) {
            from_wire(request.leader_commit)
        } else {
            capped
        };
        self.commit_target = self.commit_target.max(target);
        self.follow_commit();
        reply.result = AppendResult::Success.into();
        reply.server_reply = self.reply_header(&header, true);
        reply.next_index = last.map_or(self.log.next(), |at| at.index.saturating_add(1));
        reply.match_index = to_wire(last.map(|at| at.index));
        self.queue_reply(PendingReply { to, waits_for: last, reply });
    }

    /// Whether this node accepts the peer as the leader of `term` (`ServerState.recognizeLeader`).
    pub(crate) fn recognize_leader(&self, leader: &PeerId, term: u64) -> bool {
        if leader == &self.settings.id {
            return false;
        }
        if term == self.hard.term {
            return self.leader.as_ref().is_none_or(|known| known == leader);
        }
        term > self.hard.term
    }

    /// Follows a recognized leader.
    pub(crate) fn follow(&mut self, leader: &PeerId, term: u64) {
        // Persist the `initializing` flag with the term, so that this node does not restart as a
        // full member.
        let begins = !self.initialized && !self.hard.initializing;
        self.hard.initializing |= begins;
        if term > self.hard.term || !matches!(self.role, RoleState::Follower(_)) {
            self.become_follower(term, None);
        } else if begins {
            self.save_vote();
        }
        self.met_leader = true;
        self.timeout_doublings = 0;
        self.hurry_until = 0;
        if self.leader.as_ref() != Some(leader) {
            self.leader = Some(leader.clone());
            self.announce();
            self.end_handing_over();
        }
        self.heard_from_leader();
    }

    /// Marks this node as caught up by the leader, so that it votes from now on, also after a
    /// restart.
    fn initialize(&mut self) {
        if self.initialized {
            return;
        }
        self.initialized = true;
        if std::mem::take(&mut self.hard.initializing) {
            self.save_vote();
        }
    }

    /// Appends a request's entries, truncating conflicting ones, and returns the request's last
    /// entry.
    fn append_entries(
        &mut self,
        previous: Option<TermIndex>,
        leader_term: u64,
        entries: Vec<LogEntryProto>,
    ) -> Result<Option<TermIndex>, Inconsistent> {
        if self.installation.running {
            return Err(Inconsistent { next: self.log.next() });
        }
        self.check_entries(previous, leader_term, &entries)?;
        let last = entries.last().map(|entry| TermIndex::new(entry.term, entry.index));
        let mut entries = entries.into_iter().peekable();
        while entries.next_if(|entry| self.log.term_at(entry.index) == Some(entry.term)).is_some() {
        }
        let Some(first) = entries.peek() else { return Ok(last) };
        if first.index < self.log.next() {
            self.truncate(first.index);
        }
        let new: Vec<LogEntryProto> = entries.collect();
        for entry in &new {
            self.log.append(entry.term, entry.encoded_len());
            if let Some(conf) = Conf::from_entry(entry) {
                self.configurations.append(conf);
                self.installation.members_unknown = false;
            }
        }
        self.push_append(new);
        Ok(last)
    }

    /// Whether the entries continue this log (`checkInconsistentAppendEntries`).
    fn check_entries(
        &self,
        previous: Option<TermIndex>,
        leader_term: u64,
        entries: &[LogEntryProto],
    ) -> Result<(), Inconsistent> {
        let settled = self.commit.max(self.snapshot.map(|at| at.index));
        let mut expected = previous;
        for entry in entries {
            let in_order = expected.is_none_or(|before| {
                before.index.checked_add(1) == Some(entry.index) && before.term <= entry.term
            });
            if !in_order || entry.term > leader_term || entry.index == u64::MAX {
                return Err(Inconsistent { next: self.log.next() });
            }
            expected = Some(TermIndex::new(entry.term, entry.index));
        }
        let first = entries.first().map(|entry| entry.index);
        if first.is_some() && first <= settled {
            return Err(Inconsistent { next: after(settled) });
        }
        match (previous, first) {
            (Some(previous), _) => {
                let known = self.log.contains(previous)
                    || self.snapshot == Some(previous)
                    || planted!(self, PreviousNotChecked) && previous.index < self.log.next();
                if known {
                    Ok(())
                } else {
                    Err(Inconsistent { next: self.log.next().min(previous.index) })
                }
            }
            // Without a previous entry, the first entry must directly follow the commit index or
            // snapshot.
            (None, Some(first)) if first != after(settled) => {
                Err(Inconsistent { next: self.log.next().min(first) })
            }
            (None, _) => Ok(()),
        }
    }

    /// Truncates the log from index `from` on, and fails the pending replies for the removed
    /// entries.
    fn truncate(&mut self, from: u64) {
        // `check_entries` rejects every request that would lead here.
        assert!(
            Some(from) > self.commit,
            "truncating from {from} with commit index {:?}",
            self.commit
        );
        self.log.truncate(from);
        self.configurations.truncate(from);
        if !planted!(self, DurableNotRewound) {
            self.durable = self.durable.min(from.checked_sub(1));
        }
        self.push(Effect::Truncate(from));
        let term = self.hard.term;
        for pending in &mut self.pending_replies {
            if pending.waits_for.is_some_and(|at| at.index >= from) {
                pending.waits_for = None;
                pending.reply.result = AppendResult::NotLeader.into();
                pending.reply.term = term;
                pending.reply.match_index = to_wire(None);
                if let Some(header) = &mut pending.reply.server_reply {
                    header.success = false;
                }
            }
        }
    }

    /// Records a commit index from the leader of `term`. It is ignored unless `term` is current,
    /// because the log of another term's leader may have different entries there.
    pub(crate) fn hear_commit(&mut self, term: u64, index: u64) {
        if term != self.hard.term || !matches!(self.role, RoleState::Follower(_)) {
            return;
        }
        self.commit_heard = farthest(self.commit_heard, term, Some(index));
        if self.verified.0 == term {
            let target = self.commit_heard.1.min(self.verified.1);
            self.commit_target = self.commit_target.max(target);
            self.follow_commit();
        }
    }

    /// Advances the commit index to the leader's, limited by the local durable index.
    pub(crate) fn follow_commit(&mut self) {
        self.commit_to(self.commit_target);
    }

    // ---- replies ------------------------------------------------------------------------------

    fn queue_reply(&mut self, pending: PendingReply) {
        if pending.reply.is_hearbeat {
            self.reply(pending.to, Reply::Append(self.completed(pending.reply)));
            return;
        }
        self.pending_replies.push_back(pending);
        self.release_replies();
    }

    /// Sends the replies whose entries are durable, in order.
    pub(crate) fn release_replies(&mut self) {
        while let Some(pending) = self.pending_replies.front() {
            let ready = pending.waits_for.is_none_or(|at| Some(at.index) <= self.durable);
            if !ready && !planted!(self, ReplyBeforeSync) {
                return;
            }
            let Some(pending) = self.pending_replies.pop_front() else { return };
            if pending.waits_for.is_some() {
                self.postpone_campaign();
            }
            self.reply(pending.to, Reply::Append(self.completed(pending.reply)));
        }
    }

    fn postpone_campaign(&mut self) {
        let now = self.now;
        if let RoleState::Follower(following) = &mut self.role {
            following.last_contact = now;
        }
    }

    fn completed(&self, mut reply: AppendEntriesReplyProto) -> AppendEntriesReplyProto {
        if reply.result == i32::from(AppendResult::Success) {
            reply.follower_commit = to_wire(self.commit);
        }
        reply
    }

    // ---- the leader's snapshot ----------------------------------------------------------------

    /// Handles the leader's notification that it has purged entries this node needs, by asking the
    /// state machine to fetch a snapshot. Snapshot chunks are rejected, as by every Ozone server.
    pub fn snapshot_request(
        &mut self,
        now: Millis,
        to: ReplyTo,
        request: InstallSnapshotRequestProto,
    ) {
        self.advance_clock(now);
        let Some(header) = request.server_request.clone() else { return };
        let leader = PeerId::from_wire(&header.requestor_id);
        let term_before = self.hard.term;
        let mut answer = (InstallSnapshotResult::NotLeader, None);
        if self.recognize_leader(&leader, request.leader_term) {
            self.follow(&leader, request.leader_term);
            answer = match &request.install_snapshot_request_body {
                Some(InstallSnapshotRequestBody::Notification(notification)) => {
                    let first = notification.first_available_term_index.unwrap_or_default();
                    if let Some(conf) = request
                        .last_raft_configuration_log_entry_proto
                        .as_ref()
                        .and_then(Conf::from_entry)
                    {
                        self.configurations.adopt(conf);
                        self.installation.members_unknown = false;
                    }
                    self.notified(leader, TermIndex::new(first.term, first.index))
                }
                _ => (InstallSnapshotResult::ConfMismatch, None),
            };
        }
        let reply = self.snapshot_reply_to(&header, term_before, answer);
        self.reply(to, Reply::Snapshot(reply));
    }

    fn notified(
        &mut self,
        leader: PeerId,
        first_available: TermIndex,
    ) -> (InstallSnapshotResult, Option<u64>) {
        if self.installation.running {
            return (InstallSnapshotResult::InProgress, None);
        }
        if let Some(at) = self.installation.installed.take() {
            return (InstallSnapshotResult::SnapshotInstalled, Some(at.index));
        }
        let snapshot = self.snapshot.map(|at| at.index);
        if snapshot.is_some() && after(snapshot) >= first_available.index {
            return (InstallSnapshotResult::AlreadyInstalled, snapshot);
        }
        self.installation.running = true;
        self.push(Effect::InstallSnapshot { leader, first_available });
        (InstallSnapshotResult::InProgress, None)
    }

    fn snapshot_reply_to(
        &self,
        header: &RaftRpcRequestProto,
        term: u64,
        (result, index): (InstallSnapshotResult, Option<u64>),
    ) -> InstallSnapshotReplyProto {
        let success = !matches!(
            result,
            InstallSnapshotResult::NotLeader | InstallSnapshotResult::ConfMismatch
        );
        InstallSnapshotReplyProto {
            server_reply: self.reply_header(header, success),
            term,
            result: result.into(),
            // A Java leader requires this field, with 0 if there is no index.
            install_snapshot_reply_body: Some(InstallSnapshotReplyBody::SnapshotIndex(
                index.unwrap_or(0),
            )),
        }
    }

    /// Reports the end of an [`Effect::InstallSnapshot`]. `at` is the snapshot's last entry, or
    /// `None` if the installation failed, in which case the leader sends another notification.
    pub fn snapshot_installed(&mut self, now: Millis, at: Option<TermIndex>) {
        self.advance_clock(now);
        if !std::mem::take(&mut self.installation.running) {
            return;
        }
        let Some(at) = at else { return };
        self.installation.installed = Some(at);
        self.heard_from_leader();
        if Some(at.index) <= self.commit {
            return;
        }
        self.snapshot = self.snapshot.max(Some(at));
        if self.log.contains(at) && Some(at.index) <= self.durable {
            // The log already contains the snapshot's last entry, so it is kept.
            self.commit_target = self.commit_target.max(Some(at.index));
        } else {
            self.configurations.compact(Some(at.index));
            self.configurations.truncate(at.index.saturating_add(1));
            self.log.reset(at);
            self.durable = Some(at.index);
            self.push(Effect::ResetLog(at));
            self.installation.members_unknown = true;
            for pending in &mut self.pending_replies {
                pending.waits_for = None;
            }
            self.commit_target = self.commit_target.max(Some(at.index));
        }
        self.commit = self.commit.max(Some(at.index));
        self.applied = self.applied.max(Some(at.index));
        self.release_replies();
        self.progress_made();
    }
}
