//! Leadership transfer: on request, or to a follower of higher priority (`TransferLeadership`).
//!
//! ```text
//!        the target is close, and leases have expired      it has the whole log
//!   catch-up ───────────────────────────────► hand-over ──────────────────► StartLeaderElection
//!   (writes go on) ◄───────────────────────── (writes pause, for at most an election timeout)
//!              it declines, or its stream fails
//! ```
//! The leader first probes the target with a heartbeat. What it knew before may be stale either way: the
//! target may have just stopped, or just restarted.

use ratis_proto::common::{StartLeaderElectionReplyProto, StartLeaderElectionRequestProto};

use crate::core::{Core, ProposeError, RoleState};
use crate::effect::{Effect, Message, Outcome, Reply, ReplyTo, RequestId, TransferFailure};
use crate::leader::Leading;
use crate::progress::Progress;
use crate::types::{Millis, PeerId, TermIndex, after, last_from_wire};

/// The target is unreachable after this many failed requests in a row. One is no proof: the first request
/// after its restart can meet the old connection.
const FAILURES_MAX: u32 = 10;
/// After a failed request to the transfer's target, the leader pauses for the election timeout
/// divided by this.
const RETRY_DIVISOR: Millis = 50;
/// The target is close if a round of catching up took at most the election timeout divided by this.
const ROUND_DIVISOR: Millis = 5;

/// A transfer in progress on the leader.
#[derive(Debug)]
pub(crate) struct Transfer {
    /// The request that started the transfer; `None` when the leader yields to a higher priority.
    id: Option<RequestId>,
    to: PeerId,
    deadline: Millis,
    phase: Phase,
    /// Failed requests to the target since its last reply.
    failures: u32,
    /// How often the target has declined to start an election.
    declined: u32,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    CatchUp(CatchUp),
    HandOver {
        deadline: Millis,
        asked_at: Option<Millis>,
    },
    /// The target has agreed to campaign. A write would now cost it the election.
    Campaign {
        deadline: Millis,
    },
}

#[derive(Clone, Copy, Debug)]
struct CatchUp {
    since: Millis,
    /// A reply to a call id above this one shows that the target is up.
    probe_after: u64,
    /// The leader's last log index at `round_since`. The catch-up round ends when the target
    /// reaches it.
    round_end: Option<u64>,
    round_since: Millis,
    /// After the target has declined, writes are not paused again before this time.
    not_before: Millis,
}

/// A transfer whose leader stepped down: it is done once the wanted peer is seen leading.
#[derive(Debug)]
pub(crate) struct HandingOver {
    id: RequestId,
    to: PeerId,
    pub(crate) deadline: Millis,
}

impl Leading {
    /// Whether proposals are rejected because leadership is being handed over.
    pub(crate) fn is_handing_over(&self) -> bool {
        self.transfer.as_ref().is_some_and(|it| !matches!(it.phase, Phase::CatchUp(_)))
    }

    pub(crate) fn transfers_to(&self, id: &PeerId) -> bool {
        self.transfer.as_ref().is_some_and(|it| it.to == *id)
    }

    /// Whether the follower is a transfer's target that still needs a heartbeat to show that it is
    /// up.
    pub(crate) fn must_probe(&self, id: &PeerId, peer: &Progress) -> bool {
        let Some(Transfer { to, phase: Phase::CatchUp(catch_up), .. }) = &self.transfer else {
            return false;
        };
        let is_probed =
            peer.heartbeat.is_some_and(|heartbeat| heartbeat.call > catch_up.probe_after);
        to == id && peer.acked_call <= catch_up.probe_after && !is_probed
    }
}

impl Core {
    /// Hands leadership to `to`, which must have the highest priority; `None` only steps down. Ends
    /// with [`Effect::Finished`], at the latest after `timeout`.
    ///
    /// # Errors
    /// See [`ProposeError`].
    pub fn transfer(
        &mut self,
        now: Millis,
        id: RequestId,
        to: Option<PeerId>,
        timeout: Millis,
    ) -> Result<(), ProposeError> {
        self.advance_clock(now);
        self.check_leader()?;
        let Some(to) = to else {
            let wait = self.now.saturating_add(self.settings.step_down_wait);
            self.become_follower(self.hard.term, Some(wait));
            self.finish(id, Outcome::Done);
            return Ok(());
        };
        if to == self.settings.id {
            self.finish(id, Outcome::Done);
            return Ok(());
        }
        self.stop_yielding();
        if self.is_changing() || self.handing_over.is_some() {
            return Err(ProposeError::Busy);
        }
        let conf = self.conf();
        let priority = conf.priority(&to);
        if priority.is_none() {
            return Err(ProposeError::Invalid(
                "the new leader is not a voting member of this group",
            ));
        }
        if conf.voters.iter().any(|voter| conf.priority(voter) > priority) {
            return Err(ProposeError::Invalid("the new leader does not have the highest priority"));
        }
        self.start_transfer(Some(id), to, timeout);
        Ok(())
    }

    /// A request takes precedence over a transfer that the leader began by itself.
    pub(crate) fn stop_yielding(&mut self) {
        if let Some(leading) = self.leading_mut() {
            leading.transfer.take_if(|transfer| transfer.id.is_none());
        }
    }

    pub(crate) fn start_transfer(&mut self, id: Option<RequestId>, to: PeerId, timeout: Millis) {
        let (now, phase) = (self.now, self.catch_up_phase(self.now));
        let Some(leading) = self.leading_mut() else { return };
        if let Some(peer) = leading.progress.get_mut(&to) {
            // The back-off may date from before the target's restart.
            peer.retry_at = now;
        }
        let deadline = now.saturating_add(timeout);
        leading.transfer = Some(Transfer { id, to, deadline, phase, failures: 0, declined: 0 });
    }

    fn catch_up_phase(&self, not_before: Millis) -> Phase {
        Phase::CatchUp(CatchUp {
            since: self.now,
            probe_after: self.leading().map_or(0, |leading| leading.last_call),
            round_end: self.log.last_index(),
            round_since: self.now,
            not_before,
        })
    }

    fn transfer_to(&mut self, peer: &PeerId) -> Option<&mut Transfer> {
        self.leading_mut()?.transfer.as_mut().filter(|transfer| transfer.to == *peer)
    }

    /// Advances the leadership transfer in progress as far as possible, and reports a failure.
    pub(crate) fn advance_transfer(&mut self) {
        let Some(mut transfer) = self.leading_mut().and_then(|leading| leading.transfer.take())
        else {
            return;
        };
        let outcome = self.catch_up(&mut transfer).and_then(|()| self.ask_target(&mut transfer));
        let retry_at = self.now.saturating_add(self.settings.election_timeout_max);
        let Some(leading) = self.leading_mut() else { return };
        let Err(failure) = outcome else {
            leading.transfer = Some(transfer);
            return;
        };
        leading.yield_not_before = retry_at;
        if let Some(id) = transfer.id {
            self.finish(id, Outcome::TransferFailed(failure));
        }
    }

    /// Begins the hand-over once the target has replied and can get the rest of the log quickly.
    fn catch_up(&self, transfer: &mut Transfer) -> Result<(), TransferFailure> {
        let Phase::CatchUp(state) = &mut transfer.phase else { return Ok(()) };
        let (now, last, settings) = (self.now, self.log.last_index(), &self.settings);
        let peer = self.peer(&transfer.to).ok_or(TransferFailure::Unreachable)?;
        let silence = now.saturating_sub(peer.last_reply.max(state.since));
        if transfer.failures >= FAILURES_MAX || silence >= settings.election_timeout_max {
            return Err(TransferFailure::Unreachable);
        }
        let is_up = peer.acked_call > state.probe_after;
        if now >= transfer.deadline {
            return Err(match (transfer.declined, is_up) {
                (0, false) => TransferFailure::Unreachable,
                (0, true) => self.lag_of(peer),
                _ => TransferFailure::Declined,
            });
        }
        // Followers do not vote while a lease that they have granted lasts.
        let not_before = state.not_before.max(self.grants_expired_at());
        if !is_up || now < not_before || peer.held() < state.round_end {
            return Ok(());
        }
        let round = now.saturating_sub(state.round_since);
        if peer.held() >= last || round <= settings.election_timeout_min / ROUND_DIVISOR {
            let deadline = now.saturating_add(settings.election_timeout_min).min(transfer.deadline);
            transfer.phase = Phase::HandOver { deadline, asked_at: None };
        } else {
            (state.round_end, state.round_since) = (last, now);
        }
        Ok(())
    }

    /// Asks the target to campaign once it has the whole log, and the followers are free to vote.
    fn ask_target(&mut self, transfer: &mut Transfer) -> Result<(), TransferFailure> {
        let (deadline, asked_at) = match &mut transfer.phase {
            Phase::HandOver { deadline, asked_at } => (deadline, asked_at),
            Phase::Campaign { deadline } if self.now >= *deadline => {
                return Err(TransferFailure::NotElected);
            }
            _ => return Ok(()),
        };
        let peer = self.peer(&transfer.to).ok_or(TransferFailure::Unreachable)?;
        let has_log = peer.held() >= self.log.last_index();
        if self.now >= *deadline {
            return Err(if has_log { TransferFailure::NotElected } else { self.lag_of(peer) });
        }
        let interval = self.settings.heartbeat_interval();
        let just_asked = asked_at.is_some_and(|at| self.now.saturating_sub(at) < interval);
        if has_log && !just_asked && self.now >= self.grants_expired_at() {
            *asked_at = Some(self.now);
            let request = StartLeaderElectionRequestProto {
                server_request: self.request_header(&transfer.to, 0),
                leader_last_entry: self.log.last().map(Into::into),
            };
            self.push(Effect::Send(transfer.to.clone(), Message::StartElection(request)));
        }
        Ok(())
    }

    fn lag_of(&self, peer: &Progress) -> TransferFailure {
        TransferFailure::Lagging { entries: self.log.next().saturating_sub(after(peer.held())) }
    }

    /// When the transfer next needs a tick; `Millis::MAX` without one.
    pub(crate) fn transfer_deadline(&self, leading: &Leading) -> Millis {
        let Some(transfer) = &leading.transfer else { return Millis::MAX };
        let times = match transfer.phase {
            Phase::CatchUp(state) => {
                [transfer.deadline, state.not_before.max(self.grants_expired_at())]
            }
            Phase::HandOver { deadline, .. } => [deadline, self.grants_expired_at()],
            Phase::Campaign { deadline } => [deadline; 2],
        };
        times.into_iter().filter(|at| self.now < *at).min().unwrap_or(Millis::MAX)
    }

    /// Advances the leadership transfer if the follower that replied is its target.
    pub(crate) fn transfer_saw_reply(&mut self, from: &PeerId) {
        if let Some(transfer) = self.transfer_to(from) {
            transfer.failures = 0;
            self.advance_transfer();
        }
    }

    /// A request to a follower has failed. If that is the target, writes go on and it is probed again soon.
    pub(crate) fn transfer_saw_failure(&mut self, peer: &PeerId) {
        let catch_up = self.catch_up_phase(self.now);
        let retry_at = self.now + (self.settings.election_timeout_min / RETRY_DIVISOR).max(1);
        let Some(transfer) = self.transfer_to(peer) else { return };
        transfer.failures += 1;
        if !matches!(transfer.phase, Phase::CatchUp(_)) {
            transfer.phase = catch_up;
        }
        if let Some(progress) = self.peer_mut(peer) {
            progress.retry_at = retry_at;
        }
        self.advance_transfer();
    }

    /// Keeps tracking a requested transfer after the leader stepped down, until a new leader is
    /// known.
    pub(crate) fn hand_over(&mut self, transfer: Transfer, now: Millis) {
        let Transfer { id: Some(id), to, deadline, .. } = transfer else { return };
        self.handing_over = Some(HandingOver { id, to, deadline: deadline.max(now) });
    }

    /// Completes a pending transfer when a new leader is known; it succeeded if that is the target.
    pub(crate) fn end_handing_over(&mut self) {
        let Some(it) = self.handing_over.take() else { return };
        let done = self.leader.as_ref() == Some(&it.to);
        self.finish(it.id, if done { Outcome::Done } else { Outcome::LeadershipLost });
    }

    pub(crate) fn tick_handing_over(&mut self) {
        if let Some(it) = self.handing_over.take_if(|it| self.now >= it.deadline) {
            self.finish(it.id, Outcome::TransferFailed(TransferFailure::NotElected));
        }
    }

    /// Begins a transfer to a follower of the highest priority that is up, if this member's is lower.
    pub(crate) fn yield_to_higher_priority(&mut self) {
        let conf = self.conf();
        let Some(leading) = self.leading() else { return };
        let busy = leading.transfer.is_some() || leading.staging.is_some();
        if busy || self.now < leading.yield_not_before {
            return;
        }
        let mine = conf.priority(&self.settings.id);
        let highest = conf.voters.iter().map(|id| conf.priority(id)).max().flatten();
        if mine.is_none() || mine >= highest {
            return;
        }
        let timeout = self.settings.election_timeout_min;
        let candidates = leading.progress.iter().filter(|(id, peer)| {
            let is_up = !peer.gone && self.now.saturating_sub(peer.last_reply) < timeout;
            let is_fit =
                self.now >= peer.rejoin.settled_at && !peer.write_latency.is_slow(self.now);
            is_up && is_fit && conf.priority(id) == highest
        });
        if let Some((target, _)) = candidates.max_by_key(|(_, peer)| peer.held()) {
            self.start_transfer(None, target.clone(), timeout.saturating_mul(2));
        }
    }

    /// Handles `startLeaderElection` from a leader that transfers leadership to this node:
    /// campaigns at once, without a pre-vote.
    pub fn start_election_request(
        &mut self,
        now: Millis,
        to: ReplyTo,
        request: &StartLeaderElectionRequestProto,
    ) {
        self.advance_clock(now);
        let Some(header) = &request.server_request else { return };
        let leader = PeerId::from_wire(&header.requestor_id);
        let theirs: Option<TermIndex> = last_from_wire(request.leader_last_entry.as_ref());
        let willing = theirs.is_some_and(|last| self.recognize_leader(&leader, last.term))
            && matches!(self.role, RoleState::Follower(_))
            && self.may_campaign()
            && !self.is_bound_by_lease()
            && self.log.last() >= theirs
            // A leader serves nothing until it has applied its log.
            && after(self.commit).saturating_sub(after(self.applied)) <= self.settings.staging_gap_max;
        // A repeated request: declining it would make the leader resume writes, and cost this node the election.
        let is_campaigning = matches!(self.role, RoleState::Candidate { .. })
            && theirs.is_some_and(|last| last.term < self.hard.term);
        let server_reply = self.reply_header(header, willing || is_campaigning);
        let reply = StartLeaderElectionReplyProto { server_reply };
        self.reply(to, Reply::StartElection(reply));
        if willing {
            self.campaign(true);
        }
    }

    /// Handles the transfer target's reply to `startLeaderElection`. If the target declines, writes
    /// resume, and a requested transfer is retried with exponential back-off.
    pub fn start_election_reply(
        &mut self,
        now: Millis,
        from: &PeerId,
        reply: &StartLeaderElectionReplyProto,
    ) {
        self.advance_clock(now);
        let Some(transfer) = self.transfer_to(from) else { return };
        let Phase::HandOver { asked_at: Some(_), deadline } = transfer.phase else { return };
        if reply.server_reply.as_ref().is_some_and(|header| header.success) {
            transfer.phase = Phase::Campaign { deadline };
            return self.step_down_if_disk_lags();
        }
        let (is_requested, declined) = (transfer.id.is_some(), transfer.declined);
        let pause = self.settings.heartbeat_interval().saturating_mul(1 << declined.min(16));
        let catch_up = self.catch_up_phase(self.now.saturating_add(pause));
        let now = self.now;
        let Some(transfer) = self.transfer_to(from) else { return };
        (transfer.phase, transfer.declined) = (catch_up, declined + 1);
        if !is_requested {
            transfer.deadline = now;
        } else if declined == 0
            && let Some(peer) = self.peer_mut(from)
        {
            // A notification that arrived late can have started an installation that the leader knows nothing of.
            peer.may_lack_members = true;
            self.restate_configuration();
        }
        self.advance_transfer();
    }
}
