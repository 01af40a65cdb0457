//! Compares two replicas of a container by their reports.
//!
//! A BCSID that is known to be committed names a prefix of the one Raft log, so such replicas are
//! ordered by it. A tail (entries not known to be committed) does not: a deposed leader's can reach
//! higher and still lack acknowledged blocks. Tails are ordered as Raft orders logs in an election.

use crate::ledger::{Container, Replica, ReplicaState};

impl Replica {
    /// Whether the replica is OPEN or CLOSING.
    pub(crate) fn is_open(&self) -> bool {
        matches!(self.state, ReplicaState::Open | ReplicaState::Closing)
    }

    /// Whether the replica accepts no more writes, so that its report is final.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_sound() || self.state == ReplicaState::Unhealthy
    }

    /// Whether the replica is closed or quasi-closed, and not known to be corrupt.
    pub(crate) fn is_sound(&self) -> bool {
        matches!(self.state, ReplicaState::Closed | ReplicaState::QuasiClosed)
    }

    /// Whether the replica holds blocks of Raft entries that are not known to be committed.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.tail > 0
    }

    /// Returns the highest BCSID in the replica, committed or not.
    pub(crate) fn last_sequence(&self) -> i64 {
        self.sequence.max(self.tail)
    }

    pub(super) fn has_origin_of(&self, other: &Self) -> bool {
        self.origin.is_some() && self.origin == other.origin
    }

    pub(super) fn has_checksum_of(&self, other: &Self) -> bool {
        self.checksum != 0 && self.checksum == other.checksum
    }

    /// Whether both replicas have a data checksum and the checksums differ. Deleting a block does
    /// not change the checksum.
    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        self.checksum != 0 && other.checksum != 0 && self.checksum != other.checksum
    }

    /// Whether `other` was closed with fewer entries and other blocks than this replica has. A closed replica has its whole log, so the two may
    /// come from different histories, as after a restore of a datanode's disks.
    pub(super) fn contradicts(&self, other: &Self) -> bool {
        self.is_sound()
            && other.state == ReplicaState::Closed
            && other.sequence < self.sequence
            && self.conflicts_with(other)
    }

    /// Whether both replicas have the same data checksum and no pending deletions, but have deleted
    /// different blocks.
    pub(super) fn has_other_deletions_than(&self, other: &Self) -> bool {
        let is_final = |it: &Self| it.deleted_checksum != 0 && !it.has_pending_deletions;
        self.has_checksum_of(other)
            && is_final(self)
            && is_final(other)
            && self.deleted_checksum != other.deleted_checksum
    }

    /// Whether `other` has a data checksum that this replica does not share. Reconciliation adds
    /// committed blocks to a replica without changing its origin, term and tail, so these alone do
    /// not show that two replicas are alike.
    fn may_differ_from(&self, other: &Self) -> bool {
        other.checksum != 0 && self.checksum != other.checksum
    }

    /// Whether this replica has applied every committed Raft entry that `other` has applied.
    pub(super) fn covers(&self, other: &Self) -> bool {
        let (own, theirs) = (self.last_sequence(), other.last_sequence());
        let is_more_up_to_date =
            other.log_term > 0 && (self.log_term, own) >= (other.log_term, theirs);
        let is_same_log = self.has_origin_of(other) || self.has_checksum_of(other);
        // Two origins are a majority: the more up-to-date log has all that a reconciliation can have added to the other.
        let are_two_origins =
            self.origin.zip(other.origin).is_some_and(|(own, theirs)| own != theirs);
        let may_be_reconciled = other.is_sound()
            && !are_two_origins
            && own == theirs
            && self.sequence < other.sequence
            && self.may_differ_from(other);
        theirs <= self.sequence
            || own >= other.sequence
                && !may_be_reconciled
                && (is_more_up_to_date || is_same_log && own >= theirs)
    }

    /// Whether this replica holds every acknowledged block that `other` holds, as far as reports
    /// can show.
    pub(super) fn supersedes(&self, other: &Self, container: &Container) -> bool {
        if !self.is_settled() || !other.is_settled() || self.contradicts(other) {
            return false;
        }
        if !self.is_sound() {
            // Two corrupt replicas may be corrupt in different blocks.
            return !other.is_sound() && self.checksum == other.checksum && self.covers(other);
        }
        let is_final = self.state == ReplicaState::Closed
            && self.sequence >= container.sequence.max(other.sequence);
        if !is_final && !self.covers(other) {
            return false;
        }
        if other.is_in_doubt() || self.has_checksum_of(other) {
            return true;
        }
        if other.is_sound() && other.sequence == self.last_sequence() {
            return !self.conflicts_with(other) && other.keys <= self.keys;
        }
        // Only deletions explain more blocks in a replica that is behind or corrupt.
        other.keys <= self.keys || container.delete_transaction > 0
    }
}

/// Whether a quasi-closed replica has exactly the content that the container was closed with.
pub(super) fn matches_closed(container: &Container, replica: &Replica) -> bool {
    let is_same_log = |closed: &Replica| {
        closed.state == ReplicaState::Closed
            && closed.sequence == container.sequence
            && !replica.may_differ_from(closed)
            && (closed.has_origin_of(replica)
                || closed.has_checksum_of(replica)
                || closed.log_term > 0 && closed.log_term == replica.log_term)
    };
    replica.state == ReplicaState::QuasiClosed
        && container.closed_sequence == Some(container.sequence)
        && replica.last_sequence() == container.sequence
        && (replica.sequence == container.sequence || container.replicas.iter().any(is_same_log))
}
