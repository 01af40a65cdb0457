//! What an SCM waits for after its start and after a failover: see `docs/reference/timeouts.md`.
//!
//! Followers get the reports of datanodes too, so a deadline counts from a replicated time or from this SCM's start. A wait that counts
//! from the election never ends under frequent failovers, so each caller of [`Core::time_as_leader`] says why it needs that.

#[cfg(test)]
mod tests;

use hdds_types::DatanodeId;
use rustc_hash::FxHashSet;

use crate::ledger::{Container, Ledger};
use crate::{Core, Millis};

/// The events that waits count from.
pub(crate) struct Waits {
    started: Millis,
    /// When this SCM became the leader, or else when it started.
    leads_since: Millis,
    /// The members of the pipelines at the start. SCM stores no other list of datanodes.
    expected: FxHashSet<DatanodeId>,
    have_all_reported: bool,
}

impl Waits {
    pub(crate) fn new(ledger: &Ledger, now: Millis) -> Self {
        let expected = pipeline_members(ledger).collect();
        Self { started: now, leads_since: now, expected, have_all_reported: false }
    }

    pub(crate) fn become_leader(&mut self, now: Millis) {
        self.leads_since = now;
    }
}

fn pipeline_members(ledger: &Ledger) -> impl Iterator<Item = DatanodeId> {
    ledger.pipelines().flat_map(|pipeline| pipeline.members.iter().copied())
}

impl Core {
    /// The time since this SCM's last election.
    pub(crate) fn time_as_leader(&self, now: Millis) -> Millis {
        now.saturating_sub(self.waits.leads_since)
    }

    /// Whether this SCM has led for one heartbeat of each datanode, which brings what it has missed as a follower.
    pub fn is_informed_leader(&self, now: Millis) -> bool {
        self.leader_term.is_some() && self.time_as_leader(now) >= self.rules.silent_after_ms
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

    /// A new leader waits only for one heartbeat of each datanode. At worst it repeats a replication of its predecessor, which leaves
    /// a surplus replica.
    pub(crate) fn reports_due(&self) -> Millis {
        let wait = self.rules.wait_after_safe_mode_ms;
        let heard = self.waits.leads_since.saturating_add(wait.min(self.rules.silent_after_ms));
        let exited = self.safe_mode.exited_ms().filter(|_| !self.waits.have_all_reported);
        heard.max(self.adoption.last_ms.max(exited.unwrap_or(0)).saturating_add(wait))
    }

    /// Whether replicas may also be deleted, moved or force-closed by hand.
    pub(crate) fn discards_replicas(&self, now: Millis) -> bool {
        self.replicates(now) && now >= self.discards_due()
    }

    /// A discarded replica is gone for good, so this wait is never cut short: the commands of the previous leader, which are not
    /// replicated, must have had time to take effect.
    pub(crate) fn discards_due(&self) -> Millis {
        let since = self.waits.leads_since.max(self.safe_mode.exited_ms().unwrap_or(0));
        since.saturating_add(self.rules.wait_after_safe_mode_ms)
    }
}
