//! What an SCM waits for after its start and after a failover: see `docs/reference/timeouts.md`.
//!
//! Followers get the reports of datanodes too, so a deadline counts from a replicated time or from this SCM's start. A wait that counts
//! from the election never ends under frequent failovers, so each caller of [`Core::time_as_leader`] says why it needs that.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::ops::Range;

use hdds_types::DatanodeId;
use rustc_hash::FxHashSet;

use crate::ledger::{Container, Ledger};
use crate::node::Node;
use crate::{Core, Millis, ReplicatedCall};

/// The number of its own terms that an SCM remembers.
const TERMS_MAX: usize = 256;
/// The name of a replicated setting that holds a leader's term, and the wall-clock time at which its wait before discarding replicas began.
const DISCARD_WAIT: &str = "OzonideDiscardWait";
/// A new leader does not continue its predecessor's wait if less than this is left: clocks differ, and the predecessor may not have stepped down yet.
const HANDOVER_MARGIN_MS: Millis = 15_000;

/// The events that waits count from.
pub(crate) struct Waits {
    started: Millis,
    /// When this SCM became the leader, or else when it started.
    leads_since: Millis,
    /// When this SCM was last seen to lead.
    led_until: Millis,
    earlier_terms: VecDeque<Range<Millis>>,
    /// Whether each running datanode has sent a heartbeat in this term.
    has_heard_all: bool,
    /// No earlier leader has discarded a replica after this time.
    discards_ended: Millis,
    /// The members of the pipelines at the start. SCM stores no other list of datanodes.
    expected: FxHashSet<DatanodeId>,
    have_all_reported: bool,
}

impl Waits {
    pub(crate) fn new(ledger: &Ledger, now: Millis) -> Self {
        let expected = pipeline_members(ledger).collect();
        Self {
            started: now,
            leads_since: now,
            led_until: now,
            earlier_terms: VecDeque::new(),
            has_heard_all: false,
            discards_ended: now,
            expected,
            have_all_reported: false,
        }
    }

    pub(crate) fn become_leader(&mut self, now: Millis) {
        self.earlier_terms.push_front(self.leads_since..self.led_until);
        self.earlier_terms.truncate(TERMS_MAX);
        (self.leads_since, self.led_until, self.discards_ended) = (now, now, now);
        self.has_heard_all = false;
    }
}

fn is_running(node: &Node) -> bool {
    node.is_alive() && !node.is_silent
}

fn pipeline_members(ledger: &Ledger) -> impl Iterator<Item = DatanodeId> {
    ledger.pipelines().flat_map(|pipeline| pipeline.members.iter().copied())
}

impl Core {
    /// The time since this SCM's last election.
    pub(crate) fn time_as_leader(&self, now: Millis) -> Millis {
        now.saturating_sub(self.waits.leads_since)
    }

    /// For how long this leader has led since `start`, in all its terms.
    pub(crate) fn time_led_since(&self, start: Millis, now: Millis) -> Millis {
        let terms = self
            .waits
            .earlier_terms
            .iter()
            .cloned()
            .chain(std::iter::once(self.waits.leads_since..now));
        terms.map(|term| term.end.saturating_sub(term.start.max(start))).sum()
    }

    /// Takes over the waits of the previous leader. Call this after [`Self::become_leader`] if the group has other voters.
    pub fn continue_waits(&mut self, now: Millis) {
        let Some(term) = self.leader_term else { return };
        self.to_prompt.extend(
            self.nodes.iter().filter(|it| is_running(it)).map(|it| (it.id, it.details.clone())),
        );
        let waited = self.discard_wait_before(term, now).unwrap_or(0);
        self.waits.discards_ended = now.saturating_sub(waited);
        let value = format!("{term} {}", self.ledger.wall(now).saturating_sub(waited)).into();
        self.propose(ReplicatedCall::SaveConfiguration { service: DISCARD_WAIT.to_owned(), value });
    }

    /// How long the previous leader has waited, if it was still waiting and so has discarded nothing. The setting must be from the term just
    /// before, since a term without it may have had a leader of another release.
    fn discard_wait_before(&self, term: u64, now: Millis) -> Option<Millis> {
        let (previous, since) =
            std::str::from_utf8(self.ledger.setting(DISCARD_WAIT)?).ok()?.split_once(' ')?;
        let waited = self.ledger.wall(now).checked_sub(since.parse().ok()?)?;
        let was_waiting =
            waited.saturating_add(HANDOVER_MARGIN_MS) < self.rules.wait_after_safe_mode_ms;
        let is_certain = term.checked_sub(1) == previous.parse().ok()
            && self.ledger.wall_doubt_ms < HANDOVER_MARGIN_MS;
        (was_waiting && is_certain).then_some(waited)
    }

    /// Whether this leader lacks a heartbeat or the full report of the datanode.
    pub(crate) fn is_unheard(&self, node: &Node) -> bool {
        self.leader_term.is_some()
            && (node.last_heartbeat <= self.waits.leads_since
                || node.registration_required_at.is_some())
    }

    /// Whether this SCM has led for one heartbeat of each datanode, which brings what it has missed as a follower.
    pub fn is_informed_leader(&self, now: Millis) -> bool {
        self.leader_term.is_some()
            && (self.waits.has_heard_all || self.time_as_leader(now) >= self.rules.silent_after_ms)
    }

    /// How long datanodes have been able to report to this SCM. The time as a follower counts once it is an informed leader.
    pub(crate) fn time_observed(&self, now: Millis) -> Millis {
        match self.is_informed_leader(now) {
            true => now.saturating_sub(self.waits.started),
            false => self.time_as_leader(now),
        }
    }

    /// How long this SCM has observed the container in its current state. A wrong clock may have dated the change in the future.
    pub(crate) fn time_in_state(&self, container: &Container, now: Millis) -> Millis {
        self.ledger.wall(now).abs_diff(container.state_entered_ms).min(self.time_observed(now))
    }

    /// Ends the wait after safe mode once every expected datanode has registered, and any other has had time for a heartbeat.
    pub(crate) fn check_reports_complete(&mut self, now: Millis) {
        self.check_term(now);
        let Some(exited) = self.safe_mode.exited_ms() else { return };
        // The tables of a new or restored SCM do not show which datanodes exist.
        let knows_datanodes = !self.waits.expected.is_empty() && self.adoption.is_idle();
        if self.rules.wait_ends_with_reports
            && self.awaits_reports(now)
            && knows_datanodes
            && now.saturating_sub(exited.max(self.last_registration)) >= self.rules.silent_after_ms
        {
            let is_registered = |id| self.nodes.get(id).is_some();
            let are_all_registered = self.waits.expected.iter().copied().all(is_registered)
                && pipeline_members(&self.ledger).all(is_registered);
            self.waits.have_all_reported = are_all_registered;
        }
    }

    fn check_term(&mut self, now: Millis) {
        if self.leader_term.is_none() {
            return;
        }
        self.waits.led_until = now;
        if !self.is_informed_leader(now) && !self.awaits_reports(now) {
            // If most datanodes are silent, this SCM may have been cut off from them.
            let running = || self.nodes.iter().filter(|node| is_running(node));
            self.waits.has_heard_all = 2 * running().count() > self.nodes.len()
                && !running().any(|node| self.is_unheard(node));
        }
    }

    /// Whether datanodes may still be returning after this SCM's start.
    pub(crate) fn awaits_reports(&self, now: Millis) -> bool {
        !self.waits.have_all_reported
            && self.safe_mode.waits_after_exit(now, self.rules.wait_after_safe_mode_ms)
    }

    /// Whether block deletions may be sent. A replica that is not reported yet would miss them.
    pub fn deletes_blocks(&self, now: Millis) -> bool {
        self.leader_term.is_some() && !self.awaits_reports(now)
    }

    /// Whether replications may be scheduled: this SCM leads, the manager is running, and all
    /// datanodes have had time to report.
    pub fn replicates(&self, now: Millis) -> bool {
        self.leader_term.is_some()
            && self.replication.running
            && !self.awaits_reports(now)
            && now >= self.reports_due()
    }

    /// The time from which replications may be scheduled. A new leader waits only for one heartbeat of each datanode. At worst it repeats a
    /// replication of its predecessor, which leaves a surplus replica.
    pub(crate) fn reports_due(&self) -> Millis {
        let wait = self.rules.wait_after_safe_mode_ms;
        let heard = self.heartbeats_due();
        let exited = self.safe_mode.exited_ms().filter(|_| !self.waits.have_all_reported);
        heard.max(self.adoption.last_ms.max(exited.unwrap_or(0)).saturating_add(wait))
    }

    fn heartbeats_due(&self) -> Millis {
        if self.waits.has_heard_all {
            return self.waits.leads_since;
        }
        self.waits
            .leads_since
            .saturating_add(self.rules.wait_after_safe_mode_ms.min(self.rules.silent_after_ms))
    }

    /// Whether replicas may also be deleted, moved or force-closed by hand.
    pub(crate) fn discards_replicas(&self, now: Millis) -> bool {
        self.replicates(now) && now >= self.discards_due()
    }

    /// The time from which replicas may be discarded. That cannot be undone, so this wait is never cut short: the commands of earlier
    /// leaders, which are not replicated, must have had time to take effect.
    pub(crate) fn discards_due(&self) -> Millis {
        let since = self.waits.discards_ended.max(self.safe_mode.exited_ms().unwrap_or(0));
        since.saturating_add(self.rules.wait_after_safe_mode_ms).max(self.heartbeats_due())
    }
}
