//! Leader election: requesting and granting votes (`LeaderElection`, `VoteContext`).
//!
//! ```text
//!   follower ── timeout ──► PRE_VOTE at the current term ── passed ──► ELECTION at term + 1 ── passed ──► leader
//!      ▲                      │        ▲    │ timeout                     │       │ timeout
//!      └──────── rejected ────┘        └────┘◄──────────── back to PRE_VOTE ──────┘
//! ```
//! A pre-vote changes no persistent state; only ELECTION raises the term and is persisted. So the votes of an election that has timed out still count
//! during the next pre-vote.

use std::collections::{BTreeMap, BTreeSet};

use ratis_proto::common::{RequestVoteReplyProto, RequestVoteRequestProto, TermIndexProto};

use crate::conf::Conf;
use crate::core::{Core, RoleState};
use crate::effect::{Effect, Message, Reply, ReplyTo};
use crate::follower::Following;
use crate::types::{Millis, PeerId, TermIndex, last_from_wire, last_to_wire};

/// A candidate with a majority waits the election timeout divided by this for peers of higher
/// priority to reply. Ratis waits the whole timeout, which delays failover from a hung leader.
const PRIORITY_WAIT_DIVISOR: Millis = 10;
/// How many elections a node may lose with shortened timeouts before it uses normal ones again.
const HURRIED_ELECTIONS: u32 = 3;
/// How often the timeout of an election doubles after earlier ones have timed out.
const TIMEOUT_DOUBLINGS_MAX: u32 = 3;

/// The phase of a campaign: the pre-vote, or the election that raises the term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    PreVote,
    Election,
}

/// The result of a vote request to one peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Answer {
    Granted,
    Denied,
    Failed,
}

/// A candidate's state during one round of vote requests.
#[derive(Clone, Debug)]
pub(crate) struct Campaign {
    pub(crate) phase: Phase,
    pub(crate) deadline: Millis,
    /// Until this time a candidate with a majority waits for the replies of higher-priority peers.
    priority_deadline: Millis,
    asked: usize,
    answers: BTreeMap<PeerId, Answer>,
    /// Who has voted for this node in the current term; `None` unless it has been a candidate since it raised the term.
    votes: Option<BTreeSet<PeerId>>,
}

/// The result of a voting round, given the replies received so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Tally {
    Passed,
    Rejected,
    Open,
}

impl Core {
    /// Starts a new campaign. `forced`, used for a leadership transfer, skips the pre-vote.
    pub(crate) fn campaign(&mut self, forced: bool) {
        let phase =
            if forced || !self.settings.pre_vote { Phase::Election } else { Phase::PreVote };
        self.ask(phase);
    }

    fn ask(&mut self, phase: Phase) {
        self.leader = None;
        if phase == Phase::Election {
            self.hard.term = self.hard.term.saturating_add(1);
            self.hard.voted_for = Some(self.settings.id.clone());
            self.save_vote();
            // Other nodes with shortened timeouts may split the vote, so back off with each
            // election.
            self.hurried_elections += 1;
            if self.hurried_elections > HURRIED_ELECTIONS {
                self.hurry_until = 0;
            }
        }
        let votes = match (phase, &mut self.role) {
            (Phase::Election, _) => Some(BTreeSet::new()),
            (Phase::PreVote, RoleState::Candidate(earlier)) => earlier.votes.take(),
            (Phase::PreVote, _) => None,
        };
        let timeout = self.next_campaign_timeout(phase);
        let voters = self.conf().other_voters(&self.settings.id);
        self.role = RoleState::Candidate(Campaign {
            phase,
            deadline: self.now.saturating_add(timeout),
            priority_deadline: self.now.saturating_add(timeout / PRIORITY_WAIT_DIVISOR),
            asked: voters.len(),
            answers: BTreeMap::new(),
            votes,
        });
        self.announce();
        if voters.is_empty() {
            self.passed(phase);
            return;
        }
        for voter in voters {
            let request = RequestVoteRequestProto {
                server_request: self.request_header(&voter, self.hard.term),
                candidate_term: self.hard.term,
                // Absent for an empty log, as Ratis does.
                candidate_last_entry: self.log.last().map(Into::into),
                pre_vote: phase == Phase::PreVote,
            };
            self.push(Effect::Send(voter, Message::Vote(request)));
        }
    }

    fn passed(&mut self, phase: Phase) {
        match phase {
            Phase::PreVote => self.ask(Phase::Election),
            Phase::Election => self.become_leader(),
        }
    }

    /// Handles a peer's vote reply. The caller passes the original `request`, because Ratis replies
    /// do not identify it.
    pub fn vote_reply(
        &mut self,
        now: Millis,
        from: &PeerId,
        request: &RequestVoteRequestProto,
        reply: &RequestVoteReplyProto,
    ) {
        self.advance_clock(now);
        if reply.is_candidate_log_committed {
            self.commit_by_vote(last_from_wire(request.candidate_last_entry.as_ref()));
        }
        let is_of_election = !request.pre_vote && request.candidate_term == self.hard.term;
        let granted = reply.server_reply.as_ref().is_some_and(|header| header.success);
        // Once entries are committed, the vote of a peer that lost its log must not count. During a
        // membership change an empty log is normal.
        let counts =
            self.commit.is_none() || self.conf().is_joint() || has_log(reply.last_entry.as_ref());
        if is_of_election && granted && counts && reply.term <= self.hard.term {
            self.count_vote(from);
        }
        if !self.is_asking(request) {
            return;
        }
        if reply.should_shutdown {
            self.become_follower(self.hard.term, None);
            self.push(Effect::Removed);
            return;
        }
        if reply.term > self.hard.term {
            self.become_follower(reply.term, None);
            return;
        }
        let answer = if granted && counts { Answer::Granted } else { Answer::Denied };
        let vetoed = !granted && self.outranks_me(from);
        self.answered(from, answer);
        if vetoed && self.is_asking(request) {
            self.become_follower(self.hard.term, None);
            return;
        }
        self.decide();
    }

    /// Commits the log up to an entry that a voter knows to be committed. A member that is cut off from the leader alone would
    /// otherwise never apply its last entries, and reads that wait for them would fail.
    fn commit_by_vote(&mut self, entry: Option<TermIndex>) {
        if self.leading().is_none()
            && let Some(entry) = entry.filter(|it| self.log.contains(*it))
        {
            self.commit_target = self.commit_target.max(Some(entry.index));
            self.follow_commit();
        }
    }

    /// Records a vote in the current term, which can win an election that has timed out. Slow disks delay the votes of every term
    /// alike, so a new term would only begin the wait again.
    fn count_vote(&mut self, from: &PeerId) {
        let RoleState::Candidate(Campaign { phase, votes: Some(votes), .. }) = &mut self.role
        else {
            return;
        };
        votes.insert(from.clone());
        let (is_late, votes) = (*phase == Phase::PreVote, votes.clone());
        if is_late && self.conf().has_majority(|id| *id == self.settings.id || votes.contains(id)) {
            self.become_leader();
        }
    }

    /// Records that a vote request to a peer failed without a reply.
    pub fn vote_failed(&mut self, now: Millis, from: &PeerId, request: &RequestVoteRequestProto) {
        self.advance_clock(now);
        if self.is_asking(request) {
            self.answered(from, Answer::Failed);
            self.decide();
        }
    }

    fn is_asking(&self, request: &RequestVoteRequestProto) -> bool {
        let RoleState::Candidate(campaign) = &self.role else { return false };
        planted!(self, VoteFromOtherRound)
            || (request.candidate_term == self.hard.term
                && request.pre_vote == (campaign.phase == Phase::PreVote))
    }

    /// Records a peer's vote. Only its first result in a round counts.
    fn answered(&mut self, from: &PeerId, answer: Answer) {
        if let RoleState::Candidate(campaign) = &mut self.role {
            campaign.answers.entry(from.clone()).or_insert(answer);
        }
    }

    fn outranks_me(&self, other: &PeerId) -> bool {
        let conf = self.conf();
        conf.priority(other) > conf.priority(&self.settings.id)
    }

    fn decide(&mut self) {
        let RoleState::Candidate(campaign) = &self.role else { return };
        let phase = campaign.phase;
        match self.tally(campaign) {
            Tally::Passed => self.passed(phase),
            Tally::Rejected => self.become_follower(self.hard.term, None),
            Tally::Open => {}
        }
    }

    fn tally(&self, campaign: &Campaign) -> Tally {
        let me = &self.settings.id;
        let conf = self.conf();
        let answer = |id: &PeerId| campaign.answers.get(id).copied();
        let majority = conf.has_majority(|id| id == me || answer(id) == Some(Answer::Granted));
        if planted!(self, MinorityWins) && campaign.phase == Phase::Election {
            return Tally::Passed;
        }
        let all_answered = campaign.answers.len() >= campaign.asked;
        // A majority wins only after the higher-priority peers have replied, failed or timed out.
        let superiors_heard = conf.voters.iter().all(|id| {
            !self.outranks_me(id) || matches!(answer(id), Some(Answer::Granted | Answer::Denied))
        });
        if majority && (superiors_heard || all_answered || self.now >= campaign.priority_deadline) {
            return Tally::Passed;
        }
        let rejected = conf.is_rejected(|id| answer(id) == Some(Answer::Denied));
        if rejected || all_answered { Tally::Rejected } else { Tally::Open }
    }

    pub(crate) fn tick_candidate(&mut self) {
        let RoleState::Candidate(campaign) = &self.role else { return };
        let (phase, timed_out) = (campaign.phase, self.now >= campaign.deadline);
        if timed_out && phase == Phase::Election {
            self.timeout_doublings = TIMEOUT_DOUBLINGS_MAX.min(self.timeout_doublings + 1);
        }
        if self.tally(campaign) == Tally::Passed {
            self.passed(phase);
        } else if timed_out && self.may_campaign() {
            self.campaign(false);
        } else if timed_out {
            self.become_follower(self.hard.term, None);
        }
    }

    pub(crate) fn candidate_deadline(&self, campaign: &Campaign) -> Millis {
        if self.now < campaign.priority_deadline {
            campaign.priority_deadline
        } else {
            campaign.deadline
        }
    }

    /// Whether this node may start an election. It must be an old or new voter, or its removal must
    /// be uncommitted, since it may be the only node that has that configuration entry.
    pub(crate) fn may_campaign(&self) -> bool {
        let conf = self.conf();
        let me = &self.settings.id;
        let votes = conf.is_voter(me) || conf.old_voters.contains(me) || !self.is_settled(conf);
        let knows_members = !self.installation.members_unknown;
        self.initialized && !self.elections_paused && !self.stalled && votes && knows_members
    }

    /// Whether the configuration is committed.
    pub(crate) fn is_settled(&self, conf: &Conf) -> bool {
        conf.at.is_none_or(|at| Some(at.index) <= self.commit)
    }

    /// Whether this node is the preferred leader: the voter of highest priority, with ties broken
    /// by lowest id.
    fn is_preferred(&self) -> bool {
        let conf = self.conf();
        let me = &self.settings.id;
        let rank = |id| (conf.priority(id), std::cmp::Reverse(id));
        conf.is_voter(me) && conf.other_voters(me).iter().all(|other| rank(other) < rank(me))
    }

    pub(crate) fn next_election_timeout(&mut self) -> Millis {
        let me = &self.settings.id;
        if self.conf().is_voter(me) && self.conf().other_voters(me).is_empty() {
            return 0;
        }
        if let Some(delay) = self.first_election_delay() {
            return delay;
        }
        if self.now < self.hurry_until {
            return self.jitter.hurried(&self.settings, self.hurried_elections);
        }
        self.jitter.election_timeout(&self.settings, self.promised_heartbeat)
    }

    fn next_campaign_timeout(&mut self, phase: Phase) -> Millis {
        if phase == Phase::PreVote && self.now < self.hurry_until {
            let wait = self.jitter.hurried(&self.settings, self.hurried_elections);
            return wait.saturating_mul(2);
        }
        let timeout = self.jitter.election_timeout(&self.settings, self.promised_heartbeat);
        if phase == Phase::Election {
            // The voters sync their votes. If that outlasts every election, the group never has a
            // leader, and each attempt adds to the load of the disks.
            return timeout.saturating_mul(1 << self.timeout_doublings);
        }
        // A peer may be starting: ask again soon.
        self.first_election_delay().map_or(timeout, |delay| timeout.min(delay.saturating_mul(10)))
    }

    fn first_election_delay(&self) -> Option<Millis> {
        let delay = self.settings.first_election_delay;
        let delay = delay.filter(|_| self.settings.pre_vote && !self.met_leader)?;
        // A group of two has had no majority without this member, and its former leader campaigns only after its rest.
        let has_returned =
            self.log.last().is_some() && self.conf().other_voters(&self.settings.id).len() == 1;
        (self.is_preferred() || has_returned).then_some(delay)
    }

    // ---- voting -------------------------------------------------------------------------------

    /// Handles a candidate's vote request. A vote in a real election is synced before the reply is
    /// sent.
    pub fn vote_request(&mut self, now: Millis, to: ReplyTo, request: RequestVoteRequestProto) {
        self.advance_clock(now);
        let Some(header) = request.server_request.clone() else { return };
        let candidate = PeerId::from_wire(&header.requestor_id);
        let phase = if request.pre_vote { Phase::PreVote } else { Phase::Election };
        let last = request.candidate_last_entry.as_ref();
        let recognized = self.recognizes(&candidate, last, request.candidate_term, phase);
        let granted = recognized && self.grants(&candidate, last);
        if recognized && phase == Phase::Election {
            // Adopt the candidate's term even if its log is too old to get the vote.
            let raised = request.candidate_term > self.hard.term;
            let led = self.leading().is_some();
            self.step_back(request.candidate_term);
            if granted {
                self.hard.voted_for = Some(candidate.clone());
            } else if led {
                self.hurry_after_deposition();
            }
            if (raised || granted) && !planted!(self, VoteNotSaved) {
                self.save_vote();
            }
        }
        if granted {
            if phase == Phase::Election {
                self.hurry_until = 0;
                self.end_rest();
            } else if self.yields_to(&candidate) {
                self.step_back(self.hard.term);
            }
            // A pre-vote does not end the wait after stepping down: the candidate's real vote
            // request must still find this node waiting.
            self.reset_election_timer();
        }
        let should_shutdown = !granted
            && self.leading().is_some_and(|leading| !leading.progress.contains_key(&candidate))
            && self.has_expelled(&candidate, last);
        let reply = RequestVoteReplyProto {
            server_reply: self.reply_header(&header, granted),
            term: self.hard.term,
            should_shutdown,
            last_entry: Some(last_to_wire(self.log.last())),
            is_candidate_log_committed: last_from_wire(last)
                .is_some_and(|it| Some(it.index) <= self.commit && self.log.contains(it)),
        };
        self.reply(to, Reply::Vote(reply));
        if recognized && !granted && phase == Phase::PreVote && self.must_stand_in_for(&candidate) {
            self.campaign(false);
        }
    }

    /// Whether this node's denial is a veto, so that the group has no leader until it campaigns itself. Its own timeout may be far
    /// longer than the candidate's: a former leader was promised no heartbeats, and may rest with a longer log.
    fn must_stand_in_for(&self, candidate: &PeerId) -> bool {
        let conf = self.conf();
        matches!(self.role, RoleState::Follower(_))
            && conf.priority(&self.settings.id) > conf.priority(candidate)
            && self.settings.pre_vote
            && self.may_campaign()
    }

    /// Whether this node abandons its own pre-vote after it has granted that of `rival`. If both passed, they would split the votes of
    /// the next term. The id breaks the tie, and a candidate that may still get late votes goes on.
    fn yields_to(&self, rival: &PeerId) -> bool {
        let is_pre_candidate = matches!(
            self.role,
            RoleState::Candidate(Campaign { phase: Phase::PreVote, votes: None, .. })
        );
        is_pre_candidate && *rival < self.settings.id
    }

    /// Whether a candidate is eligible for this node's vote, before their logs are compared.
    ///
    /// Ratis requires the candidate to be in the voter's configuration. That can block a group
    /// forever if the voter has missed a membership change and its vote is needed to elect a new
    /// member. Here, membership excludes only a candidate that has certainly missed its own
    /// removal. A listener also votes if asked: only voters are asked, so it has been promoted and
    /// does not know yet.
    fn recognizes(
        &mut self,
        candidate: &PeerId,
        last: Option<&TermIndexProto>,
        term: u64,
        phase: Phase,
    ) -> bool {
        if candidate == &self.settings.id || self.has_expelled(candidate, last) {
            return false;
        }
        // A joining node may be a former member that lost its state, so it does not vote before it
        // has the whole configuration history.
        if !self.initialized {
            return false;
        }
        if self.is_bound_by_lease() && !planted!(self, VoteIgnoresLease) {
            return false;
        }
        if phase == Phase::Election {
            if self.hard.term > term {
                return false;
            }
            if self.hard.term < term {
                return true;
            }
            let other = self.hard.voted_for.as_ref().is_some_and(|voted| voted != candidate);
            if other && !planted!(self, VoteTwice) {
                return false;
            }
        }
        !self.has_other_leader(candidate)
    }

    /// Whether this node has a live leader other than the candidate, and so withholds its vote
    /// (leader stickiness). A node whose own election is under way does too: while the votes are synced, a rival would raise the term
    /// and depose the winner.
    fn has_other_leader(&mut self, candidate: &PeerId) -> bool {
        match &self.role {
            RoleState::Leader(_) => self.check_leadership(),
            RoleState::Candidate(campaign) => campaign.phase == Phase::Election,
            RoleState::Follower(following) => {
                let shortest_timeout = self.settings.shortest_timeout(self.promised_heartbeat);
                let fresh = self.now.saturating_sub(following.led_at) < shortest_timeout;
                fresh && self.leader.as_ref().is_some_and(|leader| leader != candidate)
            }
        }
    }

    /// Whether the candidate's log, or with equal logs its priority, qualifies it for this node's
    /// vote.
    fn grants(&self, candidate: &PeerId, last: Option<&TermIndexProto>) -> bool {
        let mine = self.log.last();
        let theirs = last_from_wire(last);
        if planted!(self, VoteForOldLog) {
            return true;
        }
        match mine.cmp(&theirs) {
            std::cmp::Ordering::Less => true,
            std::cmp::Ordering::Greater => false,
            // A voter that is leaving the group has no priority. A leader that just stepped down
            // ignores its priority too; otherwise the group would have no leader during its wait,
            // as in Ratis.
            std::cmp::Ordering::Equal => {
                self.rests()
                    || self.conf().priority(&self.settings.id) <= self.conf().priority(candidate)
            }
        }
    }

    /// Whether this node recently stepped down as leader and is still waiting before it campaigns.
    fn rests(&self) -> bool {
        let RoleState::Follower(following) = &self.role else { return false };
        following.campaign_not_before.is_some_and(|until| self.now < until)
    }

    /// Whether the candidate was removed from the group without noticing.
    fn has_expelled(&self, candidate: &PeerId, last: Option<&TermIndexProto>) -> bool {
        let conf = self.conf();
        // The candidate's log ends before the configuration entry, or in an earlier term.
        let behind = match (last_from_wire(last), conf.at) {
            (Some(last), Some(at)) => last.index < at.index || last.term < at.term,
            (None, _) => true,
            (Some(_), None) => false,
        };
        let known = conf.is_member(candidate) || conf.voters.is_empty();
        !conf.is_joint() && self.is_settled(conf) && !known && behind
    }

    // ---- stepping down ------------------------------------------------------------------------

    /// Becomes a follower in `term` (the current one or higher) and persists the term if it is new.
    /// Any campaign or pending leader operation ends.
    pub(crate) fn become_follower(&mut self, term: u64, campaign_not_before: Option<Millis>) {
        let raised = term > self.hard.term;
        self.step_back(term);
        if raised {
            self.save_vote();
        }
        if let RoleState::Follower(following) = &mut self.role {
            following.campaign_not_before = campaign_not_before;
        }
    }

    /// Becomes a follower like [`Self::become_follower`], but does not persist the term.
    fn step_back(&mut self, term: u64) {
        let led = matches!(self.role, RoleState::Leader(_));
        if term > self.hard.term {
            self.hard.term = term;
            self.hard.voted_for = None;
            self.leader = None;
        }
        if led {
            self.leader = None;
            self.stop_leading();
        }
        let timeout = self.next_election_timeout();
        self.role = RoleState::Follower(Following::new(self.now, timeout));
        self.announce();
    }

    /// Reports that the engine has begun to execute an [`Effect::SaveVote`]. The election timer stands still until
    /// [`Self::vote_synced`], since no peer can respond to messages that are held back.
    pub fn vote_sync_began(&mut self, now: Millis) {
        self.advance_clock(now);
        self.vote_sync_began = Some(self.now);
    }

    /// Reports that the vote is durable, and lets the election timer run on.
    pub fn vote_synced(&mut self, now: Millis) {
        self.advance_clock(now);
        let Some(began) = self.vote_sync_began.take() else { return };
        let pause = self.now - began;
        match &mut self.role {
            RoleState::Follower(_) => self.reset_election_timer(),
            RoleState::Candidate(campaign) => {
                campaign.deadline = campaign.deadline.saturating_add(pause);
                campaign.priority_deadline = campaign.priority_deadline.saturating_add(pause);
            }
            RoleState::Leader(_) => {}
        }
    }

    /// Lengthens this member's election timeouts, so that it wins only if no other voter can. A leadership transfer ignores the delay.
    pub fn set_campaign_delay(&mut self, delay: Millis) {
        let applies = delay > 0 && !self.conf().other_voters(&self.settings.id).is_empty();
        self.campaign_delay = if applies { delay } else { 0 };
    }

    /// Stops or resumes campaigning (`leaderElectionManagement`).
    pub fn pause_elections(&mut self, now: Millis, paused: bool) {
        self.advance_clock(now);
        self.elections_paused = paused;
        if paused && matches!(self.role, RoleState::Candidate(_)) {
            self.become_follower(self.hard.term, None);
        }
    }
}

/// Whether a voter has a log: (0, -1) says no. A missing field or (0, 0) comes from an old version.
fn has_log(last: Option<&TermIndexProto>) -> bool {
    last.is_none_or(|last| last.term > 0 || last.index == 0)
}
