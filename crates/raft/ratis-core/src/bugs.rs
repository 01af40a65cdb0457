//! Bugs that tests inject to verify that the simulator detects them.

/// A protocol violation that a test can inject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Bug {
    /// A node votes for a second candidate in one term.
    VoteTwice,
    /// A node replies to a vote request without persisting its vote.
    VoteNotSaved,
    /// A node grants its vote without checking that the candidate's log is up to date.
    VoteForOldLog,
    /// A candidate counts vote replies from an earlier election round.
    VoteFromOtherRound,
    /// A candidate wins without a majority.
    MinorityWins,
    /// A leader commits an entry of an earlier term because a majority has stored it.
    CommitOldTerm,
    /// A leader sends, and a follower accepts, a commit index beyond the entries known to match.
    CommitUnverified,
    /// A follower acknowledges entries before it has synced them.
    ReplyBeforeSync,
    /// A leader counts entries that its own disk does not have.
    LeaderCountsUnsynced,
    /// The durable index is not lowered when the log is truncated.
    DurableNotRewound,
    /// A follower checks the index of an append request's previous entry, but not its term.
    PreviousNotChecked,
    /// A leader serves a read without confirming its leadership with a quorum.
    ReadWithoutRound,
    /// A membership change skips the joint configuration.
    NoJointConfiguration,
    /// A leader accepts requests before it has applied the entries of earlier terms.
    UnreadyLeaderServes,
    /// A leader answers reads before its term has a committed entry.
    ReadBeforeReady,
    /// The simulated disk skips the sync of entries that are then reported as durable.
    SyncSkipped,
    /// The simulated disk does not sync the rename that replaces `raft-meta`, which holds the vote.
    VoteFileLost,
    /// Recovery accepts a log entry that a crash tore (injected in the simulated disk).
    TornTailAccepted,
    /// The simulated engine does not recognize a retried request.
    RepetitionNotKnown,
    /// A follower treats the lease it granted as expired when the leader's port rejects
    /// connections.
    LeaseEndsWhenRefused,
    /// A follower votes during a lease that it granted.
    VoteIgnoresLease,
    /// The simulated engine serves a lease read before it has applied up to the commit index.
    LeaseReadBeforeApply,
    /// Only a reply to entries raises a follower's match index, so it can stay behind in an idle group.
    CommitImpliesNoMatch,
}

impl Bug {
    pub(crate) const ALL: [Self; 23] = [
        Self::VoteTwice,
        Self::VoteNotSaved,
        Self::VoteForOldLog,
        Self::VoteFromOtherRound,
        Self::MinorityWins,
        Self::CommitOldTerm,
        Self::CommitUnverified,
        Self::ReplyBeforeSync,
        Self::LeaderCountsUnsynced,
        Self::DurableNotRewound,
        Self::PreviousNotChecked,
        Self::ReadWithoutRound,
        Self::NoJointConfiguration,
        Self::UnreadyLeaderServes,
        Self::ReadBeforeReady,
        Self::SyncSkipped,
        Self::VoteFileLost,
        Self::TornTailAccepted,
        Self::RepetitionNotKnown,
        Self::LeaseEndsWhenRefused,
        Self::VoteIgnoresLease,
        Self::LeaseReadBeforeApply,
        Self::CommitImpliesNoMatch,
    ];
}
