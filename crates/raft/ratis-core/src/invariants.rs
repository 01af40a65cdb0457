//! Invariants of a Raft member that hold between any two inputs, whatever its peers send.

use invariant::invariant;

use crate::core::{Core, RoleState};

impl Core {
    /// Asserts that the log indexes are ordered, that the term is at least `earlier_term`, and that
    /// a leader has voted for itself.
    pub(crate) fn check_invariants(&self, earlier_term: u64) {
        // A planted bug tests the simulator's own checks, so these must not find it first.
        #[cfg(test)]
        if self.planted.is_some() {
            return;
        }
        let (applied, commit, durable) = (self.applied, self.commit, self.durable);
        let (term, last) = (self.hard.term, self.log.last_index());
        invariant!(applied <= commit, "applied index {applied:?} exceeds commit index {commit:?}");
        invariant!(commit <= durable, "commit index {commit:?} exceeds durable index {durable:?}");
        invariant!(durable <= last, "durable index {durable:?} exceeds last index {last:?}");
        invariant!(term >= earlier_term, "the term decreases from {earlier_term} to {term}");
        invariant!(
            !matches!(self.role, RoleState::Leader(_))
                || self.hard.voted_for.as_ref() == Some(&self.settings.id),
            "the leader of term {term} has voted for {:?}",
            self.hard.voted_for
        );
    }
}
