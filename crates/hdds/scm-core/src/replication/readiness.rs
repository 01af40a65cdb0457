//! When a leader knows enough to replicate, and when to discard replicas.

use crate::{Core, Millis};

impl Core {
    /// Whether replications may be scheduled: this SCM leads, the manager is running, and all
    /// datanodes have had time to report.
    pub fn replicates(&self, now: Millis) -> bool {
        self.leader_term.is_some()
            && self.replication.running
            && !self.safe_mode.waits_after_exit(now, self.rules.wait_after_safe_mode_ms)
            && now >= self.reports_due()
    }

    /// Followers get the reports too, so a new leader waits only for one heartbeat of each datanode.
    /// At worst it repeats a replication of its predecessor, which leaves a surplus replica.
    pub(super) fn reports_due(&self) -> Millis {
        let wait = self.rules.wait_after_safe_mode_ms;
        let heard = self.leads_since.saturating_add(wait.min(self.rules.silent_after_ms));
        heard.max(self.adoption.last_ms.saturating_add(wait))
    }

    /// Whether replicas may also be deleted, moved or force-closed by hand. That cannot be undone, so
    /// the commands of the previous leader must have had time to take effect.
    pub(crate) fn discards_replicas(&self, now: Millis) -> bool {
        self.replicates(now) && now >= self.former_commands_due()
    }

    pub(super) fn former_commands_due(&self) -> Millis {
        self.leads_since.saturating_add(self.rules.wait_after_safe_mode_ms)
    }
}
