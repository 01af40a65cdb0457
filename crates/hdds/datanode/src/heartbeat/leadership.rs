//! Tracks the SCM leader's term, so that commands of a previous leader are dropped
//! (`StateContext`).

use hdds_proto::hdds::ScmCommandProto;
use hdds_proto::hdds::scm_command_proto::Type;
use parking_lot::Mutex;

/// The highest SCM Raft term that this datanode has seen.
#[derive(Default)]
pub struct Leadership {
    /// The term, and the address of the SCM that has named it.
    highest: Mutex<Option<(i64, String)>>,
}

impl Leadership {
    /// Records the term and the commands' terms in a heartbeat response of `scm`.
    pub fn heard(&self, scm: &impl ToString, term: Option<i64>, commands: &[ScmCommandProto]) {
        let mut highest = self.highest.lock();
        // An SCM asks for a registration after its restart. Its disk may have been restored from a snapshot, and with the former
        // term, all its commands would be dropped until this datanode restarts.
        if commands.iter().any(|command| command.command_type() == Type::ReregisterCommand) {
            highest.take_if(|(_, named_by)| *named_by == scm.to_string());
        }
        if let Some(term) = commands.iter().map(|command| command.term).fold(term, Option::max)
            && highest.as_ref().is_none_or(|(known, _)| term > *known)
        {
            *highest = Some((term, scm.to_string()));
        }
    }

    /// Forgets the term after an SCM was replaced by one with another id, which may have started a
    /// new Raft group with lower terms.
    pub fn forget(&self) {
        *self.highest.lock() = None;
    }

    /// Whether a command of this term is valid, that is, not from a previous leader. An SCM without
    /// a Raft group sends no term.
    pub fn counts(&self, term: Option<i64>) -> bool {
        term.is_none() || term >= self.highest.lock().as_ref().map(|(known, _)| *known)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_of_an_earlier_leader_do_not_count() {
        let leadership = Leadership::default();
        leadership.heard(&"scm1", Some(2), &[]);
        assert!(leadership.counts(Some(2)));
        leadership.heard(&"scm2", Some(3), &[]);
        leadership.heard(&"scm1", Some(2), &[]);
        assert!(leadership.counts(Some(3)));
        assert!(!leadership.counts(Some(2)));
        assert!(leadership.counts(None));
    }

    #[test]
    fn a_lower_term_counts_only_after_a_restart_of_the_scm_that_named_the_higher_one() {
        let leadership = Leadership::default();
        let command_type = Type::ReregisterCommand.into();
        let reregister = [ScmCommandProto { command_type, ..Default::default() }];
        leadership.heard(&"scm2", Some(7), &[]);
        leadership.heard(&"scm1", None, &reregister);
        leadership.heard(&"scm1", Some(3), &[]);
        assert!(!leadership.counts(Some(3)));
        leadership.heard(&"scm2", None, &reregister);
        leadership.heard(&"scm2", Some(4), &[]);
        assert!(leadership.counts(Some(4)) && !leadership.counts(Some(3)));
    }
}
