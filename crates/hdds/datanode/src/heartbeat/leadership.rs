//! Tracks the SCM leader's term, so that commands of a previous leader are dropped
//! (`StateContext`).

use parking_lot::Mutex;

/// The highest SCM Raft term that this datanode has seen.
#[derive(Default)]
pub struct Leadership {
    term: Mutex<Option<i64>>,
}

impl Leadership {
    /// Records a term from a command or a heartbeat response.
    pub fn heard(&self, term: Option<i64>) {
        let mut known = self.term.lock();
        if term > *known {
            *known = term;
        }
    }

    /// Forgets the term after an SCM was replaced by one with another id, which may have started a
    /// new Raft group with lower terms.
    pub fn forget(&self) {
        *self.term.lock() = None;
    }

    /// Whether a command of this term is valid, that is, not from a previous leader. An SCM without
    /// a Raft group sends no term.
    pub fn counts(&self, term: Option<i64>) -> bool {
        self.heard(term);
        term.is_none() || term == *self.term.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_of_an_earlier_leader_do_not_count() {
        let leadership = Leadership::default();
        assert!(leadership.counts(Some(2)));
        assert!(leadership.counts(Some(3)));
        assert!(!leadership.counts(Some(2)));
        leadership.heard(Some(7));
        assert!(!leadership.counts(Some(3)));
        assert!(leadership.counts(None));
    }
}
